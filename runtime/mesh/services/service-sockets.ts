/**
 * Opens the listening sockets of service addresses, and passes them from one runtime to the next.
 * The next runtime inherits them, because closing a socket resets its queued connections.
 */
import { once } from 'node:events';
import { closeSync } from 'node:fs';
import type { Server } from 'node:net';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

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

/** Resolves to false if the port is in use. */
export async function listenAsService(server: Server, port: number): Promise<boolean> {
  const fd = inherited.get(port);
  inherited.delete(port);
  try {
    await once(server.listen(fd === undefined ? { host: HOST, port } : { fd }), 'listening');
  } catch (error) {
    if (codeOf(error) === 'EADDRINUSE') return false;
    throw error;
  }
  listening.set(server, port);
  server.once('close', () => listening.delete(server));
  return true;
}
