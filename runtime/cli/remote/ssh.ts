/**
 * Runs OpenSSH's `ssh` as a child process, shares one connection between commands, and turns its
 * failures into short errors.
 */
import { spawn, type ChildProcess, type StdioOptions } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, lstatSync, mkdirSync, readFileSync } from 'node:fs';
import { homedir, tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { execute } from '../../system/execute.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { cliError } from '../errors.ts';
import { quoted } from '../../library/commands/output/format.ts';
import {
  SHELL_PROBE,
  dependsOnShell,
  forAnyShell,
  loginShellIn,
  withMark,
  type LoginShell,
} from './login-shell.ts';

/** The exit code of ssh(1) for its own failures. */
const SSH_FAILED = 255;
/** The exit code of a shell for "command not found". */
const NOT_FOUND = 127;
/** Matches the last line that ssh prints when it cannot connect or loses its connection. */
const SSH_MESSAGE =
  /^(?:ssh: |kex_|client_loop: |Host key |Timeout, server |Connection (?:to|closed by|reset by) |(?:Received disconnect|Disconnected) from )|Permission denied \(|bad configuration options/;
/** Matches the commands that exit with the code of an app's program. */
const PASSES_EXIT_CODE = /^mesh (?:.* )?'(?:exec|job)'/s;
const PORT_MAX = 65_535;
/** The timeout of ssh commands that open no connection. */
const LOCAL_MS = 10_000;
/** How long to wait for remaining stderr output after ssh exits. */
const STDERR_WAIT_MS = 200;
/** How much of ssh's stderr is kept to find the cause of a failure. */
const STDERR_MAX = 8_192;

/**
 * The portable limit on a socket path, minus the temporary suffix that ssh adds while it creates
 * the socket.
 */
const SOCKET_PATH_MAX = 103 - 17;
/**
 * The length of a control socket's name: `%C` (ssh's hash of the user and host) plus MESH_TO (a
 * hash of the name as typed). Two aliases in ~/.ssh/config may use the same user with different
 * keys, and so have different permissions.
 */
const SOCKET_NAME_LENGTH = 40 + 10;

/**
 * Returns the user's client-side directory, which holds keys and records of pending deployments.
 * Throws MESH_ERR_CLI_OUTPUT.
 */
export function userFolder(): string {
  const configured = process.env['XDG_CONFIG_HOME'] ?? '';
  const folder = join(configured || join(homedir(), '.config'), 'mycelium-mesh');
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    return folder;
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_OUTPUT', `Could not create the directory ${folder}.`, {
      cause,
      hint: 'Set XDG_CONFIG_HOME to a directory that you can write to.',
    });
  }
}

/** Builds a quoted command line for the remote shell. */
export const meshCommand = (args: readonly string[]): string =>
  ['mesh', ...args.map(quoted)].join(' ');

/** Finds a private directory for control sockets whose path is short enough. */
function socketFolder(folder: string): string | undefined {
  const { uid } = userInfo();
  const runtime = process.env['XDG_RUNTIME_DIR'] ?? '';
  const candidates = [runtime === '' ? '' : join(runtime, 'mesh-ssh'), folder];
  return [...candidates, join(tmpdir(), `mycelium-mesh-${uid}`)].find((candidate) => {
    if (candidate === '' || candidate.length + 1 + SOCKET_NAME_LENGTH > SOCKET_PATH_MAX)
      return false;
    mkdirSync(candidate, { recursive: true, mode: 0o700 });
    // Another user could have created the directory in /tmp first.
    const { uid: owner, mode } = lstatSync(candidate);
    return owner === uid && (mode & 0o170077) === 0o040000;
  });
}

/**
 * Returns ssh options that reuse a connection for a minute and detect dead connections. ssh uses
 * the first value of each setting, so the user's configuration is included first.
 */
async function sharedConnection(): Promise<readonly string[]> {
  try {
    const folder = userFolder();
    const sockets = socketFolder(folder);
    const lines = [
      // ssh itself uses the account's home directory and ignores HOME.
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
    // The home directory is not writable, as with some service accounts. Each command opens its own
    // connection.
    return [];
  }
}

export interface SshOptions {
  /** The remote command's stdin and stdout. Default: those of this process. */
  readonly stdio?: readonly ['ignore' | 'inherit' | 'pipe' | number, 'inherit' | 'pipe'];
  /** Whether to allocate a remote terminal. Default false. */
  readonly isTerminal?: boolean;
  /** Buffers stderr until `flushStderr` is called or ssh fails. Default false. */
  readonly buffersStderr?: boolean;
  /** Rewrites the remote command's stderr, for example to replace remote paths with local ones. */
  readonly rewrite?: (text: string) => string;
  /** Whether the command marks the start of its stdout; see `afterMark`. Default false. */
  readonly skipsGreeting?: boolean;
  /** Additional ssh options, such as `-N`. */
  readonly options?: readonly string[];
}

export interface SshRun {
  readonly child: ChildProcess;
  /**
   * Resolves with the remote exit code. Rejects with MESH_ERR_CLI_HOST if ssh fails or the server
   * has no `mesh`.
   */
  readonly ended: Promise<number>;
  flushStderr(): void;
}

/** Splits `USER@SERVER:PORT`, which ssh itself does not accept. Throws MESH_ERR_CLI_USAGE. */
function destinationOf(host: string): { readonly to: string; readonly port?: string } {
  const found = /^(?<user>[^:]*@)?(?:\[(?<v6>.+)\]|(?<name>[^:@]+))(?::(?<port>[^:/]*))?$/.exec(
    host,
  );
  if (found === null) return { to: host };
  const { user = '', v6, name, port } = found.groups ?? {};
  const to = `${user}${v6 ?? name}`;
  if (port === undefined) return { to };
  if (/^[1-9]\d*$/.test(port) && Number(port) <= PORT_MAX) return { to, port };
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `The port in ${host} must be a number from 1 to ${PORT_MAX}.`,
  );
}

/** Builds an ssh invocation. Throws MESH_ERR_CLI_HOST if `ssh` is not installed. */
function sshLine(host: string, options: readonly string[]) {
  const ssh = programOnPath('ssh');
  if (ssh === null)
    throw cliError('MESH_ERR_CLI_HOST', 'The `ssh` program was not found.', {
      hint: 'Install the OpenSSH client, for example with `apt install openssh-client`.',
    });
  const { to, port } = destinationOf(host);
  const args = [...options, ...(port === undefined ? [] : ['-p', port]), '--', to];
  return { ssh, args, env: { ...process.env, MESH_TO: hash('sha256', host).slice(0, 8) } };
}

/** Runs an ssh command that opens no connection, such as `-G` or `-O`. Returns null if it fails. */
export async function querySsh(host: string, options: readonly string[]): Promise<string | null> {
  const { ssh, args, env } = sshLine(host, options);
  return execute(ssh, args, { env, timeout: LOCAL_MS }).then(
    ({ stdout }) => stdout,
    () => null,
  );
}

const settingsByHost = new Map<string, ReadonlyMap<string, string>>();

/** Returns ssh's effective settings for a host, by their lowercase names. */
export async function sshSettings(host: string): Promise<ReadonlyMap<string, string>> {
  const known = settingsByHost.get(host);
  if (known !== undefined) return known;
  // If the configuration is invalid, the connection attempt reports that.
  const lines = (await querySsh(host, [...(await sharedConnection()), '-G'])) ?? '';
  const pairs = lines
    .matchAll(/^(\S+) (.*)$/gm)
    .map(([, key = '', value = '']) => [key, value] as const);
  const settings = new Map(pairs);
  settingsByHost.set(host, settings);
  return settings;
}

/**
 * Settings for interactive logins that would break a command. scp overrides them too. They are
 * passed only if ssh lists them, because older versions reject some of the names.
 */
const OVERRIDES = {
  clearallforwardings: 'yes',
  forkafterauthentication: 'no',
  permitlocalcommand: 'no',
  remotecommand: 'none',
  sessiontype: 'default',
  stdinnull: 'no',
};

const shells = new Map<string, LoginShell>();

/** Asks the server about its login shell. Throws MESH_ERR_CLI_HOST. */
export async function loginShellOf(host: string): Promise<LoginShell> {
  const shell = shells.get(host) ?? loginShellIn((await outputOf(host, SHELL_PROBE)).output);
  shells.set(host, shell);
  return shell;
}

/** Runs a remote command and holds back its stderr. Throws MESH_ERR_CLI_HOST. */
export async function outputOf(host: string, command: string, input?: string) {
  const run = await startSsh(host, command, {
    stdio: [input ? 'pipe' : 'ignore', 'pipe'],
    buffersStderr: true,
  });
  // A command that exits before reading its input reports its own error.
  run.child.stdin?.on('error', () => undefined).end(input);
  const output = run.child.stdout === null ? '' : await text(run.child.stdout);
  return { output, status: await run.ended, flushStderr: () => run.flushStderr() };
}

/** Whether exit code 255 came from the remote command rather than from ssh. */
async function isStillConnected(host: string, stderr: string): Promise<boolean> {
  const settings = await sshSettings(host);
  const isShared =
    settings.has('controlpath') &&
    settings.get('controlmaster') !== 'false' &&
    settings.get('controlpersist') !== 'no';
  if (!isShared) return !SSH_MESSAGE.test(stderr.trimEnd().split('\n').at(-1) ?? '');
  return (await querySsh(host, [...(await sharedConnection()), '-O', 'check'])) !== null;
}

/**
 * `command` is a POSIX command line, or null to run nothing, as for a tunnel. Throws
 * MESH_ERR_CLI_HOST if `ssh` is not installed.
 */
export async function startSsh(
  host: string,
  command: string | null,
  {
    stdio = ['inherit', 'inherit'],
    isTerminal,
    buffersStderr,
    rewrite,
    skipsGreeting,
    options = [],
  }: SshOptions = {},
): Promise<SshRun> {
  const settings = await sshSettings(host);
  const overrides = Object.entries(OVERRIDES).flatMap(([key, value]) =>
    (settings.get(key) ?? value) === value || (command === null && key === 'sessiontype')
      ? []
      : ['-o', `${key}=${value}`],
  );
  // Without this log level, ssh prints "Connection closed" after every command.
  const terminal = isTerminal === true ? ['-t', '-o', 'LogLevel=ERROR'] : ['-T'];

  const shared = await sharedConnection();
  const { ssh, args, env } = sshLine(host, [...shared, ...terminal, ...options, ...overrides]);
  if (command !== null && skipsGreeting === true) args.push(withMark(command));
  else if (command !== null)
    args.push(
      dependsOnShell(command) && (await loginShellOf(host)).runsAnyCommand
        ? forAnyShell(command)
        : command,
    );
  const child = spawn(ssh, args, { stdio: [...stdio, 'pipe'] as StdioOptions, env });

  let stderrTail = '';
  let isBuffering = buffersStderr === true;
  // This includes the remote command's stderr, unless it has a terminal.
  child.stderr?.on('data', (bytes: Buffer) => {
    if (!isBuffering) process.stderr.write(rewrite ? rewrite(bytes.toString()) : bytes);
    stderrTail = (stderrTail + bytes.toString('latin1')).slice(-STDERR_MAX);
  });
  const flushStderr = (): void => {
    if (isBuffering) process.stderr.write(Buffer.from(stderrTail, 'latin1'));
    isBuffering = false;
  };

  const ended = (async () => {
    const [status, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals | null];
    // A persistent control connection may hold stderr open, so limit the wait.
    if (child.stderr?.readableEnded === false)
      await withTimeout(systemClock, STDERR_WAIT_MS, once(child.stderr, 'end'));
    child.stderr?.destroy();

    const isAppExitCode = PASSES_EXIT_CODE.test(command ?? '');
    if (status === SSH_FAILED && !(isAppExitCode && (await isStillConnected(host, stderrTail)))) {
      flushStderr();
      throw connectionError(host, stderrTail);
    }

    // csh exits with 1 instead of 127.
    const isMissing =
      status === NOT_FOUND || (status === 1 && /^mesh: Command not found/m.test(stderrTail));
    // An app's program can exit in the same way. This rejects only if `mesh` is missing.
    if (isMissing && isAppExitCode) await outputOf(host, meshCommand(['--version']));
    else if (isMissing && command?.startsWith('mesh ') === true) throw missingError(host);
    return status ?? 128 + (signal === 'SIGINT' ? 2 : 15);
  })();

  // Callers see the rejection when they await `ended`.
  ended.catch(() => undefined);
  return { child, ended, flushStderr };
}

const missingError = (host: string): CodedError =>
  cliError('MESH_ERR_CLI_HOST', `The \`mesh\` program was not found on ${host}.`, {
    hint: `Install it with \`mesh --host ${shellWord(host)} setup\`.`,
  });

/**
 * Patterns in ssh's output, in matching order, each with a reason and a hint. The reason follows
 * "Could not connect to HOST over SSH".
 */
const REASONS: readonly (readonly [RegExp, string, string])[] = [
  [
    /REMOTE HOST IDENTIFICATION HAS CHANGED/,
    'its host key has changed',
    'If the server was reinstalled, remove its old key with `ssh-keygen -R SERVER`. Otherwise, this may be a man-in-the-middle attack.',
  ],
  [
    /Host key verification failed/,
    'its host key is unknown',
    "Run `ssh HOST` once, check that the fingerprint matches the server's, and accept it.",
  ],
  [
    /Permission denied/,
    'it rejected all of your keys',
    'Copy your public key to the server with `ssh-copy-id HOST`, or set a different user or key in ~/.ssh/config.',
  ],
  [
    /Could not resolve hostname/,
    'the host name could not be resolved',
    'Correct the name, or use the IP address.',
  ],
  [
    /Connection refused/,
    'the connection was refused',
    'Start an SSH server, for example with `apt install openssh-server`, or specify its port: USER@SERVER:PORT.',
  ],
  [
    /timed out|No route to host|Network is unreachable/,
    'the server is not responding',
    'Check that the server is running and that the firewall allows its SSH port.',
  ],
];

function connectionError(host: string, stderr: string): CodedError {
  const { to, port } = destinationOf(host);
  const destination = port === undefined ? shellWord(to) : `-p ${port} ${shellWord(to)}`;
  const [, reason, hint] = REASONS.find(([pattern]) => pattern.test(stderr)) ?? [];
  return cliError(
    'MESH_ERR_CLI_HOST',
    `Could not connect to ${host} over SSH${reason === undefined ? '' : `: ${reason}`}.`,
    hint === undefined ? {} : { hint: hint.replace('HOST', () => destination) },
  );
}
