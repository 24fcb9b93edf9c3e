/** Reads keyed actors from their journal, including those that are asleep or in another process. */
import type { KeyedActorView, LetterView, Tree } from '../../../supervisor/index.ts';
import { machineOfSnapshot, type ChartRegistry } from '../recorder/chart-registry.ts';
import { factsOf } from '../recorder/recorder.ts';
import { payloadOf, shown } from '../recorder/redact.ts';
import type { ClusterView, LetterLine } from '../ui/views.types.ts';
import type { ActorDetails } from '../ui/wire.types.ts';

/** The most actors per response. A longer search prefix finds the rest. */
const FOUND_MAX = 50;

const lineOf = ({ event, reason, ...letter }: LetterView & { reason?: string }): LetterLine => ({
  ...letter,
  event: event.type,
  detail: payloadOf(event),
  ...(reason && { reason: shown(reason) as string }),
});

const redacted = (actor: KeyedActorView): KeyedActorView => ({
  ...actor,
  heldReason: actor.heldReason && (shown(actor.heldReason) as string),
});

/**
 * Builds the Cluster page with the actors whose key or path starts with `text`. Throws
 * MESH_ERR_CLUSTER_UNAVAILABLE.
 */
export async function clusterView({ cluster }: Tree, text: string): Promise<ClusterView> {
  if (cluster === undefined)
    return {
      available: false,
      why: 'This tree has no keyed actors.',
      hint: 'Add `keyed: {}` to a pool.',
    };
  const [{ mail, deadLetters, held, ...rest }, found] = await Promise.all([
    cluster.overview(),
    cluster.find(text, FOUND_MAX + 1),
  ]);
  return {
    available: true,
    ...rest,
    node: cluster.node ?? null,
    mail: { count: mail.waiting, rows: mail.oldest.map(lineOf) },
    deadLetters: { count: deadLetters.count, rows: deadLetters.newest.map(lineOf) },
    held: {
      ...held,
      newest: held.newest.map((one) => ({ ...one, reason: shown(one.reason) as string })),
    },
    found: found.slice(0, FOUND_MAX).map(redacted),
    hasMore: found.length > FOUND_MAX,
  };
}

/** Reads a keyed actor's last commit without waking it. Throws MESH_ERR_CLUSTER_UNAVAILABLE. */
export async function savedDetails(
  tree: Tree,
  path: string,
  charts: ChartRegistry,
): Promise<ActorDetails | undefined> {
  if (tree.cluster?.logicOf(path) === undefined) return undefined;
  const [saved] = await tree.cluster.find(path, 1);
  if (saved?.path !== path) return undefined;
  const snapshot = await tree.read(path).catch((error: unknown) => {
    // A suspended actor's snapshot usually does not match its machine, so show the reason instead.
    if (saved.heldReason === null) throw error;
    return undefined;
  });
  const machine = machineOfSnapshot(snapshot);
  return {
    path,
    incarnation: 0,
    status: saved.isFinished ? 'done' : 'saved',
    ...factsOf(snapshot, machine && charts.of(machine)),
    ...(saved.isFinished && { accepts: [] }),
    steps: [],
    timers: saved.wakeAtMs ? [{ event: 'next timer', dueAtMs: saved.wakeAtMs }] : [],
    saved: redacted(saved),
  };
}
