/** The socket at which the other machines connect, on its way from one runtime to the next. */
import { createServer, type Server } from 'node:net';

let offered: Server | number | undefined;
let address: { readonly host: string; readonly port: number } | undefined;

/** For the next mesh in this process: a server that listens, or the descriptor that the runtime before has left. */
export function offerMachineSocket(socket: Server | number): void {
  offered = socket;
}

/** Where the mesh of this process listens for others; undefined on one machine. */
export const machineSocketAddress = (): typeof address => address;

/** Resolves when it listens. */
export async function openMachineSocket(host: string, port: number): Promise<Server> {
  const given = offered;
  offered = undefined;
  const server = typeof given === 'object' ? given : createServer({ noDelay: true });
  if (!server.listening)
    await new Promise<void>((resolve, reject) => {
      const place = typeof given === 'number' ? { fd: given } : { host, port };
      server.once('error', reject).listen(place, resolve);
    });
  const bound = server.address();
  address = { host: typeof bound === 'object' && bound !== null ? bound.address : host, port };
  return server;
}
