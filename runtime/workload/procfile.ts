/**
 * Reads a Procfile, which has one `NAME: COMMAND` line per process type.
 * https://devcenter.heroku.com/articles/procfile
 */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import { readSavedText, trimmedLines } from '../system/saved-text.ts';

export interface Procfile {
  readonly path: string;
  /** Commands by name, in file order, excluding `release`. */
  readonly processes: ReadonlyMap<string, string>;
  /** The command that runs once before each new version. */
  readonly release: string | undefined;
  /** The line numbers of lines that could not be parsed. */
  readonly skipped: readonly number[];
}

/** Each process type is detected separately, and becomes an app. */
const PROCESSES_MAX = 100;
const BYTES_MAX = 64 * 1024;

/** Includes spellings that editors on Windows and macOS may produce. */
const NAMES = ['Procfile', 'procfile', 'ProcFile', 'PROCFILE', 'Procfile.txt'];

/**
 * Returns undefined if the folder has no Procfile. Throws MESH_ERR_FILE_ENCODING,
 * MESH_ERR_SPORE_TOO_LARGE, or
 * MESH_ERR_SPORE_UNREADABLE if there is no `web:` line and a malformed line may have been meant as
 * one.
 */
export function readProcfile(folder: string): Procfile | undefined {
  const path = NAMES.map((name) => join(folder, name)).find((one) =>
    statSync(one, { throwIfNoEntry: false })?.isFile(),
  );
  if (path === undefined) return undefined;
  const tooLarge = (fault: string, hint: string): Error =>
    sporeError('MESH_ERR_SPORE_TOO_LARGE', `Reading ${path}: ${fault}.`, { hint });
  const { size } = statSync(path);
  if (size > BYTES_MAX)
    throw tooLarge(
      `it has ${size} bytes, and the limit is ${BYTES_MAX}`,
      'Move long commands into scripts.',
    );
  const processes = new Map<string, string>();
  const skipped: number[] = [];
  for (const [index, line] of trimmedLines(readSavedText(path)).entries()) {
    const [, name, command] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(line) ?? [];
    if (name !== undefined && command !== undefined)
      processes.set(/^(?:web|release)$/i.test(name) ? name.toLowerCase() : name, command);
    else if (line !== '' && !line.startsWith('#')) skipped.push(index + 1);
  }
  if (processes.size > PROCESSES_MAX)
    throw tooLarge(
      `it has ${processes.size} process types, and the limit is ${PROCESSES_MAX}`,
      'Split it into several apps.',
    );
  // Otherwise a worker would be deployed instead of the site.
  if (skipped.length > 0 && !processes.has('web'))
    throw sporeError(
      'MESH_ERR_SPORE_UNREADABLE',
      `Reading ${path}: it has no line "web: COMMAND", and line ${skipped[0]} is not "NAME: COMMAND".`,
      { hint: 'Fix that line, or comment it out with #.' },
    );
  const release = processes.get('release');
  processes.delete('release');
  return { path, processes, release, skipped };
}
