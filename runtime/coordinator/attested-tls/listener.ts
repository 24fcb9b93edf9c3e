/**
 * A TLS 1.3 listener that dispatches connections by ALPN protocol, either to attestation or to
 * plain HTTP/2. Pending connections are limited in time and number.
 */
import type { AddressInfo, Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import type { Issuer, Validator } from '../../../actors/coordinator/ports/attestation.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { transportError } from './errors.ts';
import { clientPublicKeyOf, exchangeEvidence, type AttestedPeer } from './exchange.ts';
import {
  ATTESTED_PROTOCOL,
  LISTENER_LIMITS,
  PLAIN_PROTOCOL,
  type ListenerLimits,
} from './limits.ts';
import { tlsOptionsOf, type TlsIdentity } from './tls-identity.ts';

/** The listener's address, identity and connection handlers. */
export interface ListenOptions {
  readonly host: string;
  /** Use 0 for any free port. */
  readonly port: number;
  readonly identity: TlsIdentity;
  /** Issues this side's evidence. */
  readonly issuer: Issuer;
  readonly clock: Clock;
  readonly limits?: Partial<ListenerLimits>;
  /**
   * Handles a connection that needs attestation. It must call `attest` or refuse the connection,
   * and must not throw.
   */
  readonly onConnection: (connection: AcceptedConnection) => void;
  /**
   * Handles an unattested connection. Without this handler, such connections fail in the TLS
   * handshake.
   */
  readonly onPlain?: (connection: PlainConnection) => void;
  /** Called for connections that fail before or outside a handler, for metrics and logs. */
  readonly onRefused?: (error: unknown) => void;
}

/** A connection that has completed TLS but is not attested yet. */
export interface AcceptedConnection {
  readonly socket: TLSSocket;
  /**
   * Attests both sides, after which the socket is ready for HTTP/2. On failure, closes the socket
   * and rejects with an error from `exchangeEvidence`, MESH_ERR_TRANSPORT_DEADLINE or
   * MESH_ERR_TRANSPORT_BUSY.
   */
  attest(validator: Validator, signal?: AbortSignal): Promise<AttestedPeer>;
}

/** An unattested client, which has at most proved that it holds a key. */
export interface PlainConnection {
  readonly socket: TLSSocket;
  /**
   * The DER SubjectPublicKeyInfo of the client's key, or `undefined` if it presented no
   * certificate.
   */
  readonly publicKey: Uint8Array | undefined;
}

/** An open listener. */
export interface TlsListener {
  readonly host: string;
  readonly port: number;
  /** The current numbers of pending connections and of all connections. */
  readonly counts: { readonly pending: number; readonly open: number };
  /** Uses a new key and certificates for future connections. */
  renew(identity: TlsIdentity): void;
  /** Resolves when the listener has closed, for any reason. */
  readonly closed: Promise<void>;
  /** Stops accepting and drops pending connections. Established connections stay open. */
  retire(): void;
  /** Closes every connection, and resolves when they are closed. Idempotent. */
  close(): Promise<void>;
}

/** A connection that is not attested yet. */
interface Pending {
  /** Aborts with a coded error when the connection is dropped. */
  readonly signal: AbortSignal;
  /** Whether the TLS handshake is complete, so that the client can still be sent an error code. */
  isSecure: boolean;
  /** Stops counting and timing the connection, once it is attested, plain or closed. Idempotent. */
  readonly settle: () => void;
  readonly abort: (code: Parameters<typeof transportError>[0], found: string) => void;
}

/** The time allowed for sending the refusal frame on a dropped connection. */
const GRACE_MS = 250;

/**
 * Identifies a connection by its addresses, which a TLS socket shares with the underlying socket.
 */
const keyOf = ({ remoteAddress, remotePort, localPort }: Socket): string =>
  `${remoteAddress}|${remotePort}|${localPort}`;

/** Opens a listener. Rejects with MESH_ERR_TRANSPORT_LISTEN. */
export async function listenTls(options: ListenOptions): Promise<TlsListener> {
  const limits = { ...LISTENER_LIMITS, ...options.limits };
  const { clock, issuer, onConnection, onPlain, onRefused } = options;
  /** In the order in which they were accepted. */
  const pending = new Map<string, Pending>();
  let accepted = 0;
  const open = new Set<Socket>();
  const protocols = [ATTESTED_PROTOCOL, ...(onPlain ? [PLAIN_PROTOCOL] : [])];
  let { identity } = options;

  const server = createServer({
    ...tlsOptionsOf(identity),
    requestCert: true,
    rejectUnauthorized: false,
    ALPNProtocols: protocols,
    noDelay: true,
    // A backstop. The deadline that starts at accept normally fires first.
    handshakeTimeout: 2 * limits.handshakeTimeoutMs,
  });
  server.maxConnections = limits.connectionsMax;

  server.on('connection', (socket: Socket) => {
    open.add(socket);
    socket.once('close', () => open.delete(socket));

    // A real client needs only milliseconds, so a flood of idle connections mostly evicts itself.
    const [oldest] = pending.values();
    if (pending.size >= limits.pendingMax)
      oldest?.abort(
        'MESH_ERR_TRANSPORT_BUSY',
        `${limits.pendingMax} connections are already waiting for their handshake`,
      );

    const id = `c${++accepted}`;
    const key = keyOf(socket);
    const aborter = new AbortController();
    const timer = clock.setTimeout(() => {
      entry.abort('MESH_ERR_TRANSPORT_DEADLINE', `timed out after ${limits.handshakeTimeoutMs} ms`);
    }, limits.handshakeTimeoutMs);
    const entry: Pending = {
      signal: aborter.signal,
      isSecure: false,
      settle: () => {
        clock.clearTimeout(timer);
        if (pending.get(key) === entry) pending.delete(key);
      },
      abort: (code, problem) => {
        const error = transportError(code, `Cannot attest connection ${id}: ${problem}.`);
        entry.settle();
        onRefused?.(error);
        aborter.abort(error);
        if (entry.isSecure) clock.setTimeout(() => socket.destroy(), GRACE_MS);
        else socket.destroy();
      },
    };
    pending.set(key, entry);
    socket.once('close', entry.settle);
  });

  server.on('secureConnection', (socket) => {
    // Keep this listener for the socket's lifetime, because an unhandled error would crash the
    // process.
    socket.on('error', (error) => onRefused?.(error));

    const entry = pending.get(keyOf(socket));
    const refused = (problem: string): Error =>
      transportError('MESH_ERR_TRANSPORT_TLS', `Connection rejected: ${problem}.`);

    try {
      if (entry === undefined || socket.isSessionReused())
        throw refused('the TLS session was resumed');
      entry.isSecure = true;
      if (socket.alpnProtocol === ATTESTED_PROTOCOL) {
        const { publicKey } = identity;
        const attest: AcceptedConnection['attest'] = async (validator, signal) => {
          const either = signal ? AbortSignal.any([entry.signal, signal]) : entry.signal;
          const attestor = { issuer, validator };
          const peer = await exchangeEvidence(socket, 'server', publicKey, attestor, either);
          entry.settle();
          return peer;
        };
        onConnection({ socket, attest });
      } else if (socket.alpnProtocol === PLAIN_PROTOCOL && onPlain) {
        entry.settle();
        onPlain({ socket, publicKey: clientPublicKeyOf(socket) });
      } else throw refused('the client requested no supported ALPN protocol');
    } catch (error) {
      onRefused?.(error);
      socket.destroy();
    }
  });

  server.on('tlsClientError', (cause, socket) => {
    // A dropped connection was already reported, and this error is only a consequence.
    if (pending.has(keyOf(socket))) {
      const message = "A client's TLS handshake failed.";
      onRefused?.(transportError('MESH_ERR_TRANSPORT_TLS', message, { cause }));
    }
    socket.destroy();
  });

  const { address, port } = await waitForListen(server, options);
  const { promise: closed, resolve: end } = Promise.withResolvers<void>();
  server.once('close', () => end());

  return {
    host: address,
    port,
    closed,
    get counts() {
      return { pending: pending.size, open: open.size };
    },
    renew: (next) => {
      identity = next;
      server.setSecureContext(tlsOptionsOf(next));
    },
    retire: () => {
      server.close();
      for (const { abort } of pending.values())
        abort('MESH_ERR_TRANSPORT_CLOSED', 'the listener is closing');
    },
    close: async () => {
      server.close();
      for (const socket of open) socket.destroy();
      await closed;
    },
  };
}

async function waitForListen(
  server: Server,
  { host, port, onRefused }: ListenOptions,
): Promise<AddressInfo> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject);
  server.listen({ host, port, backlog: 511 }, resolve);
  try {
    await promise;
  } catch (cause) {
    const found = `Cannot listen on ${host}:${port}.`;
    throw transportError('MESH_ERR_TRANSPORT_LISTEN', found, { cause });
  } finally {
    server.off('error', reject);
  }
  // Running out of file descriptors fails only one accept. The next one may succeed.
  server.on('error', (error) => onRefused?.(error));
  return server.address() as AddressInfo;
}
