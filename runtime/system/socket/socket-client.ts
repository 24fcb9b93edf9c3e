import type { ClientRequest, IncomingMessage } from 'node:http';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { controlError } from './errors.ts';
import { RESPONSE_BYTES_MAX, requestOf, type Operation, type SocketApi } from './operation.ts';
import { openSocketPath } from './socket-path.ts';

/**
 * An import would read every export of the module. The lazily loaded ones (WebSocket and the rest
 * of undici) would take a tenth of a short command's run time.
 */
const { request: httpRequest } = process.getBuiltinModule('node:http');

/**
 * Otherwise Node checks whether the host is an IPv6 address, and compiling that regular expression
 * takes milliseconds.
 */
const NO_SERVER_NAME = { servername: '' };

/** Extra time beyond the server's timeout, whose error is more informative. */
const MARGIN_MS = 2_000;

interface Call {
  readonly program: SocketApi<unknown>['program'];
  readonly socket: string;
  readonly name: string;
  readonly operation: Operation;
  readonly given: readonly unknown[];
  readonly before: (() => Promise<void>) | undefined;
}

/**
 * Returns a client for the API served on `socket`. Each call opens its own connection. In addition
 * to the API's own errors, every method can reject with MESH_ERR_CONTROL_UNREACHABLE, _TIMED_OUT,
 * _DISCONNECTED or _BAD_RESPONSE. Each call waits for `before`, and is not sent if that rejects.
 */
export function connectSocket<Api>(
  socket: string,
  { program, operations }: SocketApi<Api>,
  before?: () => Promise<void>,
): Api {
  const methods = Object.entries<Operation>(operations).map(([name, operation]) => [
    name,
    (...given: unknown[]) => {
      const call: Call = { program, socket, name, operation, given, before };
      return operation.timeoutMs === null ? stream(call) : invoke(call, operation.timeoutMs);
    },
  ]);
  return Object.fromEntries(methods) as Api;
}

async function invoke(call: Call, timeoutMs: number): Promise<unknown> {
  await call.before?.();
  const deadline = AbortSignal.timeout(timeoutMs + MARGIN_MS);
  try {
    const response = await send(call, deadline);
    if (response.statusCode !== 200) throw await errorIn(response, call);
    return parse(await readBody(response, call), call) ?? undefined;
  } catch (cause) {
    if (!deadline.aborted) throw cause;
    const { program, socket, name } = call;
    throw controlError(
      'MESH_ERR_CONTROL_TIMED_OUT',
      `The ${program} at ${socket} did not respond to ${name} within ${String(timeoutMs)} ms.`,
      { cause },
    );
  }
}

async function* stream(call: Call): AsyncGenerator {
  const signal = call.given[call.operation.takes?.length ?? 1] as AbortSignal | undefined;
  await call.before?.();
  const response = await send(call, signal);
  if (response.statusCode !== 200) throw await errorIn(response, call);
  response.setEncoding('utf8');
  let rest = '';
  try {
    for await (const chunk of response as AsyncIterable<string>) {
      const lines = (rest + chunk).split('\n');
      rest = lines.pop() ?? '';
      if (rest.length > RESPONSE_BYTES_MAX)
        throw badResponse(call, 'a line that exceeds the size limit');
      for (const line of lines) {
        const value = parse(line, call);
        if (typeof value === 'object' && value !== null && 'error' in value)
          throw CodedError.fromJSON(value.error);
        yield value;
      }
    }
  } catch (cause) {
    throw disconnected(cause, call);
  }
}

/** Resolves once the response headers arrive. The caller reads the body. */
function send(call: Call, signal: AbortSignal | undefined): Promise<IncomingMessage> {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  const { path, body } = requestOf(call.operation, call.given);
  const text = body === undefined ? '' : JSON.stringify(body);
  let request: ClientRequest;
  try {
    const reached = openSocketPath(call.socket);
    request = httpRequest({
      socketPath: reached.path,
      ...NO_SERVER_NAME,
      method: call.operation.method,
      path,
      headers: { 'content-length': Buffer.byteLength(text), connection: 'close' },
      agent: false,
      ...(signal === undefined ? {} : { signal }),
    });
    request.once('socket', (used) => {
      used.once('close', () => {
        reached.close();
      });
    });
  } catch (cause) {
    return Promise.reject(unreachable(call, cause));
  }
  let isConnected = false;
  request.once('socket', (used) => used.once('connect', () => (isConnected = true)));
  request.once('response', resolve);
  // Use `on` instead of `once`, because an error after the response has started has no other
  // listener.
  request.on('error', (cause) => {
    if (signal?.aborted === true) reject(cause);
    else reject(isConnected ? disconnected(cause, call) : unreachable(call, cause));
  });
  request.end(text);
  return promise;
}

async function errorIn(response: IncomingMessage, call: Call): Promise<CodedError> {
  const body = parse(await readBody(response, call), call);
  if (typeof body === 'object' && body !== null && 'error' in body)
    return CodedError.fromJSON(body.error);
  return badResponse(call, `status ${String(response.statusCode)} without an error`);
}

async function readBody(response: IncomingMessage, call: Call): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of response as AsyncIterable<Buffer>) {
      bytes += chunk.length;
      if (bytes > RESPONSE_BYTES_MAX) throw badResponse(call, 'larger than the size limit');
      chunks.push(chunk);
    }
  } catch (cause) {
    throw disconnected(cause, call);
  }
  return Buffer.concat(chunks).toString('utf8');
}

function parse(text: string, call: Call): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch (cause) {
    throw badResponse(call, `not JSON: ${JSON.stringify(text.slice(0, 80))}`, cause);
  }
}

const badResponse = ({ name }: Call, found: string, cause?: unknown): CodedError =>
  controlError('MESH_ERR_CONTROL_BAD_RESPONSE', `The response to ${name} was ${found}.`, { cause });

function disconnected(cause: unknown, { program, name }: Call): unknown {
  if (codeOf(cause)?.startsWith('MESH_ERR_') === true) return cause;
  if (cause instanceof Error && cause.name === 'AbortError') return cause;
  return controlError(
    'MESH_ERR_CONTROL_DISCONNECTED',
    `The connection to the ${program} was lost during ${name}.`,
    { cause },
  );
}

const unreachable = ({ program, socket }: Call, cause: unknown): CodedError =>
  controlError(
    'MESH_ERR_CONTROL_UNREACHABLE',
    `No ${program} answers on ${socket}: ${codeOf(cause) ?? String(cause)}.`,
    {
      cause,
      ...(codeOf(cause) === 'EACCES' && {
        hint: `The ${program} belongs to another user: run this command as that user, or with sudo.`,
      }),
    },
  );
