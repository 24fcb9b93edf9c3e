/** Connections whose bytes go untouched between an app and an instance of another, here or on another machine. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import type { Endpoint } from '../../../machines/workload/plan.ts';
import type { Servers } from '../servers/servers.ts';

/** For an instance, as while one is replaced. */
const WAIT_MS = 30_000;
const CONNECT_TIMEOUT_MS = 3_000;
const POLL_MS = 50;
/** For so long nothing has followed an answer, and it counts as complete. */
const QUIET_MS = 250;

export interface RelayOptions {
  readonly clock: Clock;
  readonly machines: Pick<Servers, 'machineOf' | 'links'> | undefined;
  /** Those that serve an app now; undefined where none is to be waited for. */
  readonly endpointsOf: (app: string) => readonly Endpoint[] | undefined;
}

interface Relay {
  readonly client: Socket;
  instance?: string;
  /** Whether the last bytes were the client's. */
  isAsking: boolean;
  lastMs: number;
}

export class Relays {
  readonly #options: RelayOptions;
  readonly #all = new Set<Relay>();
  #turn = 0;

  constructor(options: RelayOptions) {
    this.#options = options;
  }

  /** `client` is paused. It waits while no instance takes it, and is reset after WAIT_MS. Never rejects. */
  async pass(client: Socket, app: string): Promise<void> {
    const { clock, endpointsOf } = this.#options;
    const relay: Relay = { client, isAsking: true, lastMs: clock.monotonicNow() };
    const deadlineMs = relay.lastMs + WAIT_MS;
    this.#all.add(relay);
    client.once('close', () => this.#all.delete(relay));
    for (; clock.monotonicNow() < deadlineMs; await pause(clock, POLL_MS)) {
      const endpoints = endpointsOf(app);
      if (endpoints === undefined || client.destroyed) break;
      for (const endpoint of this.#inTurn(endpoints)) {
        relay.instance = endpoint.instance;
        const upstream = await this.#connect(endpoint);
        if (upstream) return this.#join(relay, upstream);
        delete relay.instance;
      }
    }
    if (!client.destroyed) client.resetAndDestroy();
  }

  /** Those on a silent machine come last. */
  #inTurn(endpoints: readonly Endpoint[]): readonly Endpoint[] {
    const { machines } = this.#options;
    const first = this.#turn++ % endpoints.length;
    const rank = ({ node }: Endpoint): number =>
      Number(machines?.links.isSilent(machines.machineOf(node) ?? '') ?? false);
    return [...endpoints.slice(first), ...endpoints.slice(0, first)].sort(
      (one, other) => rank(one) - rank(other),
    );
  }

  async #connect({ node, instance, url }: Endpoint): Promise<Socket | undefined> {
    const { machines } = this.#options;
    const machine = machines?.machineOf(node);
    const host = url.includes('[::1]') ? '::1' : '127.0.0.1';
    const port = Number(url.slice(url.lastIndexOf(':') + 1));
    // An endpoint without a port is of an earlier version that was no such service.
    if (!(port > 0)) return undefined;
    const socket =
      machines && machine !== undefined
        ? machines.links.open(machine, instance)
        : connect({ host, port, noDelay: true, allowHalfOpen: true });
    // `close` follows, and tells the other end.
    socket.on('error', () => undefined);
    try {
      const signal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
      await once(socket, machine === undefined ? 'connect' : 'secureConnect', { signal });
      return socket;
    } catch {
      // Nothing was sent, so the next one is tried.
      socket.destroy();
      return undefined;
    }
  }

  #join(relay: Relay, upstream: Socket): void {
    const { client } = relay;
    if (client.destroyed) return void upstream.destroy();
    relay.isAsking = false;
    relay.lastMs = this.#options.clock.monotonicNow();
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      from.pipe(to);
      from.on('data', () => {
        relay.isAsking = from === client;
        relay.lastMs = this.#options.clock.monotonicNow();
      });
      // What came before a proper end is still delivered.
      from.once('close', () => (from.readableEnded ? to.destroySoon() : to.destroy()));
    }
  }

  /**
   * Ends the connections to one instance, by default to all: each once it has had its answer, and the rest after
   * `deadlineMs`. Their clients connect again, to an instance that serves.
   */
  async drain(deadlineMs: number, instance?: string): Promise<void> {
    const { clock } = this.#options;
    const endMs = clock.monotonicNow() + deadlineMs;
    for (; ; await pause(clock, POLL_MS)) {
      const nowMs = clock.monotonicNow();
      const left = [...this.#all].filter(
        (one) => !one.client.destroyed && (instance === undefined || one.instance === instance),
      );
      const isOver = ({ client, isAsking, lastMs }: Relay): boolean =>
        nowMs >= endMs || (!isAsking && client.writableLength === 0 && nowMs - lastMs >= QUIET_MS);
      for (const { client } of left.filter(isOver)) client.destroy();
      if (left.every(({ client }) => client.destroyed)) return;
    }
  }
}
