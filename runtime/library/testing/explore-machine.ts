/**
 * Lists a machine's state graph, with one path per transition: the shortest path to its source, followed by the
 * transition. This is linear, whereas the number of simple paths explodes (90,677 for 16 states). Each path leads to
 * the exact snapshot that represents a state, so it can be replayed even if `serialize` merges several contexts.
 * The shortest paths of XState's graph package do not guarantee that.
 */
import type { AnyMachineSnapshot, AnyStateMachine, EventObject, SnapshotFrom } from 'xstate';
import { checkModel } from './check-names.ts';
import { refuseAsyncInvariants } from './invariants.ts';
import {
  leavesOf,
  pathMermaid,
  stateKey,
  stepName,
  withPath,
  type AnyModel,
  type ModelOptions,
  type Step,
} from './model-paths.ts';
import { searchMachine } from './search/search-machine.ts';
import { pathTo, type Visit } from './search/steps.ts';

/** A transition and the path that leads to it. */
export interface EdgePath<TMachine extends AnyStateMachine> {
  /**
   * A unique name for a test title, such as `running: worker.died → degraded`.
   */
  readonly name: string;
  readonly from: SnapshotFrom<TMachine>;
  readonly event: EventObject;
  readonly to: SnapshotFrom<TMachine>;
  readonly initial: SnapshotFrom<TMachine>;
  /** The events that lead from the initial state to `from`. */
  readonly prefix: readonly EventObject[];
  /** The snapshot after each event of `prefix`. */
  readonly via: readonly SnapshotFrom<TMachine>[];
}

export interface Model<TMachine extends AnyStateMachine> {
  /** Every reached snapshot, the initial one first. */
  readonly states: readonly SnapshotFrom<TMachine>[];
  /** Every transition that is enabled in a reached state, each once. */
  readonly edges: readonly EdgePath<TMachine>[];
  /**
   * False if the graph is too large or infinite. In that case, only steps that revealed something
   * new are listed.
   */
  readonly isComplete: boolean;
}

/**
 * How often a step of an incomplete graph is listed. The second `inc` distinguishes `+= 1` from
 * `= 1`.
 */
const REPEATS_MAX = 2;

/**
 * Explores `machine` breadth first from its initial state. Throws if an action throws on a sample
 * event.
 */
export function exploreMachine<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): Model<TMachine> {
  checkModel('exploreMachine', options, [machine]);
  const { states, edges, isComplete } = graphOf(machine, options);
  return { states, edges, isComplete };
}

/** Returns `exploreMachine(…).edges`, which lists every transition once, for use with `it.each`. */
export function edgePaths<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): readonly EdgePath<TMachine>[] {
  checkModel('edgePaths', options, [machine]);
  return graphOf(machine, options).edges;
}

/** `exploreMachine` for a caller that has checked the options. `visits` has the search's start, and then its step for each edge. */
export function graphOf<TMachine extends AnyStateMachine>(
  machine: TMachine,
  options: ModelOptions<TMachine>,
): Model<TMachine> & { readonly visits: readonly Visit[] } {
  const model = { ...(options as AnyModel), guess: false, onlySamples: true };
  const { visits: all, isComplete } = searchMachine(machine, model);
  refuseAsyncInvariants(model);
  const [start, ...rest] = all;
  if (start?.fault) throw start.fault.error;
  const initial = start?.state as AnyMachineSnapshot;

  const handled = rest.filter(isHandled);
  const listed = isComplete ? handled : withoutRepeats(handled, model);
  for (const visit of listed) if (visit.fault) reportFailure(visit, initial, model);

  const visits = listed.filter(({ fault }) => !fault);
  const names = new Map<string, number>();
  const edges = visits.map((visit) => {
    const trail = pathTo(visit).slice(1, -1);
    const [prefix, via] = [trail.map(({ event }) => event), trail.map(({ state }) => state)];
    const step = stepOf(visit);
    return { name: stepName(step, names), ...step, initial, prefix, via };
  });

  // The search gives no key to a crash, because no transition leads to it.
  const reached = [start, ...visits.flatMap((visit) => [visit.before, visit])] as Visit[];
  const byKey = Map.groupBy(reached, ({ key, state }) => key ?? stateKey(state ?? initial, model));
  const states = [...byKey.values()].map(([first]) => first?.state);
  return { states, edges, isComplete, visits: [start, ...visits] } as never;
}

/** Throws the error of a step with its path, unless the model has `onThrow`. */
export function reportFailure(
  visit: Visit,
  initial: AnyMachineSnapshot,
  model: AnyModel,
  lead = '',
): void {
  const [mermaid, error] = [pathMermaid(initial, stepsTo(visit.real ?? visit)), visit.fault?.error];
  if (!model.onThrow) throw withPath(error, mermaid, lead);
  model.onThrow({ from: stepOf(visit).from, event: visit.event, error, mermaid });
}

/** An invoked actor's error is never ignored, because it crashes the machine if no transition handles it. */
const isHandled = ({ taken, state, fault }: Visit): boolean =>
  fault ? fault.kind !== 'stuck' : taken.length > 0 || state?.status === 'error';

/** A step that throws stays where it was. */
export function stepOf({ before, event, state }: Visit): Step {
  const from = before?.state as AnyMachineSnapshot;
  return { from, event, to: state ?? from };
}

export const stepsTo = (visit: Visit): Step[] => pathTo(visit).slice(1).map(stepOf);

/** A step is a repeat if the same sample takes the same transitions in the same state nodes. */
export function withoutRepeats<One extends Visit>(
  visits: readonly One[],
  { samples = [] }: AnyModel,
): One[] {
  const counts = new Map<string, number>();
  return visits.filter((visit) => {
    const { from, event, to } = stepOf(visit);
    const outcome = visit.fault ? 'thrown' : visit.taken.join();
    const keys = [...new Set([...leavesOf(from), ...leavesOf(to)])].map(
      ({ id }) => `${id} ${event.type} ${samples.indexOf(event)} ${outcome}`,
    );
    for (const key of keys) counts.set(key, (counts.get(key) ?? 0) + 1);
    return keys.some((key) => (counts.get(key) ?? 0) <= (visit.fault ? 1 : REPEATS_MAX));
  });
}
