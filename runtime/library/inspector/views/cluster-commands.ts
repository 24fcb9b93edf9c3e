/** Shows one stored actor to an operator, and runs the operator's commands. */
import { forgetCounts } from '../../../../supervisor/keyed/admin/state-counts.ts';
import type { Cluster, CommandReport, Tree } from '../../../../supervisor/index.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { detailedChartOf } from '../../charts/action-text.ts';
import { applyTo, selectionOf } from '../../storage/keyed/selection.ts';
import { inspectError } from '../errors.ts';
import { payloadOf, shown } from '../recorder/redact.ts';
import type { CommandPreview, KeyedCommand, StoredActorView } from '../ui/views.types.ts';
import { activeIn, lineOf, redacted } from './cluster-view.ts';
import { masked, unmasked } from './masked-snapshot.ts';

const DEAD_LETTERS_SHOWN = 20;
const LOG_PAGE = 200;
/** The limits of one confirmation, whose list must fit in a request to the mesh. */
const COUNTED_MAX = 10_000;
const COUNTED_BYTES_MAX = 768 * 1024;
/** Shorter than the web server's timeout, so that the user learns that a command is still queued. */
const OPTIONS = { timeoutMs: 10_000 };

function clusterOf({ cluster }: Pick<Tree, 'cluster'>): Cluster {
  if (cluster) return cluster;
  throw inspectError('MESH_ERR_INSPECT_UNKNOWN', 'This tree has no keyed actors.');
}

async function logView(cluster: Cluster, path: string, before: number | undefined) {
  const newest = await cluster.events(path, {
    after: before,
    limit: LOG_PAGE + 1,
    newestFirst: true,
  });
  if (newest.length === 0) return {};

  // An entry without a step, such as a dead letter, leaves the state as it was.
  let state = '';
  const lines = newest.toReversed().map(({ event, ...entry }) => {
    state = entry.state ?? state;
    return { ...entry, event: event.type, detail: payloadOf(event), active: [...activeIn(state)] };
  });
  // The client for an app's journal has no logic.
  const logic = (cluster as Partial<Cluster>).logicOf?.(path);
  const chart = logic && isMachine(logic) ? detailedChartOf(logic) : undefined;
  return { log: lines.slice(-LOG_PAGE), hasOlderLog: lines.length > LOG_PAGE, chart };
}

/** `before` selects the page of the log that ends before this entry. */
export async function storedActorView(
  tree: Pick<Tree, 'cluster'>,
  path: string,
  before?: number,
): Promise<StoredActorView> {
  const cluster = clusterOf(tree);
  const { snapshot: _, messages, ...actor } = await cluster.get(path);
  const deadLetters = await cluster.deadLetters(path, { limit: DEAD_LETTERS_SHOWN });
  return {
    ...redacted(actor),
    deadLetters: deadLetters.map(lineOf),
    ...(messages && { messages: { count: messages.waiting, rows: messages.oldest.map(lineOf) } }),
    ...(actor.hasLog && (await logView(cluster, path, before))),
  };
}

/** Returns what a user must see before confirming a command. Changes nothing. */
export async function previewOf(
  tree: Pick<Tree, 'cluster'>,
  { command, target }: KeyedCommand,
): Promise<CommandPreview> {
  const cluster = clusterOf(tree);
  if (typeof target === 'number') return { count: 1 };
  if (command === 'replay' || (command !== 'repair' && typeof target !== 'string')) {
    const selection = await selectionOf(cluster, { command, target }, COUNTED_MAX);
    let bytes = 0;
    const fits = (item: unknown) =>
      (bytes += Buffer.byteLength(JSON.stringify(item))) <= COUNTED_BYTES_MAX;
    const counted = selection.slice(0, COUNTED_MAX).filter(fits);
    return { count: counted.length, counted, hasMore: selection.length > counted.length };
  }
  if (command !== 'repair') return { count: 1 };
  const { rev, snapshot } = await cluster.get(target);
  return { count: 1, rev, snapshot: masked(snapshot).text };
}

/** Runs a command, and passes its outcome to `audit`. */
export async function runCommand(
  tree: Pick<Tree, 'cluster'>,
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

async function apply(cluster: Cluster, order: KeyedCommand): Promise<CommandReport> {
  if (order.command !== 'repair') {
    const { command, target, counted: only } = order;
    if (typeof target === 'number') return cluster.replay(target, OPTIONS);
    if (only) return applyTo(cluster, { command, target }, { ...OPTIONS, only });
    if (typeof target === 'string') return cluster[command](target, OPTIONS);
    throw inspectError(
      'MESH_ERR_INSPECT_REQUEST',
      'A command for a group needs `counted` from its preview. Reload the page.',
    );
  }

  const { target, rev = -1, snapshot = {} } = order;
  const stored = await cluster.get(target);
  // The placeholders belong to the revision that the user saw. `repair` refuses any other.
  const whole = stored.rev === rev ? unmasked(snapshot, stored.snapshot) : snapshot;
  return cluster.repair(target, { rev, snapshot: whole }, OPTIONS);
}
