/** Connections from this machine to the others of its mesh. */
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

/** Protocol of a connection that leads to one instance (ALPN). */
export const TUNNEL_PROTOCOL = 'mesh-tunnel/1';
/** The same, where the caller is told by `NOBODY_LISTENS` that the instance got nothing. */
export const TOLD_TUNNEL_PROTOCOL = 'mesh-tunnel/2';
/** A machine whose system does not accept a connection for so long is gone, however busy its programs are. */
const REACH_TIMEOUT_MS = 2_000;
const REACH_INTERVAL_MS = 1_000;
/** A refusal is a sentence and a hint. */
const REASON_CHARACTERS_MAX = 10_000;

export interface MachineCall {
  readonly method?: 'GET' | 'POST';
  readonly body?: unknown;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  /** It is asked every few seconds and changes nothing, so its connection is kept. Default false. */
  readonly isRepeated?: boolean;
}

/** Calls and tunnels; both ends show the certificates of their machines. */
export class MachineLinks {
  readonly #identity: MachineIdentity;
  readonly #addressOf: (machine: string) => string | undefined;
  readonly #nameOf: (certificate: X509Certificate) => string | undefined;
  readonly #tunnels = new Map<string, Set<Socket>>();
  /** By machine. */
  readonly #agents = new Map<string, Agent>();
  #context: { readonly of: MachineIdentity['tls']; readonly made: SecureContext } | undefined;
  readonly #checks = new Map<string, NodeJS.Timeout>();
  /** Machines that did not accept a connection when they were last tried. */
  readonly #silent = new Set<string>();
  /** Told of each change of `isSilent`. */
  onSilence: ((machine: string, isSilent: boolean) => void) | null = null;

  /** `nameOf`: by its key, as a machine that was just renamed still shows its old name. */
  constructor(
    identity: MachineIdentity,
    addressOf: (machine: string) => string | undefined,
    nameOf: (certificate: X509Certificate) => string | undefined = () => undefined,
  ) {
    this.#nameOf = nameOf;
    this.#identity = identity;
    this.#addressOf = addressOf;
  }

  /** `machine` is a name, or the address of a machine whose name does not matter. */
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
      // Names of machines count, not their addresses.
      checkServerIdentity: (_: string, { raw }: PeerCertificate) => {
        const shown = new X509Certificate(raw);
        const found = machineIn(shown, mesh);
        return found === machine ||
          this.#nameOf(shown) === machine ||
          (isAddress && found !== undefined)
          ? undefined
          : machineError(
              'MESH_ERR_MACHINE_SILENT',
              `${found ?? 'Somebody'} answers for ${machine}.`,
            );
      },
    };
  }

  /** Connections of one that is replaced end when they are idle. */
  #wayTo(machine: string, isKept: boolean) {
    const { host, port, ...tls } = this.#options(machine);
    if (!isKept) return { host, port, ...tls, agent: false };
    // A session that is resumed shows no certificate.
    const agent =
      this.#agents.get(machine) ?? new Agent({ ...tls, keepAlive: true, maxCachedSessions: 0 });
    this.#agents.set(machine, agent);
    return { host, port, agent };
  }

  /** The answer of another machine; MESH_ERR_MACHINE_SILENT where there is none, _REFUSED where it is no. */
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
          { ...this.#wayTo(machine, isRepeated), path, method, ...(signal && { signal }) },
          (answer) => {
            clearTimeout(timer);
            resolve(answer);
          },
        );
        const timer = setTimeout(
          () => request.destroy(new Error(`no answer in ${timeoutMs} ms`)),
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
      throw machineError('MESH_ERR_MACHINE_SILENT', `Asking ${machine} for ${path}: ${found}.`, {
        cause,
      });
    }
    if (response.statusCode === 200) return response;
    const reason = await reasonIn(response, timeoutMs);
    throw machineError('MESH_ERR_MACHINE_REFUSED', `Asking ${machine} for ${path}: ${reason}`);
  }

  async json<Answer>(machine: string, path: string, call?: MachineCall): Promise<Answer> {
    const chunks: Buffer[] = [];
    for await (const chunk of await this.call(machine, path, call)) chunks.push(chunk as Buffer);
    return JSON.parse(Buffer.concat(chunks).toString()) as Answer;
  }

  /** A connection to an instance on another machine; `secureConnect` says that it may be used. */
  connect({ machine = '', instance }: Target, onread: OnReadOpts): Socket {
    return this.open(machine, instance, onread);
  }

  open(machine: string, instance: string, onread?: OnReadOpts): Socket {
    if (this.#addressOf(machine) === undefined)
      return new Socket().destroy(
        machineError('MESH_ERR_MACHINE_SILENT', `The address of ${machine} is not known.`),
      );
    // Types leave `onread` out for TLS.
    const options = {
      ...this.#options(machine),
      // Only the edge reads by `onread`.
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

  /** Whether requests had better go elsewhere; known for machines that were asked for something. */
  readonly isSilent = (machine: string): boolean => this.#silent.has(machine);

  /** All of which that is so. */
  silent(): readonly string[] {
    return [...this.#silent];
  }

  #setSilent(machine: string, isSilent: boolean): void {
    if (this.#silent.has(machine) === isSilent) return;
    if (isSilent) this.#silent.add(machine);
    else this.#silent.delete(machine);
    this.onSilence?.(machine, isSilent);
  }

  /** A machine without power closes no connection: requests under way would wait for minutes. */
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
      // This process may have stood still, with the answer waiting for it.
      setImmediate(() => end(probe.connecting));
    }, REACH_TIMEOUT_MS);
    this.#checks.set(machine, timer);
    // Whoever refuses is there; the connections of a program that has ended are closed by its system.
    probe
      .once('connect', () => end(false))
      .on('error', (error) => end(codeOf(error) !== 'ECONNREFUSED'));
  }

  #stopChecking(machine: string): void {
    clearTimeout(this.#checks.get(machine));
    this.#checks.delete(machine);
    this.#setSilent(machine, false);
  }

  /** Ends all requests that are under way to that machine. */
  disconnect(machine: string): void {
    for (const socket of this.#tunnels.get(machine) ?? [])
      socket.destroy(machineError('MESH_ERR_MACHINE_SILENT', `${machine} cannot be reached.`));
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
    // It has refused all the same, and the status says how.
  }
  return `it answered ${response.statusCode}.`;
}
