/**
 * Coordinator clients. MeshAPI needs an attested connection, and UserAPI also works on a plain one.
 */
import http2, { type ClientHttp2Session } from 'node:http2';
import { connect, type PeerCertificate, type TLSSocket } from 'node:tls';
import type { DescService, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import {
  Code,
  ConnectError,
  createClient,
  type CallOptions,
  type Transport,
} from '@connectrpc/connect';
import { createGrpcTransport } from '@connectrpc/connect-node';
import type { ProvenIdentity, Validator } from '../../../actors/coordinator/ports/attestation.ts';
import type {
  RecoverResponse,
  RecoveryTransport,
} from '../../../actors/coordinator/ports/peers.ts';
import { Secret } from '../../../actors/coordinator/secret.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { isDigest } from '../../../machines/kernel/ids.ts';
import { attestedConnect, type AttestedConnectOptions } from '../attested-tls/connect.ts';
import { transportError } from '../attested-tls/errors.ts';
import { peerCertificateOf, peerPublicKeyOf, type AttestedPeer } from '../attested-tls/exchange.ts';
import { LISTENER_LIMITS, PLAIN_PROTOCOL } from '../attested-tls/limits.ts';
import { tlsOptionsOf, type TlsIdentity } from '../attested-tls/tls-identity.ts';
import { spiffeIdIn } from '../client/spiffe-id.ts';
import { createChallenge } from './answerer.ts';
import { rpcError } from './errors.ts';
import { MeshAPI, type RecoverResponse as RecoverMessage } from './generated/mesh-api.ts';
import { UserAPI } from './generated/user-api.ts';
import { RPC_LIMITS } from './limits.ts';
import { fromStatus } from './status.ts';
import { checkOptions } from '../../system/check-options.ts';

/** The timeout and abort signal of a call. */
interface CallLimits {
  /** The timeout in milliseconds. Default: 30 s. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
}

/** One function per RPC method. Each rejects with the coded error that the server threw. */
type Calls<Service extends DescService> = {
  readonly [Name in keyof Service['method']]: (
    request: MessageInitShape<Service['method'][Name]['input']>,
    limits?: CallLimits,
  ) => Promise<MessageShape<Service['method'][Name]['output']>>;
};

/** An attested connection and its services. Close it after use. */
export interface MeshApiClient extends AsyncDisposable {
  readonly peer: AttestedPeer;
  readonly meshApi: Calls<typeof MeshAPI>;
  /** UserAPI on this connection, on which the Coordinator is attested. */
  readonly userApi: Calls<typeof UserAPI>;
  /** Closes the connection. Idempotent. */
  close(): void;
}

/** A plain TLS connection, which serves only UserAPI. */
export interface UserApiClient extends AsyncDisposable {
  readonly userApi: Calls<typeof UserAPI>;
  /**
   * Asks the Coordinator for evidence bound to this TLS session, and validates it. Rejects like
   * `Validator.validate` or like any call. Until this succeeds, `recover` and `restoreHistory`
   * reject with MESH_ERR_RPC_UNATTESTED, unless the connection was made with `roots`.
   */
  attest(validator: Validator, limits?: CallLimits): Promise<ProvenIdentity>;
  /** The DER certificate that the Coordinator presented. */
  readonly certificate: Uint8Array;
  /** Closes the connection. Idempotent. */
  close(): void;
}

/** The address and trust settings of a plain connection. */
export interface UserApiConnectOptions {
  readonly host: string;
  readonly port: number;
  readonly clock: Clock;
  /** The owner's key, for calls that require one. */
  readonly identity?: TlsIdentity;
  /**
   * The mesh's root certificates as PEM. If set, the server must present the certificate of one of
   * that mesh's Coordinators, at any address. If omitted, the server is not authenticated, so
   * verify its responses in another way, such as by comparing a history with a known manifest.
   */
  readonly roots?: string;
  /** The connection timeout in milliseconds. Default: 10 s. */
  readonly timeoutMs?: number;
}

/**
 * Connects to a Coordinator, attests both sides, and returns gRPC clients for that connection.
 * Rejects with the errors of `attestedConnect`.
 *
 * @example
 * ```ts
 * await using client = await connectMeshApi({ host, port, identity, issuer, validator, clock });
 * const { certChain, rootCaCert } = await client.meshApi.newMeshCert({});
 * ```
 */
export async function connectMeshApi(options: AttestedConnectOptions): Promise<MeshApiClient> {
  const { socket, peer } = await attestedConnect(options);
  const { transport, ...connection } = openSession(socket);
  return {
    ...connection,
    peer,
    meshApi: callsOf(MeshAPI, transport),
    userApi: callsOf(UserAPI, transport),
  };
}

const SENDS_SEED = new Set(['recover', 'restoreHistory']);

/** Connects without attestation. Rejects with MESH_ERR_TRANSPORT_CONNECT, _TLS or _DEADLINE. */
export async function connectUserApi(options: UserApiConnectOptions): Promise<UserApiClient> {
  const socket = await plainSocket(options);
  const certificate = peerCertificateOf(socket) ?? Buffer.of();
  const challenge = createChallenge(socket, peerPublicKeyOf(socket));
  const { transport, ...connection } = openSession(socket);

  let isVerified = options.roots !== undefined;
  const userApi = callsOf(UserAPI, transport, (method) => {
    if (isVerified || !SENDS_SEED.has(method)) return;
    throw rpcError(
      'MESH_ERR_RPC_UNATTESTED',
      `The seed was not sent, because ${options.host}:${options.port} has not been verified.`,
      { hint: 'Call `attest` first, connect with `roots`, or use `recoverCoordinator`.' },
    );
  });

  return {
    ...connection,
    certificate,
    userApi,
    attest: async (validator, limits = {}) => {
      const { nonce } = challenge;
      const types = [...(validator.accepts ?? [])];
      const { type, evidence, nonce: own } = await userApi.getEvidence({ nonce, types }, limits);
      const response = { type, bytes: evidence, nonce: own };
      const { signal = new AbortController().signal } = limits;
      const proven = await challenge.appraise(response, validator, signal);
      isVerified = true;
      return proven;
    },
  };
}

/**
 * Every workload's certificate chains to the same root, so only the SPIFFE ID identifies a
 * Coordinator.
 */
function roleFault(certificate: PeerCertificate): Error | undefined {
  const id = spiffeIdIn(certificate);
  if (id !== undefined && /^spiffe:\/\/[^/]+\/coordinator\//.test(id)) return undefined;
  return new Error(`The server is not a Coordinator: it presented ${id ?? 'no SPIFFE ID'}.`);
}

async function plainSocket(options: UserApiConnectOptions): Promise<TLSSocket> {
  const { host, port, identity, roots, clock } = options;
  const { timeoutMs = LISTENER_LIMITS.handshakeTimeoutMs } = options;
  const where = `${host}:${port}`;
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const socket = connect({
    ...(identity ? tlsOptionsOf(identity) : { minVersion: 'TLSv1.3' }),
    ...(roots === undefined
      ? { rejectUnauthorized: false }
      : {
          ca: roots,
          checkServerIdentity: (_: string, shown: PeerCertificate) => roleFault(shown),
        }),
    host,
    port,
    ALPNProtocols: [PLAIN_PROTOCOL],
  });
  // Keep this listener for the socket's lifetime, because an unhandled error would crash the
  // process.
  socket.on('error', (cause) => {
    const isNetwork = 'syscall' in cause;
    const code = isNetwork ? 'MESH_ERR_TRANSPORT_CONNECT' : 'MESH_ERR_TRANSPORT_TLS';
    reject(transportError(code, `Cannot connect to ${where}.`, { cause }));
  });
  socket.once('secureConnect', () => resolve());
  const timer = clock.setTimeout(() => {
    const found = `Connecting to ${where} timed out after ${timeoutMs} ms.`;
    reject(transportError('MESH_ERR_TRANSPORT_DEADLINE', found));
  }, timeoutMs);
  try {
    await promise;
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  } finally {
    clock.clearTimeout(timer);
  }
}

/** Runs gRPC over one socket. It never reconnects, because only that socket was attested. */
function openSession(socket: TLSSocket) {
  const session = http2.connect('https://coordinator', { createConnection: () => socket });
  // In-flight calls receive the error. An idle session just closes.
  session.on('error', () => session.destroy());
  const transport = createGrpcTransport({
    baseUrl: 'https://coordinator',
    sessionManager: {
      authority: 'https://coordinator',
      request: async (method, path, headers, options) => {
        if (session.closed || session.destroyed)
          throw new ConnectError('the connection is closed', Code.Unavailable);
        return session.request({ ...headers, ':method': method, ':path': path }, options);
      },
      notifyResponseByteRead: () => undefined,
    },
    acceptCompression: [],
    readMaxBytes: RPC_LIMITS.messageBytesMax,
    writeMaxBytes: RPC_LIMITS.messageBytesMax,
    defaultTimeoutMs: RPC_LIMITS.callTimeoutMs,
  });
  const close = (): void => session.close();
  return { transport, close, [Symbol.asyncDispose]: () => closed(session) };
}

async function closed(session: ClientHttp2Session): Promise<void> {
  if (session.destroyed) return;
  const { promise, resolve } = Promise.withResolvers<void>();
  session.once('close', resolve);
  session.destroy();
  await promise;
}

function callsOf<Service extends DescService>(
  service: Service,
  transport: Transport,
  admit?: (method: string) => void,
): Calls<Service> {
  const client = createClient(service, transport) as unknown as Record<
    string,
    (request: unknown, options: CallOptions) => Promise<unknown>
  >;
  const calls = service.methods.map(({ localName, name }) => {
    const call = async (request: unknown, limits: CallLimits = {}): Promise<unknown> => {
      checkOptions(localName, limits, { timeoutMs: true, signal: true });
      admit?.(localName);
      try {
        return await client[localName]?.(request, limits);
      } catch (error) {
        throw fromStatus(error, `${service.typeName}/${name}`);
      }
    };
    return [localName, call];
  });
  // The entries are built from the descriptor, so they match the mapped type.
  return Object.fromEntries(calls) as Calls<Service>;
}

/** This Coordinator's identity, and how it finds its peers' addresses. */
export interface RecoveryTransportOptions extends Pick<
  AttestedConnectOptions,
  'identity' | 'issuer' | 'clock' | 'timeoutMs'
> {
  /** Returns a peer's address. Throws for an unknown peer. */
  readonly addressOf: (peer: string) => { readonly host: string; readonly port: number };
}

/**
 * Requests a peer's state over an attested connection. The request is sent only after the peer's
 * identity is authorised.
 */
export const createRecoveryTransport = (options: RecoveryTransportOptions): RecoveryTransport => ({
  recover: async (peer, { validator, authorise }, signal) => {
    const { addressOf, ...connect } = options;
    await using client = await connectMeshApi({
      ...connect,
      ...addressOf(peer),
      validator,
      signal,
    });
    authorise(client.peer);
    return responseOf(peer, await client.meshApi.recover({}, { signal }));
  },
});

/**
 * Validates the transition and generation. The seed engine checks the lengths of the seed and salt.
 */
function responseOf(peer: string, message: RecoverMessage): RecoverResponse {
  const transition = Buffer.from(message.transitionHash).toString('hex');
  const generation = Number(message.generation);
  if (!isDigest(transition) || !Number.isSafeInteger(generation))
    throw rpcError(
      'MESH_ERR_RPC_PROTOCOL',
      `Cannot recover from ${peer}: its response contains no valid state.`,
    );
  return {
    seed: new Secret(message.seed),
    salt: new Secret(message.salt),
    meshKey: new Secret(message.meshCaKey),
    transition,
    generation,
  };
}
