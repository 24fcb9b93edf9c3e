import { connect } from 'node:net';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { openSocketPath } from './socket-path.ts';

/** How long to wait for the socket to accept a connection. */
const CONNECT_TIMEOUT_MS = 1_000;

/** Whether a process is listening on the socket. */
export async function isListening(path: string): Promise<boolean> {
  try {
    const reached = openSocketPath(path);
    return await accepts(reached.path).finally(reached.close);
  } catch (error) {
    // The path is long, and its directory cannot be opened.
    return codeOf(error) === 'EACCES';
  }
}

function accepts(path: string): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const socket = connect(path);
  socket.setTimeout(CONNECT_TIMEOUT_MS, () => {
    // If this process was blocked, the timer fires before the result of `connect` is delivered, so wait for that first.
    setImmediate(() => {
      // A hung mesh with a full backlog still counts as running.
      resolve(true);
      socket.destroy();
    });
  });
  socket.once('connect', () => {
    resolve(true);
    socket.destroy();
  });
  socket.once('error', (error) => {
    resolve(codeOf(error) === 'EAGAIN' || codeOf(error) === 'EACCES');
  });
  return promise;
}
