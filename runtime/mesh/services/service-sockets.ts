/**
 * Opens the listening sockets of service addresses, and passes them from one runtime to the next.
 * The next runtime inherits them, because closing a socket resets its queued connections. Release
 * 0.2.0 cannot, and needs SO_REUSEPORT instead. Any process of the same user can share a socket that
 * has this option, so the mesh sets it only if apps run as other users.
 */
import { once } from 'node:events';
import { closeSync } from 'node:fs';
import type { Server } from 'node:net';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { appUser } from '../../workload/process/app-user.ts';

const HOST = '127.0.0.1';

/** The descriptors inherited from the previous runtime, by port. */
const inherited = new Map<number, number>();
const listening = new Map<Server, number>();

export function offerServiceSocket(port: number, fd: number): void {
  inherited.set(port, fd);
}

/** The addresses whose sockets the next runtime must inherit. */
export const serviceSocketAddresses = (): { host: string; port: number }[] =>
  [...new Set([...listening.values(), ...inherited.keys()])].map((port) => ({ host: HOST, port }));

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
  const listen = (target: object): Promise<boolean> =>
    once(server.listen(target), 'listening').then(
      () => true,
      (error: unknown) => {
        if (codeOf(error) === 'EADDRINUSE') return false;
        throw error;
      },
    );
  const fd = inherited.get(port);
  inherited.delete(port);
  const share = (): Promise<boolean> => listen({ host: HOST, port, reusePort: true });
  const isListening =
    fd === undefined && appUser('', '') !== null
      ? await share()
      : (await listen(fd === undefined ? { host: HOST, port } : { fd })) ||
        (hasPredecessor && (await share()));
  if (isListening)
    listening.set(
      server.once('close', () => listening.delete(server)),
      port,
    );
  return isListening;
}
