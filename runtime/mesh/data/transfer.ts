/** Directory transfers and long-running calls between the servers of a mesh. */
import { createHash, type Hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Transform } from 'node:stream';
import { json } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { rightsOn, toolIn } from '../../workload/data/app-rights.ts';
import { dataError } from '../../workload/data/errors.ts';
import { unpackInto } from '../../workload/data/incoming.ts';
import type { MeshParts } from '../compose.ts';
import { machineError } from '../servers/errors.ts';
import type { MachineCall } from '../servers/machine-links.ts';
import type { MachineRoute } from '../servers/machine-server.ts';

const CHECKSUM = 'x-sha256';
const ANSWER_TIMEOUT_MS = 10_000;
/**
 * A server that loses power does not close its connections, so a live one sends a space as a
 * keep-alive.
 */
const SILENCE_MS_MAX = 60_000;
const KEEP_ALIVE_MS = 5_000;

type Parts = Pick<MeshParts, 'machines'>;

async function open(
  { machines }: Parts,
  machine: string,
  path: string,
  call: MachineCall,
): Promise<IncomingMessage> {
  const silent = machineError('MESH_ERR_MACHINE_SILENT', `${machine} is unreachable.`);
  if (machines === undefined) throw silent;
  const answer = await machines.links.call(machine, path, {
    timeoutMs: ANSWER_TIMEOUT_MS,
    ...call,
  });
  return answer.setTimeout(SILENCE_MS_MAX, () => answer.destroy(silent));
}

/** Replaces Node's bare "aborted" error for a truncated response with a useful one. */
const rethrowTruncated =
  (machine: string) =>
  (cause: unknown): never => {
    if (codeOf(cause) !== 'ECONNRESET') throw cause;
    throw machineError(
      'MESH_ERR_MACHINE_SILENT',
      `The connection to ${machine} was closed before the response was complete.`,
      {
        cause,
        hint: `Try again. The mesh log on ${machine} may show the cause.`,
      },
    );
  };

/**
 * Calls a route created by `answering`. Rejects with the error that the route threw on the other
 * server.
 */
export async function askMachine<Answer>(
  mesh: Parts,
  machine: string,
  path: string,
  call: MachineCall,
): Promise<Answer> {
  const response = await open(mesh, machine, path, { method: 'POST', ...call });
  const { answer, error } = (await json(response).catch(rethrowTruncated(machine))) as {
    answer: Answer;
    error?: { message: string };
  };
  if (error === undefined) return answer;
  throw CodedError.fromJSON({ ...error, message: `On ${machine}: ${error.message}` });
}

/** Creates a route for work of any duration. `signal` aborts when the caller disconnects. */
export const answering =
  (work: (body: never, caller: string, signal: AbortSignal) => unknown): MachineRoute =>
  async ({ body, machine = '', response }) => {
    const left = new AbortController();
    response.once('close', () => left.abort()).flushHeaders();
    const timer = setInterval(() => response.write(' '), KEEP_ALIVE_MS);
    try {
      response.end(JSON.stringify({ answer: await work(body as never, machine, left.signal) }));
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
    ? await toolIn(rightsOn(paths, folder), folder, ['tar', '-cS', '.'])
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
  { machine, path }: { readonly machine: string; readonly path: string },
  folder: string,
  signal: AbortSignal,
): Promise<void> {
  const { execa } = await import('execa');
  // Without --ignore-zeros, tar exits at the end of the archive, which closes the response before
  // the checksum arrives.
  const { file, args, options } = await unpackInto(folder, '--ignore-zeros');
  const answer = await open(mesh, machine, path, { signal });
  const hash = createHash('sha256');
  const tar = execa(file, args, {
    ...options,
    extendEnv: false,
    cancelSignal: signal,
    stdout: 'ignore',
  });
  const received = pipeline(answer, hashing(hash), tar.stdin, { signal }).catch(
    rethrowTruncated(machine),
  );
  await Promise.all([received, tar]);
  if (hash.digest('hex') !== answer.trailers[CHECKSUM])
    throw machineError('MESH_ERR_MACHINE_DATA', `The data from ${machine} arrived incomplete.`, {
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
