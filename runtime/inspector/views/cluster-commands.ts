/** Shows one stored actor to an operator, and runs the operator's commands. */
import { forgetCounts } from '../../../supervisor/keyed/admin/state-counts.ts';
import type { Cluster, CommandReport, Tree } from '../../../supervisor/index.ts';
import { inspectError } from '../errors.ts';
import { shown } from '../recorder/redact.ts';
import type { InspectorRequest } from '../server/link.types.ts';
import type { CommandPreview, KeyedCommand, StoredActorView } from '../ui/views.types.ts';
import { lineOf, redacted } from './cluster-view.ts';
import { masked, unmasked } from './masked-snapshot.ts';
import type { MeshSource } from './mesh-source.types.ts';

const DEAD_LETTERS_SHOWN = 20;
const DEAD_LETTERS_COUNTED = 1000;
/** Shorter than the web server's timeout, so that the user learns that a command is still queued. */
const OPTIONS = { timeoutMs: 10_000 };

function clusterOf({ cluster }: Tree): Cluster {
  if (cluster) return cluster;
  throw inspectError('MESH_ERR_INSPECT_UNKNOWN', 'This tree has no keyed actors.');
}

export async function storedActorView(tree: Tree, path: string): Promise<StoredActorView> {
  const cluster = clusterOf(tree);
  const { snapshot: _, ...actor } = await cluster.get(path);
  const deadLetters = await cluster.deadLetters(path, { limit: DEAD_LETTERS_SHOWN });
  return { ...redacted(actor), deadLetters: deadLetters.map(lineOf) };
}

/** Returns what a user must see before confirming a command. Changes nothing. */
export async function previewOf(
  tree: Tree,
  { command, target }: KeyedCommand,
): Promise<CommandPreview> {
  const cluster = clusterOf(tree);
  if (typeof target === 'number') return { count: 1 };
  const { supervisor, ...filter } = typeof target === 'string' ? { supervisor: target } : target;
  if (command === 'replay') {
    const page = { ...filter, limit: DEAD_LETTERS_COUNTED };
    const { length } = await cluster.deadLetters(supervisor, page);
    return { count: length, hasMore: length === DEAD_LETTERS_COUNTED };
  }
  if (typeof target !== 'string') {
    const counts = await cluster.count(supervisor, filter);
    return { count: counts.reduce((sum, { actors }) => sum + actors, 0) };
  }
  if (command !== 'repair') return { count: 1 };
  const { rev, snapshot } = await cluster.get(target);
  return { count: 1, rev, snapshot: masked(snapshot).text };
}

/** Runs a command, and passes its outcome to `audit`. */
export async function runCommand(
  tree: Tree,
  order: KeyedCommand,
  audit: (path: string, text: string) => void,
): Promise<CommandReport> {
  const cluster = clusterOf(tree);
  const { command, target } = order;
  const path = typeof target === 'object' ? target.supervisor : String(target);
  const what = typeof target === 'string' ? command : `${command} ${JSON.stringify(target)}`;
  try {
    const report = await apply(cluster, order);
    audit(path, `${what} from the inspector: ${JSON.stringify(report)}`);
    return report;
  } catch (error) {
    audit(path, `${what} from the inspector failed: ${shown(error) as string}`);
    throw error;
  } finally {
    forgetCounts(cluster);
  }
}

/** Passes a request of an app's Actors tab to the mesh, and the outcome of a command to `audit`. */
export async function askAppActors(
  mesh: MeshSource | undefined,
  { app, question: request, by }: Extract<InspectorRequest, { what: 'appActors' }>,
  audit: (path: string, text: string) => void,
): Promise<unknown> {
  const reply = mesh?.actors?.(app, request);
  if (request.what !== 'command') return reply;
  const { command, target } = request.order;
  const what = `${command} ${JSON.stringify(target)} from the dashboard${by ? ` by ${by}` : ''}`;
  void reply?.then(
    (report) => audit(app, `${what}: ${shown(JSON.stringify(report)) as string}`),
    (error: unknown) => audit(app, `${what} failed: ${shown(error) as string}`),
  );
  return reply;
}

async function apply(cluster: Cluster, order: KeyedCommand): Promise<CommandReport> {
  if (order.command === 'replay') return cluster.replay(order.target, OPTIONS);
  if (order.command !== 'repair') return cluster[order.command](order.target, OPTIONS);
  const { target, rev = -1, snapshot = {} } = order;
  const stored = await cluster.get(target);
  // The placeholders belong to the revision that the user saw. `repair` refuses any other.
  const whole = stored.rev === rev ? unmasked(snapshot, stored.snapshot) : snapshot;
  return cluster.repair(target, { rev, snapshot: whole }, OPTIONS);
}
