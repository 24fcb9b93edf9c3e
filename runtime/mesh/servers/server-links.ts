/** Outgoing connections from this server to the others in its mesh. */
import { X509Certificate, randomInt } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import { Socket, connect, isIP, type OnReadOpts } from 'node:net';
import { addAbortSignal } from 'node:stream';
import {
  connect as connectTls,
  createSecureContext,
  type ConnectionOptions,
  type PeerCertificate,
  type SecureContext,
} from 'node:tls';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { Target } from '../../edge/routing-table.ts';
import { systemClock } from '../../system/clock.system.ts';
import { serverNameIn } from './ca.ts';
import { serverError } from './errors.ts';
import { RELAY_TO, emulateOnRead, isRelaying, relay, relayed } from './link-relay.ts';
import { SERVER_PORT, type ServerIdentity } from './server-identity.ts';
import { KEEPALIVE_MS, probe } from './reachability.ts';
import { StalledLinks, isResponding } from './stalled-links.ts';

/** The ALPN protocol of a tunnel to one instance. */
export const TUNNEL_PROTOCOL = 'mesh-tunnel/1';
/**
 * Like `TUNNEL_PROTOCOL`, but `NO_LISTENER` tells the caller that the instance received nothing.
 */
export const REPORTING_TUNNEL_PROTOCOL = 'mesh-tunnel/2';
/**
 * Like `TUNNEL_PROTOCOL`, but the server sends one byte once it has reached the instance. This
 * suits protocols whose first byte could be `NO_LISTENER`.
 */
export const CONFIRMED_TUNNEL_PROTOCOL = 'mesh-tunnel/3';
const PROBE_INTERVAL_MS = 1_000;
/** An error response is only a sentence and a hint. */
const REASON_CHARACTERS_MAX = 10_000;

export interface ServerCall {
  readonly method?: 'GET' | 'POST';
  readonly body?: unknown;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /**
   * Keeps the connection alive, for idempotent calls that repeat every few seconds. Default: false.
   */
  readonly isRepeated?: boolean;
}

/** Calls and tunnels to other servers, over mutual TLS with server certificates. */
export class ServerLinks {
  readonly #identity: ServerIdentity;
  readonly #addressOf: (server: string) => string | undefined;
  readonly #nameOf: (certificate: X509Certificate) => string | undefined;
  readonly #others: () => readonly string[];
  /** The open tunnels to each server, and whether each one is relayed. */
  readonly #tunnels = new Map<string, Map<Socket, boolean>>();
  /** The keep-alive HTTP agents, by server. */
  readonly #agents = new Map<string, Agent>();
  #context: { readonly of: ServerIdentity['tls']; readonly made: SecureContext } | undefined;
  /** The servers that are being probed, and the timer for the next probe. */
  readonly #checks = new Map<string, { timer?: NodeJS.Timeout }>();
  /** The relay for each server that cannot be reached directly. */
  readonly #relays = new Map<string, string>();
  readonly #stalled = new StalledLinks({
    clock: systemClock,
    ask: (server, via, signal) => isResponding(this.#connectTls(server, via), signal),
    findRelay: (server) => this.#findRelay(server),
  });
  #isClosed = false;
  /** The servers that accepted no connection at the last probe, directly or through a relay. */
  readonly #unreachable = new Set<string>();
  /** Called whenever `isUnreachable` changes. */
  onReachability: ((server: string, isUnreachable: boolean) => void) | null = null;

  /**
   * `nameOf` identifies a server by its key, because a just-renamed server still presents its old
   * name. `others` lists the servers that may be asked to relay.
   */
  constructor(
    identity: ServerIdentity,
    addressOf: (server: string) => string | undefined,
    nameOf: (certificate: X509Certificate) => string | undefined = () => undefined,
    others: () => readonly string[] = () => [],
  ) {
    this.#others = others;
    this.#nameOf = nameOf;
    this.#identity = identity;
    this.#addressOf = addressOf;
  }

  /** `machine` is a server name, or an IP address if any server of the mesh will do. */
  #options(server: string) {
    const { mesh } = this.#identity.settings;
    const isAddress = isIP(server) !== 0;
    const { tls } = this.#identity;
    if (this.#context?.of !== tls) {
      this.#context = { of: tls, made: createSecureContext(tls) };
      this.#agents.clear();
    }
    return {
      host: isAddress ? server : (this.#addressOf(server) ?? ''),
      port: SERVER_PORT,
      secureContext: this.#context.made,
      // Verify the server's name, not its address.
      checkServerIdentity: (_: string, { raw }: PeerCertificate) => {
        const presented = new X509Certificate(raw);
        const found = serverNameIn(presented, mesh);
        return found === server ||
          this.#nameOf(presented) === server ||
          (isAddress && found !== undefined)
          ? undefined
          : serverError(
              'MESH_ERR_MACHINE_SILENT',
              `Expected the server ${server}, but ${found ?? 'an unknown host'} responded.`,
            );
      },
    };
  }

  /**
   * The connection options for a call. Connections of a replaced agent close when they become idle.
   */
  #connectionOptions(server: string, keepsAlive: boolean) {
    const { host, port, ...tls } = this.#options(server);
    const via = this.#relays.get(server);
    if (via !== undefined)
      return { host, port, createConnection: () => this.#connectTls(server, via) };
    if (!keepsAlive) return { host, port, ...tls, agent: false };
    // Disable session resumption, because a resumed session presents no certificate.
    const agent =
      this.#agents.get(server) ?? new Agent({ ...tls, keepAlive: true, maxCachedSessions: 0 });
    this.#agents.set(server, agent);
    return { host, port, agent };
  }

  /**
   * Calls another server. Rejects with MESH_ERR_MACHINE_SILENT if it does not respond, or
   * MESH_ERR_MACHINE_REFUSED if it returns an error.
   */
  async call(server: string, path: string, call: ServerCall = {}): Promise<IncomingMessage> {
    const { method = 'GET', body, timeoutMs = 1_000, signal, isRepeated = false } = call;
    const text = body === undefined ? undefined : JSON.stringify(body);
    if (isIP(server) === 0 && this.#addressOf(server) === undefined)
      throw serverError('MESH_ERR_MACHINE_SILENT', `The address of ${server} is not known.`);
    let response: IncomingMessage;
    let wasClosed = false;
    try {
      response = await new Promise<IncomingMessage>((resolve, reject) => {
        const request = httpsRequest(
          {
            ...this.#connectionOptions(server, isRepeated),
            path,
            method,
            ...(signal && { signal }),
          },
          (incoming) => {
            clearTimeout(timer);
            resolve(incoming);
          },
        );
        const timer = setTimeout(
          () => request.destroy(new Error(`no response within ${timeoutMs} ms`)),
          timeoutMs,
        );
        request.once('socket', (socket) => socket.setKeepAlive(true, KEEPALIVE_MS));
        request.on('error', (error) => {
          clearTimeout(timer);
          wasClosed = request.reusedSocket && ['ECONNRESET', 'EPIPE'].includes(codeOf(error) ?? '');
          reject(error);
        });
        request.end(text);
      });
    } catch (cause) {
      if (wasClosed) return this.call(server, path, { ...call, isRepeated: false });
      // Look for a relay, so that the next call can succeed.
      if (isIP(server) === 0 && this.#others().length > 0) {
        this.#stalled.suspect(server);
        this.#startChecking(server);
      }
      const found = errorMessage(cause);
      throw serverError(
        'MESH_ERR_MACHINE_SILENT',
        `The request to ${server} for ${path} failed: ${found}.`,
        {
          cause,
        },
      );
    }
    if (response.statusCode === 200) return response;
    const reason = await reasonIn(response, timeoutMs);
    throw serverError(
      'MESH_ERR_MACHINE_REFUSED',
      `The request to ${server} for ${path} failed: ${reason}`,
    );
  }

  async json<Result>(server: string, path: string, call?: ServerCall): Promise<Result> {
    const chunks: Buffer[] = [];
    for await (const chunk of await this.call(server, path, call)) chunks.push(chunk as Buffer);
    return JSON.parse(Buffer.concat(chunks).toString()) as Result;
  }

  /** Opens a tunnel to an instance on another server. It is usable after `secureConnect`. */
  connect({ machine: server = '', instance }: Target, onread: OnReadOpts): Socket {
    return this.open(server, instance, onread);
  }

  /**
   * Opens a tunnel, and resolves once it has reached the instance. If this rejects, nothing was
   * sent.
   */
  async reach(server: string, instance: string, signal: AbortSignal): Promise<Socket> {
    const socket = this.#open(server, instance, CONFIRMED_TUNNEL_PROTOCOL);
    // `close` follows.
    socket.on('error', () => undefined);
    try {
      await once(socket, 'secureConnect', { signal });
      await once(socket, 'readable', { signal });
      if (socket.read(1) !== null) return socket;
      throw serverError('MESH_ERR_MACHINE_REFUSED', `${server} could not reach ${instance}.`);
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  open(server: string, instance: string, onread?: OnReadOpts): Socket {
    // Only the edge reads with `onread`.
    return this.#open(
      server,
      instance,
      onread ? REPORTING_TUNNEL_PROTOCOL : TUNNEL_PROTOCOL,
      onread,
    );
  }

  #open(server: string, instance: string, protocol: string, onread?: OnReadOpts): Socket {
    if (this.#addressOf(server) === undefined)
      return new Socket().destroy(
        serverError('MESH_ERR_MACHINE_SILENT', `The address of ${server} is not known.`),
      );
    // Node's types omit `onread` for TLS.
    const options = {
      ALPNProtocols: [protocol],
      ...(onread ? { onread } : { allowHalfOpen: true }),
    };
    const via = this.#relays.get(server);
    const socket = this.#connectTls(server, via, options);
    const isRelayed = via !== undefined;
    if (isRelayed && onread) emulateOnRead(socket, onread);
    socket.setNoDelay(true).setKeepAlive(true, KEEPALIVE_MS);
    socket.once('secureConnect', () => socket.write(`${instance}\n`));
    return this.#track(server, socket, isRelayed);
  }

  #connectTls(
    server: string,
    via: string | undefined,
    options: ConnectionOptions & { allowHalfOpen?: boolean } = {},
  ): Socket {
    const all = { ...this.#options(server), ...options };
    if (via === undefined && !options.allowHalfOpen) return connectTls(all);
    // A TLS socket can be reset only through a connection that it wraps.
    const wrapped =
      via === undefined
        ? connect({ host: all.host, port: SERVER_PORT, allowHalfOpen: true })
        : relayed(this.open(via, RELAY_TO + server));
    const socket = connectTls({ ...all, socket: wrapped });
    // Node would take this option from the wrapped stream.
    socket.allowHalfOpen = options.allowHalfOpen ?? false;
    return socket;
  }

  /** Registers a tunnel, which is closed if its server becomes unreachable. */
  #track(server: string, socket: Socket, isRelayed: boolean): Socket {
    const tunnels = this.#tunnels.get(server) ?? new Map<Socket, boolean>();
    this.#tunnels.set(server, tunnels.set(socket, isRelayed));
    socket.once('close', () => tunnels.delete(socket));
    this.#startChecking(server);
    return socket;
  }

  /** Relays another server's tunnel to `machine`. A connection never passes through two relays. */
  relay(tunnel: Socket, server: string): void {
    const host = this.#addressOf(server);
    if (host === undefined || this.#relays.has(server)) tunnel.destroy();
    else this.#track(server, relay(tunnel, host), false);
  }

  /** The server that relays connections to `machine`, if the direct link is broken. */
  relayOf(server: string): string | undefined {
    return this.#relays.get(server);
  }

  /** Whether requests should avoid a server. Known only for servers that have been used. */
  readonly isUnreachable = (server: string): boolean => this.#unreachable.has(server);

  /** All servers for which `isUnreachable` is true. */
  unreachable(): readonly string[] {
    return [...this.#unreachable];
  }

  #setUnreachable(server: string, isUnreachable: boolean): void {
    if (this.#unreachable.has(server) === isUnreachable) return;
    if (isUnreachable) this.#unreachable.add(server);
    else this.#unreachable.delete(server);
    this.onReachability?.(server, isUnreachable);
  }

  #startChecking(server: string): void {
    if (this.#checks.has(server) || this.#isClosed) return;
    this.#checks.set(server, {});
    void this.#check(server);
  }

  /**
   * Probes a server for as long as it has tunnels or cannot be reached directly. One that loses
   * power does not close its connections, so requests in flight would hang for minutes.
   */
  async #check(server: string): Promise<void> {
    const check = this.#checks.get(server);
    const host = this.#addressOf(server);
    if (host === undefined || check === undefined) return this.#stopChecking(server);
    const reachability = await probe(host);
    if (this.#isClosed) return;
    // A refused connection means that the host is up, and its kernel closes the connections of an
    // exited program.
    if (reachability === 'silent') {
      this.#setUnreachable(server, !this.#relays.has(server));
      this.#disconnect(server, false);
    }
    // The test takes several seconds, and must not delay the next probe.
    if (reachability === 'open') void this.#stalled.test(server);
    else this.#stalled.forget(server);
    const isStalled = this.#stalled.isStalled(server);
    const via = reachability === 'open' && !isStalled ? undefined : await this.#findRelay(server);
    if (this.#isClosed) return;
    if (via === undefined) this.#relays.delete(server);
    else this.#relays.set(server, via);
    const isUnreachable = reachability === 'silent' && via === undefined;
    this.#setUnreachable(server, isUnreachable);
    // Tunnels that were opened during the search for a relay would hang.
    if (reachability === 'silent' || (isStalled && via !== undefined))
      this.#disconnect(server, isUnreachable);
    const isBroken = isUnreachable || via !== undefined || this.#stalled.isSuspect(server);
    const isNeeded = isBroken || (this.#tunnels.get(server)?.size ?? 0) > 0;
    if (isNeeded) check.timer = setTimeout(() => void this.#check(server), PROBE_INTERVAL_MS);
    else this.#stopChecking(server);
  }

  /** Tries the current relay, and then any server that can be reached directly. */
  async #findRelay(server: string): Promise<string | undefined> {
    const candidates = this.#others().filter(
      (one) => one !== server && !this.#unreachable.has(one) && !this.#relays.has(one),
    );
    const current = candidates.find((one) => one === this.#relays.get(server));
    // The current relay may only have been busy, so it can be the second choice too.
    for (const via of [current, candidates[randomInt(candidates.length || 1)]]) {
      if (via === undefined || this.#isClosed || this.#relays.has(via)) continue;
      const tunnel = this.open(via, RELAY_TO + server);
      if (!(await isRelaying(tunnel))) continue;
      tunnel.destroy();
      return via;
    }
    return undefined;
  }

  #stopChecking(server: string): void {
    clearTimeout(this.#checks.get(server)?.timer);
    this.#checks.delete(server);
    this.#stalled.forget(server);
    this.#relays.delete(server);
    this.#setUnreachable(server, false);
  }

  /** Aborts the requests in flight to a server. */
  #disconnect(server: string, alsoRelayed: boolean): void {
    for (const [socket, isRelayed] of this.#tunnels.get(server) ?? [])
      if (alsoRelayed || !isRelayed)
        socket.destroy(serverError('MESH_ERR_MACHINE_SILENT', `${server} is unreachable.`));
  }

  close(): void {
    this.#isClosed = true;
    for (const agent of this.#agents.values()) agent.destroy();
    for (const server of this.#tunnels.keys()) this.#disconnect(server, true);
    for (const server of this.#checks.keys()) this.#stopChecking(server);
  }
}

async function reasonIn(response: IncomingMessage, timeoutMs: number): Promise<string> {
  let text = '';
  try {
    addAbortSignal(AbortSignal.timeout(timeoutMs), response.setEncoding('utf8'));
    for await (const chunk of response) if ((text += chunk).length > REASON_CHARACTERS_MAX) break;
    const { message } = JSON.parse(text) as { message?: unknown };
    if (typeof message === 'string') return message;
  } catch {
    // Fall back to the status code.
  }
  return `it responded with status ${response.statusCode}.`;
}
