/**
 * Relays upstream TLS connections for the additional edge processes. Only the runtime holds the
 * keys that authenticate the edge to TLS instances and to other servers.
 */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type OnReadOpts, type Socket } from 'node:net';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { edgeError } from '../../edge/errors.ts';
import type { Target } from '../../edge/routing-table.ts';
import {
  isIdentityFault,
  secureSocketTo,
  type UpstreamTls,
  type UpstreamTunnels,
} from '../../edge/upstream-tls.ts';
import { resetSocket } from '../../system/join-sockets.ts';
import { isSameSecret } from '../../system/untrusted-input.ts';

/**
 * The relay's port, and the token that a client must send first because any local user could
 * connect.
 */
export interface Relay {
  readonly port: number;
  readonly token: string;
}

interface RelayRequest {
  readonly token: string;
  readonly instance: string;
}

const REQUEST_BYTES_MAX = 16 * 1024;
const REQUEST_TIMEOUT_MS = 10_000;
const READ_BYTES = 64 * 1024;
const TOKEN_BYTES = 32;
/** The first byte of the reply reports whether the upstream connection was authenticated. */
const OPENED = '+';
const UNAUTHENTICATED = '-';

type Connections = Parameters<typeof secureSocketTo>[0];

/** Starts the relay, which runs until this process exits. */
export async function openRelay(
  connections: Connections,
  targetOf: (instance: string) => Target | undefined,
): Promise<Relay> {
  const token = randomBytes(TOKEN_BYTES).toString('hex');
  const server = createServer({ noDelay: true }, (socket) => {
    let input = '';
    const read = (chunk: Buffer): void => {
      input += chunk.toString();
      if (input.length > REQUEST_BYTES_MAX) socket.destroy();
      if (!input.endsWith('\n')) return;
      socket.off('data', read);
      const request = jsonIn(input) as RelayRequest | null | undefined;
      const target =
        request && isSameSecret(request.token, token) ? targetOf(request.instance) : null;
      socket.setTimeout(0);
      if (target) join(socket, target, connections);
      else socket.destroy();
    };
    // `close` always follows.
    socket.on('data', read).on('error', () => {});
    socket.setTimeout(REQUEST_TIMEOUT_MS, () => socket.destroy());
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  server.unref();
  return { port: (server.address() as AddressInfo).port, token };
}

function join(socket: Socket, target: Target, connections: Connections): void {
  const upstream = secureSocketTo(connections, target, {
    buffer: Buffer.allocUnsafeSlow(READ_BYTES),
    callback: (length, bytes) => socket.write(Buffer.from(bytes.subarray(0, length))),
  });
  let isOpened = false;
  upstream
    .once('secureConnect', () => {
      isOpened = true;
      socket.write(OPENED);
      socket.pipe(upstream);
    })
    .on('error', (error) => {
      if (isIdentityFault(upstream, error)) socket.end(UNAUTHENTICATED);
    })
    .on('end', () => socket.end())
    .on('close', (hadError) => {
      // After a normal end, the edge would treat a truncated response without a length as complete.
      if (isOpened && hadError && socket.writable) socket.write('', () => resetSocket(socket));
      else socket.end();
    });
  socket.on('drain', () => upstream.resume()).on('close', () => upstream.destroy());
}

/** The client side of the relay, used by an additional edge process. */
export function relayedBy({ port, token }: Relay): { tls: UpstreamTls; tunnels: UpstreamTunnels } {
  const connectTo = (target: Target, { buffer, callback }: OnReadOpts): Socket => {
    let isOpened = false;
    const opened = (length: number, bytes: Uint8Array): boolean => {
      if (isOpened) return callback(length, bytes);
      isOpened = bytes[0] === OPENED.charCodeAt(0);
      if (isOpened) socket.emit('secureConnect');
      else
        socket.destroy(
          edgeError(
            'MESH_ERR_EDGE_UPSTREAM_IDENTITY',
            `Could not connect to ${target.instance}: mutual TLS authentication failed.`,
          ),
        );
      return true;
    };
    const socket = connect({
      host: '127.0.0.1',
      port,
      noDelay: true,
      onread: { buffer, callback: opened },
    });
    socket.write(`${JSON.stringify({ token, instance: target.instance })}\n`);
    return socket;
  };
  // Connections are not reused, because only the runtime knows when a certificate expires.
  return { tls: { connect: connectTo, canReuse: () => false }, tunnels: { connect: connectTo } };
}
