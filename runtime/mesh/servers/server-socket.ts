/** Passes the listening socket for other servers from one runtime to the next. */
import { createServer, type Server } from 'node:net';

let offered: Server | number | undefined;
let address: { readonly host: string; readonly port: number } | undefined;

/**
 * Offers the next mesh in this process a listening server, or a descriptor inherited from the
 * previous runtime.
 */
export function offerServerSocket(socket: Server | number): void {
  offered = socket;
}

/**
 * The address on which this process listens for other servers. Undefined in a single-server mesh.
 */
export const serverSocketAddress = (): typeof address => address;

/** Takes over the offered socket or opens a new one, and resolves when it is listening. */
export async function openServerSocket(host: string, port: number): Promise<Server> {
  const given = offered;
  offered = undefined;
  const listener = typeof given === 'object' ? given : createServer({ noDelay: true });
  if (!listener.listening)
    await new Promise<void>((resolve, reject) => {
      const target = typeof given === 'number' ? { fd: given } : { host, port };
      listener.once('error', reject).listen(target, resolve);
    });
  const bound = listener.address();
  address = { host: typeof bound === 'object' && bound !== null ? bound.address : host, port };
  return listener;
}
