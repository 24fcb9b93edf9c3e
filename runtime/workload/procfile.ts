/**
 * Reads a Procfile, which has one `NAME: COMMAND` line per process type.
 * https://devcenter.heroku.com/articles/procfile
 */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { plainText } from '../../machines/kernel/terminal-text.ts';
import { sporeError } from '../../machines/workload/spore-errors.ts';
import { readSavedText, trimmedLines } from '../system/saved-text.ts';

export interface Procfile {
  readonly path: string;
  /** Commands by name, in file order, excluding `release`. */
  readonly processes: ReadonlyMap<string, string>;
  /** The command that runs once before each new version. */
  readonly release: string | undefined;
  /** A message for each line that has no effect. */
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
 * MESH_ERR_SPORE_TOO_LARGE, or MESH_ERR_SPORE_UNREADABLE for a malformed line or a second `release:`.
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
  const notes: string[] = [];
  for (const [index, line] of trimmedLines(readSavedText(path)).entries()) {
    if (line === '' || line.startsWith('#')) continue;
    const unusable = (fault: string, hint: string): Error =>
      sporeError('MESH_ERR_SPORE_UNREADABLE', `Reading ${path}: line ${index + 1} ${fault}.`, {
        hint,
      });
    const [, name, command] = /^([\w-]+)\s*:\s*(\S.*)$/.exec(line) ?? [];
    if (name === undefined || command === undefined)
      throw unusable(
        'is not "NAME: COMMAND"',
        `Fix that line, or comment it out:\n  # ${plainText(line)}`,
      );

    const key = /^(?:web|release)$/i.test(name) ? name.toLowerCase() : name;
    const earlier = processes.get(key);
    if (earlier !== undefined && key === 'release')
      throw unusable(
        'is a second "release:" line',
        `Replace both with one line:\n  release: ${plainText(`${earlier} && ${command}`)}`,
      );
    if (earlier !== undefined)
      notes.push(`Line ${index + 1} of ${path} replaces an earlier "${key}:" line.`);
    processes.set(key, command);
  }
  if (processes.size > PROCESSES_MAX)
    throw tooLarge(
      `it has ${processes.size} process types, and the limit is ${PROCESSES_MAX}`,
      'Split it into several apps.',
    );
  const release = processes.get('release');
  processes.delete('release');
  return { path, processes, release, notes };
}
