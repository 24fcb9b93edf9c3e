/**
 * Lets `mesh tree` and `mesh inspect` reach a Coordinator, peer or relay that runs in its own process. Each serves the
 * inspection part of the control API on `inspect/NAME.sock` in the state directory.
 */
import { existsSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Logger, Tree } from '../../../supervisor/index.ts';
import { ensureHome, homePaths } from '../../system/home.ts';
import { controlError } from '../../system/socket/errors.ts';
import { isListening } from '../../system/socket/is-listening.ts';
import type { SocketApi } from '../../system/socket/operation.ts';
import { connectSocket } from '../../system/socket/socket-client.ts';
import type { MeshControl } from './mesh-control.ts';
import { MESH_API } from './operations.ts';

export type TreeControl = Pick<MeshControl, 'trees' | 'inspect' | 'record'>;

const { trees, inspect, record } = MESH_API.operations;
const TREE_API: SocketApi<TreeControl> = {
  ...MESH_API,
  program: 'service',
  operations: { trees, inspect, record },
};

const SUFFIX = '.sock';
const folderOf = (home: string): string => join(homePaths(home).home, 'inspect');
const socketOf = (home: string, name: string): string => join(folderOf(home), name + SUFFIX);

/** Lists the names of the running services, sorted. Sockets left by killed processes are skipped. */
export async function runningServices(home: string): Promise<readonly string[]> {
  if (!existsSync(folderOf(home))) return [];
  const files = readdirSync(folderOf(home)).filter((file) => file.endsWith(SUFFIX));
  const names = files.map((file) => file.slice(0, -SUFFIX.length)).toSorted();
  const isRunning = await Promise.all(names.map((name) => isListening(socketOf(home, name))));
  return names.filter((_, index) => isRunning[index]);
}

export const connectService = (home: string, name: string): TreeControl =>
  connectSocket(socketOf(home, name), TREE_API);

export interface ServedTree {
  readonly home: string;
  readonly name: string;
  readonly tree: Tree;
  readonly logger: Logger;
}

/** Serves a tree until the result is disposed. If the socket cannot be created, logs a warning, and the service runs without it. */
export async function serveTree({
  home,
  name,
  tree,
  logger,
}: ServedTree): Promise<AsyncDisposable> {
  const [{ Inspectors }, { recordFor }, { serveSocket }] = await Promise.all([
    import('../../library/inspector/inspectors.ts'),
    import('../../library/inspector/recording/record-tree.ts'),
    import('../../system/socket/socket-server.ts'),
  ]);
  const warn = (message: string): void => logger({ level: 'warn', message });
  const inspectors = new Inspectors(tree, {
    onAudit: (path, text) => warn(`audit: ${path}: ${text}`),
  });
  const control: TreeControl = {
    trees: async () => ({ answers: [{ machine: name, answer: tree.describe() }], silent: [] }),
    inspect: (options) => inspectors.invite({ title: name, ...options }),
    record: ({ forMs } = {}, signal) => recordFor(tree, forMs, signal),
  };
  const isFree = async (path: string): Promise<void> => {
    if (await isListening(path))
      throw controlError('MESH_ERR_CONTROL_ALREADY_RUNNING', `Another ${name} runs in ${home}.`);
  };
  const stack = new AsyncDisposableStack();
  stack.defer(() => inspectors.close());
  try {
    ensureHome(home);
    mkdirSync(folderOf(home), { recursive: true, mode: 0o700 });
    const onDefect = (error: unknown): void => warn(`the inspection socket: ${String(error)}`);
    const options = { ...TREE_API, onDefect, isFree };
    stack.adopt(await serveSocket(control, socketOf(home, name), options), (one) => one.close());
  } catch (error) {
    warn(`\`mesh tree\` and \`mesh inspect\` cannot reach this ${name}: ${String(error)}`);
  }
  return stack;
}
