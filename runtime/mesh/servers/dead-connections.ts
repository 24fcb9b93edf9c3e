/**
 * Closes the incoming connections of a server that has lost power or its network. Such a server
 * closes nothing itself, and an app such as PostgreSQL would keep the connection's locks forever.
 * TCP keepalive is not enough, because it does not run while sent data is unacknowledged.
 */
import type { Socket } from 'node:net';
import { probe, type Reachability } from './reachability.ts';

/** A live server sends a heartbeat in every round. */
const QUIET_ROUNDS = 3;
const FAILED_PROBES = 3;

interface Caller {
  readonly address: string;
  readonly sockets: Set<Socket>;
  bytesRead: number;
  quietRounds: number;
  failedProbes: number;
  isProbing: boolean;
}

export class DeadConnections {
  /** By server and source address, which is the relay's address for a relayed connection. */
  readonly #callers = new Map<string, Caller>();
  readonly #probe: (host: string) => Promise<Reachability>;

  constructor(probeHost = probe) {
    this.#probe = probeHost;
  }

  watch(server: string, socket: Socket): void {
    const { remoteAddress: address = '' } = socket;
    const key = `${server} ${address}`;
    const caller = this.#callers.get(key) ?? {
      address,
      sockets: new Set(),
      bytesRead: 0,
      quietRounds: 0,
      failedProbes: 0,
      isProbing: false,
    };
    this.#callers.set(key, Object.assign(caller, { quietRounds: 0, failedProbes: 0 }));
    caller.sockets.add(socket);
    socket.once('close', () => {
      caller.sockets.delete(socket);
      if (caller.sockets.size === 0) this.#callers.delete(key);
    });
  }

  /** Call this every two seconds. It resolves when its probes have finished, and never rejects. */
  async round(): Promise<void> {
    await Promise.all([...this.#callers.values()].map((caller) => this.#check(caller)));
  }

  async #check(caller: Caller): Promise<void> {
    const bytesRead = [...caller.sockets].reduce((sum, socket) => sum + socket.bytesRead, 0);
    if (bytesRead > caller.bytesRead) Object.assign(caller, { quietRounds: 0, failedProbes: 0 });
    caller.bytesRead = bytesRead;
    if (++caller.quietRounds <= QUIET_ROUNDS || caller.isProbing) return;
    caller.isProbing = true;
    const reachability = await this.#probe(caller.address);
    caller.isProbing = false;
    caller.failedProbes = reachability === 'silent' ? caller.failedProbes + 1 : 0;
    if (caller.failedProbes >= FAILED_PROBES) for (const socket of caller.sockets) socket.destroy();
  }
}
