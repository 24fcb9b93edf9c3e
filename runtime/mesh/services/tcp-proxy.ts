/** A TCP proxy from one app to an instance of another, on this server or a remote one. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import type { Endpoint } from '../../../machines/workload/plan.ts';
import { joinSockets, resetSocket } from '../../system/join-sockets.ts';
import type { createListenerCheck } from '../../workload/process/listener-check.ts';
import type { Servers } from '../servers/servers.ts';

/** How long a connection waits for an instance, for example during a replacement. */
const WAIT_MS = 30_000;
const CONNECT_TIMEOUT_MS = 3_000;
const POLL_MS = 50;
/** A response counts as complete after this much silence. */
const QUIET_MS = 250;
/** How long a drain waits for the first request of a new connection. */
const FIRST_REQUEST_MS = 5_000;
/** The first byte of a TLS connection (RFC 8446 §5.1). */
const TLS_HANDSHAKE = 0x16;
/**
 * A TLS client needs up to this many turns to send its first request. Until then, the server's
 * reply may be a handshake message or a session ticket, which looks like a response.
 */
const TLS_SETUP_TURNS = 3;

export interface RelayOptions {
  readonly clock: Clock;
  readonly servers: Pick<Servers, 'serverOf' | 'links'> | undefined;
  readonly isListening: ReturnType<typeof createListenerCheck>;
  /** The endpoints that serve an app now, or undefined if it is not worth waiting for one. */
  readonly endpointsOf: (app: string) => readonly Endpoint[] | undefined;
}

interface Relay {
  readonly client: Socket;
  upstream?: Socket;
  instance?: string;
  /** Whether the client sent the most recent bytes. */
  awaitsReply: boolean;
  lastMs: number;
  joinedMs: number;
  /** How often the client has started to send. A reply from the server ends a turn. */
  turns: number;
  isTls: boolean;
}

/** Whether the traffic so far suggests that the client is not waiting for anything. */
function isIdle(
  { client, awaitsReply, lastMs, joinedMs, turns, isTls }: Relay,
  nowMs: number,
): boolean {
  if (turns === 0 && nowMs - joinedMs < FIRST_REQUEST_MS) return false;
  if (isTls && turns <= TLS_SETUP_TURNS) return false;
  return !awaitsReply && client.writableLength === 0 && nowMs - lastMs >= QUIET_MS;
}

export class Relays {
  readonly #options: RelayOptions;
  readonly #all = new Set<Relay>();
  #turn = 0;

  constructor(options: RelayOptions) {
    this.#options = options;
  }

  /**
   * Proxies `client`, which must be paused. It waits until an instance accepts, and is reset after
   * WAIT_MS. Never rejects.
   */
  async pass(client: Socket, app: string): Promise<void> {
    const { clock, endpointsOf } = this.#options;
    const relay: Relay = {
      client,
      awaitsReply: true,
      lastMs: 0,
      joinedMs: 0,
      turns: 0,
      isTls: false,
    };
    const deadlineMs = clock.monotonicNow() + WAIT_MS;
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

  /** Round-robin order, with endpoints on unreachable servers last. */
  #inTurn(endpoints: readonly Endpoint[]): readonly Endpoint[] {
    const { servers } = this.#options;
    const first = this.#turn++ % endpoints.length;
    const rank = ({ node: agent }: Endpoint): number =>
      Number(servers?.links.isUnreachable(servers.serverOf(agent) ?? '') ?? false);
    return [...endpoints.slice(first), ...endpoints.slice(0, first)].sort(
      (one, other) => rank(one) - rank(other),
    );
  }

  /** Resolves to undefined if the instance cannot be reached. */
  async #connect({ app, node: agent, instance, url }: Endpoint): Promise<Socket | undefined> {
    const { servers, isListening } = this.#options;
    const server = servers?.serverOf(agent);
    const host = url.includes('[::1]') ? '::1' : '127.0.0.1';
    const port = Number(url.slice(url.lastIndexOf(':') + 1));
    // An endpoint without a port belongs to an earlier version of the app that was not a TCP
    // service.
    if (!(port > 0)) return undefined;
    const signal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
    if (servers && server !== undefined)
      return servers.links.reach(server, instance, signal).catch(() => {
        // Nothing was sent, so it is safe to try the next endpoint.
        return undefined;
      });
    const socket = connect({ host, port, noDelay: true, allowHalfOpen: true });
    // `close` follows and notifies the other end.
    socket.on('error', () => undefined);
    try {
      await once(socket, 'connect', { signal });
      // Another process may have taken the port of an instance that has just exited.
      if (await isListening({ app, instance, host, port })) return socket;
    } catch {
      // Nothing was sent, so it is safe to try the next endpoint.
    }
    socket.destroy();
    return undefined;
  }

  #join(relay: Relay, upstream: Socket): void {
    const { client } = relay;
    if (client.destroyed) return void upstream.destroy();
    relay.awaitsReply = false;
    relay.lastMs = relay.joinedMs = this.#options.clock.monotonicNow();
    client.once('data', (first: Buffer) => (relay.isTls = first[0] === TLS_HANDSHAKE));
    relay.upstream = upstream;
    joinSockets(client, upstream);
    for (const from of [client, upstream])
      from.on('data', () => {
        if (from === client && !relay.awaitsReply) relay.turns++;
        relay.awaitsReply = from === client;
        relay.lastMs = this.#options.clock.monotonicNow();
      });
  }

  /**
   * Closes the connections to one instance (by default, to all): each after its response is
   * complete, and the rest after `deadlineMs`. Clients then reconnect to a healthy instance.
   */
  async drain(deadlineMs: number, instance?: string): Promise<void> {
    const { clock } = this.#options;
    const endMs = clock.monotonicNow() + deadlineMs;
    for (; ; await pause(clock, POLL_MS)) {
      const nowMs = clock.monotonicNow();
      const left = [...this.#all].filter(
        ({ client, instance: to }) =>
          !client.destroyed && (instance === undefined || to?.split('+')[0] === instance),
      );
      for (const one of left)
        if (isIdle(one, nowMs)) for (const socket of [one.client, one.upstream]) socket?.destroy();
        else if (nowMs >= endMs) resetSocket(one.client);
      if (left.every(({ client }) => client.destroyed)) return;
    }
  }
}
