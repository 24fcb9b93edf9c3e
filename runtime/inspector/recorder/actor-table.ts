/** Tracks a tree's actors and which of them changed since the last delta. */
import type { Snapshot } from 'xstate';
import type {
  InspectedActor,
  LastError,
  Tree,
  TreeInspection,
  TreeNode,
} from '../../../supervisor/index.ts';
import { leavesOf } from '../ui/names.ts';
import type { ActorRow, ChildExit, LogRow, Step } from '../ui/wire.types.ts';
import {
  ChartRegistry,
  machineOfSnapshot,
  threadShowOf,
  activeOf,
  type KnownChart,
} from './chart-registry.ts';

/** A log row that can still be modified. */
export type OpenRow = { -readonly [Key in keyof LogRow]: LogRow[Key] };

/** A step is converted for display the first time it is viewed. */
export interface KeptStep {
  readonly seen: Extract<TreeInspection, { type: 'transition.taken' }>;
  readonly seq: number;
  readonly refusedBy: string | undefined;
  shown?: Step;
}

export interface Actor {
  readonly path: string;
  readonly kind: ActorRow['kind'];
  /** The `src` name of a spawned or invoked actor. */
  src: string | undefined;
  incarnation: number;
  snapshot: Snapshot<unknown> | undefined;
  chart: KnownChart | undefined;
  status: string;
  /** A supervisor's state. Supervisors have no machine snapshot. */
  state: string | undefined;
  restarts: number;
  lastError?: LastError;
  /** A supervisor's recent child exits, oldest first. */
  exits?: ChildExit[];
  events: number;
  sinceMs: number;
  /** Whether its row changed since the last delta. */
  isDirty: boolean;
  /** The log row of the event being handled. */
  row: OpenRow | undefined;
  /** The paths of the actors that its machine spawned or invoked. */
  owned?: Set<string>;
  /** Oldest first. */
  readonly steps: KeptStep[];
  /** The newest inspection entry, which can be queried for timers. */
  timed: Pick<InspectedActor, 'timers'> | undefined;
}

const newActor = (path: string, kind: ActorRow['kind'], sinceMs: number): Actor => ({
  path,
  kind,
  src: undefined,
  incarnation: 0,
  snapshot: undefined,
  chart: undefined,
  status: 'running',
  state: undefined,
  restarts: 0,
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
  const { path, kind, chart, status, restarts, events, sinceMs, snapshot } = actor;
  const label = labelOf(actor);
  const row = {
    path,
    id: idOf(path),
    parent: parentOf(path),
    kind,
    machine: chart?.key ?? null,
    state: snapshot ? stateOf(snapshot) : (actor.state ?? ''),
    status,
    restarts,
    events,
    sinceMs,
  };
  return label === undefined ? row : { ...row, label };
}

/** Matches the id that XState generates for an anonymous invoked actor: `0.instance.running`. */
const INVOKED = /^\d+\.[^.]+\.?(.*)$/;

function labelOf({ path, kind, src, chart }: Actor): string | undefined {
  if (kind !== 'own') return undefined;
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
  if (active.length === 0) return snapshot.status;
  return leavesOf(active).join(', ');
}

type Described = Extract<TreeInspection, { type: 'tree.described' }>;

export class ActorTable {
  readonly charts = new ChartRegistry();
  readonly #tree: Tree;
  readonly #actors = new Map<string, Actor>();
  #dirty: Actor[] = [];
  readonly #gone = new Set<string>();
  /** The paths of actors that have stopped and may not restart. */
  readonly #stopped = new Set<string>();

  constructor(tree: Tree) {
    this.#tree = tree;
  }

  get hasChanges(): boolean {
    return this.#dirty.length > 0 || this.#gone.size > 0;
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
    const owner = kind === 'own' ? this.#actors.get(parentOf(path) ?? '') : undefined;
    if (owner) (owner.owned ??= new Set()).add(path);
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
    actor.incarnation = incarnation;
    actor.snapshot = snapshot;
    const machine = machineOfSnapshot(snapshot);
    if (machine && actor.chart === undefined) actor.chart = this.charts.of(machine);
    const chart = machine ? undefined : threadShowOf(snapshot)?.chart;
    if (chart && actor.chart === undefined) actor.chart = this.charts.ofChart(chart);
    this.changed(actor);
  }

  /** Loads the actors that existed when recording began. */
  describe({ tree, actors, atMs }: Described): void {
    this.#describe(tree);
    for (const seen of actors) {
      const { path, incarnation, snapshot, src } = seen;
      const actor = this.at(path, 'own', atMs);
      actor.timed = seen;
      actor.src = src;
      this.take(actor, incarnation, snapshot);
    }
  }

  started(path: string, atMs: number, incarnation: number, src: string | undefined): void {
    const actor = this.at(path, this.#kindOf(path), atMs);
    actor.src = src;
    actor.sinceMs = atMs;
    actor.status = 'running';
    this.#stopped.delete(path);
    this.take(actor, incarnation, this.#tree.snapshotOf(path));
  }

  stopped(path: string, atMs: number): void {
    const actor = this.at(path, this.#kindOf(path), atMs);
    actor.sinceMs = atMs;
    actor.status = 'stopped';
    actor.row = undefined;
    this.changed(actor);
    this.#stopped.add(path);
    // The children of a crashed machine stop without inspection entries of their own.
    for (const own of actor.owned ?? []) this.stopped(own, atMs);
  }

  /** Rebuilds the rows from the tree after inspection entries were lost. */
  lookAgain(): void {
    const known = new Set<string>();
    const look = (node: TreeNode): void => {
      known.add(node.path);
      const actor = this.at(node.path, node.kind, node.sinceMs);
      this.take(actor, node.incarnation, this.#tree.snapshotOf(node.path));
      for (const child of node.children) look(child);
    };
    const tree = this.#tree.describe();
    this.#describe(tree);
    look(tree);
    for (const { path, kind } of this.#actors.values())
      if (!known.has(kind === 'own' ? (parentOf(path) ?? path) : path)) this.#remove(path);
  }

  takeChanges(): { readonly actors: readonly ActorRow[]; readonly gone: readonly string[] } {
    this.#removeForgotten();
    const changed = this.#dirty;
    this.#dirty = [];
    for (const actor of changed) actor.isDirty = false;
    const actors = changed
      .filter((actor) => this.#actors.get(actor.path) === actor)
      .map((actor) => rowOf(actor));
    const gone = [...this.#gone];
    this.#gone.clear();
    return { actors, gone };
  }

  #describe(node: TreeNode): void {
    const actor = this.at(node.path, node.kind, node.sinceMs);
    const { status, restarts, sinceMs, state, incarnation, lastError } = node;
    Object.assign(actor, { status, restarts, sinceMs, state, incarnation, lastError });
    for (const child of node.children) this.#describe(child);
  }

  #kindOf(path: string): ActorRow['kind'] {
    if (this.#tree.supervisor(path) !== undefined) return 'supervisor';
    return this.#tree.supervisor(parentOf(path) ?? path) === undefined ? 'own' : 'worker';
  }

  /**
   * Removes stopped actors, unless their supervisor still lists them. Each supervisor is queried
   * once.
   */
  #removeForgotten(): void {
    const known = new Map<string, ReadonlySet<string>>();
    const idsOf = (supervisor: string): ReadonlySet<string> => {
      const ids =
        known.get(supervisor) ?? new Set(this.#tree.whichChildren(supervisor).map(({ id }) => id));
      known.set(supervisor, ids);
      return ids;
    };
    for (const path of this.#stopped) {
      const parent = parentOf(path);
      if (parent !== null && !idsOf(parent).has(idOf(path))) this.#remove(path);
    }
    this.#stopped.clear();
  }

  #remove(path: string): void {
    this.#actors.delete(path);
    this.#actors.get(parentOf(path) ?? '')?.owned?.delete(path);
    this.#gone.add(path);
  }
}
