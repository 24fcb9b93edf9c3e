/** Every machine definition that was seen, under a key of its own. */
import type { AnyMachineSnapshot, AnyStateMachine, StateValue, Snapshot } from 'xstate';
import { shownByThread, type TransitionDefinition } from '../../../supervisor/index.ts';
import {
  chartOf,
  statesOf,
  triggerOf,
  transitionIdOf,
  type Chart,
  type ChartTransition,
} from '../../charts/chart.ts';
import type { ShownByThread } from '../../system/threads/wire.ts';
import type { MachineRow } from '../ui/wire.types.ts';

export interface KnownChart {
  readonly key: string;
  readonly chart: Chart;
  /** By the id of the state that they leave. */
  readonly transitions: ReadonlyMap<string, readonly ChartTransition[]>;
  /** What the chart calls events of XState's own, by their type: `error(sendMail)`. */
  readonly names: ReadonlyMap<string, string>;
}

/** Definitions that may be remembered; a script that makes machines by the thousand gets no charts. */
const CHARTS_MAX = 500;

export class ChartRegistry {
  /** `provide()` makes another machine of the same config. */
  readonly #byConfig = new WeakMap<object, KnownChart>();
  /** Each incarnation in a thread sends a copy of its own. */
  readonly #byText = new Map<string, KnownChart>();
  readonly #byKey = new Map<string, KnownChart>();

  /** Undefined when there are too many, or none can be made of it. */
  of(machine: AnyStateMachine): KnownChart | undefined {
    const config = machine.config as object;
    const known = this.#byConfig.get(config);
    if (known !== undefined) return known;
    if (this.#byKey.size >= CHARTS_MAX) return undefined;
    const entry = this.#keep(chartOf(machine));
    this.#byConfig.set(config, entry);
    return entry;
  }

  /** The same of a chart that came from a thread. */
  ofChart(chart: Chart): KnownChart | undefined {
    const text = JSON.stringify(chart);
    const known = this.#byText.get(text);
    if (known !== undefined || this.#byKey.size >= CHARTS_MAX) return known;
    const entry = this.#keep(chart);
    this.#byText.set(text, entry);
    return entry;
  }

  get(key: string): KnownChart | undefined {
    return this.#byKey.get(key);
  }

  all(): Map<string, Chart> {
    return new Map(this.#byKey.values().map(({ key, chart }) => [key, chart]));
  }

  #keep(chart: Chart): KnownChart {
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
    for (let count = 2; this.#byKey.has(key); count++) key = `${name}~${count}`;
    return key;
  }
}

export function machineOfSnapshot(snapshot: unknown): AnyStateMachine | undefined {
  return (snapshot as Partial<AnyMachineSnapshot> | undefined)?.machine;
}

/** Ids of the chart's states that are active, the root left out. */
export function activeOf(snapshot: unknown): string[] {
  const { _nodes: nodes, value } = (snapshot ?? {}) as Partial<AnyMachineSnapshot>;
  // The snapshot of an actor in a thread is a copy without its machine.
  if (nodes === undefined) return value === undefined ? [] : pathsIn(value as StateValue);
  return nodes.filter(({ path }) => path.length > 0).map(({ path }) => path.join('.'));
}

/** `{ on: { lamp: 'lit' } }` is `on`, `on.lamp` and `on.lamp.lit`. */
function pathsIn(value: StateValue): string[] {
  if (typeof value === 'string') return [value];
  return Object.entries(value).flatMap(([key, inner]) => [
    key,
    ...(inner === undefined ? [] : pathsIn(inner).map((path) => `${key}.${path}`)),
  ]);
}

/** Whether an event's type fits a descriptor: equal, `*`, or a prefix ending in `.*`. */
const fits = (descriptor: string, event: string): boolean =>
  descriptor === event ||
  descriptor === '*' ||
  (descriptor.endsWith('.*') && event.startsWith(descriptor.slice(0, -1)));

const NONE: readonly string[] = [];

/** Ids of the chart's transitions, in the order in which they were taken. */
export const takenIds = (transitions: readonly TransitionDefinition[]): readonly string[] =>
  transitions.length === 0 ? NONE : transitions.map(transitionIdOf);

/** What the thread of an actor shows beside its snapshot. */
export const threadShowOf = (snapshot: Snapshot<unknown> | undefined): ShownByThread | undefined =>
  // Only our own threads put it there.
  snapshot && (shownByThread(snapshot) as ShownByThread | undefined);

/** The guard of the innermost state that names the event: it is false, as nothing was taken. */
export function refusalOf(
  { transitions }: KnownChart,
  snapshot: unknown,
  event: string,
): string | undefined {
  const states = [...activeOf(snapshot).toReversed(), ''];
  for (const state of states)
    for (const { event: descriptor, guard } of transitions.get(state) ?? [])
      if (guard !== undefined && fits(descriptor, event)) return guard;
  return undefined;
}

/** Every definition, with how many actors stand in each of its states. */
export function machineRows(
  charts: ReadonlyMap<string, Chart>,
  actors: readonly { machine: string | null | undefined; active: readonly string[] }[],
): MachineRow[] {
  const byMachine = Map.groupBy(actors, ({ machine }) => machine);
  return [...charts].map(([key, { name }]) => {
    const own = byMachine.get(key) ?? [];
    const standing: Record<string, number> = {};
    for (const { active } of own) for (const id of active) standing[id] = (standing[id] ?? 0) + 1;
    return { key, name, actors: own.length, standing };
  });
}
