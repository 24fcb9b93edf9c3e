/** Result types and folder helpers shared by the start command detectors. */
import { existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { pasteHintFor } from '../../../machines/kernel/pasted.ts';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import type { SporeManifestSource } from '../../../machines/workload/manifest.schema.ts';
import { sporeError } from '../../../machines/workload/spore-errors.ts';
import { globsOf, pathsMatching } from '../../system/patterns/glob.ts';
import { plainJson, readSavedText } from '../../system/saved-text.ts';

/** A detected start command: a human-readable description and the resulting manifest. */
export interface FoundStart {
  /** Such as `package.json: node server.js`. */
  readonly from: string;
  readonly manifest: SporeManifestSource;
  /** The only subfolder that is needed. If omitted, the whole folder is packed. */
  readonly only?: string;
  /** Relative paths that must be packed even if `.gitignore` excludes them. */
  readonly needed?: readonly string[];
  /** Warnings for the user, each a sentence or two. */
  readonly notes?: readonly string[];
  /** See `unrunRelease`. */
  readonly unrunRelease?: CodedError | undefined;
}

export type Runtime = NonNullable<SporeManifestSource['runtime']>;

export type Found = Omit<FoundStart, 'manifest'> &
  Pick<SporeManifestSource, 'type' | 'release'> & { readonly runtime: Runtime };

export const has = (folder: string, ...names: readonly string[]): boolean =>
  names.some((name) => existsSync(join(folder, name)));

/** Returns matching paths in `folder` with forward slashes, sorted by pattern and then by name. */
export const matches = (folder: string, ...patterns: readonly string[]): string[] =>
  globsOf(patterns).flatMap((glob) => pathsMatching(glob, folder));

export const only = <Item>(items: readonly Item[]): Item | undefined =>
  items.length === 1 ? items[0] : undefined;

/** A program named `worker.*` has no port. */
export const kindOf = (name: string): Pick<Found, 'type'> =>
  name.startsWith('worker.') ? { type: 'worker' } : {};

/** Reads a file for searching. Returns an empty string if it cannot be read. */
export function textIn(folder: string, name: string): string {
  try {
    // A chain of symlinks in a package can lead to a device, a pipe or a file in /proc, all of
    // which report no size and may never end.
    if (statSync(join(folder, name)).size === 0) return '';
    return readSavedText(join(folder, name), { isLenient: true });
  } catch {
    // The file is missing or unreadable.
    return '';
  }
}

/** Reads a JSON object. Throws MESH_ERR_SPORE_JSON or MESH_ERR_FILE_ENCODING. */
export function readJson(path: string): object {
  const text = plainJson(readSavedText(path));
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === 'object' && value !== null) return value;
  } catch (cause) {
    // Use only the position, because the rest of the message may quote the file.
    const [position = ''] = / \(line \d+ column \d+\)/.exec(String(cause)) ?? [];
    const lines = text.split('\n');
    const at = Number(/\d+/.exec(position)?.[0]);
    // Not all JSON errors include a position.
    const traces = (at ? [lines[at - 1] ?? ''] : lines).map((line) => pasteHintFor(line, 1));
    const first = traces.findIndex(Boolean);
    const where = position || (first === -1 ? '' : ` (line ${first + 1})`);
    const found = text.trim() === '' ? 'empty' : `not valid JSON${where}${traces[first] ?? ''}`;
    throw sporeError('MESH_ERR_SPORE_JSON', `Reading ${path}: it is ${found}.`, { cause });
  }
  throw sporeError('MESH_ERR_SPORE_JSON', `Reading ${path}: expected a JSON object.`);
}

/** Formats a command that can be pasted from any working directory. */
export const inFolder = (folder: string, command: string): string =>
  `(cd ${shellWord(folder)} && ${command})`;

/**
 * `details.install` is the command that a `git push` deployment runs in the folder. With `isBuild`,
 * it builds the app instead of installing its dependencies.
 */
export const cannotStart = (
  folder: string,
  why: string,
  {
    hint,
    ...details
  }: { readonly hint: string; readonly install?: string; readonly isBuild?: true },
): CodedError =>
  sporeError('MESH_ERR_SPORE_UNREADABLE', `Cannot start ${folder}: ${why}.`, {
    hint,
    ...(details.install !== undefined && { details }),
  });

export const notBuilt = (folder: string, what: string, command: string): CodedError =>
  cannotStart(folder, `${what} is not built`, {
    hint: `Build it: ${inFolder(folder, command)}`,
    install: command,
    isBuild: true,
  });
