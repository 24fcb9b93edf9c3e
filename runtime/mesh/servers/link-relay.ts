/**
 * Carries a connection between two servers through a third one, when their own link is broken. The
 * relay only copies bytes: the two servers authenticate each other with their own TLS session.
 */
import { connect, type OnReadOpts, type Socket } from 'node:net';
import { duplexPair, type Duplex } from 'node:stream';
import { joinSockets, resetSocket } from '../../system/join-sockets.ts';
import { SERVER_PORT } from './server-identity.ts';
import { KEEPALIVE_MS } from './reachability.ts';

/** Followed by a server's name, this replaces the instance name in a tunnel. */
export const RELAY_TO = 'relay to ';
/** The relay sends this byte once it has connected. */
const CONNECTED = '+';
const RELAY_TIMEOUT_MS = 3_000;

/** The relay's side: joins a tunnel to the server at `host`. */
export function relay(tunnel: Socket, host: string): Socket {
  const onward = connect({ host, port: SERVER_PORT, noDelay: true, allowHalfOpen: true });
  onward.setKeepAlive(true, KEEPALIVE_MS).setTimeout(RELAY_TIMEOUT_MS, () => onward.destroy());
  let isJoined = false;
  onward.once('connect', () => {
    isJoined = true;
    onward.setTimeout(0);
    tunnel.write(CONNECTED);
    joinSockets(tunnel, onward);
  });
  tunnel.allowHalfOpen = true;
  tunnel.once('close', () => isJoined || onward.destroy());
  // `close` follows an error.
  onward.on('error', () => undefined).once('close', () => isJoined || tunnel.destroy());
  return onward;
}

/** Resolves to whether the relay has connected. The tunnel is closed if it has not. */
export function isRelaying(tunnel: Socket): Promise<boolean> {
  return new Promise((resolve) => {
    tunnel.setTimeout(RELAY_TIMEOUT_MS, () => tunnel.destroy());
    tunnel.on('error', () => undefined).once('close', () => resolve(false));
    const refuse = (): void => void tunnel.destroy();
    // Nothing follows this byte until the caller has begun its handshake.
    tunnel.once('end', refuse).once('data', () => {
      tunnel.off('end', refuse).setTimeout(0);
      resolve(true);
    });
  });
}

/** The caller's side: a stream to the other server, which buffers until the relay has connected. */
export function relayed(tunnel: Socket): Duplex {
  const [near, far] = duplexPair();
  void isRelaying(tunnel).then((isOpen) => isOpen && far.pipe(tunnel).pipe(far));
  tunnel.once('close', () => (tunnel.readableEnded && tunnel.writableEnded) || near.destroy());
  near.once('close', () => (tunnel.writableEnded ? tunnel.destroySoon() : resetSocket(tunnel)));
  return near;
}

/** Node ignores `onread` for a TLS socket that wraps another stream. */
export function emulateOnRead(socket: Socket, { buffer, callback }: OnReadOpts): void {
  socket.on('data', (chunk: Buffer) => {
    for (let at = 0; at < chunk.length && !socket.destroyed;) {
      const into = typeof buffer === 'function' ? buffer() : buffer;
      const length = chunk.copy(into, 0, at);
      at += length;
      if (!callback(length, into)) socket.pause();
    }
  });
}
