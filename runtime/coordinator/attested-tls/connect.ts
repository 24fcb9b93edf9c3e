import { connect, type TLSSocket } from 'node:tls';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { transportError } from './errors.ts';
import { exchangeEvidence, type AttestedPeer, type Attestor } from './exchange.ts';
import { ATTESTED_PROTOCOL, LISTENER_LIMITS } from './limits.ts';
import { secureContextOf, type TlsIdentity } from './tls-identity.ts';

/** The address to connect to, the client's identity, and how the server is validated. */
export interface AttestedConnectOptions extends Attestor {
  readonly host: string;
  readonly port: number;
  /** The client's TLS key. Evidence is bound to it, and a mesh certificate is issued for it. */
  readonly identity: TlsIdentity;
  readonly clock: Clock;
  /** The timeout for connecting and attesting. Default: 10 s. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

/** A mutually attested connection on which no application data has been sent yet. */
export interface AttestedConnection {
  readonly socket: TLSSocket;
  readonly peer: AttestedPeer;
}

/**
 * Connects with TLS 1.3 and attests both sides. The socket is then ready for HTTP/2, with no application
 * data consumed. On failure, closes the socket and rejects with MESH_ERR_TRANSPORT_CONNECT, _TLS,
 * _DEADLINE or an error from `exchangeEvidence`.
 *
 * @example
 * ```ts
 * const { socket, peer } = await attestedConnect({
 *   host: 'coordinator.example', port: 7443, clock: systemClock,
 *   identity: createTlsIdentity(systemClock.now()),
 *   issuer: createProcessIssuer(nodeKey, { spore, binary, instance }, systemClock),
 *   validator: createValidator(manifest.referenceValues, { clock: systemClock }),
 * });
 * ```
 */
export async function attestedConnect(
  options: AttestedConnectOptions,
): Promise<AttestedConnection> {
  const { clock, timeoutMs = LISTENER_LIMITS.handshakeTimeoutMs } = options;
  const where = `${options.host}:${options.port}`;
  const deadline = new AbortController();
  const timer = clock.setTimeout(() => {
    const found = `The connection to ${where} was not attested within ${timeoutMs} ms.`;
    deadline.abort(transportError('MESH_ERR_TRANSPORT_DEADLINE', found));
  }, timeoutMs);
  const signal = options.signal
    ? AbortSignal.any([deadline.signal, options.signal])
    : deadline.signal;
  try {
    const socket = await secureSocket(options, signal);
    const { identity, issuer, validator } = options;
    const attestor = { issuer, validator };
    const peer = await exchangeEvidence(socket, 'client', identity.publicKey, attestor, signal);
    return { socket, peer };
  } finally {
    clock.clearTimeout(timer);
  }
}

async function secureSocket(
  { host, port, identity }: AttestedConnectOptions,
  signal: AbortSignal,
): Promise<TLSSocket> {
  signal.throwIfAborted();
  const socket = connect({
    secureContext: secureContextOf(identity),
    host,
    port,
    rejectUnauthorized: false,
    ALPNProtocols: [ATTESTED_PROTOCOL],
  });
  socket.setNoDelay(true);
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const abort = (): void => reject(signal.reason as Error);
  signal.addEventListener('abort', abort, { once: true });
  // Keep this listener for the socket's lifetime, because an unhandled error would crash the
  // process.
  socket.on('error', (cause) => reject(connectError(`${host}:${port}`, socket, cause)));
  socket.once('secureConnect', () => resolve());
  try {
    await promise;
    if (socket.alpnProtocol !== ATTESTED_PROTOCOL)
      throw transportError(
        'MESH_ERR_TRANSPORT_TLS',
        `The server at ${host}:${port} does not support attested connections.`,
      );
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  } finally {
    signal.removeEventListener('abort', abort);
  }
}

/**
 * Classifies an error as a network error if nothing has been received yet, and as a TLS error
 * otherwise.
 */
function connectError(where: string, socket: TLSSocket, cause: Error): Error {
  const isTls = socket.bytesRead > 0 || ('library' in cause && 'reason' in cause);
  return isTls
    ? transportError('MESH_ERR_TRANSPORT_TLS', `The TLS handshake with ${where} failed.`, { cause })
    : transportError('MESH_ERR_TRANSPORT_CONNECT', `Cannot connect to ${where}.`, { cause });
}
