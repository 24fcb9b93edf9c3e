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
  /** A message for each line that is malformed or has no effect. */
  readonly notes: readonly string[];
}

/** Each process type is detected separately, and becomes an app. */
const PROCESSES_MAX = 100;
const BYTES_MAX = 64 * 1024;

/** Includes spellings that editors on Windows and macOS may produce. */
const NAMES = ['Procfile', 'procfile', 'ProcFile', 'PROCFILE', 'Procfile.txt'];

export const procfileIn = (folder: string): string | undefined =>
  NAMES.map((name) => join(folder, name)).find((one) =>
    statSync(one, { throwIfNoEntry: false })?.isFile(),
  );

/**
 * Returns undefined if the folder has no Procfile. Throws MESH_ERR_FILE_ENCODING,
 * MESH_ERR_SPORE_TOO_LARGE, or
 * MESH_ERR_SPORE_UNREADABLE if there is no `web:` line and a malformed line may have been meant as
 * one.
 */
export function readProcfile(folder: string): Procfile | undefined {
  const path = procfileIn(folder);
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
  const notes: string[] = [];
  for (const [index, line] of trimmedLines(readSavedText(path)).entries()) {
    const [, name, command] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(line) ?? [];
    if (name !== undefined && command !== undefined) {
      const key = /^(?:web|release)$/i.test(name) ? name.toLowerCase() : name;
      if (processes.has(key))
        notes.push(`Line ${index + 1} of ${path} replaces an earlier "${key}:" line.`);
      processes.set(key, command);
    } else if (line !== '' && !line.startsWith('#')) skipped.push(index + 1);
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
  for (const line of skipped)
    notes.push(`Line ${line} of ${path} is not "NAME: COMMAND", so it is skipped.`);
  if (release !== undefined && !processes.has('web'))
    notes.push(
      `The "release:" line of ${path} does not run, because there is no "web:" line. Set "release" in mesh.json instead.`,
    );
  return { path, processes, release, notes };
}
