/**
 * Serves the other servers of a mesh on one port: HTTP calls, and tunnels to local instances.
 * Everything except joining requires mutual TLS.
 */
import { X509Certificate } from 'node:crypto';
import {
  createServer as createHttpServer,
  type IncomingMessage,
  type Server as HttpServer,
  type ServerResponse,
} from 'node:http';
import { connect, type Server, type Socket } from 'node:net';
import { createServer, type Server as TlsServer, type TLSSocket } from 'node:tls';
import { pause } from '../../../machines/kernel/clock.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { NO_LISTENER } from '../../edge/upstream-tls.ts';
import { systemClock } from '../../system/clock.system.ts';
import { requestUrl } from '../../system/untrusted-input.ts';
import { viaAppSocket } from '../../system/socket/app-socket.ts';
import { joinSockets } from '../../system/join-sockets.ts';
import { DeadConnections } from './dead-connections.ts';
import { serverError } from './errors.ts';
import { RELAY_TO } from './link-relay.ts';
import { offerServerSocket, openServerSocket } from './server-socket.ts';
import { SERVER_PORT, type ServerIdentity } from './server-identity.ts';
import {
  CONFIRMED_TUNNEL_PROTOCOL,
  REPORTING_TUNNEL_PROTOCOL,
  TUNNEL_PROTOCOL,
} from './server-links.ts';
import { KEEPALIVE_MS } from './reachability.ts';

/** The body size limits. A member's request may include an app's variables. */
const BODY_BYTES_MAX = { anybody: 64 * 1024, member: 4 * 1024 * 1024 };
const CONNECTIONS_MAX = 10_000;
const HANDSHAKE_TIMEOUT_MS = 10_000;
/** The longest instance name plus a newline. */
const INSTANCE_BYTES_MAX = 201;
/**
 * How long other servers take to learn that an endpoint was removed. Their requests are still
 * served until then.
 */
const PROPAGATION_MS = 500;
const DRAIN_POLL_MS = 20;
const SWITCHED = 'HTTP/1.1 101';
/** In order of preference. */
const TUNNEL_PROTOCOLS = [CONFIRMED_TUNNEL_PROTOCOL, REPORTING_TUNNEL_PROTOCOL, TUNNEL_PROTOCOL];

/**
 * A request from another server. `server` is undefined only on routes that do not require
 * membership.
 */
export interface ServerRequest {
  readonly server: string | undefined;
  /**
   * The caller has proven that it holds the key, but the issuer and expiry have not been checked.
   */
  readonly certificate: X509Certificate | undefined;
  readonly method: string | undefined;
  readonly url: URL;
  readonly body: unknown;
  readonly response: ServerResponse;
}

/** Resolves to the JSON response, or to undefined if the route has responded itself. */
export type ServerRoute = (request: ServerRequest) => Promise<unknown>;

interface FoundInstance {
  /** Whether a connection that was just opened has reached the instance and not another process. */
  readonly isListening?: () => boolean | Promise<boolean>;
  readonly instance: string;
  readonly port: number;
  /** Default: 127.0.0.1. */
  readonly host?: string | undefined;
  /** The path of a Unix socket, used instead of the port. */
  readonly socket?: string | undefined;
}

/** `caller` is the server that opened the tunnel. */
export type FindInstance = (instance: string, caller: string) => Promise<FoundInstance | undefined>;

export interface ServerListenerOptions {
  readonly identity: ServerIdentity;
  /** The routes by their first path segment. */
  readonly routes: Readonly<Record<string, ServerRoute>>;
  /** The routes that do not require membership. */
  readonly open: readonly string[];
  /** Returns the member that owns a verified certificate. */
  readonly memberWith: (certificate: X509Certificate) => string | undefined;
  /** Finds a local instance, or the one that has replaced it. */
  readonly find: FindInstance;
  /**
   * Tunnels that terminate in this process, by the name used instead of an instance name. Default:
   * none.
   */
  readonly tunnelHandlers?: ReadonlyMap<string, (socket: Socket) => void>;
  /** Relays a tunnel to another server. Default: such tunnels are closed. */
  readonly relay?: (tunnel: Socket, server: string) => void;
}

/** Accepts connections once `listen` has resolved. */
export class ServerListener {
  readonly #options: ServerListenerOptions;
  readonly #tls: TlsServer;
  readonly #http: HttpServer;
  #listener: Server | undefined;
  readonly #callers = new WeakMap<Socket, () => Pick<ServerRequest, 'server' | 'certificate'>>();
  readonly #sockets = new Set<Socket>();
  /** The subset of `#sockets` that are HTTP calls. */
  readonly #calls = new Set<Socket>();
  /** The subset that are request tunnels from an edge, excluding WebSockets. */
  readonly #requests = new Set<Socket>();
  readonly #tunnels = new Map<string, number>();
  readonly #dead = new DeadConnections();

  constructor(options: ServerListenerOptions) {
    this.#options = options;
    this.#http = createHttpServer((request, response) => void this.#handle(request, response));
    this.#tls = createServer({
      ...options.identity.tls,
      minVersion: 'TLSv1.3',
      requestCert: true,
      // A joining server has no certificate yet. Membership is checked per route.
      rejectUnauthorized: false,
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      ALPNProtocols: ['http/1.1', ...TUNNEL_PROTOCOLS],
    });
    this.#tls.on('connection', (socket: Socket) => {
      this.#sockets.add(socket.setKeepAlive(true, KEEPALIVE_MS));
      socket.once('close', () => this.#sockets.delete(socket));
    });
    this.#tls.on('secureConnection', (socket) => this.#accept(socket));
  }

  /** Rejects with MESH_ERR_MACHINE_ADDRESS. */
  async listen(): Promise<void> {
    const { listen } = this.#options.identity;
    this.#listener = await openServerSocket(listen, SERVER_PORT).catch((cause: Error) => {
      throw cannotListen(listen, cause);
    });
    this.#listener.maxConnections = CONNECTIONS_MAX;
    this.#listener.on('connection', this.#take);
  }

  readonly #take = (socket: Socket): void => void this.#tls.emit('connection', socket);

  /**
   * Hands the listening socket to the next mesh in this process. This one keeps serving until that
   * one listens.
   */
  keepSocket(): void {
    const listener = this.#listener;
    if (listener === undefined) return;
    this.#listener = undefined;
    listener.once('newListener', () => listener.off('connection', this.#take));
    offerServerSocket(listener);
  }

  /** Loads a renewed certificate. */
  renew(): void {
    this.#tls.setSecureContext(this.#options.identity.tls);
  }

  /** Closes the connections of servers that are gone. Call it every two seconds. */
  closeDeadConnections(): Promise<void> {
    return this.#dead.round();
  }

  #accept(socket: TLSSocket): void {
    socket.on('error', () => socket.destroy());
    const raw = socket.getPeerCertificate().raw as Buffer | undefined;
    const certificate = raw && new X509Certificate(raw);
    // Checked on every call, because a server may be removed while its connection stays open.
    const member = (): string | undefined =>
      certificate && socket.authorized ? this.#options.memberWith(certificate) : undefined;
    const server = member();
    if (server !== undefined) this.#dead.watch(server, socket);
    if (TUNNEL_PROTOCOLS.includes(socket.alpnProtocol || '')) {
      if (server === undefined) socket.destroy();
      else this.#readInstance(socket, server);
      return;
    }
    this.#callers.set(socket, () => ({ server: member(), certificate }));
    this.#calls.add(socket);
    socket.once('close', () => this.#calls.delete(socket));
    this.#http.emit('connection', socket);
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = requestUrl(request);
    const name = url?.pathname.split('/')[1] ?? '';
    const { server, certificate } = this.#callers.get(request.socket)?.() ?? {};
    const route = Object.hasOwn(this.#options.routes, name)
      ? this.#options.routes[name]
      : undefined;
    const respond = (status: number, result: unknown): void => {
      if (response.headersSent) response.destroy();
      else
        response
          .writeHead(status, { 'content-type': 'application/json' })
          .end(JSON.stringify(result));
    };
    if (url === null) {
      respond(400, { message: 'The request target is not a valid URL.' });
      return;
    }
    if (server === undefined && !this.#options.open.includes(name)) {
      respond(403, { message: 'A certificate issued by this mesh is required.' });
      return;
    }
    if (route === undefined) {
      respond(404, { message: `There is no route named ${name}.` });
      return;
    }
    try {
      const body = await bodyOf(
        request,
        BODY_BYTES_MAX[server === undefined ? 'anybody' : 'member'],
      );
      const result = await route({
        server,
        certificate,
        method: request.method,
        url,
        body,
        response,
      });
      if (result !== undefined) respond(200, result);
    } catch (error) {
      const isCoded = error instanceof CodedError;
      if (isCoded) respond(409, { message: error.message, hint: error.hint });
      else respond(500, { message: 'An internal error occurred.' });
    }
  }

  /** The first line names the instance. Everything after it is passed through. */
  #readInstance(socket: TLSSocket, caller: string): void {
    let head = Buffer.alloc(0);
    const timer = setTimeout(() => socket.destroy(), HANDSHAKE_TIMEOUT_MS);
    socket.once('close', () => clearTimeout(timer));
    const read = (chunk: Buffer): void => {
      head = Buffer.concat([head, chunk]);
      const end = head.indexOf('\n');
      if (end === -1 && head.length < INSTANCE_BYTES_MAX) return;
      clearTimeout(timer);
      socket.off('data', read).pause();
      if (end === -1) socket.destroy();
      else
        void this.#tunnel(socket, caller, head.toString('latin1', 0, end), head.subarray(end + 1));
    };
    socket.on('data', read);
  }

  async #tunnel(socket: TLSSocket, caller: string, wanted: string, first: Buffer): Promise<void> {
    const { tunnelHandlers, relay } = this.#options;
    if (relay && wanted.startsWith(RELAY_TO)) return relay(socket, wanted.slice(RELAY_TO.length));
    const handler = tunnelHandlers?.get(wanted);
    if (handler !== undefined) {
      socket.unshift(first);
      return handler(socket);
    }
    const found = await this.#options.find(wanted, caller).catch(() => {
      // A failed lookup is treated as a missing instance, which the caller sees.
      return undefined;
    });
    if (found === undefined || socket.destroyed) {
      rejectTunnel(socket);
      return;
    }
    const { instance, port, socket: path } = found;
    const how = { noDelay: true, allowHalfOpen: true };
    const local =
      path === undefined
        ? connect({ ...how, host: found.host ?? '127.0.0.1', port })
        : viaAppSocket(path, (own) => connect({ ...how, path: own }));
    this.#tunnels.set(instance, (this.#tunnels.get(instance) ?? 0) + 1);
    let isReached = false;
    const join = (isOwn: boolean): void => {
      if (!isOwn || local.destroyed) return void local.destroy();
      isReached = true;
      if (socket.alpnProtocol === CONFIRMED_TUNNEL_PROTOCOL) socket.write(Buffer.of(0));
      if (first.length > 0) local.write(first);
      joinSockets(socket, local);
    };
    const check = async (): Promise<boolean> => (await found.isListening?.()) ?? true;
    local.once('connect', () => void check().then(join, () => join(false)));
    local.once('close', () => {
      const left = (this.#tunnels.get(instance) ?? 1) - 1;
      if (left === 0) this.#tunnels.delete(instance);
      else this.#tunnels.set(instance, left);
      if (!isReached) rejectTunnel(socket);
    });
    socket.allowHalfOpen = true;
    local.on('error', () => local.destroy());
    socket.once('close', () => isReached || local.destroy());
    if (socket.alpnProtocol !== REPORTING_TUNNEL_PROTOCOL) return;
    this.#requests.add(socket);
    socket.once('close', () => this.#requests.delete(socket));
    local.on('data', (chunk: Buffer) => {
      if (chunk.toString('latin1', 0, SWITCHED.length) === SWITCHED) this.#requests.delete(socket);
    });
  }

  /** Resolves when no other server is connected to the instance, or after `timeoutMs`. */
  async drained(instance: string, timeoutMs: number): Promise<void> {
    const startedMs = performance.now();
    const isOver = (): boolean => {
      const passedMs = performance.now() - startedMs;
      return passedMs > timeoutMs || (passedMs > PROPAGATION_MS && !this.#tunnels.has(instance));
    };
    while (!isOver()) await pause(systemClock, DRAIN_POLL_MS);
  }

  /**
   * Stops accepting connections immediately. Requests get `deadlineMs` to finish, and other tunnels
   * get `othersMs`.
   */
  async close(deadlineMs = 0, othersMs = deadlineMs): Promise<void> {
    this.#listener?.close();
    this.#listener = undefined;
    const startedMs = performance.now();
    const limitMs = (): number => (this.#requests.size > 0 ? deadlineMs : othersMs);
    while (this.#sockets.size > 0 && performance.now() - startedMs < limitMs()) {
      // Long-running calls, such as following logs, reconnect by themselves.
      if (performance.now() - startedMs > PROPAGATION_MS)
        for (const call of this.#calls) call.destroy();
      await pause(systemClock, DRAIN_POLL_MS);
    }
    for (const socket of this.#sockets) socket.destroy();
  }
}

/**
 * Closes a tunnel that reached no instance. Input is still drained, because a TCP reset could
 * overtake the reply.
 */
function rejectTunnel(socket: TLSSocket): void {
  if (socket.destroyed || socket.alpnProtocol !== REPORTING_TUNNEL_PROTOCOL) {
    socket.destroy();
    return;
  }
  socket.unpipe().resume().end(Buffer.of(NO_LISTENER));
  socket.setTimeout(HANDSHAKE_TIMEOUT_MS, () => socket.destroy());
}

const cannotListen = (address: string, cause: Error): Error =>
  serverError(
    'MESH_ERR_MACHINE_ADDRESS',
    `Could not listen for other servers on ${address}:${SERVER_PORT}: ${cause.message}.`,
    { cause },
  );

/** Listens for other servers on `address`. Rejects with MESH_ERR_MACHINE_ADDRESS. */
export async function listenAt(listener: Server, address: string): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    listener.once('error', (cause) => reject(cannotListen(address, cause)));
    listener.listen({ host: address, port: SERVER_PORT }, resolve);
  });
}

async function bodyOf(request: IncomingMessage, bytesMax: number): Promise<unknown> {
  const chunks: Buffer[] = [];
  let length = 0;
  for await (const chunk of request) {
    length += (chunk as Buffer).length;
    if (length > bytesMax)
      throw serverError(
        'MESH_ERR_MACHINE_REFUSED',
        `The request body exceeds the limit of ${bytesMax} bytes.`,
      );
    chunks.push(chunk as Buffer);
  }
  return length === 0 ? undefined : (JSON.parse(Buffer.concat(chunks).toString()) as unknown);
}
