import { once } from 'node:events';
import { chmodSync, rmSync } from 'node:fs';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import * as z from 'zod';
import { withTimeout } from '../../../machines/kernel/clock.ts';
import {
  CodedError,
  codeOf,
  errorMessage,
  type ErrorDetails,
} from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../clock.system.ts';
import { controlError } from './errors.ts';
import { argumentsIn, type Arguments, type Operation, type SocketApi } from './operation.ts';
import { openSocketPath, type SocketPath } from './socket-path.ts';

export interface SocketServer {
  /** Refuses new requests, ends streams, removes the socket. Idempotent. */
  close(): Promise<void>;
}

/** A person, some scripts and a monitor; each reader of a stream holds one. */
const CONNECTIONS_MAX = 128;
/** Requests are short, and from the same machine. */
const REQUEST_TIMEOUT_MS = 10_000;
/** What is under way at the end gets the time of one answer; a stalled reader does not hold it up. */
const CLOSE_MS = 250;

interface Served<Api> extends SocketApi<Api> {
  readonly api: Api;
  readonly ended: AbortSignal;
}

/**
 * Serves `api` on a Unix socket of mode 0600, in place of whatever is there once `isFree` has resolved.
 * Errors without a code are defects: `onDefect` is told of them. Rejects as `isFree` and the system do.
 */
export async function serveSocket<Api extends object>(
  api: Api,
  socket: string,
  options: SocketApi<Api> & {
    readonly onDefect: (error: unknown) => void;
    readonly isFree?: (path: string) => Promise<void>;
  },
): Promise<SocketServer> {
  const reached = openSocketPath(socket);
  const ended = new AbortController();
  const served: Served<Api> = { ...options, api, ended: ended.signal };
  const server = createServer({ requestTimeout: REQUEST_TIMEOUT_MS }, (request, response) => {
    answer(served, request, response).catch((error: unknown) => {
      if (codeOf(error)?.startsWith('MESH_ERR_') !== true) options.onDefect(error);
      answerError(served, response, error);
    });
  });
  server.maxConnections = CONNECTIONS_MAX;
  try {
    await options.isFree?.(reached.path);
    rmSync(reached.path, { force: true });
    await listen(server, reached.path);
    chmodSync(reached.path, 0o600);
  } catch (error) {
    reached.close();
    server.close();
    throw error;
  }
  return { close: () => close(server, reached, ended) };
}

async function answer<Api extends object>(
  served: Served<Api>,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const { api, program, requestBytesMax, ended } = served;
  const { name, operation, inPath } = operationOf(served, request);
  const body = await readBody(request, requestBytesMax);
  const input = check(program, operation, inPath, body);
  const given = operation.takes?.map((argument) => input[argument]) ?? [input];
  const call = (...more: unknown[]): unknown =>
    (api[name] as (...all: unknown[]) => unknown).call(api, ...given, ...more);
  if (operation.timeoutMs === null) {
    await answerStream(response, ended, (signal) => call(signal) as AsyncIterable<unknown>);
    return;
  }
  const work = call() as Promise<unknown>;
  const value = await inTime(
    work,
    operation.timeoutMs,
    `The ${program} did not end ${String(name)}`,
  );
  response.writeHead(200, { 'content-type': 'application/json' });
  response.end(JSON.stringify(value ?? null));
}

function operationOf<Api>({ operations, program }: Served<Api>, request: IncomingMessage) {
  const method = request.method ?? '';
  const path = new URL(request.url ?? '/', 'http://socket').pathname;
  for (const [name, operation] of Object.entries<Operation>(operations)) {
    const inPath = operation.method === method ? argumentsIn(operation.path, path) : undefined;
    if (inPath !== undefined) return { name: name as keyof Api, operation, inPath };
  }
  throw controlError(
    'MESH_ERR_CONTROL_UNKNOWN_ROUTE',
    `The ${program} has no operation ${method} ${path}.`,
  );
}

/** The arguments as the operation takes them. MESH_ERR_CONTROL_INVALID_REQUEST names each wrong one. */
function check(
  program: string,
  { body: bodyName, input }: Operation,
  inPath: Arguments,
  body: unknown,
): Arguments {
  const refused = (found: string, details: ErrorDetails = {}): CodedError =>
    controlError(
      'MESH_ERR_CONTROL_INVALID_REQUEST',
      `The ${program} refused the request: ${found}.`,
      {
        details,
      },
    );
  if (typeof body !== 'object' || body === null || Array.isArray(body))
    throw refused('its body is not a JSON object');
  const twice = Object.keys(inPath).find(
    (name) => bodyName === undefined && Object.hasOwn(body, name),
  );
  if (twice !== undefined) throw refused(`${twice} belongs into the path`);
  const given = bodyName === undefined ? { ...body, ...inPath } : { ...inPath, [bodyName]: body };
  const result = (input?.(z) ?? z.strictObject({})).safeParse(given);
  if (result.success) return result.data as Arguments;
  const { issues } = result.error;
  const found = issues.map(({ path, message }) =>
    path.length === 0 ? message : `${path.join('.')}: ${message}`,
  );
  throw refused(found.join('; '), { issues });
}

async function inTime(work: Promise<unknown>, timeoutMs: number, what: string): Promise<unknown> {
  const done = await withTimeout(
    systemClock,
    timeoutMs,
    work.then((answer) => ({ answer })),
  );
  if (done !== undefined) return done.answer;
  throw controlError('MESH_ERR_CONTROL_TIMED_OUT', `${what} within ${String(timeoutMs)} ms.`);
}

/** The JSON of a request; an empty body is an empty object. */
async function readBody(request: IncomingMessage, bytesMax: number): Promise<unknown> {
  const chunks: Buffer[] = [];
  const what = `The body of ${String(request.method)} ${String(request.url)}`;
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > bytesMax)
      throw controlError(
        'MESH_ERR_CONTROL_BODY_TOO_LARGE',
        `${what} is over ${String(bytesMax)} bytes.`,
      );
    chunks.push(chunk);
  }
  if (bytes === 0) return {};
  try {
    return JSON.parse(Buffer.concat(chunks).toString('utf8')) as unknown;
  } catch (cause) {
    throw controlError('MESH_ERR_CONTROL_INVALID_REQUEST', `${what} is not JSON.`, { cause });
  }
}

/** One line a value until the source ends, the reader leaves, or the server closes. */
async function answerStream(
  response: ServerResponse,
  ended: AbortSignal,
  open: (signal: AbortSignal) => AsyncIterable<unknown>,
): Promise<void> {
  const left = new AbortController();
  response.once('close', () => {
    left.abort();
  });
  const signal = AbortSignal.any([left.signal, ended]);
  try {
    for await (const value of open(signal)) {
      if (signal.aborted) break;
      if (!response.headersSent)
        response.writeHead(200, { 'content-type': 'application/x-ndjson' });
      if (!response.write(`${JSON.stringify(value)}\n`)) await once(response, 'drain', { signal });
    }
  } catch (error) {
    // Nobody is left to be told of a stream that its reader gave up.
    if (left.signal.aborted) return;
    if (!ended.aborted) throw error;
  }
  if (ended.aborted) {
    // Cut off, not ended: the reader must not take this for the end of a deployment.
    response.destroy();
    return;
  }
  if (!response.headersSent) response.writeHead(200, { 'content-type': 'application/x-ndjson' });
  response.end();
}

/** Any error as the protocol says it; in the middle of a stream, as its last line. */
function answerError<Api>(
  { program }: Served<Api>,
  response: ServerResponse,
  error: unknown,
): void {
  const message = errorMessage(error);
  const coded =
    error instanceof CodedError
      ? error
      : controlError('MESH_ERR_CONTROL_INTERNAL', `The ${program} failed: ${message}`);
  const body = `${JSON.stringify({ error: coded.toJSON() })}\n`;
  if (response.destroyed || response.writableEnded) return;
  if (response.headersSent) {
    response.end(body);
    return;
  }
  // The rest of a request that was refused is not read, so its connection ends here.
  const head = { 'content-type': 'application/json', connection: 'close' };
  response.writeHead(statusOf(coded.code), head);
  response.end(body);
}

/** For readers other than `mesh` itself, which looks at the code. */
function statusOf(code: string): number {
  if (code === 'MESH_ERR_CONTROL_INTERNAL') return 500;
  if (code === 'MESH_ERR_CONTROL_INVALID_REQUEST') return 400;
  if (code === 'MESH_ERR_CONTROL_BODY_TOO_LARGE') return 413;
  if (/_(UNKNOWN_APP|UNKNOWN_ROUTE|NOT_FOUND)$/.test(code)) return 404;
  if (code.endsWith('_TIMED_OUT')) return 504;
  return 409;
}

/** The socket is never open to others in between: bind(2) makes it under this umask. */
function listen(server: Server, path: string): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  server.once('error', reject);
  const before = process.umask(0o177);
  try {
    server.listen(path, () => {
      server.off('error', reject);
      resolve();
    });
  } finally {
    process.umask(before);
  }
  return promise;
}

async function close(server: Server, reached: SocketPath, ended: AbortController): Promise<void> {
  ended.abort();
  const { promise, resolve } = Promise.withResolvers<void>();
  server.close(() => {
    resolve();
  });
  server.closeIdleConnections();
  const timer = setTimeout(() => {
    server.closeAllConnections();
  }, CLOSE_MS);
  await promise;
  clearTimeout(timer);
  reached.close();
}
