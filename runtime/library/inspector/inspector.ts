/** Serves the inspector for trees or a recording on loopback. */
import { isDeepStrictEqual } from 'node:util';
import { Worker } from 'node:worker_threads';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import type { Tree } from '../../../supervisor/index.ts';
import { inspectError } from './errors.ts';
import { isWatchMode, leaveForNextRun, previousRun } from './follow.ts';
import type { Inspector, InspectorOptions } from './inspector.types.ts';
import { pageDir } from './page-dir.ts';
import { rootOf } from './recorder/trees.ts';
import type { LocalServerOptions, ToMain, ToServer } from './server/link.types.ts';
import { newToken } from './server/sessions.ts';
import { Session, type InspectorSources, type Member, type Sources } from './session.ts';
import { registeredExtension, type LoadExtension } from './extension.ts';

/** The server thread's heap limit in MiB. Exceeding it terminates only that thread. */
const HEAP_MB_MAX = 1_024;

/** One server, and the trees that it shows. */
interface Instance {
  readonly session: Session;
  readonly options: InspectorOptions;
  readonly follows: boolean;
  readonly loadExtension: LoadExtension | undefined;
  readonly server: Promise<ServerThread & { readonly ended: Promise<void> }>;
}

/** The pages that later trees of this process may join, by their rights and the lowest free number. */
const sharedInstances = new Map<string, Instance>();

/**
 * Starts the web inspector for a running tree, on a server of its own on 127.0.0.1. Recording adds a
 * constant cost per event and does not change the tree's behaviour. Rejects with
 * MESH_ERR_INSPECT_PORT or MESH_ERR_INSPECT_PAGE.
 */
export function startInspector(
  tree: Tree,
  options: InspectorOptions = {},
  sources: InspectorSources = {},
): Promise<Inspector> {
  const member = memberOf(tree, options, sources);
  return inspectorOf(openInstance(member, options), [tree.path], tree);
}

/**
 * Like `startInspector`, but the tree joins the page of this process's other trees with the same
 * `allowSend`, unless its options ask for a server of its own. Of several trees, `title` applies to
 * the first.
 */
export async function joinInspector(
  trees: Tree | readonly Tree[],
  options: InspectorOptions = {},
  sources: InspectorSources = {},
): Promise<Inspector> {
  const [tree, ...others] = new Set([trees].flat());
  if (tree === undefined)
    throw inspectError('MESH_ERR_INSPECT_UNKNOWN', 'startInspector needs at least one tree.');
  const member = memberOf(tree, options, sources);
  const { title: _, ...untitled } = options;
  const shared = sharedInstances
    .values()
    .find((instance) => isCompatible(instance, options) && instance.session.hasRoomFor(member));
  const instance = shared ?? openSharedInstance(member, options);
  const name = shared?.session.add(member) ?? tree.path;
  const names = others.map((other) => instance.session.add(memberOf(other, untitled, sources)));
  return inspectorOf(instance, [name, ...names], tree);
}

const rightsOf = ({ allowSend }: InspectorOptions): string => (allowSend ? 'send' : 'read');

/**
 * A link opens the whole page, so only trees with equal rights share one. A tree that asks for a
 * port, or for other server settings, gets a server of its own.
 */
const isCompatible = (
  { options, follows, loadExtension }: Instance,
  wanted: InspectorOptions,
): boolean =>
  rightsOf(wanted) === rightsOf(options) &&
  loadExtension === registeredExtension() &&
  !wanted.port &&
  (!wanted.listen || isDeepStrictEqual(wanted.listen, options.listen)) &&
  wanted.pageDir === options.pageDir &&
  String(wanted.allowedHosts ?? '') === String(options.allowedHosts ?? '') &&
  (wanted.follow ?? follows) === follows;

function openSharedInstance(first: Member, options: InspectorOptions): Instance {
  // With the rights in its name, a read-only page cannot follow a restart to a page that sends.
  const rights = rightsOf(options);
  let number = 0;
  while (sharedInstances.has(`${rights}-${number}`)) number++;
  const page = `${rights}-${number}`;

  const instance = openInstance(
    first,
    options,
    (options.follow ?? isWatchMode()) ? page : undefined,
  );
  sharedInstances.set(page, instance);
  const forget = (): boolean => sharedInstances.delete(page);
  void instance.server.then(({ ended }) => ended.then(forget), forget);
  return instance;
}

const memberOf = (tree: Tree, options: InspectorOptions, sources: InspectorSources): Member => ({
  ...sources,
  ...options,
  tree,
  allowSend: options.allowSend ?? false,
});

/** With `followedAs`, the page takes over from the page of that name in the previous run. */
function openInstance(first: Sources, options: InspectorOptions, followedAs?: string): Instance {
  const session = new Session(first.tree, first);
  const loadExtension = registeredExtension();

  const serve = (port: number | undefined, followKey?: string) =>
    serveLocally(
      { ...options, port: port ?? 0 },
      { title: '', hasMesh: false, followKey },
      loadExtension,
    );
  const follow = async (page: string) => {
    const before = previousRun(page);
    try {
      if (before && (options.port || before.port) === before.port)
        return await serve(before.port, before.key);
    } catch (error) {
      if (codeOf(error) !== 'MESH_ERR_INSPECT_PORT') throw error;
    }
    const key = newToken();
    const thread = await serve(options.port, key);
    leaveForNextRun(page, { port: thread.port, key });
    return thread;
  };

  const start = async () => {
    const { listen } = options;
    if (listen) await session.listen(listen === true ? {} : listen);
    return followedAs === undefined ? serve(options.port) : follow(followedAs);
  };

  const server = start().then(
    (thread) => {
      session.serveBy(thread.worker, thread.extension);
      return { ...thread, ended: endOf(thread.worker) };
    },
    async (error: unknown) => {
      await session.close();
      throw error;
    },
  );
  return { session, server, options, loadExtension, follows: followedAs !== undefined };
}

async function inspectorOf(
  { session, server }: Instance,
  names: readonly string[],
  tree: Tree,
): Promise<Inspector> {
  const [name = ''] = names;
  const { worker, port, ended } = await server;
  const left = Promise.withResolvers<void>();
  let closing: Promise<void> | undefined;
  return {
    port,
    invite: () => inviteTo(worker, port, name),
    inviteStately: () => {
      const token = newToken();
      session.statelyTree = tree;
      worker.postMessage({ type: 'inviteStately', token } satisfies ToServer, []);
      return `ws://127.0.0.1:${port}/stately?token=${token}`;
    },
    audit: (path, text) =>
      session.audit(rootOf(path) === tree.path ? name + path.slice(tree.path.length) : path, text),
    ended: Promise.race([ended, left.promise]),
    close: () => {
      if (!closing) worker.postMessage({ type: 'invite', tree: name } satisfies ToServer, []);
      return (closing ??= Promise.all(names.map((one) => session.remove(one))).then(() =>
        left.resolve(),
      ));
    },
  };
}

/** Starts an inspector that shows only apps. `onProblem` gets the reason why an app was refused. */
export async function startListening(
  options: Required<Pick<InspectorOptions, 'listen' | 'allowSend'>>,
  onProblem: (text: string) => void,
) {
  const { session, server } = openInstance({ ...options, title: 'Apps', onProblem }, options);
  const { worker, port } = await server;
  worker.ref();
  const { appsUrl } = session;
  return { appsUrl, invite: () => inviteTo(worker, port), close: () => session.close() };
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
  const shown = { title: '', hasMesh: false, recording };
  const { worker, port } = await serveLocally(options, shown, registeredExtension());
  return {
    port,
    invite: () => inviteTo(worker, port),
    ended: endOf(worker),
    close: async () => {
      await worker.terminate();
    },
  };
}

function inviteTo(worker: Worker, port: number, tree = ''): string {
  const token = newToken();
  worker.postMessage({ type: 'invite', tree, token } satisfies ToServer, []);
  return `http://127.0.0.1:${port}/?token=${token}`;
}

async function endOf(worker: Worker): Promise<void> {
  await new Promise((resolve) => void worker.once('exit', resolve));
}

async function serveLocally(
  { port = 0, allowedHosts = [], pageDir: own }: InspectorOptions,
  shown: Omit<LocalServerOptions, 'port' | 'allowedHosts' | 'pageDir'>,
  loadExtension: LoadExtension | undefined,
) {
  const extension = await loadExtension?.();
  const entry = extension?.worker ?? new URL('./server/inspector.worker.ts', import.meta.url);
  const page = own ?? (await (extension?.pageDir ?? pageDir)());

  const worker = new Worker(entry, {
    workerData: { ...shown, port, allowedHosts, pageDir: page },
    resourceLimits: { maxOldGenerationSizeMb: HEAP_MB_MAX },
  });
  return { ...(await serveInThread(worker, `port ${port}`)), extension };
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
  // Under `node --watch`, Node also posts a message for each module that the thread loads.
  const onMessage = (message: ToMain): void => void ('type' in message && resolve(message));
  worker.on('message', onMessage);
  worker.once('error', reject);
  const first = await promise;
  worker.off('error', reject).off('message', onMessage);
  if (first.type === 'listening') return { worker, port: first.port };
  await worker.terminate();
  if (first.type === 'failed' && first.error) throw CodedError.fromJSON(first.error);
  const why = first.type === 'failed' ? first.message : 'the server did not start';
  throw inspectError('MESH_ERR_INSPECT_PORT', `Listening on ${where} failed: ${why}.`);
}
