/**
 * When a keyed actor entered each of its active states. A step notes the states that it enters, so a
 * state that was left and entered again within one commit is new. The record stores the times, and
 * the state index repeats them.
 */
import type { AnyActorLogic, AnyMachineSnapshot } from 'xstate';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Cell } from '../../delivery/cell.ts';
import type { DurableRecord, StateTimes } from '../../durable/record.ts';
import { familyOf, withAncestors, type StateNode } from '../../durable/releases/chart.ts';
import { nodeAtStoredPath } from '../../durable/releases/renamed.ts';
import { REPAIRED } from '../../durable/repair.ts';
import { LEVEL, stateLabel, storedLabel } from '../../durable/state-label.ts';
import type { StateTimer, Taken } from '../../durable/step-log.ts';
import type { Undo } from '../../durable/undo.ts';
import { snapshotOf } from '../../xstate/internals.ts';
import { internals, isMachine } from '../../xstate/shape.ts';
import { enteredNodes } from './entered-states.ts';

/** A change of state in a machine that has `level` machines above it. */
interface Change {
  readonly atMs: number;
  readonly level: number;
  readonly entered: readonly StateNode[];
}

export const changeAt = (atMs: number): Change => ({ atMs, level: 0, entered: [] });

/** A state's name has one separator for each machine above its own: `open.paid`, or ` > waiting`. */
const nameOf = (level: number, state: string): string => LEVEL.repeat(level) + state;

/** Returns the names of the states in a label or a query. */
export const namesIn = (label: string, expand = (state: string) => [state]): string[] => [
  ...new Set(
    label.split(LEVEL).flatMap((states, level) =>
      states
        .split(',')
        .flatMap(expand)
        .map((state) => nameOf(level, state)),
    ),
  ),
];

const timeOf = ({ sinceMs, older }: Omit<StateTimes, 'state'>, name: string): number =>
  Math.min(sinceMs, (older && Object.hasOwn(older, name) ? older[name] : undefined) ?? Infinity);

/** When the actor entered the last of the states that `query` names. Without a query, that is any state. */
export const enteredAtMs = (times: Omit<StateTimes, 'state'>, query: string | undefined): number =>
  query === undefined
    ? times.sinceMs
    : Math.max(...namesIn(query).map((name) => timeOf(times, name)));

/** Returns the times after these changes, which have led to the label `state`. */
export function timesAfter(old: StateTimes, changes: readonly Change[], state: string): StateTimes {
  const last = changes.at(-1) as Change;
  const sinceMs = last.atMs;
  // Most steps enter a top-level state that has no substates.
  if (
    !old.older &&
    last.level === 0 &&
    last.entered.some(({ key, path }) => key === state && path.length === 1)
  )
    return { state, sinceMs };

  const times = new Map(namesIn(old.state, withAncestors).map((name) => [name, timeOf(old, name)]));
  for (const { atMs, level, entered } of changes)
    for (const { path } of entered) times.set(nameOf(level, path.join('.')), atMs);

  return withOlder(state, sinceMs, times, old.older !== undefined);
}

/** With `hadOlder`, an empty table replaces the earlier one in the index. */
function withOlder(
  state: string,
  sinceMs: number,
  times: ReadonlyMap<string, number>,
  hadOlder: boolean,
): StateTimes {
  const older = namesIn(state, withAncestors)
    .map((name) => [name, times.get(name) ?? sinceMs] as const)
    .filter(([, atMs]) => atMs < sinceMs);
  return older.length > 0 || hadOlder
    ? { state, sinceMs, older: Object.fromEntries(older) }
    : { state, sinceMs };
}

/**
 * Gives the times the label that the actor has in this release. A renamed state keeps its age. Any
 * other state, such as one that `migrate` has chosen, is entered now.
 */
export function relabelledTimes(
  logic: AnyActorLogic,
  old: StateTimes,
  state: string,
  nowMs: number,
): StateTimes {
  if (old.state === state) return old;
  if (!isMachine(logic)) return { state, sinceMs: nowMs };

  const times = new Map(
    namesIn(old.state, withAncestors).flatMap((name) => {
      const levels = name.split(LEVEL);
      const machines = levels.length === 1 ? [logic] : familyOf(logic);
      return machines
        .flatMap((machine) => nodeAtStoredPath(machine, levels.at(-1) as string) ?? [])
        .map(({ path }) => [nameOf(levels.length - 1, path.join('.')), timeOf(old, name)] as const);
    }),
  );
  const sinceMs = namesIn(state).every((name) => times.has(name)) ? old.sinceMs : nowMs;
  return withOlder(state, sinceMs, times, old.older !== undefined);
}

/** Returns undefined if the record was written or repaired before 0.6.0. It may be corrupt. */
export function timesIn(record: Partial<DurableRecord>): StateTimes | undefined {
  const { stateSinceMs: sinceMs = NaN, olderStates: older, release, repairedState } = record;
  const state = storedLabel(stateLabel(record.snapshot));
  const isOwn = release !== REPAIRED || repairedState === state;
  return isOwn && Number.isFinite(sinceMs) ? { state, sinceMs, older } : undefined;
}

export const isSameTimes = (a: StateTimes | undefined, b: StateTimes): boolean =>
  a === b ||
  (a?.state === b.state &&
    a.sinceMs === b.sinceMs &&
    JSON.stringify(a.older) === JSON.stringify(b.older));

/** Follows the steps of one actor and its child machines. */
export class StepTimes implements StateTimer {
  readonly #clock: Clock;
  readonly #logic: AnyActorLogic;
  readonly #undo: Undo;
  readonly #indexed: () => StateTimes | undefined;
  #times: StateTimes | undefined;
  /** The changes that `#times` lacks. */
  #changes: Change[] = [];

  /** `indexed` returns the actor's entry in the state index, if its record has no times. */
  constructor(
    clock: Clock,
    logic: AnyActorLogic,
    undo: Undo,
    indexed: () => StateTimes | undefined,
  ) {
    this.#clock = clock;
    this.#logic = logic;
    this.#undo = undo;
    this.#indexed = indexed;
  }

  begin(records?: Readonly<Record<'stored' | 'fitted', DurableRecord>>): void {
    this.#changes = [];
    this.#times = undefined;
    if (!records) return;

    const { stored, fitted } = records;
    const state = storedLabel(stateLabel(fitted.snapshot));
    // The index may already have the label of this release, or be outdated.
    const indexed = this.#indexed();
    const isCurrent =
      indexed && [state, storedLabel(stateLabel(stored.snapshot))].includes(indexed.state);
    const own = timesIn(stored);
    const isRelabelled = own?.state !== state && indexed?.state === state;
    const before = { state: storedLabel(stateLabel(stored.snapshot)), sinceMs: stored.savedAtMs };
    const times = isRelabelled ? indexed : (own ?? (isCurrent ? indexed : before));
    this.#times = relabelledTimes(this.#logic, times, state, this.#clock.now());
  }

  stepped(cell: Cell, snapshot: AnyMachineSnapshot, transitions: readonly Taken[]): void {
    if (transitions.some(({ target }) => target?.length)) this.#add(cell, snapshot, transitions);
  }

  childStarted(cell: Cell): void {
    if (isMachine(internals(cell.actor).logic))
      this.#add(cell, snapshotOf(cell.actor) as AnyMachineSnapshot);
  }

  childStopped(cell: Cell): void {
    if (isMachine(internals(cell.actor).logic)) this.#push(changeAt(this.#clock.now()));
  }

  #add(cell: Cell, snapshot: AnyMachineSnapshot, transitions?: readonly Taken[]): void {
    let level = 0;
    for (let above = cell.parent; above; above = above.parent) level++;
    const entered = enteredNodes(snapshot, transitions);
    if (entered.length > 0) this.#push({ atMs: this.#clock.now(), level, entered });
  }

  #push(change: Change): void {
    const changes = this.#changes;
    changes.push(change);
    this.#undo.add(() => changes.pop());
  }

  timesOf(snapshot: unknown, nowMs: number): StateTimes {
    const old = this.#times;
    const isUnchanged = old !== undefined && this.#changes.length === 0;
    // Only a transition changes the label of a machine that has no child machine.
    if (
      isUnchanged &&
      isMachine(this.#logic) &&
      !old.state.includes(LEVEL) &&
      (snapshot as AnyMachineSnapshot).status === 'active'
    )
      return old;

    const label = stateLabel(snapshot);
    if (isUnchanged && old.state === label) return old;

    const state = storedLabel(label);
    if (isUnchanged && old.state === state) return old;
    // Logic that is not a machine has no transitions, and neither has a child that fails.
    if (isUnchanged) this.#changes.push(changeAt(nowMs));

    this.#times = old ? timesAfter(old, this.#changes, state) : { state, sinceMs: nowMs };
    this.#changes = [];
    return this.#times;
  }
}
