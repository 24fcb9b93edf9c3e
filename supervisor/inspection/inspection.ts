/**
 * Streams a tree's activity to observers. Callers check `isEmpty`, or a hook that is unset without
 * observers, so an uninspected tree pays for only one comparison.
 */
import type { AnyMachineSnapshot, EventObject, Snapshot } from 'xstate';
import type { Clock } from '../../machines/kernel/clock.ts';
import { guarded } from '../callbacks.ts';
import type { Cell } from '../delivery/cell.ts';
import type { DeadLetter } from '../delivery/dead-letters.ts';
import { stateText, type TreeNode } from '../describe.ts';
import type { Defer } from '../ports.ts';
import type { ExitReasonJson } from '../exit-reason.ts';
import type { Supervisor } from '../supervisor.ts';
import { processingStatusOf, snapshotOf } from '../xstate/internals.ts';
import { RUNNING, cellOf, internals, srcOf } from '../xstate/shape.ts';
import type {
  ActorStarted,
  ActorStopped,
  InspectOptions,
  InspectedActor,
  PendingTimer,
  TimerMoved,
  TransitionDefinition,
  TransitionTaken,
  TreeInspection,
} from './inspection.types.ts';

/** The fields of an actor that appear in entries. */
export interface Inspected {
  readonly path: string;
  readonly incarnation: number;
  readonly timers?: ReadonlyMap<string, PendingTimer> | undefined;
}

/** Lists an actor's timers, without their clock handles. */
const timersOf = ({ timers }: Inspected): PendingTimer[] =>
  [...(timers?.values() ?? [])].map(({ event, dueAtMs }) => ({ event, dueAtMs }));

/**
 * The maximum number of transitions reported for one event. A machine that takes more is in a loop.
 */
const TRANSITIONS_MAX = 100;
/** A run queue slice produces fewer entries than this, so an observer that keeps up loses none. */
const ENTRIES_MAX_DEFAULT = 4096;

/** The event of an entry that stands for any number of skipped steps, and has their last snapshot. */
export const SKIPPED: EventObject = { type: '(steps skipped)' };

/**
 * Lets the inspector's recorder skip steps. Starts and stops are never skipped. A pause begins with
 * an `entries.lost` entry whose `lost` is 0, because nothing is counted during it.
 */
export interface Throttle {
  /** Called before each entry, on the actor's stack. False pauses the observer until `resume`. */
  admits(resume: () => void): boolean;
  /** Set by the tree. Resumes, and delivers all entries and a new `tree.described` immediately. */
  refresh?: () => void;
}

/** The step whose deferred action is crashing a supervised child or a child machine, until its exit is recorded. */
export const FAILED_STEPS = new WeakMap<object, ActorStopped['failedStep']>();

type Add = (entry: TreeInspection, isNeeded?: boolean) => void;

/** The parts of the tree that inspection uses. */
export interface InspectionOptions {
  readonly clock: Clock;
  readonly defer: Defer;
  /** Returns the current tree, for a new observer. */
  readonly describe: () => { readonly tree: TreeNode; readonly actors: readonly InspectedActor[] };
  /** Reports whether any observer wants steps now, and whether any has skipped some. */
  readonly switched: (isOn: boolean, hasSkipped: boolean) => void;
  /** Called after an observer threw and was removed. */
  readonly failed: (error: unknown) => void;
}

/** Each tree has one instance. */
export class Inspection {
  readonly #options: InspectionOptions;
  readonly #observations = new Set<Add>();
  /** The observers that have skipped steps: null during a pause, then the actors that they have caught up on. */
  readonly #behind = new Map<Add, WeakSet<Cell> | null>();
  /**
   * The transitions taken so far for each actor's current event. Entries are never deleted, because
   * that costs as much as the event.
   */
  #taken = new WeakMap<Inspected, readonly TransitionDefinition[] | undefined>();
  #seq = 0;

  constructor(options: InspectionOptions) {
    this.#options = options;
  }

  /** Whether there are no observers, so that nothing needs to be recorded. */
  get isEmpty(): boolean {
    return this.#observations.size === 0;
  }

  /**
   * Sends the current tree first, and then all later activity without a gap. Entries are buffered
   * in a ring at constant cost. The observer runs in its own turn, never on an actor's stack.
   */
  observe(
    observer: (seen: TreeInspection) => void,
    options: InspectOptions & { throttle?: Throttle },
  ): () => void {
    const { clock, defer, describe, failed } = this.#options;
    const { throttle } = options;
    const entriesMax = Math.max(1, options.entriesMax ?? ENTRIES_MAX_DEFAULT);

    const ring: TreeInspection[] = [];
    let added = 0;
    let lostInAll = 0;
    const push: Add = (entry) => {
      ring[added++ % entriesMax] = entry;
      if (added === 1) defer(notify);
    };

    const resume = (): void => {
      if (this.#behind.get(add) !== null) return;
      this.#behind.set(add, new WeakSet());
      this.#taken = new WeakMap();
      this.#switch();
    };
    const offer = (entry: TreeInspection, isNeeded = entry.type.startsWith('actor.')): void => {
      if (!isNeeded && this.#behind.get(add) === null) return;
      if (isNeeded || throttle?.admits(resume)) return push(entry);
      this.#behind.set(add, null);
      this.#switch();
      push({ type: 'entries.lost', seq: entry.seq, atMs: entry.atMs, lost: 0, lostInAll });
    };
    const add = throttle ? offer : push;

    const notify = (): void => {
      const lost = Math.max(0, added - entriesMax);
      const entries = ring.splice(lost % entriesMax).concat(ring.splice(0));
      const [next] = entries;
      added = 0;
      lostInAll += lost;
      if (lost > 0 && next)
        entries.unshift({
          type: 'entries.lost',
          seq: next.seq - 1,
          atMs: next.atMs,
          lost,
          lostInAll,
        });
      for (const entry of entries) if (this.#observations.has(add)) show(entry);
    };

    let hasFailed = false;
    const show = guarded(observer, (error) => {
      end();
      // An asynchronous observer may fail on many entries before it is removed.
      if (!hasFailed) failed(error);
      hasFailed = true;
    });
    const end = (): void => {
      this.#observations.delete(add);
      this.#behind.delete(add);
      this.#switch();
    };

    const addTree = (): void =>
      push({ type: 'tree.described', seq: this.#seq, atMs: clock.now(), ...describe() });
    if (throttle) throttle.refresh = () => (resume(), addTree(), notify());
    this.#observations.add(add);
    this.#switch();
    addTree();
    return end;
  }

  #switch(): void {
    const paused = [...this.#behind.values()].filter((seen) => seen === null).length;
    this.#options.switched(this.#observations.size > paused, this.#behind.size > 0);
  }

  /**
   * Gives an actor's snapshot to the observers that may have skipped its steps, before its next
   * event or as it exits. A paused observer gets only exits, and the `event` that caused a crash.
   */
  catchUp(at: Cell, isExit: boolean, event?: EventObject): void {
    for (const [add, known] of this.#behind) {
      if (known ? known.has(at) : !isExit) continue;
      known?.add(at);
      const [seq, atMs, { path, incarnation }] = [this.#seq, this.#options.clock.now(), at];
      add(new Transition(seq, atMs, at, SKIPPED, snapshotOf(at.actor), []), true);
      if (event) add({ type: 'event.delivered', seq, atMs, path, incarnation, event }, true);
    }
  }

  /** Records that an incarnation started. */
  started({ path, incarnation }: Inspected, type: ActorStarted['type'], src?: string): void {
    const entry = { type, ...this.#next(), path, incarnation };
    this.#add(src === undefined ? entry : { ...entry, src });
  }

  /** Records that an incarnation exited. Spawned and invoked actors have no reason. */
  stopped(at: Inspected, reason: ExitReasonJson | undefined): void {
    const { path, incarnation } = at;
    const failedStep = FAILED_STEPS.get(at);
    FAILED_STEPS.delete(at);
    if (!reason && isDisplaced(at as Cell)) return;
    const entry = { type: 'actor.stopped', ...this.#next(), path, incarnation } as const;
    this.#add({ ...entry, ...(reason && { reason }), ...(failedStep && { failedStep }) });
  }

  /** Records that an event is being handled. */
  delivered(
    { path, incarnation }: Inspected,
    event: EventObject,
    source: string | undefined,
  ): void {
    const seq = ++this.#seq;
    const atMs = this.#options.clock.now();
    const type = 'event.delivered';
    this.#add(
      source
        ? { type, seq, atMs, path, incarnation, event, source }
        : { type, seq, atMs, path, incarnation, event },
    );
  }

  emitted({ path, incarnation }: Inspected, event: EventObject): void {
    this.#add({ type: 'event.emitted', ...this.#next(), path, incarnation, event });
  }

  /** Records the transitions of one microstep. */
  stepped(at: Inspected, transitions: readonly TransitionDefinition[]): void {
    const before = this.#taken.get(at);
    if (before === undefined || before.length === 0) this.#taken.set(at, transitions);
    else if (transitions.length > 0 && before.length < TRANSITIONS_MAX)
      this.#taken.set(at, [...before, ...transitions]);
  }

  /** Records that an event was handled. */
  changed(at: Cell, event: EventObject, snapshot: Snapshot<unknown>): void {
    const transitions = this.#taken.get(at);
    if (transitions !== undefined) this.#taken.set(at, undefined);
    // If a deferred effect throws, such as a child's start, XState reports the snapshot that it has discarded.
    const isDiscarded = snapshot.status !== 'error' && snapshotOf(at.actor)?.status === 'error';
    if (isDiscarded && event.type !== 'xstate.init') return;
    if (snapshot.status !== 'active' && isDisplaced(at)) return;
    const { seq, atMs } = this.#next();
    this.#add(new Transition(seq, atMs, at, event, snapshot, transitions));
  }

  /** Records a dead letter. */
  lost({ path, event, reason }: DeadLetter): void {
    this.#add({ type: 'mail.lost', ...this.#next(), path, event, reason });
  }

  /** Records that a timer was set, fired or cancelled. */
  timed(
    { path, incarnation }: Inspected,
    type: TimerMoved['type'],
    timer: string,
    delayMs: number | undefined,
  ): void {
    const entry = { type, ...this.#next(), path, incarnation, timer };
    this.#add(delayMs === undefined ? entry : { ...entry, delayMs });
  }

  #next(): { readonly seq: number; readonly atMs: number } {
    return { seq: ++this.#seq, atMs: this.#options.clock.now() };
  }

  #add(entry: TreeInspection): void {
    for (const add of this.#observations) add(entry);
  }
}

/** The actor that a cell's path names now. Another may have taken its ID, or that of a machine above it. */
function holderOf({ parent, actor }: Cell): unknown {
  if (parent === undefined) return actor;
  const { children } = (snapshotOf(holderOf(parent) ?? {}) ?? {}) as Partial<AnyMachineSnapshot>;
  return children?.[internals(actor).id] ?? actor;
}

/** The exit of such an actor does not end the one at its path. */
function isDisplaced(cell: Cell): boolean {
  const holder = holderOf(cell);
  return holder !== cell.actor && processingStatusOf(holder) === RUNNING;
}

/** A class, so that `state` is formatted only when it is read. */
class Transition implements TransitionTaken {
  readonly type = 'transition.taken';
  readonly seq: number;
  readonly atMs: number;
  readonly path: string;
  readonly incarnation: number;
  readonly event: EventObject;
  readonly snapshot: Snapshot<unknown>;
  readonly transitions: readonly TransitionDefinition[] | undefined;
  readonly #at: Inspected;

  constructor(
    seq: number,
    atMs: number,
    at: Inspected,
    event: EventObject,
    snapshot: Snapshot<unknown>,
    transitions: readonly TransitionDefinition[] | undefined,
  ) {
    this.seq = seq;
    this.atMs = atMs;
    this.#at = at;
    this.path = at.path;
    this.incarnation = at.incarnation;
    this.event = event;
    this.snapshot = snapshot;
    this.transitions = transitions;
  }

  timers(): PendingTimer[] {
    return timersOf(this.#at);
  }

  get state(): string {
    const { snapshot } = this;
    return 'value' in snapshot ? stateText(snapshot.value) : snapshot.status;
  }
}

/** Lists every running actor below a supervisor, including those that machines spawned or invoked. */
export function cellsOf(supervisor: Supervisor, into: Cell[] = []): Cell[] {
  const collect = (cell: Cell): void => {
    if (!cell.actor) return;
    into.push(cell);
    for (const own of cell.owned ?? []) collect(cellOf(cell.host, internals(own)));
  };
  for (const { nested, cell } of supervisor.children.values())
    if (nested) cellsOf(nested, into);
    else if (cell) collect(cell);
  return into;
}

export const actorsOf = (root: Supervisor): InspectedActor[] =>
  cellsOf(root).flatMap((cell) => {
    const { actor, path, incarnation } = cell;
    if (!actor) return [];
    const snapshot = snapshotOf(actor);
    const seen = { path, incarnation, snapshot, timers: () => timersOf(cell) };
    const src = srcOf(internals(actor));
    return src === undefined ? seen : { ...seen, src };
  });
