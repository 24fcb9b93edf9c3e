/** Unpacks and sanitizes data that arrives from an archive, a backup or another server. */
import { chmod, chown, mkdir } from 'node:fs/promises';
import { execute } from '../../system/execute.ts';
import { homeIdOf } from '../../system/home.ts';
import { appUser } from '../process/app-user.ts';
import { toolIn } from './app-permissions.ts';

/** Enough for millions of files on a slow disk. */
const TOOL_TIMEOUT_MS = 3_600_000;
/** A find(1) expression for devices, pipes and sockets. */
const SPECIAL = ['!', '-type', 'f', '!', '-type', 'd', '!', '-type', 'l'];

const run = (file: string, ...args: readonly string[]) =>
  execute(file, args, { timeout: TOOL_TIMEOUT_MS });

/**
 * Creates `folder`, and returns the tar command that unpacks its standard input there. Under root,
 * tar runs as a user that owns nothing else.
 */
export async function unpackInto(folder: string, ...flags: readonly string[]) {
  const user = appUser('', '@unpack');
  await mkdir(folder, { mode: 0o700 });
  if (user !== null) await chown(folder, user, user);
  const line = ['tar', '-xpf', '-', '--no-same-owner', '--no-overwrite-dir', ...flags];
  return toolIn({ user, hidden: [] }, folder, line);
}

/** Drops setuid and setgid bits, and lets the owner read everything, so that nothing stays hidden. */
async function normalizeModes(folder: string): Promise<void> {
  await chmod(folder, 0o700);
  await run('chmod', '-R', 'ug-s,u+rX', '--', folder);
}

/** Returns the relative path of a device, pipe or socket in an unpacked directory, if it has any. */
export async function specialFileIn(folder: string): Promise<string | undefined> {
  await normalizeModes(folder);
  const { stdout } = await run('find', folder, ...SPECIAL, '-print', '-quit');
  return stdout.slice(folder.length + 1, -1) || undefined;
}

/**
 * Prepares a directory to become the volume `name`. No app may have access to the directory yet.
 * Like a snapshot, the result has no devices, pipes or sockets.
 */
export async function adoptData(home: string, name: string, folder: string): Promise<void> {
  await normalizeModes(folder);
  await run('find', folder, ...SPECIAL, '-delete');
  const user = appUser(homeIdOf(home), name);
  if (user !== null) await chownTree(folder, user);
}

/**
 * chown(1) never follows a symlink, even one that appears while it runs. It changes `folder` last,
 * so the owner of `folder` shows whether it has finished.
 */
export async function chownTree(folder: string, user: number): Promise<void> {
  await run('chown', '-hR', `+${user}:+${user}`, '--', folder);
}
