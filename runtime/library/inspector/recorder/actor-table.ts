/** Tracks the actors of a page's trees, and which of them changed since the last delta. */
import type { Snapshot } from 'xstate';
import type {
  ChildInfo,
  InspectedActor,
  LastError,
  TransitionTaken,
  TreeInspection,
  TreeNode,
} from '../../../../supervisor/index.ts';
import { callIn } from '../../../../supervisor/calls/call-state.ts';
import { leavesOf } from '../ui/names.ts';
import type { ActorRow, ChildExit, Crash, LogRow, Step } from '../ui/wire.types.ts';
import {
  ChartRegistry,
  machineOfSnapshot,
  threadShowOf,
  activeOf,
  type KnownChart,
} from './chart-registry.ts';
import { EndedActors } from './ended-actors.ts';
import { rootOf, type Trees } from './trees.ts';

/** A log row that can still be modified. */
export type OpenRow = { -readonly [Key in keyof LogRow]: LogRow[Key] };

/** A step is converted for display the first time it is viewed. */
export interface RecordedStep {
  readonly seen: Pick<TransitionTaken, 'path' | 'atMs' | 'event' | 'snapshot' | 'transitions'>;
  readonly seq: number;
  readonly refusedBy: string | undefined;
  shown?: Step;
}

export interface Actor {
  readonly path: string;
  /** The parent's path. It is not always `parentOf(path)`, because a machine may give its child an id with a slash. */
  parent: string | null;
  readonly kind: ActorRow['kind'];
  /** The `src` name of a spawned or invoked actor, or the label of a root. */
  src: string | undefined;
  incarnation: number;
  snapshot: Snapshot<unknown> | undefined;
  chart: KnownChart | undefined;
  status: string;
  /** A supervisor's state. Supervisors have no machine snapshot. */
  state: string | undefined;
  restarts: number;
  lastError?: LastError;
  /** Whether this incarnation has exited. */
  hasExited: boolean;
  endedSeq?: number;
  /** Set for a child that has stopped only because its keyed actor fell asleep. */
  isAsleep?: boolean;
  /** The child whose error the actor has received, until it has handled that error. */
  failedChild?: Actor | undefined;
  /** The crashes of a keyed actor, which its supervisor does not count. */
  crashes?: number;
  /** The latest crash of this or an earlier incarnation. */
  crash?: Crash | undefined;
  /** The event and state at its exit. A spawned or invoked actor's error arrives only after that. */
  site?: Record<'event' | 'detail' | 'state', string | undefined> | undefined;
  /** The key of the previous incarnation among the ended actors. */
  previous?: string | undefined;
  /** A supervisor's recent child exits, oldest first. */
  exits?: ChildExit[];
  events: number;
  sinceMs: number;
  /** Whether its row changed since the last delta. */
  isDirty: boolean;
  /** The log row of the event being handled. */
  row: OpenRow | undefined;
  /** The log row of its start, until its first state is known. */
  startRow?: OpenRow | undefined;
  /** The paths of the actors that its machine spawned or invoked. */
  owned?: Set<string>;
  /** Oldest first. */
  readonly steps: RecordedStep[];
  /** The newest inspection entry, which can be queried for timers. */
  timed: Pick<InspectedActor, 'timers'> | undefined;
}

export const newActor = (path: string, kind: ActorRow['kind'], sinceMs: number): Actor => ({
  path,
  parent: parentOf(path),
  kind,
  src: undefined,
  incarnation: 0,
  snapshot: undefined,
  chart: undefined,
  status: 'running',
  state: undefined,
  restarts: 0,
  hasExited: false,
  events: 0,
  sinceMs,
  isDirty: false,
  row: undefined,
  steps: [],
  timed: undefined,
});

/** Returns the parent's path, or null for the root. */
export function parentOf(path: string): string | null {
  const cut = path.lastIndexOf('/');
  return cut < 0 ? null : path.slice(0, cut);
}

/** Returns the last segment of a path. */
export const idOf = (path: string): string => path.slice(path.lastIndexOf('/') + 1);

/** Returns an actor's row in the tree. */
export function rowOf(actor: Actor): ActorRow {
  const { path, parent, kind, chart, status, restarts, events, sinceMs, snapshot } = actor;
  const label = labelOf(actor);
  const row = {
    path,
    id: parent === null ? path : path.slice(parent.length + 1),
    parent,
    kind,
    machine: chart?.key ?? null,
    state: snapshot ? stateOf(snapshot) : (actor.state ?? (kind === 'app' ? 'connected' : '')),
    status,
    restarts,
    events,
    sinceMs,
  };
  return label === undefined ? row : { ...row, label };
}

/** Matches the id that XState generates for an anonymous invoked actor: `0.instance.running`. */
const INVOKED = /^\d+\.[^.]+\.?(.*)$/;

export function labelOf({ path, kind, src, chart }: Actor): string | undefined {
  if (kind !== 'own') return kind === 'supervisor' ? src : undefined;
  const id = idOf(path);
  // XState also generates ids for anonymous spawned actors. An explicit id needs no label.
  if (/^x:\d+$/.test(id)) return `${src ?? chart?.chart.name ?? 'spawned'} ${id}`;
  const [, state] = INVOKED.exec(id) ?? [];
  if (state === undefined) return undefined;
  if (src !== undefined) return src;
  return state === '' ? 'invoked' : `invoked by ${state}`;
}

/** Returns the active leaf states, separated by commas. */
function stateOf(snapshot: Snapshot<unknown>): string {
  const active = activeOf(snapshot);
  const call = callIn(snapshot);
  if (call)
    return call.dueAtMs === undefined
      ? `attempt ${call.attempt}`
      : `waiting for attempt ${call.attempt + 1}`;
  if (active.length === 0) return snapshot.status;
  return leavesOf(active).join(', ');
}

/** Returns the row of an ended actor, which has its key as its path. */
export const endedRowOf = ([key, actor]: readonly [string, Actor]): ActorRow => ({
  ...rowOf(actor),
  path: key,
  endedFrom: actor.path,
  endedSeq: actor.endedSeq ?? 0,
  ...(actor.status === 'stopped' && actor.snapshot?.status === 'done' && { status: 'done' }),
});

type Started = Extract<TreeInspection, { type: 'actor.started' | 'actor.restarted' }>;
type Described = Extract<TreeInspection, { type: 'tree.described' }>;

/** The most crashed keyed actors that keep their row. Older ones move to the ended actors. */
const CRASHED_MAX = 100;
/** A keyed actor that has not restarted by then may have been deleted, or run in another process. */
const CRASHED_MS = 600_000;

export class ActorTable {
  readonly charts = new ChartRegistry();
  readonly ended = new EndedActors<Actor>();
  readonly #trees: Trees;
  readonly #log: { readonly seq: number };
  readonly #actors = new Map<string, Actor>();
  #dirty: Actor[] = [];
  readonly #gone = new Set<string>();
  /** The paths of the actors that have stopped or restarted since the last `settle`. */
  readonly #unsettled = new Set<string>();
  /** A keyed actor leaves its supervisor when it crashes. It keeps its row until this time. */
  readonly #crashed = new Map<string, number>();

  constructor(trees: Trees, log: { readonly seq: number }) {
    this.#trees = trees;
    this.#log = log;
  }

  get hasChanges(): boolean {
    return this.#dirty.length > 0 || this.#gone.size > 0 || this.ended.isChanged;
  }

  all(): IterableIterator<Actor> {
    return this.#actors.values();
  }

  get(path: string): Actor | undefined {
    return this.#actors.get(path);
  }

  /** Returns the actor at a path, creating its entry if needed. */
  at(path: string, kind: ActorRow['kind'], sinceMs: number): Actor {
    const known = this.#actors.get(path);
    if (known !== undefined) return known;
    const actor = newActor(path, kind, sinceMs);
    this.#actors.set(path, actor);
    this.#gone.delete(path);
    let above = kind === 'own' ? actor.parent : null;
    while (above !== null && !this.#actors.has(above)) above = parentOf(above);
    const owner = this.#actors.get(above ?? '');
    if (owner?.kind === 'own' || owner?.kind === 'worker') {
      actor.parent = above;
      (owner.owned ??= new Set()).add(path);
    }
    this.changed(actor);
    return actor;
  }

  changed(actor: Actor): void {
    if (actor.isDirty) return;
    actor.isDirty = true;
    this.#dirty.push(actor);
  }

  /** Stores an actor's snapshot. The first snapshot identifies its machine. */
  take(actor: Actor, incarnation: number, snapshot: Snapshot<unknown> | undefined): void {
    if (snapshot?.status === 'active') actor.failedChild &&= undefined;
    else if (snapshot?.status === 'stopped' && this.isKeyed(actor.path)) {
      const { children = {} } = (actor.snapshot ?? {}) as {
        children?: Record<string, { id: string }>;
      };
      for (const { id } of Object.values(children)) this.#fallAsleep(`${actor.path}/${id}`);
    }
    actor.incarnation = incarnation;
    actor.snapshot = snapshot;
    // The machines above a call show its progress, without a step of their own.
    if (callIn(snapshot))
      for (let above: Actor | undefined = actor; above?.kind === 'own';) {
        above = this.#actors.get(parentOf(above.path) ?? '');
        if (above) this.changed(above);
      }
    const machine = machineOfSnapshot(snapshot);
    if (machine && actor.chart === undefined) actor.chart = this.charts.of(machine);
    const chart = machine ? undefined : threadShowOf(snapshot)?.chart;
    if (chart && actor.chart === undefined) actor.chart = this.charts.ofChart(chart);
    this.changed(actor);
  }

  isKeyed(path: string): boolean {
    return this.#trees.at(path, (tree, own) => tree.cluster?.logicOf(own)) !== undefined;
  }

  #fallAsleep(path: string): void {
    const actor = this.#actors.get(path);
    if (actor) actor.isAsleep = actor.snapshot?.status !== 'done';
    for (const own of actor?.owned ?? []) this.#fallAsleep(own);
  }

  /** Loads the actors of a tree, when recording begins and after entries were lost or skipped. */
  describe({ tree, actors, atMs }: Described): void {
    const present = [...this.#describe(tree), ...actors.map(({ path }) => path)];
    this.removeTree(tree.path, new Set([...present, ...this.#crashed.keys()]));
    this.at(tree.path, tree.kind, atMs).src = this.#trees.get(tree.path)?.label;
    for (const seen of actors) {
      const { path, incarnation, snapshot, src } = seen;
      const actor = this.at(path, 'own', atMs);
      actor.timed = seen;
      actor.src = src;
      this.take(actor, incarnation, snapshot);
    }
  }

  started({ type, path, atMs, incarnation, src }: Started): Actor {
    const actor = this.at(path, this.#kindOf(path), atMs);
    if (actor.hasExited) this.renew(actor, type === 'actor.restarted');
    if (actor.kind === 'own') actor.src = src;
    actor.sinceMs = atMs;
    actor.status = 'running';
    this.take(actor, incarnation, this.#trees.snapshotOf(path) ?? actor.snapshot);
    return actor;
  }

  /** Reuses the entry of an actor that has exited for the next actor at its path. */
  renew(actor: Actor, isRestart: boolean): void {
    actor.previous = this.#copyToEnded(actor);
    Object.assign(actor, {
      hasExited: false,
      isAsleep: false,
      status: 'running',
      snapshot: undefined,
      site: undefined,
      row: undefined,
    });
    this.#crashed.delete(actor.path);
    actor.restarts = Math.max(actor.restarts, actor.crashes ?? 0);
    this.#unsettled.add(actor.path);
    if (isRestart) return;
    // Another actor has taken the path, so it must not inherit a history.
    Object.assign(actor, { events: 0, chart: undefined, crash: undefined, lastError: undefined });
    actor.steps.length = 0;
  }

  stopped(path: string, atMs: number, crash?: Crash): void {
    const actor = this.at(path, this.#kindOf(path), atMs);
    if (crash) actor.crash = crash;
    if (crash && actor.kind !== 'own') this.#markCrashed(actor);
    else if (crash || !actor.hasExited) actor.status = crash ? 'failed' : 'stopped';
    if (actor.kind === 'supervisor')
      Object.assign(actor, { snapshot: undefined, state: 'stopped' });
    actor.sinceMs = atMs;
    if (!actor.hasExited) actor.endedSeq = this.#log.seq;
    actor.hasExited = true;
    this.changed(actor);
    this.#unsettled.add(path);
    // The children of a crashed machine stop without inspection entries of their own.
    for (const own of actor.owned ?? []) this.stopped(own, atMs);
  }

  /** The failure of a spawned or invoked actor is a crash only if no machine has handled it. */
  #markCrashed(actor: Actor): void {
    actor.status = 'crashed';
    for (let child = actor.failedChild; child?.status === 'failed'; child = child.failedChild)
      child.status = 'crashed';

    if (!this.isKeyed(actor.path)) return;
    actor.crashes = (actor.crashes ?? 0) + 1;
    this.#crashed.set(actor.path, performance.now() + CRASHED_MS);
  }

  /** Ends the actors of a tree that has left the page, or those that are not `present`. */
  removeTree(name: string, present?: ReadonlySet<string>): void {
    const isApp = this.#actors.get(name)?.kind === 'app';
    for (const actor of this.#actors.values()) {
      if (rootOf(actor.path) !== name || present?.has(actor.path)) continue;
      // The actors of an app that has left may still be running.
      if (isApp && !actor.hasExited) actor.status = 'disconnected';
      if (!actor.hasExited) actor.endedSeq = this.#log.seq;
      this.#remove(actor);
    }
    if (!isApp) return;
    const left = () => [...this.all(), ...this.ended.all().map(([, actor]) => actor)];
    this.charts.makeRoom(() => new Set(left().map(({ chart }) => chart)));
  }

  takeChanges(): { readonly actors: readonly Actor[]; readonly gone: readonly string[] } {
    this.settle();
    const changed = this.#dirty;
    this.#dirty = [];
    for (const actor of changed) actor.isDirty = false;
    const actors = changed.filter((actor) => this.#actors.get(actor.path) === actor);
    const gone = [...this.#gone];
    this.#gone.clear();
    return { actors, gone };
  }

  /** Returns the paths of the node and its descendants. */
  #describe(node: TreeNode): string[] {
    const actor = this.at(node.path, node.kind, node.sinceMs);
    const { status, restarts, sinceMs, state, incarnation, lastError } = node;
    const hasExited = status === 'stopped' || status === 'restarting';
    // The tree has no status `crashed`.
    if (incarnation !== actor.incarnation || hasExited !== actor.hasExited) actor.status = status;
    Object.assign(actor, { restarts, sinceMs, state, incarnation, lastError, hasExited });
    this.changed(actor);
    return [node.path, ...node.children.flatMap((child) => this.#describe(child))];
  }

  #kindOf(path: string): ActorRow['kind'] {
    if (this.#trees.supervisor(path) !== undefined) return 'supervisor';
    if (this.#trees.isInApp(path))
      return (['app', 'worker'] as const)[path.split('/').length - 1] ?? 'own';
    const parent = parentOf(path) ?? path;
    // The parent may have exited by now.
    const isSupervised = this.#actors.get(parent)?.kind === 'supervisor';
    return isSupervised || this.#trees.supervisor(parent) ? 'worker' : 'own';
  }

  /**
   * Takes restart counts from the supervisors, and removes the stopped actors that they no longer
   * list. Each supervisor is queried once.
   */
  settle(): void {
    for (const [path, untilMs] of this.#crashed) {
      if (this.#crashed.size <= CRASHED_MAX && untilMs > performance.now()) break;
      this.#crashed.delete(path);
      this.#unsettled.add(path);
    }
    const known = new Map<string, ReadonlyMap<string, ChildInfo>>();
    for (const path of this.#unsettled) {
      const [actor, parent] = [this.#actors.get(path), parentOf(path)];
      if (actor === undefined || parent === null) continue;
      if (!known.has(parent))
        known.set(parent, new Map(this.#trees.whichChildren(parent).map((one) => [one.id, one])));
      const child = known.get(parent)?.get(idOf(path));
      if (child) actor.restarts = Math.max(child.restarts, actor.crashes ? actor.restarts : 0);
      else if (actor.hasExited && !this.#crashed.has(path)) this.#remove(actor);
    }
    this.#unsettled.clear();
  }

  #remove(actor: Actor): void {
    const { path } = actor;
    for (const key of actor.kind === 'supervisor' ? this.#crashed.keys() : []) {
      const child = this.#actors.get(key);
      if (child?.parent === path && this.#crashed.delete(key)) this.#remove(child);
    }
    this.#copyToEnded(actor);
    this.#actors.delete(path);
    this.#actors.get(actor.parent ?? '')?.owned?.delete(path);
    this.#gone.add(path);
  }

  /** Copies an actor to the ended ones, unless it is an effect that went well or only fell asleep. */
  #copyToEnded(actor: Actor): string | undefined {
    const { path, kind, chart, snapshot, steps } = actor;
    const hasFailed = ['crashed', 'failed'].includes(actor.status);
    const status = hasFailed || actor.status === 'disconnected' ? actor.status : 'stopped';
    const isRoutine =
      kind === 'worker'
        ? snapshot?.status !== 'done' && this.isKeyed(path)
        : actor.isAsleep || (chart === undefined && !this.ended.watched.has(path));
    if (kind === 'app' || (isRoutine && !hasFailed && kind !== 'supervisor')) return undefined;
    return this.ended.add({
      ...actor,
      status,
      hasExited: true,
      steps: [...steps],
      timed: undefined,
    });
  }
}
