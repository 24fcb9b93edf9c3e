/** Walks everything that a machine can do, without a system beside it. */
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { chartError } from '../errors.ts';
import { statesOf, type Chart } from '../chart.ts';
import type { Coverage } from '../coverage.ts';
import { ModelCoverage } from './model-coverage.ts';
import {
  exploreMachine,
  eventName,
  stateName,
  type Model,
  type ModelOptions,
} from './model-paths.ts';

type AnyModel = Partial<ModelOptions<AnyStateMachine>>;

/** A guard or an action that threw. */
export interface MachineFailure {
  readonly state: string;
  readonly event: string;
  readonly message: string;
  /** The way there as a Mermaid state diagram. */
  readonly mermaid: string;
}

/** What a walk found. */
export interface MachineTest {
  readonly machine: string;
  readonly states: number;
  /** Transitions of the graph, which has one state for each context that matters. */
  readonly steps: number;
  readonly coverage: Coverage;
  /** Transitions of the chart that nothing takes, as `state: event`. */
  readonly uncovered: readonly string[];
  readonly failures: readonly MachineFailure[];
  /** False if the graph is too large or has no end, and the walk stopped when it found nothing new. */
  readonly isComplete: boolean;
}

/**
 * Takes each transition that can be reached, effects that end, fail and time out included. Without
 * samples, each event comes bare. MESH_ERR_CHART_MODEL where the walk cannot begin or passes `statesMax`.
 */
export function testMachine(machine: AnyStateMachine, given: AnyModel = {}): MachineTest {
  const failures: MachineFailure[] = [];
  const { found, model } = begin(machine, given, failures);
  for (const { from, event } of model.edges) found.add(from, event);
  return {
    machine: machine.id,
    states: model.states.length,
    steps: model.edges.length,
    coverage: found.coverage(),
    uncovered: found.uncovered(),
    failures,
    isComplete: model.isComplete,
  };
}

function begin(machine: AnyStateMachine, given: AnyModel, failures: MachineFailure[]) {
  try {
    const found = new ModelCoverage(machine);
    const options: ModelOptions<AnyStateMachine> = {
      ...given,
      input: given.input,
      samples: given.samples ?? bareEvents(found.chart),
      onThrow: ({ from, event, error, mermaid }) =>
        failures.push({
          state: stateName(from),
          event: eventName(from, event),
          message: errorMessage(error),
          mermaid,
        }),
    };
    const model: Model<AnyStateMachine> = exploreMachine(machine, options);
    const [start] = model.states;
    if (start?.status === 'error') throw start.error;
    return { found, model };
  } catch (cause) {
    const why = errorMessage(cause);
    throw chartError('MESH_ERR_CHART_MODEL', `Walking ${machine.id} failed: ${why}`, { cause });
  }
}

/** One event without data for each type that the chart names. */
export function bareEvents(chart: Chart): { readonly type: string }[] {
  const all = [...statesOf(chart.root)].flatMap(({ transitions }) => transitions);
  const types = all.filter(({ kind }) => kind === 'event').map(({ event }) => event);
  return [...new Set(types)]
    .filter((type) => !/^xstate\.|\*$/.test(type))
    .map((type) => ({ type }));
}
