/** Outgoing connections from this server to the others in its mesh. */
import { X509Certificate } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import { Socket, connect as connectTcp, isIP, type OnReadOpts } from 'node:net';
import { addAbortSignal } from 'node:stream';
import {
  connect as connectTls,
  createSecureContext,
  type PeerCertificate,
  type SecureContext,
} from 'node:tls';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { Target } from '../../edge/routing-table.ts';
import { machineIn } from './ca.ts';
import { machineError } from './errors.ts';
import { MACHINE_PORT, type MachineIdentity } from './machine-identity.ts';

/** The ALPN protocol of a tunnel to one instance. */
export const TUNNEL_PROTOCOL = 'mesh-tunnel/1';
/**
 * Like `TUNNEL_PROTOCOL`, but `NOBODY_LISTENS` tells the caller that the instance received nothing.
 */
export const TOLD_TUNNEL_PROTOCOL = 'mesh-tunnel/2';
/**
 * The kernel accepts connections however busy the programs are, so a server that takes longer than
 * this is down.
 */
const REACH_TIMEOUT_MS = 2_000;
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
  readonly #tunnels = new Map<string, Set<Socket>>();
  /** The keep-alive HTTP agents, by server. */
  readonly #agents = new Map<string, Agent>();
  #context: { readonly of: MachineIdentity['tls']; readonly made: SecureContext } | undefined;
  readonly #checks = new Map<string, NodeJS.Timeout>();
  /** The servers that did not accept a connection at the last probe. */
  readonly #silent = new Set<string>();
  /** Called whenever `isSilent` changes. */
  onSilence: ((machine: string, isSilent: boolean) => void) | null = null;

  /**
   * `nameOf` identifies a server by its key, because a just-renamed server still presents its old
   * name.
   */
  constructor(
    identity: MachineIdentity,
    addressOf: (machine: string) => string | undefined,
    nameOf: (certificate: X509Certificate) => string | undefined = () => undefined,
  ) {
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
        request.on('error', (error) => {
          clearTimeout(timer);
          wasClosed = request.reusedSocket && ['ECONNRESET', 'EPIPE'].includes(codeOf(error) ?? '');
          reject(error);
        });
        request.end(text);
      });
    } catch (cause) {
      if (wasClosed) return this.call(machine, path, { ...call, isRepeated: false });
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

  open(machine: string, instance: string, onread?: OnReadOpts): Socket {
    if (this.#addressOf(machine) === undefined)
      return new Socket().destroy(
        machineError('MESH_ERR_MACHINE_SILENT', `The address of ${machine} is not known.`),
      );
    // Node's types omit `onread` for TLS.
    const options = {
      ...this.#options(machine),
      // Only the edge reads with `onread`.
      ALPNProtocols: onread ? [TOLD_TUNNEL_PROTOCOL, TUNNEL_PROTOCOL] : [TUNNEL_PROTOCOL],
      ...(onread ? { onread } : { allowHalfOpen: true }),
    };
    const socket = connectTls(options);
    socket.setNoDelay(true);
    socket.once('secureConnect', () => socket.write(`${instance}\n`));
    const tunnels = this.#tunnels.get(machine) ?? new Set();
    this.#tunnels.set(machine, tunnels.add(socket));
    socket.once('close', () => {
      tunnels.delete(socket);
      if (tunnels.size === 0 && !this.#silent.has(machine)) this.#stopChecking(machine);
    });
    if (!this.#checks.has(machine)) this.#check(machine);
    return socket;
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

  /**
   * Probes a server periodically. One that loses power does not close its connections, so requests
   * in flight would hang for minutes.
   */
  #check(machine: string): void {
    const host = this.#addressOf(machine);
    if (host === undefined) return this.#stopChecking(machine);
    const probe = connectTcp({ host, port: MACHINE_PORT });
    let isOver = false;
    const end = (isGone: boolean): void => {
      if (isOver) return;
      isOver = true;
      clearTimeout(timer);
      probe.destroy();
      if (!this.#checks.has(machine)) return;
      if (isGone) {
        this.#setSilent(machine, true);
        this.disconnect(machine);
      } else {
        this.#setSilent(machine, false);
        if ((this.#tunnels.get(machine)?.size ?? 0) === 0) return this.#stopChecking(machine);
      }
      this.#checks.set(
        machine,
        setTimeout(() => this.#check(machine), REACH_INTERVAL_MS),
      );
    };
    const timer = setTimeout(() => {
      // This process may have been stalled while the response was already waiting.
      setImmediate(() => end(probe.connecting));
    }, REACH_TIMEOUT_MS);
    this.#checks.set(machine, timer);
    // A refused connection means that the host is up, and its kernel closes the connections of an
    // exited program.
    probe
      .once('connect', () => end(false))
      .on('error', (error) => end(codeOf(error) !== 'ECONNREFUSED'));
  }

  #stopChecking(machine: string): void {
    clearTimeout(this.#checks.get(machine));
    this.#checks.delete(machine);
    this.#setSilent(machine, false);
  }

  /** Aborts all requests in flight to a server. */
  disconnect(machine: string): void {
    for (const socket of this.#tunnels.get(machine) ?? [])
      socket.destroy(machineError('MESH_ERR_MACHINE_SILENT', `${machine} is unreachable.`));
  }

  close(): void {
    for (const agent of this.#agents.values()) agent.destroy();
    for (const machine of this.#tunnels.keys()) {
      this.disconnect(machine);
      this.#stopChecking(machine);
    }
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
