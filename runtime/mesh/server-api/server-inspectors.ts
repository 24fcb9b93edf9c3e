/** Forwards local ports to the inspectors of the other servers. */
import { once } from 'node:events';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import type { Invitation } from '../../library/inspector/inspectors.ts';
import type { MeshParts } from '../compose.ts';
import type { MachineInspector, MeshInvitation } from '../control/mesh-control.ts';
import { serverError } from '../servers/errors.ts';
import { queryAll } from './server-views.ts';

/** In a source checkout the web UI is built first, which takes seconds. */
const RESPONSE_MS = 25_000;

/** The tunnel target that other servers specify instead of an instance name. */
export const INSPECTOR = 'inspector';

export class ServerInspectors {
  readonly #parts: MeshParts;
  readonly #listeners = new Map<string, Promise<Server>>();
  readonly #sockets = new Set<Socket>();

  constructor(parts: MeshParts) {
    this.#parts = parts;
  }

  /** Adds links to the other servers' inspectors, which are read-only. */
  async invite(own: Invitation): Promise<MeshInvitation> {
    const { server: here, servers, ports } = this.#parts;
    if (servers === undefined) return own;
    const { answers: alive, silent: down } = await queryAll(this.#parts, 'alive');
    const unreachable = [...down];
    const inviteTo = async (server: string): Promise<readonly MachineInspector[]> => {
      if (server === here) return [{ machine: server, url: own.url }];
      try {
        return [{ machine: server, url: await this.urlOf(server) }];
      } catch (error) {
        ports.warn(`the inspector of ${server}`, error);
        unreachable.push(server);
        return [];
      }
    };
    const found = await Promise.all(alive.map(({ machine: server }) => inviteTo(server)));
    return { ...own, machines: found.flat(), silent: unreachable };
  }

  /**
   * Returns a single-use local URL for a server's inspector. Rejects with MESH_ERR_MACHINE_UNKNOWN
   * or MESH_ERR_MACHINE_SILENT.
   */
  readonly urlOf = async (server: string): Promise<string> => {
    const { servers } = this.#parts;
    if (servers?.view().some(({ name }) => name === server) !== true)
      throw serverError('MESH_ERR_MACHINE_UNKNOWN', `There is no server named ${server}.`);
    const call = { timeoutMs: RESPONSE_MS };
    const { url } = await servers.links.json<Invitation>(server, '/inspector', call);
    const address = new URL(url);
    address.port = String(await this.#portTo(server));
    return address.href;
  };

  async #portTo(server: string): Promise<number> {
    const listener = this.#listeners.get(server) ?? this.#serve(server);
    this.#listeners.set(server, listener);
    return ((await listener).address() as AddressInfo).port;
  }

  async #serve(server: string): Promise<Server> {
    const listener = createServer((socket) => this.#connect(server, socket));
    listener.listen({ host: '127.0.0.1', port: 0 });
    await once(listener, 'listening');
    return listener;
  }

  #connect(server: string, socket: Socket): void {
    const tunnel = this.#parts.servers?.links.open(server, INSPECTOR);
    if (tunnel === undefined) return void socket.destroy();
    for (const [one, other] of [
      [socket, tunnel],
      [tunnel, socket],
    ] as const) {
      this.#sockets.add(one);
      one.on('error', () => one.destroy());
      one.once('close', () => {
        this.#sockets.delete(one);
        other.destroy();
      });
    }
    tunnel.once('secureConnect', () => socket.pipe(tunnel).pipe(socket));
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    for (const listener of this.#listeners.values()) (await listener).close();
  }
}
