/**
 * Implements `mesh exec` for an app whose volume is on another server. The caller starts
 * `exec-client.ts` instead of the command, and this runtime connects it to that server, which runs
 * the command. Both ends send one JSON value per line.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import type { CommandLine } from '../../../actors/workload/ports/process.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { programOnPath } from '../../workload/process/program.ts';
import { isSameSecret } from '../../system/untrusted-input.ts';
import type { ExecRequest } from '../control/mesh-control.ts';
import type { ServerLinks } from '../servers/server-links.ts';

/** The tunnel target that other servers specify instead of an instance name. */
export const EXEC = 'exec';
const TOKEN_BYTES = 32;
const TOKEN_TIMEOUT_MS = 10_000;
/** A server that loses power does not close its connections. */
const KEEP_ALIVE_MS = 10_000;

/**
 * Sent after the request: the terminal size or null, then stdin chunks in base64, then null at the
 * end of input.
 */
export type ToCommand =
  | { readonly size: readonly [rows: number, columns: number] | null }
  | string
  | null;

/** Output chunks in base64, then the exit status or an error. */
export type FromCommand =
  | { readonly fd: 1 | 2; readonly bytes: string }
  | { readonly exitCode: number | null; readonly signal: NodeJS.Signals | null }
  | { readonly error: string };

/**
 * Wraps a command in a pseudo-terminal using script(1). The shell code in `before` runs first in
 * that terminal.
 */
export function inTerminal(line: CommandLine, before = ''): CommandLine {
  const script = programOnPath('script');
  if (script === null) return line;
  const quoted = [line.file, ...line.args].map((text) => `'${text.replaceAll("'", `'\\''`)}'`);
  const args = ['-qec', `${before}exec ${quoted.join(' ')}`, '/dev/null'];
  return { ...line, file: script, args, env: { ...line.env, SHELL: '/bin/sh' } };
}

/** Implements `MeshControl.exec` on another server. */
export async function* execOn(
  links: ServerLinks,
  server: string,
  request: ExecRequest,
  signal: AbortSignal,
): AsyncGenerator<CommandLine> {
  // A token is required because any local user could connect.
  const token = randomBytes(TOKEN_BYTES).toString('hex');
  const sockets = new Set<Socket>();
  const join = (socket: Socket): void => {
    listener.close();
    const tunnel = links.open(server, EXEC);
    sockets.add(tunnel);
    tunnel.on('error', () => undefined).once('close', () => socket.destroySoon());
    socket.setTimeout(0).once('close', () => tunnel.destroy());
    tunnel.once('secureConnect', () => {
      tunnel.write(`${JSON.stringify(request)}\n`);
      socket.pipe(tunnel).pipe(socket);
    });
  };
  const listener = createServer({ noDelay: true }, (socket) => {
    sockets.add(socket);
    socket.on('error', () => undefined).setTimeout(TOKEN_TIMEOUT_MS, () => socket.destroy());
    socket.on('readable', function read() {
      const received = socket.read(token.length) as Buffer | null;
      if (received === null) return;
      socket.off('readable', read);
      if (isSameSecret(received.toString(), token)) join(socket);
      else socket.destroy();
    });
  });
  try {
    await once(listener.listen(0, '127.0.0.1'), 'listening');
    const { port } = listener.address() as AddressInfo;
    yield {
      file: process.execPath,
      args: [fileURLToPath(new URL('./exec-client.ts', import.meta.url)), server, String(port)],
      env: { MESH_EXEC_TOKEN: token },
      cwd: '/',
    };
    if (!signal.aborted) await once(signal, 'abort');
  } finally {
    listener.close();
    for (const socket of sockets) socket.destroy();
  }
}

/**
 * Runs the command that another server requests on `socket`, and stops it when the socket closes.
 * Never rejects.
 */
export async function execFor(
  socket: Socket,
  exec: (request: ExecRequest, signal: AbortSignal) => AsyncIterable<CommandLine>,
): Promise<void> {
  const closed = new AbortController();
  socket.setKeepAlive(true, KEEP_ALIVE_MS).once('close', () => closed.abort());
  const input = createInterface({ input: socket, signal: closed.signal }).on('error', () => {});
  const lines = input[Symbol.asyncIterator]();
  const next = async <Value>(): Promise<Value> =>
    JSON.parse((await lines.next()).value ?? 'null') as Value;
  const send = (message: FromCommand): boolean => socket.write(`${JSON.stringify(message)}\n`);
  const copy = async (output: Readable, fd: 1 | 2): Promise<void> => {
    for await (const chunk of output as AsyncIterable<Buffer>)
      if (!send({ fd, bytes: chunk.toString('base64') }))
        await once(socket, 'drain', { signal: closed.signal });
  };
  try {
    const request = await next<ExecRequest>();
    const { size } = await next<Exclude<ToCommand, string | null>>();
    let ended: Promise<[number | null, NodeJS.Signals | null]> | undefined;
    let copied: Promise<unknown> | undefined;
    for await (const line of exec(request, closed.signal)) {
      // Coerce to numbers, because the size comes from another server and is inserted into a shell
      // command.
      const [rows, columns] = size?.map(Number) ?? [];
      const resize = size && `stty rows ${rows} cols ${columns}; `;
      const { file, args, env, cwd } = resize === null ? line : inTerminal(line, resize);
      const child = spawn(file, args, { env, cwd, detached: true });
      // The command may close its stdin early.
      child.stdin.on('error', () => undefined);
      const feed = async (): Promise<void> => {
        for (let bytes; (bytes = await next<string | null>()) !== null;)
          await new Promise((resolve) => void child.stdin.write(bytes, 'base64', resolve));
        child.stdin.end();
      };
      feed().catch(() => socket.destroy());
      copied = Promise.allSettled([copy(child.stdout, 1), copy(child.stderr, 2)]);
      ended = once(child, 'exit', { signal: closed.signal }) as typeof ended;
      await ended;
      // Leaving the loop kills any leftover child processes, which may be holding the output open.
      break;
    }
    await copied;
    const [exitCode = null, signal = null] = (await ended) ?? [];
    send({ exitCode, signal });
  } catch (error) {
    send({ error: errorMessage(error) });
  }
  socket.end();
}
