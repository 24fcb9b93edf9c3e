/**
 * Opens the listening sockets of service addresses, and passes them from one runtime to the next.
 * Any process of the same user can share a socket that has SO_REUSEPORT, so the mesh sets that
 * option only if apps run as other users. Otherwise the next runtime inherits the socket.
 */
import { once } from 'node:events';
import { closeSync } from 'node:fs';
import type { Server } from 'node:net';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { appUser } from '../../workload/process/app-user.ts';

const HOST = '127.0.0.1';

/** The descriptors inherited from the previous runtime, by port. */
const inherited = new Map<number, number>();
const exclusive = new Map<Server, number>();

export function offerServiceSocket(port: number, fd: number): void {
  inherited.set(port, fd);
}

/** The addresses whose sockets the next runtime must inherit. */
export const serviceSocketAddresses = (): { host: string; port: number }[] =>
  [...exclusive.values(), ...inherited.keys()].map((port) => ({ host: HOST, port }));

/** Closes the inherited sockets whose ports are no longer needed. */
export function dropServiceSockets(isNeeded: (port: number) => boolean): void {
  for (const [port, fd] of inherited) if (!isNeeded(port) && inherited.delete(port)) closeSync(fd);
}

/**
 * Resolves to false if the port is in use. With `hasPredecessor`, the port may be shared with a
 * runtime that passed no sockets.
 */
export async function listenAsService(
  server: Server,
  port: number,
  hasPredecessor: boolean,
): Promise<boolean> {
  const listen = (place: object): Promise<boolean> =>
    once(server.listen(place), 'listening').then(
      () => true,
      (error: unknown) => {
        if (codeOf(error) === 'EADDRINUSE') return false;
        throw error;
      },
    );
  const fd = inherited.get(port);
  inherited.delete(port);
  const share = (): Promise<boolean> => listen({ host: HOST, port, reusePort: true });
  if (fd === undefined && appUser('', '') !== null) return share();
  const isListening =
    (await listen(fd === undefined ? { host: HOST, port } : { fd })) ||
    (hasPredecessor && (await share()));
  if (isListening)
    exclusive.set(
      server.once('close', () => exclusive.delete(server)),
      port,
    );
  return isListening;
}
