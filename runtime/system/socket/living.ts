import { connect } from 'node:net';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

/** How long to wait for the socket to accept a connection. */
const LIVING_TIMEOUT_MS = 1_000;

/** Whether a process is listening on the socket. */
export function isLiving(path: string): Promise<boolean> {
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const socket = connect(path);
  socket.setTimeout(LIVING_TIMEOUT_MS, () => {
    // A hung mesh with a full backlog still counts as running.
    resolve(true);
    socket.destroy();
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
