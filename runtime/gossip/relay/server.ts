/**
 * The relay's HTTP API.
 *
 *     POST /envelopes               one envelope per line      202, one result per line, in order
 *     GET  /inbox/PEER?max=&wait=   leases waiting messages    200, one message per line
 *     POST /inbox/PEER/ack          {"leases":[…]}             200 {"acknowledged":n}
 *     GET  /inbox/PEER/headers      lists without leasing      200, one header per line
 *     GET  /inbox/PEER/wake         a WebSocket that signals new messages
 *     GET  /livez, /metrics         unauthenticated
 *
 * An error response is `{"code","message","hint","retryable"}`. Each line is a separate JSON value,
 * so a malformed line does not affect the others.
 */
import { STATUS_CODES, createServer, type IncomingMessage, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { getRequestListener, type HttpBindings } from '@hono/node-server';
import { Hono, type Context } from 'hono';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import { WebSocketServer, type WebSocket } from 'ws';
import { z } from 'zod';
import {
  expiresAt,
  isOptional,
  assertTimely,
  EVERYBODY,
} from '../../../machines/gossip/envelope.ts';
import { relayError } from '../../../machines/gossip/relay-errors.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { decodeForm, proveEnvelope } from '../envelope-crypto.ts';
import { Admission, TIME_FIELD, requestBodyHash, type Admitted } from './admission.ts';
import type { RelayCounters } from './counters.ts';
import type { RelayLimits } from './limits.ts';
import { linesOf, readLine } from './lines.ts';
import type {
  LeasedMessage,
  RelayStore,
  RelayMessage,
  AcceptResult,
} from './relay-store.sqlite.ts';

type Env = { Bindings: HttpBindings };
type RelayContext = Context<Env>;

export interface RelayAppOptions {
  readonly admission: Admission;
  /** Reject envelopes of other meshes. Undefined accepts any mesh. */
  readonly meshId: string | undefined;
  readonly store: RelayStore;
  readonly wakes: Wakes;
  readonly counters: RelayCounters;
  readonly limits: RelayLimits;
  readonly clock: Clock;
}

const INBOX = '/inbox/:peer{[0-9a-f]{64}}';
const LINES = { 'content-type': 'application/x-ndjson', 'cache-control': 'no-store' };

function createRelayApp(options: RelayAppOptions): Hono<Env> {
  const { admission, store, counters, limits } = options;
  const app = new Hono<Env>();
  app.use(async (context, next) => {
    await next();
    context.header(TIME_FIELD, String(options.clock.now()));
    counters.responded(context.res.status);
  });
  app.get('/livez', (context) => context.text('ok\n'));
  app.get('/metrics', async (context) => context.text(await counters.text()));
  const reader = new BodyReader(options);
  const admit = (context: RelayContext): Admitted =>
    admission.admit({
      method: context.req.method,
      path: context.env.incoming.url ?? '',
      authorization: context.req.header('authorization'),
    });
  const own = (context: RelayContext): string =>
    Admission.own(admit(context), context.req.param('peer') ?? '');

  app.post('/envelopes', async (context) => {
    const sender = admit(context);
    const results = await reader.read(context, sender, async (body) => {
      const lines = linesOf(body);
      if (lines.length > limits.batchMax)
        throw badRequest(`it has ${lines.length} envelopes, and the limit is ${limits.batchMax}`);
      admission.takeEnvelopes(sender, lines.length);
      return post(options, sender, lines);
    });
    return context.body(asLines(results.map((one) => JSON.stringify(one))), 202, LINES);
  });
  let sending = 0;
  app.get(INBOX, async (context) => {
    const peer = own(context);
    const leaseRequest = leaseQuery(context, limits);
    // Bound the memory that slow readers can hold.
    if (sending >= limits.answersBytesMax)
      throw relayError(
        'MESH_ERR_RELAY_BUSY',
        `The relay is busy sending ${sending} bytes to other clients.`,
      );
    const leased = await leaseOrWait(options, peer, leaseRequest, context.req.raw.signal);
    counters.delivered(leased.length);
    const payload = Buffer.concat(leased.flatMap(leasedLine));
    for (const { envelope } of leased) release(envelope);
    sending += payload.length;
    context.env.outgoing.once('close', () => (sending -= payload.length));
    return context.body(payload, 200, LINES);
  });
  app.get(`${INBOX}/headers`, (context) => {
    const headers = store.headers(own(context), limits.leaseMax);
    return context.body(asLines(headers.map((one) => JSON.stringify(one))), 200, LINES);
  });
  app.post(`${INBOX}/ack`, async (context) => {
    const admitted = admit(context);
    const peer = Admission.own(admitted, context.req.param('peer') ?? '');
    const acknowledged = await reader.read(context, admitted, async (body) =>
      store.ack(peer, leasesIn(body, limits)),
    );
    counters.acknowledged(acknowledged);
    return context.json({ acknowledged });
  });
  app.notFound((context) => {
    const path = context.req.path.slice(0, 200);
    const error = relayError(
      'MESH_ERR_RELAY_NOT_FOUND',
      `There is no ${context.req.method} ${path}.`,
    );
    return refuse(context, error, counters);
  });
  app.onError((error, context) => refuse(context, error, counters));
  return app;
}

/** One line of the response to `POST /envelopes`. */
type PostedResult =
  | { readonly result: 'accepted' | 'duplicate' }
  | {
      readonly result: 'refused';
      readonly code: string;
      readonly message: string;
      readonly retryable: boolean;
    };

/** Returns one result per line, in order. Accepted messages are durable when this resolves. */
async function post(
  options: RelayAppOptions,
  sender: Admitted,
  lines: readonly Uint8Array[],
): Promise<readonly PostedResult[]> {
  const { store, limits, counters, wakes } = options;
  const validated = lines.map((line) => validateLine(options, sender, line));
  const messages = validated.filter((one): one is RelayMessage => !(one instanceof CodedError));
  const stored = messages.length === 0 ? [] : await store.accept(messages, limits);
  const recipients = new Set<string>();
  for (const [at, one] of messages.entries())
    if (stored[at] === 'accepted') recipients.add(one.recipient);
  for (const peer of recipients) wakes.wake(peer);
  const results = stored.values();
  return validated.map((one) => {
    const posted =
      one instanceof CodedError ? refusal(one) : resultOf(one, results.next().value ?? 'inboxFull');
    counters.envelope(posted.result);
    if (posted.result === 'refused') counters.refused(posted.code);
    return posted;
  });
}

function validateLine(
  { clock, meshId }: RelayAppOptions,
  sender: Admitted,
  line: Uint8Array,
): RelayMessage | CodedError {
  try {
    const { envelope: bytes, recipient: addressed } = readLine(line);
    const envelope = decodeForm(bytes);
    const { header } = envelope;
    if (header.sender_id !== sender.peer)
      throw relayError(
        'MESH_ERR_RELAY_SENDER',
        `Message ${header.message_id} is from ${header.sender_id}, but was posted by ${sender.peer}.`,
      );
    const isPublic = header.recipient_id === EVERYBODY;
    if (isPublic !== (addressed !== undefined))
      throw relayError(
        'MESH_ERR_RELAY_RECIPIENT',
        isPublic
          ? `Message ${header.message_id} is public, so the request must specify an inbox.`
          : `Message ${header.message_id} has its own recipient, so the request must not specify an inbox.`,
      );
    assertTimely(header, meshId ?? header.mesh_id, clock.now());
    proveEnvelope(envelope, Buffer.from(sender.key, 'hex'));
    return {
      messageId: header.message_id,
      recipient: addressed ?? header.recipient_id,
      sender: sender.peer,
      senderKey: sender.key,
      expiresAtMs: expiresAt(header),
      isOptional: isOptional(header),
      envelope: bytes,
    };
  } catch (error) {
    if (error instanceof CodedError) return error;
    throw error;
  }
}

const refusal = ({ code, message, retryable }: CodedError): PostedResult => ({
  result: 'refused',
  code,
  message,
  retryable,
});

const FULL = {
  inboxFull: ['MESH_ERR_RELAY_INBOX_FULL', 'the inbox of its recipient is full'],
  senderFull: ['MESH_ERR_RELAY_SENDER_FULL', 'its sender has too many undelivered messages'],
} as const;

function resultOf(item: RelayMessage, result: AcceptResult): PostedResult {
  if (result === 'accepted' || result === 'duplicate') return { result };
  const [code, found] = FULL[result];
  return refusal(
    relayError(code, `Cannot accept message ${item.messageId} for ${item.recipient}: ${found}.`),
  );
}

const asLines = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join('');

const leasedLine = ({ lease, senderKey, envelope }: LeasedMessage): Uint8Array[] => [
  Buffer.from(`{"lease":${JSON.stringify(lease)},"sender_key":"${senderKey}","envelope":`),
  envelope,
  Buffer.from('}\n'),
];

const badRequest = (found: string): CodedError =>
  relayError('MESH_ERR_RELAY_REQUEST', `Invalid request: ${found}.`);

const query = z.strictObject({
  max: z.coerce.number().int().min(1).exactOptional(),
  wait: z.coerce.number().int().min(0).exactOptional(),
});

interface LeaseQuery {
  readonly max: number;
  readonly waitMs: number;
}

function leaseQuery(context: RelayContext, limits: RelayLimits): LeaseQuery {
  const parsed = query.safeParse(context.req.query());
  if (!parsed.success) throw badRequest('its query is not max=NUMBER&wait=MILLISECONDS');
  const { max = limits.leaseMax, wait = 0 } = parsed.data;
  return { max: Math.min(max, limits.leaseMax), waitMs: Math.min(wait, limits.waitMaxMs) };
}

async function leaseOrWait(
  { store, wakes, limits, clock }: RelayAppOptions,
  peer: string,
  { max, waitMs }: LeaseQuery,
  signal: AbortSignal,
): Promise<readonly LeasedMessage[]> {
  const { leaseBytesMax: bytesMax, leaseMs } = limits;
  const lease = () => store.lease(peer, { max, bytesMax, leaseMs, nowMs: clock.now() });
  const leased = lease();
  if (leased.length > 0 || waitMs === 0) return leased;
  return (await wakes.wait(peer, waitMs, signal)) ? lease() : [];
}

const ackBody = z.strictObject({ leases: z.array(z.string().max(32)) });

function leasesIn(body: Uint8Array, limits: RelayLimits): readonly string[] {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(body).toString());
  } catch (cause) {
    throw relayError('MESH_ERR_RELAY_REQUEST', 'The acknowledgement is not valid JSON.', {
      cause,
    });
  }
  const parsed = ackBody.safeParse(value);
  if (!parsed.success || parsed.data.leases.length > limits.acksMax)
    throw badRequest(`the body must be {"leases":[…]} with at most ${limits.acksMax} leases`);
  return parsed.data.leases;
}

/** Reads request bodies of known length and hash, within a shared memory budget. */
class BodyReader {
  readonly #limits: RelayLimits;
  readonly #clock: Clock;
  #reservedBytes = 0;
  #released = Promise.withResolvers<void>();

  constructor({ limits, clock }: RelayAppOptions) {
    this.#limits = limits;
    this.#clock = clock;
  }

  /** Reads a body and passes it to `act`. Its memory is released when `act` finishes. */
  async read<Result>(
    context: RelayContext,
    { bodyHash }: Admitted,
    act: (body: Buffer) => Promise<Result>,
  ): Promise<Result> {
    const length = this.#lengthOf(context.req.header('content-length'));
    await this.#takeRoom(length);
    const memory = Buffer.allocUnsafeSlow(length);
    try {
      const body = await readInto(memory, context.env.incoming);
      if (requestBodyHash(body) === bodyHash) return await act(body);
      throw relayError('MESH_ERR_RELAY_PROOF', 'The request body does not match its signed hash.');
    } finally {
      release(memory);
      this.#reservedBytes -= length;
      this.#released.resolve();
      this.#released = Promise.withResolvers();
    }
  }

  /** Reserves memory. Rejects with MESH_ERR_RELAY_BUSY if none becomes free in time. */
  async #takeRoom(length: number): Promise<void> {
    const { bodiesBytesMax, bodyWaitMs } = this.#limits;
    const deadline = Promise.withResolvers<void>();
    let isTimedOut = bodyWaitMs === 0;
    const timer = this.#clock.setTimeout(() => {
      isTimedOut = true;
      deadline.resolve();
    }, bodyWaitMs);
    while (this.#reservedBytes + length > bodiesBytesMax && !isTimedOut)
      await Promise.race([this.#released.promise, deadline.promise]);
    this.#clock.clearTimeout(timer);
    if (this.#reservedBytes + length > bodiesBytesMax)
      throw relayError(
        'MESH_ERR_RELAY_BUSY',
        `The relay is busy processing ${this.#reservedBytes} bytes of other requests.`,
      );
    this.#reservedBytes += length;
  }

  #lengthOf(field: string | undefined): number {
    if (field === undefined || !/^[0-9]{1,15}$/.test(field))
      throw badRequest('it has no Content-Length');
    const length = Number(field);
    const { bodyBytesMax } = this.#limits;
    if (length <= bodyBytesMax) return length;
    throw relayError(
      'MESH_ERR_RELAY_TOO_LARGE',
      `The request body is ${length} bytes; the limit is ${bodyBytesMax}.`,
    );
  }
}

/** Reads the body into one buffer. HTTP guarantees that it does not exceed its Content-Length. */
async function readInto(memory: Buffer, incoming: AsyncIterable<Buffer>): Promise<Buffer> {
  let at = 0;
  for await (const piece of incoming) at += piece.copy(memory, at);
  return memory.subarray(0, at);
}

/**
 * Frees a large buffer immediately. Buffers from many requests would otherwise pile up until
 * garbage collection.
 */
const release = ({ buffer }: Uint8Array): void => void (buffer as ArrayBuffer).transfer(0);

function refuse(context: RelayContext, error: unknown, counters: RelayCounters): Response {
  // The body of a refused request is not read, so the connection cannot be used again.
  context.header('connection', 'close');
  if (!(error instanceof CodedError)) {
    counters.refused('MESH_ERR_KERNEL_UNKNOWN');
    return context.json({ code: 'MESH_ERR_KERNEL_UNKNOWN', message: 'Internal relay error.' }, 500);
  }
  counters.refused(error.code);
  if (error.retryAfterMs !== undefined)
    context.header('retry-after', String(Math.ceil(error.retryAfterMs / 1000)));
  return context.json(publicPartOf(error), statusOf(error) as ContentfulStatusCode);
}

/** Hides causes and database paths from clients. */
function publicPartOf(error: CodedError): object {
  const errorJson = { ...error.toJSON(), cause: undefined };
  if (!error.code.startsWith('MESH_ERR_DATABASE_')) return errorJson;
  return { ...errorJson, message: "The relay's storage is unavailable.", details: undefined };
}

/** HTTP status by error code (RFC 9110 §15). Any other code is a 500. */
const STATUS: Readonly<Record<string, number>> = {
  MESH_ERR_RELAY_REQUEST: 400,
  MESH_ERR_RELAY_PROOF: 401,
  MESH_ERR_RELAY_CLOCK: 401,
  MESH_ERR_RELAY_REPLAYED: 401,
  MESH_ERR_RELAY_FORBIDDEN: 403,
  MESH_ERR_RELAY_NOT_FOUND: 404,
  MESH_ERR_RELAY_TOO_LARGE: 413,
  MESH_ERR_RELAY_RATE: 429,
  MESH_ERR_RELAY_BUSY: 503,
  MESH_ERR_DATABASE_UNAVAILABLE: 503,
};

const statusOf = ({ code }: CodedError): number => STATUS[code] ?? 500;

/* The relay's listener: HTTP limits and the WebSocket upgrade. */

export interface RelayAddress {
  readonly host: string;
  /** 0 for a free one. */
  readonly port: number;
  /** Base paths to strip from request URLs. */
  readonly prefixes?: readonly string[];
}

export interface RelayListener {
  readonly port: number;
  connections(): number;
  /** Resolves when the listener has closed, for any reason. */
  readonly closed: Promise<void>;
  /** Stops accepting connections, waits briefly for in-flight requests, and closes. Idempotent. */
  close(): Promise<void>;
}

/** Header size limit. The signature takes about 400 bytes. */
const HEAD_BYTES_MAX = 8 * 1024;
/** How often header and request timeouts are checked. */
const POLL_MS = 1000;
/** Clients send nothing on a wake-up socket. */
const MESSAGE_BYTES_MAX = 64;
const WAKE = /^\/inbox\/([0-9a-f]{64})\/wake$/;

/** Starts listening. Rejects with MESH_ERR_RELAY_LISTEN. */
export async function listenRelay(
  options: RelayAppOptions,
  { host, port, prefixes = [] }: RelayAddress,
): Promise<RelayListener> {
  const { limits, clock, wakes } = options;
  const app = createRelayApp(options);
  const handle = getRequestListener(app.fetch);
  const cutPrefix = (request: IncomingMessage): void => {
    const prefix = prefixes.find((one) => request.url?.startsWith(`${one}/`));
    if (prefix !== undefined) request.url = request.url?.slice(prefix.length) ?? '';
  };
  const server = createServer(serverOptions(limits), (request, response) => {
    cutPrefix(request);
    void handle(request, response);
  });
  server.maxConnections = limits.connectionsMax;
  let connections = 0;
  server.on('connection', (socket) => {
    connections++;
    socket.once('close', () => connections--);
  });
  server.setTimeout(limits.idleTimeoutMs);
  const sockets = new WebSocketServer({
    noServer: true,
    maxPayload: MESSAGE_BYTES_MAX,
    perMessageDeflate: false,
  });
  server.on('upgrade', (request, socket, head) => {
    cutPrefix(request);
    upgrade(options, sockets, request, socket, head);
  });
  await waitForListen(server, { host, port });
  const { promise: closed, resolve } = Promise.withResolvers<void>();
  server.once('close', resolve);
  return {
    port: (server.address() as AddressInfo).port,
    connections: () => connections,
    closed,
    close: async () => {
      if (!server.listening) return closed;
      wakes.close();
      server.close();
      server.closeIdleConnections();
      const timer = clock.setTimeout(() => server.closeAllConnections(), limits.drainMs);
      await closed;
      clock.clearTimeout(timer);
    },
  };
}

const serverOptions = (limits: RelayLimits) => ({
  headersTimeout: limits.headTimeoutMs,
  requestTimeout: limits.requestTimeoutMs,
  keepAliveTimeout: limits.idleTimeoutMs,
  connectionsCheckingInterval: Math.min(POLL_MS, limits.headTimeoutMs),
  maxHeaderSize: HEAD_BYTES_MAX,
});

async function waitForListen(server: Server, { host, port }: RelayAddress): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', (cause) => {
    const what = `Listening on ${host}:${port} failed: ${cause.message}.`;
    reject(relayError('MESH_ERR_RELAY_LISTEN', what, { cause }));
  });
  server.listen(port, host, resolve);
  await promise;
}

function upgrade(
  options: Pick<RelayAppOptions, 'admission' | 'wakes' | 'store' | 'counters' | 'clock'>,
  sockets: WebSocketServer,
  request: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): void {
  const { admission, wakes, store, counters, clock } = options;
  // The client may disconnect at any time, which is not worth reporting.
  socket.on('error', () => socket.destroy());
  try {
    const peer = watcherOf(admission, request);
    wakes.assertRoomFor(peer);
    const hasPending = store.hasMessages(peer, clock.now());
    sockets.handleUpgrade(request, socket, head, (open) => {
      counters.responded(101);
      wakes.join(peer, open, hasPending);
    });
  } catch (error) {
    const status = error instanceof CodedError ? statusOf(error) : 500;
    const code = error instanceof CodedError ? error.code : 'MESH_ERR_KERNEL_UNKNOWN';
    counters.responded(status);
    counters.refused(code);
    const errorJson = error instanceof CodedError ? publicPartOf(error) : { code };
    socket.end(rawResponse(status, JSON.stringify(errorJson)));
  }
}

/** Authenticates a wake-up request. Throws MESH_ERR_RELAY_NOT_FOUND or an admission error. */
function watcherOf(admission: Admission, request: IncomingMessage): string {
  const path = request.url ?? '';
  const [, inbox] = WAKE.exec(path) ?? [];
  if (inbox === undefined || request.method !== 'GET')
    throw relayError('MESH_ERR_RELAY_NOT_FOUND', `Nothing to watch at ${path.slice(0, 200)}.`);
  const { authorization } = request.headers;
  return Admission.own(admission.admit({ method: 'GET', path, authorization }), inbox);
}

const rawResponse = (status: number, body: string): string =>
  `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\ncontent-type: application/json\r\n` +
  `content-length: ${Buffer.byteLength(body)}\r\nconnection: close\r\n\r\n${body}`;

/* Inbox notifications, for wake-up sockets and long polls. */

type Waiter = (hasMessages: boolean) => void;

interface Watcher {
  readonly socket: WebSocket;
  hasPonged: boolean;
}

/** The "going away" close code (RFC 6455 §7.4.1). */
const GOING_AWAY = 1001;
/** The "policy violation" close code (RFC 6455 §7.4.1). */
const POLICY = 1008;

export class Wakes {
  readonly #limits: RelayLimits;
  readonly #clock: Clock;
  readonly #watchers = new Map<string, Set<Watcher>>();
  readonly #waiters = new Map<string, Set<Waiter>>();
  #sockets = 0;
  #waiting = 0;
  #timer: TimerId;

  constructor(limits: RelayLimits, clock: Clock) {
    this.#limits = limits;
    this.#clock = clock;
  }

  get watchers(): number {
    return this.#sockets;
  }

  /** Throws MESH_ERR_RELAY_BUSY if another socket would exceed a limit. */
  assertRoomFor(peer: string): void {
    const { wakesMax, wakesOfPeerMax } = this.#limits;
    const ofPeer = this.#watchers.get(peer)?.size ?? 0;
    if (this.#sockets < wakesMax && ofPeer < wakesOfPeerMax) return;
    throw relayError(
      'MESH_ERR_RELAY_BUSY',
      `Too many wake-up sockets: ${peer} has ${ofPeer}, and the relay has ${this.#sockets} in total.`,
    );
  }

  /**
   * Registers an authenticated peer's socket. `hasPending` means that its inbox already has
   * messages.
   */
  join(peer: string, socket: WebSocket, hasPending: boolean): void {
    const watcher = { socket, hasPonged: true };
    const all = this.#watchers.get(peer) ?? new Set();
    this.#watchers.set(peer, all.add(watcher));
    this.#sockets++;
    socket.on('pong', () => (watcher.hasPonged = true));
    // Clients must not send messages. After an error, the close handler cleans up.
    socket.on('message', () => socket.close(POLICY));
    socket.on('error', () => socket.terminate());
    socket.on('close', () => {
      this.#sockets--;
      all.delete(watcher);
      if (all.size === 0 && this.#watchers.get(peer) === all) this.#watchers.delete(peer);
    });
    if (hasPending) socket.send('mail');
    this.#timer ??= this.#clock.setTimeout(() => this.#ping(), this.#limits.pingIntervalMs);
  }

  /**
   * Resolves to true when a message arrives, or to false on timeout, on abort, or if there are too
   * many waiters.
   */
  wait(peer: string, waitMs: number, signal: AbortSignal): Promise<boolean> {
    if (this.#waiting >= this.#limits.waitersMax || signal.aborted) return Promise.resolve(false);
    return new Promise((resolve) => {
      const all = this.#waiters.get(peer) ?? new Set();
      const end = (hasMessages: boolean): void => {
        if (!all.delete(end)) return;
        this.#waiting--;
        if (all.size === 0 && this.#waiters.get(peer) === all) this.#waiters.delete(peer);
        this.#clock.clearTimeout(timer);
        signal.removeEventListener('abort', leave);
        resolve(hasMessages);
      };
      const leave = (): void => end(false);
      const timer = this.#clock.setTimeout(leave, waitMs);
      this.#waiters.set(peer, all.add(end));
      this.#waiting++;
      signal.addEventListener('abort', leave, { once: true });
    });
  }

  wake(peer: string): void {
    for (const end of this.#waiters.get(peer) ?? []) end(true);
    for (const { socket } of this.#watchers.get(peer) ?? [])
      // A wake-up that is still buffered makes another one unnecessary.
      if (socket.bufferedAmount === 0) socket.send('mail');
  }

  /** Finishes all long polls and closes all sockets. */
  close(): void {
    this.#clock.clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const all of this.#waiters.values()) for (const end of all) end(false);
    for (const all of this.#watchers.values())
      for (const { socket } of all) {
        socket.close(GOING_AWAY);
        socket.terminate();
      }
  }

  #ping(): void {
    this.#timer = undefined;
    for (const all of this.#watchers.values())
      for (const watcher of all)
        if (watcher.hasPonged) {
          watcher.hasPonged = false;
          watcher.socket.ping();
        } else watcher.socket.terminate();
    if (this.#sockets === 0) return;
    this.#timer = this.#clock.setTimeout(() => this.#ping(), this.#limits.pingIntervalMs);
  }
}
