/** Serves MeshAPI and UserAPI over gRPC, on connections that were accepted elsewhere. */
import http2, { type Http2Session } from 'node:http2';
import type { TLSSocket } from 'node:tls';
import type { DescMethod, DescService, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import {
  createConnectRouter,
  createContextKey,
  createContextValues,
  type HandlerContext,
  type ServiceImpl,
} from '@connectrpc/connect';
import {
  universalRequestFromNodeRequest,
  universalResponseToNodeResponse,
} from '@connectrpc/connect-node';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { AttestedPeer } from '../attested-tls/exchange.ts';
import type { Answerer } from './answerer.ts';
import { rpcError } from './errors.ts';
import { MeshAPI } from './generated/mesh-api.ts';
import { UserAPI } from './generated/user-api.ts';
import {
  HEADER_BYTES_MAX,
  HEADER_FIELDS_MAX,
  RPC_LIMITS,
  requestLimitsOf,
  type RpcLimits,
  type RequestLimits,
} from './limits.ts';
import { toStatus } from './status.ts';

/** The caller. */
interface RpcPeer {
  /** The attested identity, or `undefined` on a plain connection. */
  readonly attested?: AttestedPeer;
  /** The SubjectPublicKeyInfo of the caller's TLS key, if it presented one. */
  readonly publicKey?: Uint8Array;
  /** Issues evidence for this connection. */
  readonly answerer?: Answerer;
}

/** The context of one call. */
interface RpcCall<Peer = RpcPeer> {
  readonly peer: Peer;
  /** Aborts at the client's or the server's deadline, or when the connection closes. */
  readonly signal: AbortSignal;
}

/** An attested caller, which MeshAPI requires. */
type AttestedRpcPeer = RpcPeer & { readonly attested: AttestedPeer };

/**
 * One handler per method. A coded error that a handler throws reaches the client with the same
 * code.
 */
type Handlers<Service extends DescService, Peer> = {
  readonly [Name in keyof Service['method']]: (
    request: MessageShape<Service['method'][Name]['input']>,
    call: RpcCall<Peer>,
  ) => Promise<MessageInitShape<Service['method'][Name]['output']>>;
};
export type MeshApiHandlers = Handlers<typeof MeshAPI, AttestedRpcPeer>;
/** The server handles `getEvidence` itself, because evidence is bound to the connection. */
export type UserApiHandlers = Omit<Handlers<typeof UserAPI, RpcPeer>, 'getEvidence'>;

/** The server's handlers and limits. */
export interface RpcServerOptions {
  readonly meshApi: MeshApiHandlers;
  readonly userApi: UserApiHandlers;
  readonly clock: Clock;
  readonly limits?: Partial<RpcLimits>;
  /** Called for every refused call, for logs and metrics. */
  readonly onRefused?: (method: string, error: unknown) => void;
}

/** One served connection. */
export interface RpcSession {
  /** The number of in-flight calls. */
  readonly calls: number;
  /** Refuses new calls and closes once in-flight calls finish. Idempotent. */
  close(): void;
  /** Closes immediately. Idempotent. */
  destroy(): void;
}

/** A gRPC server for existing connections. */
export interface RpcServer {
  /** Takes over the socket. The caller must not read from it or write to it afterwards. */
  serve(socket: TLSSocket, peer: RpcPeer): RpcSession;
  /** The number of open connections. */
  readonly sessions: number;
  /** Closes every connection once its in-flight calls finish. Idempotent. */
  drain(): void;
  /** Closes every connection immediately. Idempotent. */
  close(): void;
}

const PEER = createContextKey<RpcPeer | undefined>(undefined);
/** The extra time after a call's deadline for sending the response. The stream is then reset. */
const GRACE_MS = 1_000;

/** Creates the server. It does not listen on any port. */
export function createRpcServer(options: RpcServerOptions): RpcServer {
  const limits = { ...RPC_LIMITS, ...options.limits };
  const peers = new WeakMap<Http2Session, RpcPeer>();
  const sessions = new Set<Http2Session>();
  const server = http2.createServer(
    {
      settings: {
        enablePush: false,
        maxConcurrentStreams: limits.concurrentCallsMax,
        maxHeaderListSize: HEADER_BYTES_MAX,
      },
      maxHeaderListPairs: HEADER_FIELDS_MAX,
      maxSessionRejectedStreams: limits.concurrentCallsMax,
    },
    createRequestListener(options, limits, peers),
  );
  server.on('stream', (stream) => {
    const reset = (): void => stream.close(http2.constants.NGHTTP2_CANCEL);
    const timer = options.clock.setTimeout(reset, limits.callTimeoutMs + GRACE_MS);
    stream.once('close', () => options.clock.clearTimeout(timer));
  });
  return {
    get sessions() {
      return sessions.size;
    },
    serve: (socket, peer) => {
      let session: Http2Session | undefined;
      // The `session` event fires synchronously inside `emit`.
      server.once('session', (one) => (session = one));
      server.emit('connection', socket);
      if (session === undefined) throw new Error('HTTP/2 did not create a session for the socket.');
      peers.set(session, peer);
      const served = session;
      sessions.add(served);
      served.once('close', () => sessions.delete(served));
      // A protocol error or a disconnect only affects this client's connection.
      served.on('error', () => served.destroy());
      served.setTimeout(limits.idleTimeoutMs, () => served.close());
      let calls = 0;
      served.on('stream', (stream) => {
        calls++;
        stream.once('close', () => calls--);
      });
      return {
        get calls() {
          return calls;
        },
        close: () => served.close(),
        destroy: () => served.destroy(),
      };
    },
    drain: () => {
      for (const session of sessions) session.close();
    },
    close: () => {
      for (const session of sessions) session.destroy();
    },
  };
}

type Http2Listener = (
  request: http2.Http2ServerRequest,
  response: http2.Http2ServerResponse,
) => void;

/**
 * Handles calls to both services. Each request is checked against its limits before it is decoded.
 */
function createRequestListener(
  options: RpcServerOptions,
  limits: RpcLimits,
  peers: WeakMap<Http2Session, RpcPeer>,
): Http2Listener {
  const router = createConnectRouter({
    grpc: true,
    grpcWeb: false,
    connect: false,
    // Refuse compression, because the decompressed size cannot be checked in advance.
    acceptCompression: [],
    binaryOptions: { readUnknownFields: false },
    readMaxBytes: limits.messageBytesMax,
    writeMaxBytes: limits.messageBytesMax,
  });
  const { meshApi, userApi, clock, onRefused } = options;
  const scope = { clock, limits, onRefused };
  router.service(MeshAPI, implement(MeshAPI, meshApi, attestedPeerOf, scope));
  router.service(UserAPI, implement(UserAPI, { ...userApi, getEvidence }, peerOf, scope));
  const handlers = new Map(router.handlers.map((one) => [one.requestPath, one]));
  const memory = new RequestMemory(limits.readingBytesMax);
  return (request, response) => {
    const handle = handlers.get(request.url);
    if (handle === undefined) {
      response.writeHead(404).end();
      return;
    }
    const { stream } = request;
    const { session } = stream;
    // If the response did not need the whole request, tell the client to stop sending (RFC 9113
    // §8.1).
    const endUpload = (): void => {
      if (!stream.readableEnded) stream.close(http2.constants.NGHTTP2_NO_ERROR);
    };
    // Wait one turn, because the trailers with the status are written during this event.
    stream.once('wantTrailers', () => setImmediate(endUpload));
    const values = createContextValues().set(PEER, session && peers.get(session));
    const { body, ...call } = universalRequestFromNodeRequest(request, response, undefined, values);
    const guarded = guardedBody(
      body as AsyncIterable<Uint8Array>,
      requestLimitsOf(request.url.slice(1)),
      memory,
    );
    handle({ ...call, body: guarded })
      .then((result) => universalResponseToNodeResponse(result, response))
      .catch((error: unknown) => {
        // The client disconnected or reset the stream, so no response can be sent.
        options.onRefused?.(request.url.slice(1), error);
        stream.close(http2.constants.NGHTTP2_CANCEL);
      });
  };
}

const getEvidence: Handlers<typeof UserAPI, RpcPeer>['getEvidence'] = async (
  { nonce, types },
  { peer: { answerer }, signal },
) => {
  if (answerer === undefined)
    throw rpcError('MESH_ERR_RPC_UNATTESTED', 'This server does not issue evidence.');
  const { type, bytes, nonce: own } = await answerer(nonce, signal, types);
  return { type, evidence: new Uint8Array(bytes), nonce: new Uint8Array(own) };
};

interface CallScope {
  readonly clock: Clock;
  readonly limits: RpcLimits;
  readonly onRefused: RpcServerOptions['onRefused'];
}

function implement<Service extends DescService, Peer>(
  service: Service,
  handlers: Handlers<Service, Peer>,
  peerOf: (context: HandlerContext) => Peer,
  scope: CallScope,
): ServiceImpl<Service> {
  const implementation = service.methods.map((method: DescMethod) => {
    const handle = handlers[method.localName as keyof typeof handlers];
    const serve = async (request: never, context: HandlerContext) => {
      try {
        const peer = peerOf(context);
        return await withDeadline(context, scope, (signal) => handle(request, { peer, signal }));
      } catch (error) {
        scope.onRefused?.(`${service.typeName}/${method.name}`, error);
        throw toStatus(error);
      }
    };
    return [method.localName, serve];
  });
  // The entries are built from the descriptor, so they match the mapped type.
  return Object.fromEntries(implementation) as ServiceImpl<Service>;
}

/** Applies the server's deadline, even if the client set none. */
async function withDeadline<Answer>(
  { signal }: HandlerContext,
  { clock, limits }: CallScope,
  work: (signal: AbortSignal) => Promise<Answer>,
): Promise<Answer> {
  const { promise: late, reject } = Promise.withResolvers<never>();
  const deadline = new AbortController();
  const end = (): void => {
    const found = `The call timed out after ${limits.callTimeoutMs} ms.`;
    const error = rpcError('MESH_ERR_RPC_DEADLINE', found);
    deadline.abort(error);
    reject(error);
  };
  const timer = clock.setTimeout(end, limits.callTimeoutMs);
  try {
    return await Promise.race([work(AbortSignal.any([signal, deadline.signal])), late]);
  } finally {
    clock.clearTimeout(timer);
  }
}

function peerOf(context: HandlerContext): RpcPeer {
  const peer = context.values.get(PEER);
  if (peer === undefined) throw new Error('A served connection has no peer.');
  return peer;
}

function attestedPeerOf(context: HandlerContext): AttestedRpcPeer {
  const { attested, ...peer } = peerOf(context);
  if (attested !== undefined) return { ...peer, attested };
  throw rpcError(
    'MESH_ERR_RPC_UNATTESTED',
    `${context.service.typeName} requires an attested connection.`,
  );
}

/** The compressed flag and the length (gRPC over HTTP/2, "Length-Prefixed-Message"). */
const PREFIX_BYTES = 5;

/** Tracks the total size of the requests being read on all connections. */
export class RequestMemory {
  readonly #bytesMax: number;
  #reservedBytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Reserves `bytes`. Returns false if that would exceed the limit. */
  take(bytes: number): boolean {
    if (this.#reservedBytes + bytes > this.#bytesMax) return false;
    this.#reservedBytes += bytes;
    return true;
  }

  free(bytes: number): void {
    this.#reservedBytes -= bytes;
  }
}

/**
 * Reads a unary gRPC request and checks its size and field count before it is decoded. Decoding
 * creates an object per field, and an empty field takes only two bytes. Throws the status for
 * MESH_ERR_RPC_TOO_LARGE or _UNAVAILABLE.
 */
export async function* guardedBody(
  body: AsyncIterable<Uint8Array>,
  { bytesMax, fieldsMax }: RequestLimits,
  memory: RequestMemory,
): AsyncIterable<Uint8Array> {
  const pieces: Uint8Array[] = [];
  let reservedBytes = 0;
  try {
    for await (const piece of body) {
      if (reservedBytes + piece.length > bytesMax + PREFIX_BYTES)
        throw tooLarge(`it is larger than ${bytesMax} bytes`);
      if (!memory.take(piece.length))
        throw toStatus(
          rpcError('MESH_ERR_RPC_UNAVAILABLE', 'The server is reading too many requests at once.', {
            hint: 'Try again.',
          }),
        );
      reservedBytes += piece.length;
      pieces.push(piece);
    }
    const whole = Buffer.concat(pieces);
    if (!hasFewFields(whole.subarray(PREFIX_BYTES), fieldsMax))
      throw tooLarge(`it is malformed or has more than ${fieldsMax} fields`);
    yield whole;
  } finally {
    memory.free(reservedBytes);
  }
}

const tooLarge = (found: string): Error =>
  toStatus(rpcError('MESH_ERR_RPC_TOO_LARGE', `Request rejected: ${found}.`));

/**
 * Counts the fields of a protobuf message without decoding them. Also returns false for a malformed
 * message.
 */
export function hasFewFields(message: Uint8Array, fieldsMax: number): boolean {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = message[at++];
      if (byte === undefined) return Number.NaN;
      value += (byte & 0x7f) * 2 ** shift;
      if (byte < 0x80) return value;
    }
    return Number.NaN;
  };
  for (let fields = 0; at < message.length; fields++) {
    if (fields >= fieldsMax) return false;
    const tag = varint();
    // Protocol Buffers, "Encoding": 0 varint, 1 eight bytes, 2 length-prefixed, 5 four bytes.
    const type = tag % 8;
    const length =
      type === 0 || type === 2 ? varint() : type === 1 ? 8 : type === 5 ? 4 : Number.NaN;
    if (Number.isNaN(length)) return false;
    if (type !== 0) at += length;
    if (at > message.length) return false;
  }
  return true;
}
