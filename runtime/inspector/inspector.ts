/** Serves the inspector for a tree or a recording on loopback. */
import { randomBytes } from 'node:crypto';
import { Worker } from 'node:worker_threads';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Tree } from '../../supervisor/index.ts';
import { inspectError } from './errors.ts';
import type { Inspector, InspectorOptions } from './inspector.types.ts';
import { pageDir } from './page-dir.ts';
import { Recorder } from './recorder/recorder.ts';
import type { LocalServerOptions, ToMain, ToServer } from './server/link.types.ts';
import { Session, type InspectorSources } from './session.ts';

/** The server thread's heap limit in MiB. Exceeding it terminates only that thread. */
const HEAP_MB_MAX = 1_024;

/**
 * Starts the web inspector for a running tree, on 127.0.0.1. Recording adds a constant cost per
 * event and does not change the tree's behaviour. Rejects with MESH_ERR_INSPECT_PORT or
 * MESH_ERR_INSPECT_PAGE.
 */
export async function startInspector(
  tree: Tree,
  options: InspectorOptions = {},
  sources: InspectorSources = {},
): Promise<Inspector> {
  // Start recording first, so that the tree's first steps are captured while the server starts.
  const recorder = sources.recordsAtOnce === false ? undefined : new Recorder(tree);
  const { worker, port } = await serveLocally(options, {
    title: options.title ?? tree.path,
    canSend: options.allowSend ?? false,
    hasMesh: sources.mesh !== undefined,
    hasCluster: tree.cluster !== undefined,
  }).catch((error: unknown) => {
    recorder?.close();
    throw error;
  });
  const session = new Session(tree, worker, { ...sources, flows: options.flows }, recorder);
  return {
    port,
    invite: () => inviteTo(worker, port),
    inviteStately: () => {
      const token = newToken();
      worker.postMessage({ type: 'inviteStately', token } satisfies ToServer, []);
      return `ws://127.0.0.1:${port}/stately?token=${token}`;
    },
    audit: (path, text) => session.audit(path, text),
    ended: endOf(worker),
    close: () => session.close(),
  };
}

/**
 * Starts a read-only inspector for the text of a recording. Rejects with
 * MESH_ERR_INSPECT_RECORDING, MESH_ERR_INSPECT_RECORDING_NEWER, MESH_ERR_INSPECT_PORT or
 * MESH_ERR_INSPECT_PAGE.
 */
export async function startReplay(
  recording: string,
  options: Pick<InspectorOptions, 'port' | 'pageDir' | 'allowedHosts'> = {},
): Promise<Omit<Inspector, 'audit' | 'inviteStately'>> {
  const { worker, port } = await serveLocally(options, {
    title: '',
    canSend: false,
    hasMesh: false,
    recording,
  });
  return {
    port,
    invite: () => inviteTo(worker, port),
    ended: endOf(worker),
    close: async () => {
      await worker.terminate();
    },
  };
}

const newToken = (): string => randomBytes(24).toString('base64url');

function inviteTo(worker: Worker, port: number): string {
  const token = newToken();
  worker.postMessage({ type: 'invite', token } satisfies ToServer, []);
  return `http://127.0.0.1:${port}/?token=${token}`;
}

async function endOf(worker: Worker): Promise<void> {
  await new Promise((resolve) => void worker.once('exit', resolve));
}

async function serveLocally(
  { port = 0, allowedHosts = [], pageDir: own }: InspectorOptions,
  shown: Omit<LocalServerOptions, 'port' | 'allowedHosts' | 'pageDir'>,
): Promise<ServerThread> {
  const worker = new Worker(new URL('./server/inspector.worker.ts', import.meta.url), {
    workerData: { ...shown, port, allowedHosts, pageDir: own ?? (await pageDir()) },
    resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX },
  });
  return serveInThread(worker, `port ${port}`);
}

export interface ServerThread {
  readonly worker: Worker;
  readonly port: number;
}

/**
 * Waits until a thread's server is listening. `where` is the address for the error message. Rejects
 * with MESH_ERR_INSPECT_PORT.
 */
export async function serveInThread(worker: Worker, where: string): Promise<ServerThread> {
  const { promise, resolve, reject } = Promise.withResolvers<ToMain>();
  worker.once('message', resolve);
  worker.once('error', reject);
  const first = await promise;
  worker.removeListener('error', reject);
  if (first.type === 'listening') return { worker, port: first.port };
  await worker.terminate();
  if (first.type === 'failed' && first.error) throw CodedError.fromJSON(first.error);
  const why = first.type === 'failed' ? first.message : 'the server did not start';
  throw inspectError('MESH_ERR_INSPECT_PORT', `Listening on ${where} failed: ${why}.`);
}
