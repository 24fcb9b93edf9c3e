/** Forwards local ports to the inspectors of the other servers. */
import { once } from 'node:events';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import type { Invitation } from '../../inspector/inspectors.ts';
import type { MeshParts } from '../compose.ts';
import type { MachineInspector, MeshInvitation } from '../control/mesh-control.ts';
import { machineError } from '../servers/errors.ts';
import { askAll } from './machine-views.ts';

/** In a source checkout the web UI is built first, which takes seconds. */
const ANSWER_MS = 25_000;

/** The tunnel target that other servers specify instead of an instance name. */
export const INSPECTOR = 'inspector';

export class MachineInspectors {
  readonly #parts: MeshParts;
  readonly #servers = new Map<string, Promise<Server>>();
  readonly #sockets = new Set<Socket>();

  constructor(parts: MeshParts) {
    this.#parts = parts;
  }

  /** Adds links to the other servers' inspectors, which are read-only. */
  async invite(own: Invitation): Promise<MeshInvitation> {
    const { machine: here, machines, ports } = this.#parts;
    if (machines === undefined) return own;
    const { answers: alive, silent: unheard } = await askAll(this.#parts, 'alive');
    const silent = [...unheard];
    const ask = async (machine: string): Promise<readonly MachineInspector[]> => {
      if (machine === here) return [{ machine, url: own.url }];
      try {
        return [{ machine, url: await this.urlOf(machine) }];
      } catch (error) {
        ports.warn(`the inspector of ${machine}`, error);
        silent.push(machine);
        return [];
      }
    };
    const found = await Promise.all(alive.map(({ machine }) => ask(machine)));
    return { ...own, machines: found.flat(), silent };
  }

  /**
   * Returns a single-use local URL for a server's inspector. Rejects with MESH_ERR_MACHINE_UNKNOWN
   * or MESH_ERR_MACHINE_SILENT.
   */
  readonly urlOf = async (machine: string): Promise<string> => {
    const { machines } = this.#parts;
    if (machines?.view().some(({ name }) => name === machine) !== true)
      throw machineError('MESH_ERR_MACHINE_UNKNOWN', `There is no server named ${machine}.`);
    const call = { timeoutMs: ANSWER_MS };
    const { url } = await machines.links.json<Invitation>(machine, '/inspector', call);
    const address = new URL(url);
    address.port = String(await this.#portTo(machine));
    return address.href;
  };

  async #portTo(machine: string): Promise<number> {
    const server = this.#servers.get(machine) ?? this.#serve(machine);
    this.#servers.set(machine, server);
    return ((await server).address() as AddressInfo).port;
  }

  async #serve(machine: string): Promise<Server> {
    const server = createServer((socket) => this.#connect(machine, socket));
    server.listen({ host: '127.0.0.1', port: 0 });
    await once(server, 'listening');
    return server;
  }

  #connect(machine: string, socket: Socket): void {
    const tunnel = this.#parts.machines?.links.open(machine, INSPECTOR);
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
    for (const server of this.#servers.values()) (await server).close();
  }
}
