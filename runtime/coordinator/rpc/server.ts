/** Serves MeshAPI and UserAPI as gRPC on HTTP/2 connections that somebody else accepted. */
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

/** Who calls. */
interface RpcPeer {
  /** What it proved; `undefined` on a plain connection. */
  readonly attested?: AttestedPeer;
  /** SubjectPublicKeyInfo of the TLS key that it proved to hold, if it showed one. */
  readonly publicKey?: Uint8Array;
  /** Makes evidence for this connection. */
  readonly answer?: Answerer;
}

/** One call, beside its request. */
interface RpcCall<Peer = RpcPeer> {
  readonly peer: Peer;
  /** Ends with the client's deadline, the server's, or the connection. */
  readonly signal: AbortSignal;
}

/** A peer that has proved itself, as all are that reach MeshAPI. */
type AttestedRpcPeer = RpcPeer & { readonly attested: AttestedPeer };

/** One function for each method; a coded error that it throws reaches the client as that code. */
type Handlers<Service extends DescService, Peer> = {
  readonly [Name in keyof Service['method']]: (
    request: MessageShape<Service['method'][Name]['input']>,
    call: RpcCall<Peer>,
  ) => Promise<MessageInitShape<Service['method'][Name]['output']>>;
};
export type MeshApiHandlers = Handlers<typeof MeshAPI, AttestedRpcPeer>;
/** Evidence is answered by the server itself, as it belongs to the connection. */
export type UserApiHandlers = Omit<Handlers<typeof UserAPI, RpcPeer>, 'getEvidence'>;

/** What is served, and within which limits. */
export interface RpcServerOptions {
  readonly meshApi: MeshApiHandlers;
  readonly userApi: UserApiHandlers;
  readonly clock: Clock;
  readonly limits?: Partial<RpcLimits>;
  /** Told of every refused call; for logs and counters. */
  readonly onRefused?: (method: string, error: unknown) => void;
}

/** One served connection. */
export interface RpcSession {
  /** Calls under way. */
  readonly calls: number;
  /** Lets calls in flight end, takes no more, and closes. Idempotent. */
  close(): void;
  /** Closes at once. Idempotent. */
  destroy(): void;
}

/** Serves connections. */
export interface RpcServer {
  /** Takes the socket over; nobody else may read from it or write to it any more. */
  serve(socket: TLSSocket, peer: RpcPeer): RpcSession;
  /** Connections that are served now. */
  readonly sessions: number;
  /** Lets calls in flight end; every connection takes no more and closes. Idempotent. */
  drain(): void;
  /** Closes every connection at once. Idempotent. */
  close(): void;
}

const PEER = createContextKey<RpcPeer | undefined>(undefined);
/** After the answer was due, for it to leave; then the stream is reset. */
const GRACE_MS = 1_000;

/** Makes the server. It listens to nothing by itself. */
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
      // The event comes before `emit` returns.
      server.once('session', (one) => (session = one));
      server.emit('connection', socket);
      if (session === undefined) throw new Error('HTTP/2 took no session over the socket.');
      peers.set(session, peer);
      const served = session;
      sessions.add(served);
      served.once('close', () => sessions.delete(served));
      // A client that breaks the protocol or goes away ends its own connection, which is all there is to do.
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

/** Serves calls of both services; each request is read within its limits before it is decoded. */
function createRequestListener(
  options: RpcServerOptions,
  limits: RpcLimits,
  peers: WeakMap<Http2Session, RpcPeer>,
): Http2Listener {
  const router = createConnectRouter({
    grpc: true,
    grpcWeb: false,
    connect: false,
    // What is compressed says nothing of how large it will be.
    acceptCompression: [],
    binaryOptions: { readUnknownFields: false },
    readMaxBytes: limits.messageBytesMax,
    writeMaxBytes: limits.messageBytesMax,
  });
  const { meshApi, userApi, clock, onRefused } = options;
  const within = { clock, limits, onRefused };
  router.service(MeshAPI, implement(MeshAPI, meshApi, attestedPeerOf, within));
  router.service(UserAPI, implement(UserAPI, { ...userApi, getEvidence }, peerOf, within));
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
    // RFC 9113 §8.1: an answer that did not need the whole request asks the client to stop sending.
    const endUpload = (): void => {
      if (!stream.readableEnded) stream.close(http2.constants.NGHTTP2_NO_ERROR);
    };
    // The trailers, which have the status, are written in the turn of this event.
    stream.once('wantTrailers', () => setImmediate(endUpload));
    const values = createContextValues().set(PEER, session && peers.get(session));
    const { body, ...call } = universalRequestFromNodeRequest(request, response, undefined, values);
    const guarded = guardedBody(
      body as AsyncIterable<Uint8Array>,
      requestLimitsOf(request.url.slice(1)),
      memory,
    );
    handle({ ...call, body: guarded })
      .then((answer) => universalResponseToNodeResponse(answer, response))
      .catch((error: unknown) => {
        // The client went away, or the stream was reset: nobody is left to be told.
        options.onRefused?.(request.url.slice(1), error);
        stream.close(http2.constants.NGHTTP2_CANCEL);
      });
  };
}

const getEvidence: Handlers<typeof UserAPI, RpcPeer>['getEvidence'] = async (
  { nonce, types },
  { peer: { answer }, signal },
) => {
  if (answer === undefined)
    throw rpcError('MESH_ERR_RPC_UNATTESTED', 'Asking for evidence: this server makes none.');
  const { type, bytes, nonce: own } = await answer(nonce, signal, types);
  return { type, evidence: new Uint8Array(bytes), nonce: new Uint8Array(own) };
};

interface Within {
  readonly clock: Clock;
  readonly limits: RpcLimits;
  readonly onRefused: RpcServerOptions['onRefused'];
}

function implement<Service extends DescService, Peer>(
  service: Service,
  handlers: Handlers<Service, Peer>,
  peerOf: (context: HandlerContext) => Peer,
  within: Within,
): ServiceImpl<Service> {
  const implementation = service.methods.map((method: DescMethod) => {
    const handle = handlers[method.localName as keyof typeof handlers];
    const serve = async (request: never, context: HandlerContext) => {
      try {
        const peer = peerOf(context);
        return await withDeadline(context, within, (signal) => handle(request, { peer, signal }));
      } catch (error) {
        within.onRefused?.(`${service.typeName}/${method.name}`, error);
        throw toStatus(error);
      }
    };
    return [method.localName, serve];
  });
  // One entry for each method, by its name: what the mapped type says, built from the descriptor.
  return Object.fromEntries(implementation) as ServiceImpl<Service>;
}

/** Also a client that gives no deadline gets one. */
async function withDeadline<Answer>(
  { signal }: HandlerContext,
  { clock, limits }: Within,
  work: (signal: AbortSignal) => Promise<Answer>,
): Promise<Answer> {
  const { promise: late, reject } = Promise.withResolvers<never>();
  const deadline = new AbortController();
  const end = (): void => {
    const found = `Serving a call: no answer within ${limits.callTimeoutMs} ms.`;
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
  if (peer === undefined) throw new Error('Every served connection has a peer.');
  return peer;
}

function attestedPeerOf(context: HandlerContext): AttestedRpcPeer {
  const { attested, ...peer } = peerOf(context);
  if (attested !== undefined) return { ...peer, attested };
  throw rpcError('MESH_ERR_RPC_UNATTESTED', `Serving ${context.service.typeName}: not attested.`);
}

/** Compressed flag and length (gRPC over HTTP/2, "Length-Prefixed-Message"). */
const PREFIX_BYTES = 5;

/** Bytes of requests that are being read, over all connections. */
export class RequestMemory {
  readonly #bytesMax: number;
  #held = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** False where there is no room. */
  take(bytes: number): boolean {
    if (this.#held + bytes > this.#bytesMax) return false;
    this.#held += bytes;
    return true;
  }

  free(bytes: number): void {
    this.#held -= bytes;
  }
}

/**
 * Reads the message of a unary gRPC call within the limits of its method, before anything decodes it:
 * decoding makes an object of every field, and an empty field has two bytes.
 * Throws the status of MESH_ERR_RPC_TOO_LARGE or _UNAVAILABLE.
 */
export async function* guardedBody(
  body: AsyncIterable<Uint8Array>,
  { bytesMax, fieldsMax }: RequestLimits,
  memory: RequestMemory,
): AsyncIterable<Uint8Array> {
  const pieces: Uint8Array[] = [];
  let held = 0;
  try {
    for await (const piece of body) {
      if (held + piece.length > bytesMax + PREFIX_BYTES)
        throw tooLarge(`it has over ${bytesMax} bytes`);
      if (!memory.take(piece.length))
        throw toStatus(
          rpcError('MESH_ERR_RPC_UNAVAILABLE', 'Reading a request: too many are being read.', {
            hint: 'Try again.',
          }),
        );
      held += piece.length;
      pieces.push(piece);
    }
    const whole = Buffer.concat(pieces);
    if (!hasFewFields(whole.subarray(PREFIX_BYTES), fieldsMax))
      throw tooLarge(`it has over ${fieldsMax} fields, or none that can be read`);
    yield whole;
  } finally {
    memory.free(held);
  }
}

const tooLarge = (found: string): Error =>
  toStatus(rpcError('MESH_ERR_RPC_TOO_LARGE', `Reading a request: ${found}.`));

/** Walks the fields of a protobuf message without keeping any. False for what is no message. */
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
