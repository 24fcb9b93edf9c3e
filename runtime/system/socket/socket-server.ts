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
import { requestUrl } from '../untrusted-input.ts';
import { controlError } from './errors.ts';
import { argumentsIn, type Arguments, type Operation, type SocketApi } from './operation.ts';
import { openSocketPath, type SocketPath } from './socket-path.ts';

export interface SocketServer {
  /** Stops accepting requests, closes streams and removes the socket. Idempotent. */
  close(): Promise<void>;
}

/** Enough for a user, some scripts and a monitor. Each stream reader holds one connection. */
const CONNECTIONS_MAX = 128;
/** Requests are short and local. */
const REQUEST_TIMEOUT_MS = 10_000;
/**
 * The grace period for requests in flight at shutdown, so that a stalled reader cannot block it.
 */
const CLOSE_MS = 250;

interface Served<Api> extends SocketApi<Api> {
  readonly api: Api;
  readonly ended: AbortSignal;
}

/**
 * Serves `api` on a Unix socket with mode 0600, replacing any existing file once `isFree` resolves.
 * Errors without a code are bugs, and are passed to `onDefect`. Rejects with the error from
 * `isFree` or from the system.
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
    respond(served, request, response).catch((error: unknown) => {
      if (codeOf(error)?.startsWith('MESH_ERR_') !== true) options.onDefect(error);
      respondWithError(served, response, error);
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

async function respond<Api extends object>(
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
    await respondWithStream(response, ended, (signal) => call(signal) as AsyncIterable<unknown>);
    return;
  }
  const left = operation.takesSignal ? new AbortController() : undefined;
  if (left) response.once('close', () => left.abort());
  const work = (left ? call(left.signal) : call()) as Promise<unknown>;
  const value = await withDeadline(
    work,
    operation.timeoutMs,
    `The ${program} did not finish ${String(name)}`,
  );
  response.writeHead(200, { 'content-type': 'application/json' });
  response.end(JSON.stringify(value ?? null));
}

function operationOf<Api>({ operations, program }: Served<Api>, request: IncomingMessage) {
  const method = request.method ?? '';
  const path = requestUrl(request)?.pathname ?? String(request.url);
  for (const [name, operation] of Object.entries<Operation>(operations)) {
    const inPath = operation.method === method ? argumentsIn(operation.path, path) : undefined;
    if (inPath !== undefined) return { name: name as keyof Api, operation, inPath };
  }
  throw controlError(
    'MESH_ERR_CONTROL_UNKNOWN_ROUTE',
    `The ${program} has no operation ${method} ${path}.`,
  );
}

/**
 * Validates and returns the operation's arguments. Throws MESH_ERR_CONTROL_INVALID_REQUEST, listing
 * each invalid one.
 */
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
  if (twice !== undefined) throw refused(`${twice} belongs in the path`);
  const given = bodyName === undefined ? { ...body, ...inPath } : { ...inPath, [bodyName]: body };
  const result = (input?.(z) ?? z.strictObject({})).safeParse(given);
  if (result.success) return result.data as Arguments;
  const { issues } = result.error;
  const found = issues.map(({ path, message }) =>
    path.length === 0 ? message : `${path.join('.')}: ${message}`,
  );
  throw refused(found.join('; '), { issues });
}

async function withDeadline(
  work: Promise<unknown>,
  timeoutMs: number,
  what: string,
): Promise<unknown> {
  const done = await withTimeout(
    systemClock,
    timeoutMs,
    work.then((result) => ({ answer: result })),
  );
  if (done !== undefined) return done.answer;
  throw controlError('MESH_ERR_CONTROL_TIMED_OUT', `${what} within ${String(timeoutMs)} ms.`);
}

/** Parses a request's JSON body. An empty body is an empty object. */
async function readBody(request: IncomingMessage, bytesMax: number): Promise<unknown> {
  const chunks: Buffer[] = [];
  const what = `The body of ${String(request.method)} ${String(request.url)}`;
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > bytesMax)
      throw controlError(
        'MESH_ERR_CONTROL_BODY_TOO_LARGE',
        `${what} is larger than ${String(bytesMax)} bytes.`,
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

/**
 * Writes one line per value until the source finishes, the reader disconnects or the server closes.
 */
async function respondWithStream(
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
    // The reader has disconnected, so there is no one to report the error to.
    if (left.signal.aborted) return;
    if (!ended.aborted) throw error;
  }
  if (ended.aborted) {
    // Abort instead of ending normally, so that the reader does not think a deployment has
    // finished.
    response.destroy();
    return;
  }
  if (!response.headersSent) response.writeHead(200, { 'content-type': 'application/x-ndjson' });
  response.end();
}

/** Sends an error response. In the middle of a stream, the error becomes the last line. */
function respondWithError<Api>(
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
  // The rest of a rejected request is not read, so close the connection.
  const head = { 'content-type': 'application/json', connection: 'close' };
  response.writeHead(statusOf(coded.code), head);
  response.end(body);
}

/** The HTTP status, for other clients. The `mesh` command uses the error code. */
function statusOf(code: string): number {
  if (code === 'MESH_ERR_CONTROL_INTERNAL') return 500;
  if (code === 'MESH_ERR_CONTROL_INVALID_REQUEST') return 400;
  if (code === 'MESH_ERR_CONTROL_BODY_TOO_LARGE') return 413;
  if (/_(UNKNOWN_APP|UNKNOWN_ROUTE|NOT_FOUND)$/.test(code)) return 404;
  if (code.endsWith('_TIMED_OUT')) return 504;
  return 409;
}

/** Binds under a restrictive umask, so that the socket is never accessible to other users. */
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
