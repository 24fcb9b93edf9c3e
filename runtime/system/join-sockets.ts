/** Joins two connections, so that each end sees the other's half-close, reset and last reply. */
import { readSync } from 'node:fs';
import type { Socket } from 'node:net';
import { codeOf } from '../../machines/kernel/coded-error.ts';

/** How long the last bytes of a broken connection wait for a receiver that does not read. */
const LAST_BYTES_MS = 2_000;

/** `_parent` is the connection that a TLS socket wraps. */
type Internals = Socket & { _parent?: Socket | null; _handle?: { fd?: number } | null };
type Done = (error?: Error | null) => void;

/** Closes a connection so that the other end sees an error, and not the end of the stream. */
export function resetSocket(socket: Socket): void {
  if (socket.destroyed) return;
  try {
    // libuv cannot reset a socket during its shutdown.
    if (!socket.writableEnded) ((socket as Internals)._parent ?? socket).resetAndDestroy();
  } catch {
    // Only TCP has resets.
  }
  socket.destroy();
}

/** libuv reports a normal end if a reset arrives together with data. The kernel still has the error. */
function hasUnreportedReset({ _handle }: Internals): boolean {
  try {
    readSync(_handle?.fd ?? -1, Buffer.alloc(1));
    return false;
  } catch (error) {
    return codeOf(error) === 'ECONNRESET';
  }
}

/** Node would destroy the socket, with the reply of a program that closed before it had read everything. */
function catchWriteErrors(socket: Socket, onError: (error: Error) => void): void {
  const [write, writev] = [socket._write.bind(socket), socket._writev?.bind(socket)];
  const caught =
    (done: Done): Done =>
    (error) =>
      error ? onError(error) : done();
  socket._write = (chunk, encoding, done) => write(chunk, encoding, caught(done));
  socket._writev = (chunks, done) => writev?.(chunks, caught(done));
}

function forward(from: Socket, to: Socket): void {
  from.allowHalfOpen = true;
  // `close` follows.
  from.on('error', () => undefined);

  let writeError: Error | undefined;
  catchWriteErrors(from, (error) => {
    writeError = error;
    if (from.readableEnded) from.destroy();
    else setTimeout(() => from.destroy(), LAST_BYTES_MS).unref();
  });

  const passEnd = (): void => {
    const isReset = codeOf(writeError) === 'ECONNRESET' || hasUnreportedReset(from);
    if (!isReset) to.end();
    if (isReset || writeError) from.destroy();
  };
  from.pipe(to, { end: false });
  if (from.readableEnded) passEnd();
  else from.once('end', passEnd);

  const passClose = (): void => {
    if (to.destroyed || to.writableEnded) return to.destroySoon();
    const reset = (): void => resetSocket(to);
    setTimeout(reset, LAST_BYTES_MS).unref();
    to.unpipe(from).pause().write('', reset);
  };
  if (from.destroyed) passClose();
  else from.once('close', passClose);
}

/** Each socket closes after the other one has closed. */
export function joinSockets(one: Socket, other: Socket): void {
  forward(one, other);
  forward(other, one);
}
