/**
 * `mesh --host … inspect`: forwards a server's dashboard to the local browser for as long as the
 * command runs.
 */
import { spawn } from 'node:child_process';
import { existsSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { cliError } from '../errors.ts';
import { EXIT, type ExitCode } from '../exit-code.ts';
import { freePort } from '../../system/free-port.ts';
import { onSignals, serviceExitCode } from '../../library/commands/signals.ts';
import { type CommandLine } from './command-line.ts';
import { jsonAfterGreeting } from './login-shell.ts';
import { querySsh, meshCommand, outputOf, startSsh, type SshRun } from './ssh.ts';

const POLL_MS = 50;
const OPEN_TIMEOUT_MS = 20_000;

interface InspectLinks {
  readonly url: string;
  readonly statelyUrl?: string;
  readonly machines?: readonly { readonly machine: string; readonly url: string }[];
}

export async function inspectRemote(host: string, line: CommandLine): Promise<ExitCode> {
  const { out } = line;
  const command = meshCommand(line.with([], { json: true }));
  const { output, status, flushStderr } = await outputOf(host, command);
  const hasResponse = status === 0 || output.includes('"error"');
  const links = (hasResponse ? jsonAfterGreeting(output, host) : {}) as Partial<InspectLinks> & {
    error?: unknown;
  };
  if (links.error !== undefined) throw CodedError.fromJSON(links.error);
  if (links.url === undefined) {
    flushStderr();
    return status as ExitCode;
  }

  const { url, statelyUrl, machines: servers } = links as InspectLinks;
  const urls = [
    url,
    ...(statelyUrl ? [statelyUrl] : []),
    ...(servers ?? []).map((server) => server.url),
  ];
  const ports = await chooseLocalPorts(urls);

  const toLocalUrl = (remote: string): string => {
    const address = new URL(remote);
    address.port = ports.get(address.port) ?? '';
    return address.href;
  };
  const forwards = [...ports].flatMap(([remote, port]) => [
    '-L',
    `127.0.0.1:${port}:127.0.0.1:${remote}`,
  ]);

  // Keep the names short, because a socket path has a length limit.
  using folder = mkdtempDisposableSync(`${tmpdir()}/mesh-`);
  const socket = `${folder.path}/ssh`;
  const signals = onSignals();
  const tunnel = await startSsh(host, null, {
    stdio: ['ignore', 'pipe'],
    // Use a dedicated connection, so that the forwarded ports close when it exits.
    options: ['-N', '-M', '-S', socket, '-o', 'ControlPersist=no'],
  });
  signals.signal.addEventListener('abort', () => tunnel.child.kill(), { once: true });

  try {
    const earlyExit = await Promise.race([forward(host, tunnel, socket, forwards), tunnel.ended]);
    if (typeof earlyExit === 'number' && !signals.signal.aborted)
      throw cliError('MESH_ERR_CLI_HOST', `The tunnel to ${host} closed immediately.`);

    const data = {
      ...links,
      url: toLocalUrl(url),
      ...(statelyUrl && { statelyUrl: toLocalUrl(statelyUrl) }),
      ...(servers && {
        machines: servers.map((server) => ({ ...server, url: toLocalUrl(server.url) })),
      }),
    };
    out.data(data, ({ url, statelyUrl }) => (statelyUrl ? `${url}\n${statelyUrl}` : url));
    const isShown = openBrowser(data.url);
    out.note(
      `${isShown ? 'Opening the link in your browser' : 'Open this link in a browser on this computer'}. It works once. ` +
        `Press Ctrl-C to close the tunnel to ${host}.`,
    );

    const status = await tunnel.ended.catch((error: unknown) => {
      if (signals.signal.aborted) return EXIT.ok;
      throw error;
    });
    if (signals.signal.aborted) return serviceExitCode(await signals.first);
    throw cliError('MESH_ERR_CLI_HOST', `The tunnel to ${host} closed with exit code ${status}.`);
  } finally {
    tunnel.child.kill();
    signals.release();
  }
}

/** Maps the port of each URL to a different free port on this computer. */
async function chooseLocalPorts(urls: readonly string[]): Promise<Map<string, string>> {
  const ports = new Map<string, string>();
  for (const { port } of urls.map((link) => new URL(link))) {
    if (ports.has(port)) continue;
    let free = await freePort(Number(port));
    while ([...ports.values()].includes(String(free))) free = await freePort(free + 1);
    ports.set(port, String(free));
  }
  return ports;
}

/** Waits for the login, which may prompt for a password, and then opens the local ports. */
async function forward(
  host: string,
  { child, ended }: SshRun,
  socket: string,
  forwards: readonly string[],
): Promise<void> {
  for (
    const endMs = performance.now() + OPEN_TIMEOUT_MS;
    !existsSync(socket);
    await pause(POLL_MS)
  ) {
    if (child.exitCode !== null || child.signalCode !== null) return void (await ended);
    if (performance.now() > endMs)
      throw cliError(
        'MESH_ERR_CLI_HOST',
        `The tunnel did not open within ${OPEN_TIMEOUT_MS / 1_000} s.`,
      );
  }
  // Without a configuration file, the forwards that the user has for this host stay closed.
  if (
    (await querySsh(host, ['-F', '/dev/null', '-S', socket, '-O', 'forward', ...forwards])) === null
  )
    throw cliError(
      'MESH_ERR_CLI_HOST',
      `Could not open the local ports of the tunnel to ${host}.`,
      {
        hint: 'Run the command again.',
      },
    );
}

/**
 * Opens a browser only in an interactive desktop session, and never as root, because the browser
 * would run with full privileges.
 */
function openBrowser(url: string): boolean {
  const { CI, DISPLAY, WAYLAND_DISPLAY } = process.env;
  const isMac = process.platform === 'darwin';
  const hasScreen = isMac || Boolean(DISPLAY ?? WAYLAND_DISPLAY);
  if (!process.stdout.isTTY || CI !== undefined || process.getuid?.() === 0 || !hasScreen)
    return false;
  const program = programOnPath(isMac ? 'open' : 'xdg-open');
  if (program === null) return false;
  const child = spawn(program, [url], { stdio: 'ignore', detached: true });
  // Ignore failures, since the URL has already been printed.
  child.on('error', () => undefined).unref();
  return true;
}
