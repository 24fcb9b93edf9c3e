/** Keeps the statechart of every machine definition seen, under a unique key. Apps bundle this module. */
import type { AnyMachineSnapshot, AnyStateMachine, StateValue, Snapshot } from 'xstate';
import type { TransitionDefinition } from '../../../../supervisor/index.ts';
import { shownByThread } from '../../../../supervisor/threads/shown.ts';
import { activeNodesOf } from '../../../../supervisor/xstate/internals.ts';
import { detailedChartOf } from '../../charts/action-text.ts';
import {
  guardOf,
  statesOf,
  triggerOf,
  transitionIdOf,
  type Chart,
  type ChartTransition,
} from '../../charts/chart.ts';
import type { ShownByThread } from '../../threads/wire.ts';
import type { MachineRow } from '../ui/wire.types.ts';

export interface KnownChart {
  readonly key: string;
  readonly chart: Chart;
  /** Keyed by the id of the source state. */
  readonly transitions: ReadonlyMap<string, readonly ChartTransition[]>;
  /** Display names for XState's built-in event types, such as `error(sendMail)`. */
  readonly names: ReadonlyMap<string, string>;
}

/**
 * The most definitions to keep, in case a program generates machines. Further ones get no
 * statechart.
 */
export const CHARTS_MAX = 500;

export class ChartRegistry {
  /** Keyed by a received chart or by config, because `provide()` keeps the config. */
  #byObject = new WeakMap<object, KnownChart | undefined>();
  /** Keyed by JSON, because a factory or another thread makes copies of one definition. */
  readonly #byText = new Map<string, KnownChart>();
  readonly #byKey = new Map<string, KnownChart>();
  /** A key is never reused, because pages keep the charts that they have loaded. */
  readonly #takenKeys = new Set<string>();

  /** Returns a machine's statechart, or undefined if the limit has been reached. */
  of(machine: AnyStateMachine): KnownChart | undefined {
    const config = machine.config as object;
    if (!this.#byObject.has(config))
      this.#byObject.set(config, this.ofChart(detailedChartOf(machine)));
    return this.#byObject.get(config);
  }

  /** Like `of`, for a statechart received from a thread or an app. */
  ofChart(chart: Chart): KnownChart | undefined {
    if (this.#byObject.has(chart)) return this.#byObject.get(chart);
    const text = JSON.stringify(chart);
    if (!this.#byText.has(text) && this.#byKey.size < CHARTS_MAX)
      this.#byText.set(text, this.#register(chart));
    return this.#byObject.set(chart, this.#byText.get(text)).get(chart);
  }

  /** Makes room once half of it is taken, because each edit of an app's machine adds a chart. */
  makeRoom(inUse: () => ReadonlySet<KnownChart | undefined>): void {
    if (this.#byKey.size < CHARTS_MAX / 2) return;
    const kept = inUse();
    this.#byObject = new WeakMap();
    for (const [text, known] of this.#byText)
      if (!kept.has(known) && this.#byText.delete(text)) this.#byKey.delete(known.key);
  }

  get(key: string): KnownChart | undefined {
    return this.#byKey.get(key);
  }

  all(): Map<string, Chart> {
    return new Map(this.#byKey.values().map(({ key, chart }) => [key, chart]));
  }

  #register(chart: Chart): KnownChart {
    const states = [...statesOf(chart.root)];
    const own = states
      .flatMap((one) => one.transitions)
      .filter(({ event }) => event.startsWith('xstate.'));
    const entry: KnownChart = {
      key: this.#freeKey(chart.name),
      chart,
      transitions: new Map(states.map((one) => [one.id, one.transitions])),
      names: new Map(own.map((one) => [one.event, triggerOf(one)])),
    };
    this.#byKey.set(entry.key, entry);
    return entry;
  }

  #freeKey(name: string): string {
    let key = name;
    for (let count = 2; this.#takenKeys.has(key); count++) key = `${name}~${count}`;
    this.#takenKeys.add(key);
    return key;
  }
}

export function machineOfSnapshot(snapshot: unknown): AnyStateMachine | undefined {
  return (snapshot as Partial<AnyMachineSnapshot> | undefined)?.machine;
}

/** Returns the ids of the active states, excluding the root. */
export function activeOf(snapshot: unknown): string[] {
  const seen = (snapshot ?? {}) as AnyMachineSnapshot;
  // The snapshot of an actor in a thread is a copy without its machine.
  const nodes = activeNodesOf(seen);
  if (!nodes) return seen.value === undefined ? [] : pathsIn(seen.value as StateValue);
  return nodes.filter(({ path }) => path.length > 0).map(({ path }) => path.join('.'));
}

/** Expands `{ on: { lamp: 'lit' } }` to `on`, `on.lamp` and `on.lamp.lit`. */
function pathsIn(value: StateValue): string[] {
  if (typeof value === 'string') return [value];
  return Object.entries(value).flatMap(([key, inner]) => [
    key,
    ...(inner === undefined ? [] : pathsIn(inner).map((path) => `${key}.${path}`)),
  ]);
}

/**
 * Returns whether an event type matches a descriptor: exactly, by `*`, or by a prefix ending in
 * `.*`.
 */
const fits = (descriptor: string, event: string): boolean =>
  descriptor === event ||
  descriptor === '*' ||
  (descriptor.endsWith('.*') && event.startsWith(descriptor.slice(0, -1)));

const NONE: readonly string[] = [];

/** Returns the ids of the transitions, in the order taken. */
export const takenIds = (transitions: readonly TransitionDefinition[]): readonly string[] =>
  transitions.length === 0 ? NONE : transitions.map(transitionIdOf);

/** Returns the inspection data on the snapshot of an actor in a thread or an app. */
export const threadShowOf = (snapshot: Snapshot<unknown> | undefined): ShownByThread | undefined =>
  // The cast is safe because only the runtime's own threads and `AppSource` attach this data.
  snapshot && (shownByThread(snapshot) as ShownByThread | undefined);

export function isInThread(snapshot: Snapshot<unknown> | undefined): boolean {
  const shown = threadShowOf(snapshot);
  return shown !== undefined && shown.waits === undefined;
}

/**
 * Returns the guard that blocked an event: that of the innermost state with a guarded transition
 * for it.
 */
export function refusalOf(
  { transitions }: KnownChart,
  snapshot: unknown,
  event: string,
): string | undefined {
  const states = [...activeOf(snapshot).toReversed(), ''];
  for (const state of states)
    for (const one of transitions.get(state) ?? [])
      if (one.guard !== undefined && fits(one.event, event)) return guardOf(one);
  return undefined;
}

/** Returns every definition with the number of actors in each of its states. */
export function machineRows(
  charts: ReadonlyMap<string, Chart>,
  actors: readonly { machine: string | null | undefined; active: readonly string[] }[],
): MachineRow[] {
  const byMachine = Map.groupBy(actors, ({ machine }) => machine);
  return [...charts].map(([key, { name }]) => {
    const own = byMachine.get(key) ?? [];
    const counts: Record<string, number> = {};
    for (const { active } of own) for (const id of active) counts[id] = (counts[id] ?? 0) + 1;
    return { key, name, actors: own.length, standing: counts };
  });
}
