/** Tests a machine on its own by exploring its state graph. */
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
  /** The path to the failure as a Mermaid state diagram. */
  readonly mermaid: string;
}

/** The result of `testMachine`. */
export interface MachineTest {
  readonly machine: string;
  readonly states: number;
  /**
   * The number of transitions in the state graph, which has a separate state for each distinct
   * context.
   */
  readonly steps: number;
  readonly coverage: Coverage;
  /** The transitions that were never taken, as `state: event`. */
  readonly uncovered: readonly string[];
  readonly failures: readonly MachineFailure[];
  /**
   * False if the graph is too large or infinite, so that exploration stopped when it found nothing
   * new.
   */
  readonly isComplete: boolean;
}

/**
 * Takes every reachable transition, including those for invoked actors that finish, fail or time
 * out. Without samples, events have only a type. The results of several models are summed. Throws
 * MESH_ERR_CHART_MODEL if the machine cannot start or has more than `statesMax` states.
 */
export function testMachine(
  machine: AnyStateMachine,
  given: AnyModel | readonly AnyModel[] = {},
): MachineTest {
  const failures: MachineFailure[] = [];
  const { found, graphs } = explore(machine, [given].flat(), failures);
  return {
    machine: machine.id,
    states: graphs.reduce((sum, { states }) => sum + states.length, 0),
    steps: graphs.reduce((sum, { edges }) => sum + edges.length, 0),
    coverage: found.coverage(),
    uncovered: found.uncovered(),
    failures,
    isComplete: graphs.every(({ isComplete }) => isComplete),
  };
}

function explore(machine: AnyStateMachine, models: AnyModel[], failures: MachineFailure[]) {
  try {
    if (models.length === 0) throw new Error('the list of models is empty.');
    const found = new ModelCoverage(machine);
    const graphs = models.map((given) => {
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
      found.addStart(given.input, given.id);
      for (const { from, event } of model.edges) found.add(from, event, given.id);
      return model;
    });
    return { found, graphs };
  } catch (cause) {
    const why = errorMessage(cause);
    throw chartError('MESH_ERR_CHART_MODEL', `Exploring ${machine.id} failed: ${why}`, { cause });
  }
}

/** One event without data for each event type in the chart. */
export function bareEvents(chart: Chart): { readonly type: string }[] {
  const all = [...statesOf(chart.root)].flatMap(({ transitions }) => transitions);
  const types = all.filter(({ kind }) => kind === 'event').map(({ event }) => event);
  return [...new Set(types)]
    .filter((type) => !/^xstate\.|\*$/.test(type))
    .map((type) => ({ type }));
}
