/** Outgoing connections from this server to the others in its mesh. */
import { X509Certificate, randomInt } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import { Socket, isIP, type OnReadOpts } from 'node:net';
import { addAbortSignal } from 'node:stream';
import {
  connect as connectTls,
  createSecureContext,
  type ConnectionOptions,
  type PeerCertificate,
  type SecureContext,
  type TLSSocket,
} from 'node:tls';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { Target } from '../../edge/routing-table.ts';
import { systemClock } from '../../system/clock.system.ts';
import { machineIn } from './ca.ts';
import { machineError } from './errors.ts';
import { RELAY_TO, emulateOnRead, isRelaying, relay, relayed } from './link-relay.ts';
import { MACHINE_PORT, type MachineIdentity } from './machine-identity.ts';
import { KEEPALIVE_MS, probe } from './reachability.ts';
import { StalledLinks, isAnswering } from './stalled-links.ts';

/** The ALPN protocol of a tunnel to one instance. */
export const TUNNEL_PROTOCOL = 'mesh-tunnel/1';
/**
 * Like `TUNNEL_PROTOCOL`, but `NOBODY_LISTENS` tells the caller that the instance received nothing.
 */
export const TOLD_TUNNEL_PROTOCOL = 'mesh-tunnel/2';
/**
 * Like `TUNNEL_PROTOCOL`, but the server sends one byte once it has reached the instance. This
 * suits protocols whose first byte could be `NOBODY_LISTENS`.
 */
export const CONFIRMED_TUNNEL_PROTOCOL = 'mesh-tunnel/3';
const REACH_INTERVAL_MS = 1_000;
/** An error response is only a sentence and a hint. */
const REASON_CHARACTERS_MAX = 10_000;

export interface MachineCall {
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
export class MachineLinks {
  readonly #identity: MachineIdentity;
  readonly #addressOf: (machine: string) => string | undefined;
  readonly #nameOf: (certificate: X509Certificate) => string | undefined;
  readonly #others: () => readonly string[];
  /** The open tunnels to each server, and whether each one is relayed. */
  readonly #tunnels = new Map<string, Map<Socket, boolean>>();
  /** The keep-alive HTTP agents, by server. */
  readonly #agents = new Map<string, Agent>();
  #context: { readonly of: MachineIdentity['tls']; readonly made: SecureContext } | undefined;
  /** The servers that are being probed, and the timer for the next probe. */
  readonly #checks = new Map<string, { timer?: NodeJS.Timeout }>();
  /** The relay for each server that cannot be reached directly. */
  readonly #relays = new Map<string, string>();
  readonly #stalled = new StalledLinks({
    clock: systemClock,
    ask: (machine, via, signal) => isAnswering(this.#connectTls(machine, via), signal),
    findRelay: (machine) => this.#findRelay(machine),
  });
  #isClosed = false;
  /** The servers that accepted no connection at the last probe, directly or through a relay. */
  readonly #silent = new Set<string>();
  /** Called whenever `isSilent` changes. */
  onSilence: ((machine: string, isSilent: boolean) => void) | null = null;

  /**
   * `nameOf` identifies a server by its key, because a just-renamed server still presents its old
   * name. `others` lists the servers that may be asked to relay.
   */
  constructor(
    identity: MachineIdentity,
    addressOf: (machine: string) => string | undefined,
    nameOf: (certificate: X509Certificate) => string | undefined = () => undefined,
    others: () => readonly string[] = () => [],
  ) {
    this.#others = others;
    this.#nameOf = nameOf;
    this.#identity = identity;
    this.#addressOf = addressOf;
  }

  /** `machine` is a server name, or an IP address if any server of the mesh will do. */
  #options(machine: string) {
    const { mesh } = this.#identity.settings;
    const isAddress = isIP(machine) !== 0;
    const { tls } = this.#identity;
    if (this.#context?.of !== tls) {
      this.#context = { of: tls, made: createSecureContext(tls) };
      this.#agents.clear();
    }
    return {
      host: isAddress ? machine : (this.#addressOf(machine) ?? ''),
      port: MACHINE_PORT,
      secureContext: this.#context.made,
      // Verify the server's name, not its address.
      checkServerIdentity: (_: string, { raw }: PeerCertificate) => {
        const shown = new X509Certificate(raw);
        const found = machineIn(shown, mesh);
        return found === machine ||
          this.#nameOf(shown) === machine ||
          (isAddress && found !== undefined)
          ? undefined
          : machineError(
              'MESH_ERR_MACHINE_SILENT',
              `Expected the server ${machine}, but ${found ?? 'an unknown host'} responded.`,
            );
      },
    };
  }

  /**
   * The connection options for a call. Connections of a replaced agent close when they become idle.
   */
  #connectionOptions(machine: string, isKept: boolean) {
    const { host, port, ...tls } = this.#options(machine);
    const via = this.#relays.get(machine);
    if (via !== undefined)
      return { host, port, createConnection: () => this.#connectTls(machine, via) };
    if (!isKept) return { host, port, ...tls, agent: false };
    // Disable session resumption, because a resumed session presents no certificate.
    const agent =
      this.#agents.get(machine) ?? new Agent({ ...tls, keepAlive: true, maxCachedSessions: 0 });
    this.#agents.set(machine, agent);
    return { host, port, agent };
  }

  /**
   * Calls another server. Rejects with MESH_ERR_MACHINE_SILENT if it does not respond, or
   * MESH_ERR_MACHINE_REFUSED if it returns an error.
   */
  async call(machine: string, path: string, call: MachineCall = {}): Promise<IncomingMessage> {
    const { method = 'GET', body, timeoutMs = 1_000, signal, isRepeated = false } = call;
    const text = body === undefined ? undefined : JSON.stringify(body);
    if (isIP(machine) === 0 && this.#addressOf(machine) === undefined)
      throw machineError('MESH_ERR_MACHINE_SILENT', `The address of ${machine} is not known.`);
    let response: IncomingMessage;
    let wasClosed = false;
    try {
      response = await new Promise<IncomingMessage>((resolve, reject) => {
        const request = httpsRequest(
          {
            ...this.#connectionOptions(machine, isRepeated),
            path,
            method,
            ...(signal && { signal }),
          },
          (answer) => {
            clearTimeout(timer);
            resolve(answer);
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
      if (wasClosed) return this.call(machine, path, { ...call, isRepeated: false });
      // Look for a relay, so that the next call can succeed.
      if (isIP(machine) === 0 && this.#others().length > 0) {
        this.#stalled.suspect(machine);
        this.#startChecking(machine);
      }
      const found = errorMessage(cause);
      throw machineError(
        'MESH_ERR_MACHINE_SILENT',
        `The request to ${machine} for ${path} failed: ${found}.`,
        {
          cause,
        },
      );
    }
    if (response.statusCode === 200) return response;
    const reason = await reasonIn(response, timeoutMs);
    throw machineError(
      'MESH_ERR_MACHINE_REFUSED',
      `The request to ${machine} for ${path} failed: ${reason}`,
    );
  }

  async json<Answer>(machine: string, path: string, call?: MachineCall): Promise<Answer> {
    const chunks: Buffer[] = [];
    for await (const chunk of await this.call(machine, path, call)) chunks.push(chunk as Buffer);
    return JSON.parse(Buffer.concat(chunks).toString()) as Answer;
  }

  /** Opens a tunnel to an instance on another server. It is usable after `secureConnect`. */
  connect({ machine = '', instance }: Target, onread: OnReadOpts): Socket {
    return this.open(machine, instance, onread);
  }

  /**
   * Opens a tunnel, and resolves once it has reached the instance. If this rejects, nothing was
   * sent. A server that runs release 0.2.0 does not confirm that it has reached the instance.
   */
  async reach(machine: string, instance: string, signal: AbortSignal): Promise<Socket> {
    const socket = this.#open(machine, instance, [CONFIRMED_TUNNEL_PROTOCOL]);
    // `close` follows.
    socket.on('error', () => undefined);
    try {
      await once(socket, 'secureConnect', { signal });
      if ((socket as TLSSocket).alpnProtocol !== CONFIRMED_TUNNEL_PROTOCOL) return socket;
      await once(socket, 'readable', { signal });
      if (socket.read(1) !== null) return socket;
      throw machineError('MESH_ERR_MACHINE_REFUSED', `${machine} could not reach ${instance}.`);
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  open(machine: string, instance: string, onread?: OnReadOpts): Socket {
    // Only the edge reads with `onread`.
    return this.#open(machine, instance, onread ? [TOLD_TUNNEL_PROTOCOL] : [], onread);
  }

  #open(machine: string, instance: string, preferred: string[], onread?: OnReadOpts): Socket {
    if (this.#addressOf(machine) === undefined)
      return new Socket().destroy(
        machineError('MESH_ERR_MACHINE_SILENT', `The address of ${machine} is not known.`),
      );
    // Node's types omit `onread` for TLS.
    const options = {
      ALPNProtocols: [...preferred, TUNNEL_PROTOCOL],
      ...(onread ? { onread } : { allowHalfOpen: true }),
    };
    const via = this.#relays.get(machine);
    const socket = this.#connectTls(machine, via, options);
    const isRelayed = via !== undefined;
    if (isRelayed && onread) emulateOnRead(socket, onread);
    socket.setNoDelay(true).setKeepAlive(true, KEEPALIVE_MS);
    socket.once('secureConnect', () => socket.write(`${instance}\n`));
    return this.#track(machine, socket, isRelayed);
  }

  #connectTls(
    machine: string,
    via: string | undefined,
    options: ConnectionOptions & { allowHalfOpen?: boolean } = {},
  ): Socket {
    const all = { ...this.#options(machine), ...options };
    if (via === undefined) return connectTls(all);
    const socket = connectTls({ ...all, socket: relayed(this.open(via, RELAY_TO + machine)) });
    // Node would take this option from the wrapped stream.
    socket.allowHalfOpen = options.allowHalfOpen ?? false;
    return socket;
  }

  /** Registers a tunnel, which is closed if its server becomes unreachable. */
  #track(machine: string, socket: Socket, isRelayed: boolean): Socket {
    const tunnels = this.#tunnels.get(machine) ?? new Map<Socket, boolean>();
    this.#tunnels.set(machine, tunnels.set(socket, isRelayed));
    socket.once('close', () => tunnels.delete(socket));
    this.#startChecking(machine);
    return socket;
  }

  /** Relays another server's tunnel to `machine`. A connection never passes through two relays. */
  relay(tunnel: Socket, machine: string): void {
    const host = this.#addressOf(machine);
    if (host === undefined || this.#relays.has(machine)) tunnel.destroy();
    else this.#track(machine, relay(tunnel, host), false);
  }

  /** The server that relays connections to `machine`, if the direct link is broken. */
  relayOf(machine: string): string | undefined {
    return this.#relays.get(machine);
  }

  /** Whether requests should avoid a server. Known only for servers that have been used. */
  readonly isSilent = (machine: string): boolean => this.#silent.has(machine);

  /** All servers for which `isSilent` is true. */
  silent(): readonly string[] {
    return [...this.#silent];
  }

  #setSilent(machine: string, isSilent: boolean): void {
    if (this.#silent.has(machine) === isSilent) return;
    if (isSilent) this.#silent.add(machine);
    else this.#silent.delete(machine);
    this.onSilence?.(machine, isSilent);
  }

  #startChecking(machine: string): void {
    if (this.#checks.has(machine) || this.#isClosed) return;
    this.#checks.set(machine, {});
    void this.#check(machine);
  }

  /**
   * Probes a server for as long as it has tunnels or cannot be reached directly. One that loses
   * power does not close its connections, so requests in flight would hang for minutes.
   */
  async #check(machine: string): Promise<void> {
    const check = this.#checks.get(machine);
    const host = this.#addressOf(machine);
    if (host === undefined || check === undefined) return this.#stopChecking(machine);
    const reach = await probe(host);
    if (this.#isClosed) return;
    // A refused connection means that the host is up, and its kernel closes the connections of an
    // exited program.
    if (reach === 'silent') {
      this.#setSilent(machine, !this.#relays.has(machine));
      this.#disconnect(machine, false);
    }
    // The test takes several seconds, and must not delay the next probe.
    if (reach === 'open') void this.#stalled.test(machine);
    else this.#stalled.forget(machine);
    const isStalled = this.#stalled.isStalled(machine);
    const via = reach === 'open' && !isStalled ? undefined : await this.#findRelay(machine);
    if (this.#isClosed) return;
    if (via === undefined) this.#relays.delete(machine);
    else this.#relays.set(machine, via);
    const isSilent = reach === 'silent' && via === undefined;
    this.#setSilent(machine, isSilent);
    // Tunnels that were opened during the search for a relay would hang.
    if (reach === 'silent' || (isStalled && via !== undefined)) this.#disconnect(machine, isSilent);
    const isBroken = isSilent || via !== undefined || this.#stalled.isSuspect(machine);
    const isNeeded = isBroken || (this.#tunnels.get(machine)?.size ?? 0) > 0;
    if (isNeeded) check.timer = setTimeout(() => void this.#check(machine), REACH_INTERVAL_MS);
    else this.#stopChecking(machine);
  }

  /** Tries the current relay, and then any server that can be reached directly. */
  async #findRelay(machine: string): Promise<string | undefined> {
    const able = this.#others().filter(
      (one) => one !== machine && !this.#silent.has(one) && !this.#relays.has(one),
    );
    const current = able.find((one) => one === this.#relays.get(machine));
    // The current relay may only have been busy, so it can be the second choice too.
    for (const via of [current, able[randomInt(able.length || 1)]]) {
      if (via === undefined || this.#isClosed || this.#relays.has(via)) continue;
      const tunnel = this.open(via, RELAY_TO + machine);
      if (!(await isRelaying(tunnel))) continue;
      tunnel.destroy();
      return via;
    }
    return undefined;
  }

  #stopChecking(machine: string): void {
    clearTimeout(this.#checks.get(machine)?.timer);
    this.#checks.delete(machine);
    this.#stalled.forget(machine);
    this.#relays.delete(machine);
    this.#setSilent(machine, false);
  }

  /** Aborts the requests in flight to a server. */
  #disconnect(machine: string, alsoRelayed: boolean): void {
    for (const [socket, isRelayed] of this.#tunnels.get(machine) ?? [])
      if (alsoRelayed || !isRelayed)
        socket.destroy(machineError('MESH_ERR_MACHINE_SILENT', `${machine} is unreachable.`));
  }

  close(): void {
    this.#isClosed = true;
    for (const agent of this.#agents.values()) agent.destroy();
    for (const machine of this.#tunnels.keys()) this.#disconnect(machine, true);
    for (const machine of this.#checks.keys()) this.#stopChecking(machine);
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
