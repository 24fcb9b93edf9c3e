/** How people reach this mesh by SSH: where sshd(8) looks for keys, what it runs, and what keeps it from that. */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { userInfo, type UserInfo } from 'node:os';
import { join, matchesGlob, resolve } from 'node:path';
import { promisify } from 'node:util';
import { accessError } from '../../../mesh/access/errors.ts';
import { PATH_DEFAULT } from '../../../workload/process/program.ts';
import { VERSION } from '../../../system/version.ts';

const execute = promisify(execFile);
const ASK_TIMEOUT_MS = 5_000;
const SSHD = '/usr/sbin/sshd';
/** Where sshd has another configuration than that of the machine. */
const FILE_VARIABLE = 'MESH_AUTHORIZED_KEYS';

export interface Login {
  readonly user: string;
  /** The authorized_keys that sshd reads for this user. */
  readonly file: string;
  /** Why nobody can log in there by a key, or could do more than he may; for people. */
  readonly problems: readonly string[];
}

/** Of the user whom this process runs as; what cannot be found out is left out. MESH_ERR_ACCESS_FILE. */
export async function findLogin(): Promise<Login> {
  const { username: user, homedir, shell } = whoIsHere();
  const said = process.env[FILE_VARIABLE] ?? '';
  if (said !== '') return { user, file: resolve(said), problems: [] };
  const file = join(homedir, '.ssh/authorized_keys');
  const problems = /\/(?:nologin|false)$/.test(shell ?? '')
    ? [`${user} has no shell to log in with (${shell}); sshd needs one: chsh -s /bin/sh ${user}`]
    : [];
  if (!existsSync(SSHD))
    return {
      user,
      file,
      problems: [...problems, 'There is no SSH server here: apt install openssh-server'],
    };
  const settings = await sshdSettings(user);
  if (settings === undefined) return { user, file, problems };
  const files = (settings.get('authorizedkeysfile') ?? []).map((one) =>
    resolve(
      homedir,
      one.replaceAll(/%([%hu])/g, (_, key: string) => ({ h: homedir, u: user })[key] ?? '%'),
    ),
  );
  return {
    user,
    file: files.length === 0 || files.includes(file) ? file : (files[0] ?? file),
    problems: [...problems, ...problemsIn(settings, user)],
  };
}

function whoIsHere(): UserInfo<string> {
  try {
    return userInfo();
  } catch (cause) {
    throw accessError(
      'MESH_ERR_ACCESS_FILE',
      `The system has no name for the user ${process.getuid?.()}, so nobody can log in as that user.`,
      { cause, hint: 'Run the mesh as a user of /etc/passwd.' },
    );
  }
}

/** What it says depends on who logs in. Only root can ask; undefined for others, and where sshd is not set up. */
async function sshdSettings(
  user: string,
): Promise<ReadonlyMap<string, readonly string[]> | undefined> {
  if (process.getuid?.() !== 0) return undefined;
  try {
    const who = `user=${user},host=localhost,addr=127.0.0.1`;
    const { stdout } = await execute(SSHD, ['-T', '-C', who], { timeout: ASK_TIMEOUT_MS });
    const found = new Map<string, readonly string[]>();
    for (const line of stdout.split('\n')) {
      const [name = '', ...values] = line.trim().split(/\s+/);
      found.set(name, [...(found.get(name) ?? []), ...values]);
    }
    return found;
  } catch {
    // Without host keys or its folder in /run it says nothing, and nobody can log in anyway.
    return undefined;
  }
}

function problemsIn(settings: ReadonlyMap<string, readonly string[]>, user: string): string[] {
  const first = (name: string): string => settings.get(name)?.[0] ?? '';
  const open = (settings.get('acceptenv') ?? []).filter((name) =>
    /^(?:\*|\?|N[^G]*\*|NODE_|MESH_|LD_|BASH_ENV)/.test(name),
  );
  /** Patterns such as `ann@10.*` are taken to mean this user, if they begin so. */
  const isListed = (allow: string, deny: string): boolean => {
    const names = (list: string) => (settings.get(list) ?? []).map((one) => one.split('@')[0]);
    const isIn = (list: string) =>
      names(list).some((one) => one !== undefined && matchesGlob(user, one));
    return !isIn(deny) && (names(allow).length === 0 || isIn(allow));
  };
  return [
    first('pubkeyauthentication') === 'no' && 'sshd takes no keys: PubkeyAuthentication is no.',
    user === 'root' &&
      first('permitrootlogin') === 'no' &&
      'sshd lets nobody in as root: PermitRootLogin is no. With forced-commands-only it lets in just such keys.',
    first('authorizedkeysfile') === 'none' && 'sshd reads no keys: AuthorizedKeysFile is none.',
    !['', 'none'].includes(first('forcecommand')) &&
      `sshd runs another command for ${user}: ForceCommand is ${first('forcecommand')}.`,
    !isListed('allowusers', 'denyusers') &&
      `sshd does not let ${user} in: see AllowUsers and DenyUsers.`,
    open.length > 0 &&
      `sshd takes ${open.join(', ')} from whoever logs in (AcceptEnv). Such variables can run programs: allow only LANG and LC_*.`,
  ].filter((problem) => problem !== false);
}

/** What sshd is told to start: the `mesh` that upgrades replace, where one of this release is installed for all. */
export async function findProgram(): Promise<readonly string[]> {
  const [node = process.execPath, script = ''] = process.argv;
  const installed = PATH_DEFAULT.split(':')
    .map((folder) => join(folder, 'mesh'))
    .find((path) => existsSync(path));
  if (installed === undefined) return [node, script];
  try {
    const options = { timeout: ASK_TIMEOUT_MS, env: { PATH: PATH_DEFAULT } };
    const { stdout } = await execute(installed, ['--version'], options);
    return stdout.trim() === VERSION ? [installed] : [node, script];
  } catch {
    // It needs a Node that sshd does not find.
    return [node, script];
  }
}

/** Names of the host keys' machine are not known here; the address of an SSH session is. */
export const addressHere = (): string => process.env['SSH_CONNECTION']?.split(' ')[2] ?? 'MACHINE';
