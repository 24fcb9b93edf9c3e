/** Keyed actors as their journal has them: also those that sleep, or run in another process. */
import type { KeyedActorView, LetterView, Tree } from '../../../supervisor/index.ts';
import { machineOfSnapshot, type ChartRegistry } from '../recorder/chart-registry.ts';
import { factsOf } from '../recorder/recorder.ts';
import { payloadOf, shown } from '../recorder/redact.ts';
import type { ClusterView, LetterLine } from '../ui/views.types.ts';
import type { ActorDetails } from '../ui/wire.types.ts';

/** Actors in one answer; a longer text finds the others. */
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

/** With the actors whose key or path starts with `text`. MESH_ERR_CLUSTER_UNAVAILABLE. */
export async function clusterView({ cluster }: Tree, text: string): Promise<ClusterView> {
  if (cluster === undefined)
    return {
      available: false,
      why: 'This tree has no keyed actors.',
      hint: 'Give a pool `keyed: {}`.',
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

/** The last commit of a keyed actor, which is not woken for it. MESH_ERR_CLUSTER_UNAVAILABLE. */
export async function savedDetails(
  tree: Tree,
  path: string,
  charts: ChartRegistry,
): Promise<ActorDetails | undefined> {
  if (tree.cluster?.logicOf(path) === undefined) return undefined;
  const [saved] = await tree.cluster.find(path, 1);
  if (saved?.path !== path) return undefined;
  const snapshot = await tree.read(path).catch((error: unknown) => {
    // The record of a held actor usually does not fit the machine; its reason is shown instead.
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
