/** Directory transfers and long-running calls between the servers of a mesh. */
import { createHash, type Hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Transform } from 'node:stream';
import { json } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { permissionsOn, toolIn } from '../../workload/data/app-permissions.ts';
import { dataError } from '../../workload/data/errors.ts';
import { unpackInto } from '../../workload/data/incoming.ts';
import type { MeshParts } from '../compose.ts';
import { serverError } from '../servers/errors.ts';
import type { ServerCall } from '../servers/server-links.ts';
import type { ServerRoute } from '../servers/server-listener.ts';

const CHECKSUM = 'x-sha256';
const RESPONSE_TIMEOUT_MS = 10_000;
/**
 * A server that loses power does not close its connections, so a live one sends a space as a
 * keep-alive.
 */
const IDLE_TIMEOUT_MS = 60_000;
const KEEP_ALIVE_MS = 5_000;

type Parts = Pick<MeshParts, 'servers'>;

async function open(
  { servers }: Parts,
  server: string,
  path: string,
  call: ServerCall,
): Promise<IncomingMessage> {
  const unreachable = serverError('MESH_ERR_MACHINE_SILENT', `${server} is unreachable.`);
  if (servers === undefined) throw unreachable;
  const response = await servers.links.call(server, path, {
    timeoutMs: RESPONSE_TIMEOUT_MS,
    ...call,
  });
  return response.setTimeout(IDLE_TIMEOUT_MS, () => response.destroy(unreachable));
}

/** Replaces Node's bare "aborted" error for a truncated response with a useful one. */
const rethrowTruncated =
  (server: string) =>
  (cause: unknown): never => {
    if (codeOf(cause) !== 'ECONNRESET') throw cause;
    throw serverError(
      'MESH_ERR_MACHINE_SILENT',
      `The connection to ${server} was closed before the response was complete.`,
      {
        cause,
        hint: `Try again. The mesh log on ${server} may show the cause.`,
      },
    );
  };

/**
 * Calls a route created by `longRoute`. Rejects with the error that the route threw on the other
 * server.
 */
export async function callServer<Result>(
  mesh: Parts,
  server: string,
  path: string,
  call: ServerCall,
): Promise<Result> {
  const response = await open(mesh, server, path, { method: 'POST', ...call });
  const { answer: result, error } = (await json(response).catch(rethrowTruncated(server))) as {
    answer: Result;
    error?: { message: string };
  };
  if (error === undefined) return result;
  throw CodedError.fromJSON({ ...error, message: `On ${server}: ${error.message}` });
}

/** Creates a route for work of any duration. `signal` aborts when the caller disconnects. */
export const longRoute =
  (work: (body: never, caller: string, signal: AbortSignal) => unknown): ServerRoute =>
  async ({ body, server = '', response }) => {
    const closed = new AbortController();
    response.once('close', () => closed.abort()).flushHeaders();
    const timer = setInterval(() => response.write(' '), KEEP_ALIVE_MS);
    try {
      response.end(JSON.stringify({ answer: await work(body as never, server, closed.signal) }));
    } catch (cause) {
      const error =
        cause instanceof CodedError ? cause : dataError('MESH_ERR_DATA_COPY', String(cause));
      response.end(JSON.stringify({ error }));
    } finally {
      clearInterval(timer);
    }
  };

/**
 * Streams a directory as a tar archive with a checksum trailer. A missing directory is sent as an
 * empty one.
 */
export async function sendFolder(
  paths: MeshParts['paths'],
  folder: string,
  response: ServerResponse,
): Promise<void> {
  const { execa } = await import('execa');
  const hash = createHash('sha256');
  const { file, args, options } = existsSync(folder)
    ? await toolIn(permissionsOn(paths, folder), folder, ['tar', '-cS', '.'])
    : { file: 'tar', args: ['-c', '-T', '/dev/null'], options: {} };
  response.writeHead(200, { trailer: CHECKSUM });
  const tar = execa(file, args, { ...options, extendEnv: false, stdin: 'ignore', buffer: false });
  await Promise.all([pipeline(tar.stdout, hashing(hash), response, { end: false }), tar]);
  response.addTrailers({ [CHECKSUM]: hash.digest('hex') });
  response.end();
}

/** Downloads the directory that `sendFolder` serves at `path` on another server. */
export async function fetchFolder(
  mesh: Parts,
  { server, path }: { readonly server: string; readonly path: string },
  folder: string,
  signal: AbortSignal,
): Promise<void> {
  const { execa } = await import('execa');
  // Without --ignore-zeros, tar exits at the end of the archive, which closes the response before
  // the checksum arrives.
  const { file, args, options } = await unpackInto(folder, '--ignore-zeros');
  const response = await open(mesh, server, path, { signal });
  const hash = createHash('sha256');
  const tar = execa(file, args, {
    ...options,
    extendEnv: false,
    cancelSignal: signal,
    stdout: 'ignore',
  });
  const received = pipeline(response, hashing(hash), tar.stdin, { signal }).catch(
    rethrowTruncated(server),
  );
  await Promise.all([received, tar]);
  if (hash.digest('hex') !== response.trailers[CHECKSUM])
    throw serverError('MESH_ERR_MACHINE_DATA', `The data from ${server} arrived incomplete.`, {
      hint: 'Try again.',
    });
}

const hashing = (hash: Hash): Transform =>
  new Transform({
    transform(chunk: Buffer, _, done) {
      hash.update(chunk);
      done(null, chunk);
    },
  });
