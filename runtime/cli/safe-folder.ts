/**
 * Checks the ownership of the state directory. Anyone who can write to it, to `mesh.toml` or to a
 * parent directory controls which programs run as this user. Similar to `StrictModes` in ssh and
 * `safe.directory` in git.
 */
import { existsSync, lstatSync, readFileSync, realpathSync, type Stats } from 'node:fs';
import { delimiter, dirname, resolve, sep } from 'node:path';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { cliError } from './errors.ts';

/** The variable that lists directories to exempt from the check. `*` exempts all. */
const EXEMPT_VARIABLE = 'MESH_SAFE_HOME';
const STICKY = 0o1000;

/**
 * Throws MESH_ERR_CLI_UNSAFE_FOLDER if anyone other than this user or root owns, or can write to,
 * `path` or one of its parents. A path that does not exist yet is judged by its parents. `what`
 * names the path in the message.
 */
export function assertSafePath(path: string, what: string): void {
  if (isExempt(path)) return;
  for (const part of partsOf(path)) {
    const stats = statsOf(part);
    const found = stats && violationOf(stats);
    if (found === undefined) continue;
    const where = part === path ? `${what} ${path}` : `${what} ${path} is in ${part}, which`;
    throw cliError('MESH_ERR_CLI_UNSAFE_FOLDER', `${where} ${found.found}.`, {
      hint: `${found.hint(part)}, or allow it with ${EXEMPT_VARIABLE}=${shellWord(path)}.`,
      details: { path, part },
    });
  }
}

const isExempt = (path: string): boolean =>
  (process.env[EXEMPT_VARIABLE] ?? '')
    .split(delimiter)
    .filter((allowed) => allowed !== '')
    .some(
      (allowed) => allowed === '*' || `${path}${sep}`.startsWith(withSeparator(resolve(allowed))),
    );

const withSeparator = (folder: string): string =>
  folder.endsWith(sep) ? folder : `${folder}${sep}`;

/** Returns the path and all of its parents, both as written and with symlinks resolved. */
function partsOf(path: string): ReadonlySet<string> {
  const parts = new Set<string>();
  const add = (start: string): void => {
    for (let part = start; !parts.has(part); part = dirname(part)) parts.add(part);
  };
  add(path);
  const existing = [...parts].find((part) => existsSync(part));
  if (existing !== undefined) add(realpathSync(existing));
  return parts;
}

function statsOf(path: string): Stats | undefined {
  try {
    return lstatSync(path);
  } catch (error) {
    if (codeOf(error) === 'ENOENT' || codeOf(error) === 'ENOTDIR') return undefined;
    throw error;
  }
}

interface Violation {
  /** The rest of the sentence that starts with the directory's name. */
  readonly found: string;
  readonly hint: (folder: string) => string;
}

function violationOf(stats: Stats): Violation | undefined {
  const { uid, gid, mode } = stats;
  if (!trustedUsers().has(uid))
    return {
      found: `belongs to ${userName(uid)}`,
      hint: () => 'Choose another folder',
    };
  // In a sticky directory such as /tmp, users cannot replace each other's files.
  if (stats.isSymbolicLink() || (stats.isDirectory() && (mode & STICKY) !== 0)) return undefined;
  const isOpen = (mode & 0o002) !== 0 || ((mode & 0o020) !== 0 && !isOwnGroup(gid));
  if (!isOpen) return undefined;
  return {
    found: `is writable by other users (mode ${(mode & 0o777).toString(8)})`,
    hint: (folder) => `Run \`chmod go-w ${shellWord(folder)}\``,
  };
}

/** Returns the trusted user ids: this user, root, and the user who ran sudo. */
function trustedUsers(): ReadonlySet<number> {
  const uid = process.geteuid?.() ?? 0;
  const caller = Number(process.env['SUDO_UID'] ?? 'none');
  return new Set([0, uid, ...(uid === 0 && Number.isInteger(caller) ? [caller] : [])]);
}

/**
 * True for root's group, and for a group with no other members, like the per-user groups of most
 * systems (umask 002).
 */
function isOwnGroup(gid: number): boolean {
  if (gid === 0) return true;
  const own = readRows('/etc/passwd').filter(([, , uid]) => trustedUsers().has(Number(uid)));
  const names = new Set(own.map(([name]) => name));
  const group = readRows('/etc/group').find(([, , id]) => Number(id) === gid);
  const members = (group?.[3] ?? '').split(',').filter((name) => name !== '');
  const first = readRows('/etc/passwd').filter(([, , , id]) => Number(id) === gid);
  const all = [...members, ...first.map(([name]) => name)];
  return group !== undefined && all.length > 0 && all.every((name) => names.has(name));
}

function userName(uid: number): string {
  const [name] = readRows('/etc/passwd').find(([, , id]) => Number(id) === uid) ?? [];
  return name === undefined ? `uid ${String(uid)}` : `${name} (uid ${String(uid)})`;
}

/** Parses passwd(5) or group(5) into fields. Returns an empty list if the file does not exist. */
function readRows(file: string): (readonly string[])[] {
  try {
    return readFileSync(file, 'utf8')
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => line.split(':'));
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return [];
    throw error;
  }
}
