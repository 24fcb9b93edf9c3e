/** OpenSSH's `ssh` as a child process: one connection for several commands, and what went wrong in one sentence. */
import { spawn, type ChildProcess, type StdioOptions } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, lstatSync, mkdirSync, readFileSync } from 'node:fs';
import { homedir, tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { cliError } from '../errors.ts';
import { quoted } from '../output/format.ts';

/** How ssh(1) says that it failed itself. */
const SSH_FAILED = 255;
/** How a shell says that there is no such program. */
const NOT_FOUND = 127;
/** For what ssh has written when it ended to arrive. */
const LAST_WORDS_MS = 200;
/** Of what ssh said, to find its reason in. */
const SAID_MAX = 8_192;

/** What a socket's path may have on every system, less what ssh adds to it while it makes one. */
const SOCKET_PATH_MAX = 103 - 17;
/**
 * Of `%C` in a ControlPath, ssh's name for a user on a machine, and of MESH_TO for the name that was typed: two names of ~/.ssh/config may
 * stand for the same user with different keys, and so with different rights.
 */
const CONNECTION_NAME = 40 + 10;

/** The folder of what `mesh` keeps of a user who works on other machines: keys, and what is under way there. MESH_ERR_CLI_OUTPUT. */
export function userFolder(): string {
  const configured = process.env['XDG_CONFIG_HOME'] ?? '';
  const folder = join(configured || join(homedir(), '.config'), 'mycelium-mesh');
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    return folder;
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_OUTPUT', `The folder ${folder} cannot be made.`, {
      cause,
      hint: 'Name a folder that you can write to with XDG_CONFIG_HOME.',
    });
  }
}

/** One line for the shell there. */
export const meshCommand = (args: readonly string[]): string =>
  ['mesh', ...args.map(quoted)].join(' ');

/** A private folder for the sockets of connections that are kept, with a path that is short enough. */
function socketFolder(folder: string): string | undefined {
  const { uid } = userInfo();
  const runtime = process.env['XDG_RUNTIME_DIR'] ?? '';
  const places = [runtime === '' ? '' : join(runtime, 'mesh-ssh'), folder];
  return [...places, join(tmpdir(), `mycelium-mesh-${uid}`)].find((place) => {
    if (place === '' || place.length + 1 + CONNECTION_NAME > SOCKET_PATH_MAX) return false;
    mkdirSync(place, { recursive: true, mode: 0o700 });
    // Others can make the one for temporary files first.
    const { uid: owner, mode } = lstatSync(place);
    return owner === uid && (mode & 0o170077) === 0o040000;
  });
}

/**
 * The first value of a setting counts for ssh, so those of the user come first. A connection that was opened is shared for a minute, and
 * one that is dead is noticed.
 */
async function sharedConnection(): Promise<readonly string[]> {
  try {
    const folder = userFolder();
    const sockets = socketFolder(folder);
    const lines = [
      // ssh itself looks in the home of the user's account, whatever HOME says.
      ...[...new Set([homedir(), userInfo().homedir])].map(
        (home) => `Include "${join(home, '.ssh/config')}"`,
      ),
      'Include /etc/ssh/ssh_config',
      'Host *',
      '  ServerAliveInterval 15',
      '  ServerAliveCountMax 4',
      '  ConnectTimeout 20',
      ...(sockets !== undefined
        ? [
            '  ControlMaster auto',
            `  ControlPath "${sockets}/%C\${MESH_TO}"`,
            '  ControlPersist 60',
          ]
        : []),
    ];
    const text = `${lines.join('\n')}\n`;
    const path = join(folder, 'ssh_config');
    if (!existsSync(path) || readFileSync(path, 'utf8') !== text)
      await writeFileAtomic(path, text, { mode: 0o600 });
    return ['-F', path];
  } catch {
    // A home that cannot be written to, as of some services: each command has a connection of its own.
    return [];
  }
}

export interface SshOptions {
  /** Standard input and output of the command there. Default those of this process. */
  readonly stdio?: readonly ['ignore' | 'inherit' | 'pipe' | number, 'inherit' | 'pipe'];
  /** Whether the command there gets a terminal. Default false. */
  readonly isTerminal?: boolean;
  /** Keeps what ssh and the command say until `speak` is called, or ssh fails. Default false. */
  readonly isSilent?: boolean;
  /** Changes what the command there says to people, such as a path that is another one here. */
  readonly rewrite?: (text: string) => string;
  /** More options of ssh, such as `-L`. */
  readonly options?: readonly string[];
}

export interface SshRun {
  readonly child: ChildProcess;
  /** Resolves with the exit code of the command there. MESH_ERR_CLI_HOST where ssh failed, or there is no `mesh`. */
  readonly ended: Promise<number>;
  speak(): void;
}

/** MESH_ERR_CLI_HOST where there is no `ssh` here. `command`: null for none, as for a tunnel. */
export async function startSsh(
  host: string,
  command: string | null,
  { stdio = ['inherit', 'inherit'], isTerminal, isSilent, rewrite, options = [] }: SshOptions = {},
): Promise<SshRun> {
  const ssh = programOnPath('ssh');
  if (ssh === null)
    throw cliError('MESH_ERR_CLI_HOST', 'There is no program `ssh` here.', {
      hint: 'Install the client of OpenSSH, such as by `apt install openssh-client`.',
    });
  // Else it says at the end of each command that the connection was closed.
  const terminal = isTerminal === true ? ['-t', '-o', 'LogLevel=ERROR'] : [];
  const args = [...(await sharedConnection()), ...terminal, ...options, '--', host];
  const child = spawn(ssh, command === null ? args : [...args, command], {
    stdio: [...stdio, 'pipe'] as StdioOptions,
    env: { ...process.env, MESH_TO: hash('sha256', host).slice(0, 8) },
  });
  let said = '';
  let isHeld = isSilent === true;
  // What the command there says arrives here, too, unless it has a terminal.
  child.stderr?.on('data', (bytes: Buffer) => {
    if (!isHeld) process.stderr.write(rewrite ? rewrite(bytes.toString()) : bytes);
    said = (said + bytes.toString('latin1')).slice(-SAID_MAX);
  });
  const speak = (): void => {
    if (isHeld) process.stderr.write(Buffer.from(said, 'latin1'));
    isHeld = false;
  };
  const ended = (async () => {
    const [status, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
    // A connection that is kept for the next command may keep it open, too.
    if (child.stderr?.readableEnded === false)
      await withTimeout(systemClock, LAST_WORDS_MS, once(child.stderr, 'end'));
    child.stderr?.destroy();
    if (status === SSH_FAILED) {
      speak();
      throw connectionError(host, said);
    }
    // A command in an app may say the same, and has said why.
    if (status === NOT_FOUND && command?.includes(` 'exec'`) === false) throw missingError(host);
    return status ?? 128 + (signal === 'SIGINT' ? 2 : 15);
  })();
  // Met by whoever waits for the end.
  ended.catch(() => undefined);
  return { child, ended, speak };
}

const missingError = (host: string): CodedError =>
  cliError('MESH_ERR_CLI_HOST', `A shell on ${host} does not find the program \`mesh\`.`, {
    hint: `Bring it there with \`mesh --host ${host} setup\`.`,
  });

/** What ssh says, in the order in which it is looked for; the sentence goes on from "There is no connection to HOST over SSH". */
const REASONS: readonly (readonly [RegExp, string, string])[] = [
  [
    /REMOTE HOST IDENTIFICATION HAS CHANGED/,
    'it shows another host key than before',
    'If the machine was set up anew, remove its old key with `ssh-keygen -R MACHINE`. If not, somebody may be in between.',
  ],
  [
    /Host key verification failed/,
    'its host key is not known here',
    'Run `ssh HOST` once, compare the fingerprint that it shows with that of the machine, and accept it.',
  ],
  [
    /Permission denied/,
    'it accepts none of your keys',
    'Put your public key there with `ssh-copy-id HOST`, or name another user or key in ~/.ssh/config.',
  ],
  [
    /Could not resolve hostname/,
    'no machine has that name',
    'Correct the name, or write its IP address.',
  ],
  [
    /Connection refused/,
    'no SSH server answers there',
    'Start one, such as by `apt install openssh-server`, or name its port in ~/.ssh/config.',
  ],
  [
    /timed out|No route to host|Network is unreachable/,
    'the machine does not answer',
    'See whether it runs, and whether a firewall lets port 22 through.',
  ],
];

function connectionError(host: string, said: string): CodedError {
  const [, reason, hint] = REASONS.find(([pattern]) => pattern.test(said)) ?? [];
  return cliError(
    'MESH_ERR_CLI_HOST',
    `There is no connection to ${host} over SSH${reason === undefined ? '' : `: ${reason}`}.`,
    hint === undefined ? {} : { hint: hint.replace('HOST', host) },
  );
}
