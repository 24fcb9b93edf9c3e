/**
 * Finds out how users reach this mesh over SSH: where sshd(8) looks for keys, what it runs, and
 * which settings get in the way.
 */
import { existsSync } from 'node:fs';
import { userInfo, type UserInfo } from 'node:os';
import { join, resolve } from 'node:path';
import { execute } from '../../../system/execute.ts';
import { nameMatcher } from '../../../system/patterns/name-glob.ts';
import { accessError } from '../../../mesh/access/errors.ts';
import { PATH_DEFAULT } from '../../../workload/process/program.ts';
import { VERSION } from '../../../system/version.ts';

const COMMAND_TIMEOUT_MS = 5_000;
const SSHD = '/usr/sbin/sshd';
/** Overrides the authorized_keys path, for an sshd that does not use the system configuration. */
const FILE_VARIABLE = 'MESH_AUTHORIZED_KEYS';

export interface Login {
  readonly user: string;
  /** The authorized_keys file that sshd reads for this user. */
  readonly file: string;
  /** Human-readable reasons why key logins would fail or grant too much access. */
  readonly problems: readonly string[];
}

/**
 * Describes the SSH login of the current user, skipping checks that cannot be made. Throws
 * MESH_ERR_ACCESS_FILE.
 */
export async function findLogin(): Promise<Login> {
  const { username: user, homedir, shell } = currentAccount();
  const given = process.env[FILE_VARIABLE] ?? '';
  if (given !== '') return { user, file: resolve(given), problems: [] };
  const file = join(homedir, '.ssh/authorized_keys');
  const problems = /\/(?:nologin|false)$/.test(shell ?? '')
    ? [
        `${user} has no login shell (${shell}), which sshd requires. To set one, run: chsh -s /bin/sh ${user}`,
      ]
    : [];
  if (!existsSync(SSHD))
    return {
      user,
      file,
      problems: [
        ...problems,
        'No SSH server is installed. To install one, run: apt install openssh-server',
      ],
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

function currentAccount(): UserInfo<string> {
  try {
    return userInfo();
  } catch (cause) {
    throw accessError(
      'MESH_ERR_ACCESS_FILE',
      `No account exists for uid ${process.getuid?.()}, so it cannot be used for SSH logins.`,
      { cause, hint: 'Run the mesh as a user that is listed in /etc/passwd.' },
    );
  }
}

/**
 * Returns the effective sshd settings for a user, or undefined if this process is not root or sshd
 * is not configured.
 */
async function sshdSettings(
  user: string,
): Promise<ReadonlyMap<string, readonly string[]> | undefined> {
  if (process.getuid?.() !== 0) return undefined;
  try {
    const connection = `user=${user},host=localhost,addr=127.0.0.1`;
    const { stdout } = await execute(SSHD, ['-T', '-C', connection], {
      timeout: COMMAND_TIMEOUT_MS,
    });
    const found = new Map<string, readonly string[]>();
    for (const line of stdout.split('\n')) {
      const [name = '', ...values] = line.trim().split(/\s+/);
      found.set(name, [...(found.get(name) ?? []), ...values]);
    }
    return found;
  } catch {
    // `sshd -T` fails without host keys or its directory in /run. In that case no one can log in
    // anyway.
    return undefined;
  }
}

function problemsIn(settings: ReadonlyMap<string, readonly string[]>, user: string): string[] {
  const first = (name: string): string => settings.get(name)?.[0] ?? '';
  const open = (settings.get('acceptenv') ?? []).filter((name) =>
    /^(?:\*|\?|N[^G]*\*|NODE_|MESH_|LD_|BASH_ENV)/.test(name),
  );
  /** For a pattern such as `ann@10.*`, only the user part is compared. */
  const isListed = (allow: string, deny: string): boolean => {
    const names = (list: string) => (settings.get(list) ?? []).map((one) => one.split('@')[0]);
    const isIn = (list: string) =>
      names(list).some((one) => one !== undefined && nameMatcher(one)(user));
    return !isIn(deny) && (names(allow).length === 0 || isIn(allow));
  };
  return [
    first('pubkeyauthentication') === 'no' &&
      'sshd does not accept keys, because PubkeyAuthentication is set to no.',
    user === 'root' &&
      first('permitrootlogin') === 'no' &&
      'sshd rejects root logins, because PermitRootLogin is set to no. Set it to forced-commands-only to allow only restricted keys like these.',
    first('authorizedkeysfile') === 'none' &&
      'sshd does not read any key file, because AuthorizedKeysFile is set to none.',
    !['', 'none'].includes(first('forcecommand')) &&
      `sshd runs a different command for ${user}, because ForceCommand is set to ${first('forcecommand')}.`,
    !isListed('allowusers', 'denyusers') &&
      `sshd does not allow ${user} to log in. Check AllowUsers and DenyUsers.`,
    open.length > 0 &&
      `sshd accepts ${open.join(', ')} from clients (AcceptEnv). These environment variables can be used to run programs, so allow only LANG and LC_*.`,
  ].filter((problem) => problem !== false);
}

/**
 * Returns the command that sshd should run. Prefers a system-wide `mesh` of this version, because
 * its path survives upgrades.
 */
export async function findProgram(): Promise<readonly string[]> {
  const [node = process.execPath, script = ''] = process.argv;
  const installed = PATH_DEFAULT.split(':')
    .map((folder) => join(folder, 'mesh'))
    .find((path) => existsSync(path));
  if (installed === undefined) return [node, script];
  try {
    const options = { timeout: COMMAND_TIMEOUT_MS, env: { PATH: PATH_DEFAULT } };
    const { stdout } = await execute(installed, ['--version'], options);
    return stdout.trim() === VERSION ? [installed] : [node, script];
  } catch {
    // The installed `mesh` needs a Node that is not on sshd's PATH.
    return [node, script];
  }
}

/** The server's public host name is unknown, so use the address of the current SSH session. */
export const serverAddress = (): string =>
  process.env['SSH_CONNECTION']?.split(' ')[2] ?? 'MACHINE';
