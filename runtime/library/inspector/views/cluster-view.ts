/** Reads keyed actors from their journal, including those that are asleep or in another process. */
import type { AnyActorRef, AnyMachineSnapshot, AnyStateMachine, Snapshot } from 'xstate';
import { childPath as pathBelow } from '../../../../supervisor/child-path.ts';
import { fromPlainJson } from '../../../../supervisor/durable/plain-json.ts';
import { stateLabel } from '../../../../supervisor/durable/state-label.ts';
import { childSnapshotAt } from '../../../../supervisor/xstate/child-machines.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { stateCounts } from '../../../../supervisor/keyed/admin/state-counts.ts';
import type { Cluster, KeyedActorView, LetterView, Tree } from '../../../../supervisor/index.ts';
import { newActor, rowOf } from '../recorder/actor-table.ts';
import { callLines } from '../recorder/call-lines.ts';
import { machineOfSnapshot } from '../recorder/chart-registry.ts';
import { factsOf } from '../recorder/details.ts';
import type { Recorder } from '../recorder/recorder.ts';
import { payloadOf, shown } from '../recorder/redact.ts';
import type { ClusterView, MessageLine, ClusterPage } from '../ui/views.types.ts';
import type { ActorDetails, ActorRow, MachineRow } from '../ui/wire.types.ts';

/** The most actors per response. A longer search prefix finds the rest. */
const FOUND_MAX = 50;
const SAVED_ROWS_MAX = 1000;

export const lineOf = ({
  event,
  reason,
  ...message
}: LetterView & { reason?: string }): MessageLine => ({
  ...message,
  event: event.type,
  detail: payloadOf(event),
  ...(reason && { reason: shown(reason) as string }),
});

export function redacted<Actor extends Pick<KeyedActorView, 'suspended'>>(actor: Actor): Actor {
  if (!actor.suspended) return actor;
  const reason = shown(actor.suspended.reason) as string;
  // `heldReason` is a copy for the dashboard of 0.6.0.
  return { ...actor, suspended: { ...actor.suspended, reason }, heldReason: reason };
}

const withShownReason = <Actor extends { reason: string }>(actor: Actor): Actor => ({
  ...actor,
  reason: shown(actor.reason) as string,
});

async function listed(cluster: Cluster, page: ClusterPage) {
  const { supervisor, ...filter } = page;
  const rows = await cluster.list(supervisor, { ...filter, limit: FOUND_MAX + 1 });
  return { page, rows: rows.slice(0, FOUND_MAX).map(redacted), hasMore: rows.length > FOUND_MAX };
}

/** Searches the supervisors that have the field, if `text` is `FIELD=VALUE`. */
async function findByField(
  cluster: Cluster,
  supervisors: readonly { path: string }[],
  text: string,
) {
  const [, field, value = ''] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
  if (!field) return [];

  const lists = supervisors.map(({ path }) =>
    cluster
      .list(path, { where: { [field]: value }, limit: FOUND_MAX + 1 })
      .catch((error: unknown) => {
        if (codeOf(error) !== 'MESH_ERR_CLUSTER_ARGUMENT_INVALID') throw error;
        return [];
      }),
  );
  return (await Promise.all(lists)).flat();
}

/**
 * Builds the Cluster page with the actors whose key or path starts with `text`, and those in
 * `page`. Throws MESH_ERR_CLUSTER_UNAVAILABLE.
 */
export async function clusterView(
  { cluster }: Pick<Tree, 'cluster'>,
  text: string,
  page?: ClusterPage,
): Promise<ClusterView> {
  if (cluster === undefined)
    return {
      available: false,
      why: 'This tree has no keyed actors.',
      hint: 'Add `keyed({ id, logic })` to its children, and start it with a `journal`.',
    };
  const [{ mail: messages, deadLetters, suspended, failing, ...rest }, found] = await Promise.all([
    cluster.overview(),
    cluster.find(text, FOUND_MAX + 1),
  ]);
  const matches = await findByField(cluster, rest.supervisors, text);
  const shownSuspended = { ...suspended, newest: suspended.newest.map(withShownReason) };
  // `held` replaces the overview's unredacted copy, which the dashboard of 0.6.0 reads.
  const suspensions = { suspended: shownSuspended, held: shownSuspended };
  return {
    available: true,
    ...rest,
    node: cluster.node ?? null,
    states: await stateCounts(cluster, rest.supervisors, performance.now()),
    ...(page && { listed: await listed(cluster, page) }),
    mail: { count: messages.waiting, rows: messages.oldest.map(lineOf) },
    deadLetters: { count: deadLetters.count, rows: deadLetters.newest.map(lineOf) },
    ...suspensions,
    failing: { ...failing, newest: failing.newest.map(withShownReason) },
    found: found.slice(0, FOUND_MAX).map(redacted),
    matches: matches.slice(0, FOUND_MAX).map(redacted),
    hasMore: Math.max(found.length, matches.length) > FOUND_MAX,
  };
}

/** Returns the path of the keyed actor that has this row, or has it as a descendant. */
export const keyedActorAbove = (
  { cluster }: Pick<Tree, 'cluster'>,
  path: string,
): string | undefined =>
  path
    .split('/')
    .map((_, index, ids) => ids.slice(0, index + 1).join('/'))
    .find((above) => cluster?.logicOf(above));

/** Returns the machines that have run. Those of keyed actors are counted from the journal. */
export async function withStoredActors(
  { cluster }: Pick<Tree, 'cluster'>,
  recorder: Recorder,
): Promise<MachineRow[]> {
  const stored = new Map<string, { actors: number; stateCounts: Map<string, number> }>();
  const counts = await (cluster &&
    cluster
      .overview()
      .then(({ supervisors }) => stateCounts(cluster, supervisors, performance.now()))
      // The Cluster page reports the outage. The actors in memory can still be shown.
      .catch(() => undefined));
  for (const { supervisor, state, actors } of counts ?? []) {
    const logic = cluster?.logicOf(`${supervisor}/key`);
    const key =
      logic && 'idMap' in logic && recorder.charts.of(logic as unknown as AnyStateMachine)?.key;
    if (!key) continue;
    const sum = stored.get(key) ?? { actors: 0, stateCounts: new Map<string, number>() };
    stored.set(key, sum);
    sum.actors += actors;
    for (const one of activeIn(state))
      sum.stateCounts.set(one, (sum.stateCounts.get(one) ?? 0) + actors);
  }
  return recorder.machines().map((row) => {
    const sum = stored.get(row.key);
    return sum
      ? { ...row, actors: sum.actors, standing: Object.fromEntries(sum.stateCounts) }
      : row;
  });
}

/** Returns the top machine's states in a state label, with their ancestors. */
export const activeIn = (label: string): Set<string> =>
  new Set(
    (label.split(' > ')[0] ?? '')
      .split(',')
      .flatMap((leaf) => leaf.split('.').map((_, at, parts) => parts.slice(0, at + 1).join('.'))),
  );

const machinesIn = (path: string, parent: unknown) =>
  Object.values<AnyActorRef>((parent as AnyMachineSnapshot)?.children ?? {})
    .map((child) => ({
      id: child.id,
      path: pathBelow(path, [child.id]).replace('//', '/'),
      snapshot: child.getSnapshot() as Snapshot<unknown>,
    }))
    .filter(({ snapshot }) => machineOfSnapshot(snapshot));

function savedRowsOf(
  top: string,
  whole: Snapshot<unknown> | undefined,
  { charts }: Recorder,
): ActorRow[] {
  const family = [{ path: top, snapshot: whole }];
  for (const { path, snapshot } of family) {
    const active = machinesIn(path, snapshot).filter((child) => child.snapshot.status === 'active');
    family.push(...active.slice(0, SAVED_ROWS_MAX - family.length));
  }

  return family.map(({ path, snapshot }) => {
    const machine = machineOfSnapshot(snapshot);
    const actor = newActor(path, path === top ? 'worker' : 'own', 0);
    const status = whole?.status === 'done' ? 'done' : 'saved';
    return rowOf({ ...actor, snapshot, status, chart: machine && charts.of(machine) });
  });
}

/** Reads the state value and the context without the machine, which may be unable to restore them. */
export async function storedSnapshot(cluster: Pick<Cluster, 'get'>, path: string) {
  const { snapshot } = await cluster.get(path);
  try {
    const stored = fromPlainJson(JSON.stringify(snapshot)) as AnyMachineSnapshot;
    return { status: stored.status, value: stored.value, context: stored.context } as typeof stored;
  } catch {
    // The record is missing or corrupt.
    return undefined;
  }
}

/** Reads a keyed actor's last commit without waking it. Throws MESH_ERR_CLUSTER_UNAVAILABLE. */
export async function savedDetails(
  tree: Tree | undefined,
  path: string,
  recorder: Recorder,
): Promise<ActorDetails | undefined> {
  const top = tree && keyedActorAbove(tree, path);
  if (!tree?.cluster || top === undefined) return undefined;
  const { cluster } = tree;
  const childPath = top === path ? undefined : `${top}/${path.slice(top.length)}`;
  const ended = childPath ? recorder.endedDetailsOf(path) : undefined;
  const [saved] = await cluster.find(top, 1);
  if (saved?.path !== top) return recorder.crashedDetailsOf(path) ?? ended;

  const whole = await tree.read(top).catch(() => storedSnapshot(cluster, top));
  const snapshot = childPath ? childSnapshotAt(childPath, whole) : whole;
  if (childPath && snapshot?.status !== 'active') return ended;

  const { crash } = recorder.crashedDetailsOf(path) ?? {};
  const machine = machineOfSnapshot(snapshot) ?? cluster.logicOf(path);
  const chart = machine && isMachine(machine) ? recorder.charts.of(machine as never) : undefined;
  const children = machinesIn(path, snapshot)
    .slice(0, FOUND_MAX)
    .map(({ snapshot: own, ...child }) => ({ ...child, state: stateLabel(own) }));
  const calls = callLines(snapshot);
  const wakeReason = calls.length > 0 ? 'latest wake-up' : 'next timer';
  return {
    path,
    ...(childPath && { childPath }),
    ...(crash && { crash }),
    incarnation: 0,
    status: saved.isFinished ? 'done' : 'saved',
    ...factsOf(snapshot, machineOfSnapshot(snapshot) && chart),
    machine: chart?.key ?? null,
    ...(saved.isFinished && { accepts: [] }),
    steps: [],
    timers: saved.wakeAtMs ? [{ event: wakeReason, dueAtMs: saved.wakeAtMs }] : [],
    ...(calls.length > 0 && { calls }),
    ...(children.length > 0 && { children }),
    savedRows: savedRowsOf(top, whole, recorder),
    saved: redacted(childPath ? { ...saved, state: stateLabel(snapshot) } : saved),
  };
}
