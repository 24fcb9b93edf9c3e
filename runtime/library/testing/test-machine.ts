/** Tests a machine on its own by exploring its state graph. */
import type { AnyEventObject, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { chartError } from '../charts/errors.ts';
import type { Coverage } from '../charts/coverage.ts';
import { checkModel } from './check-names.ts';
import { stepsTo } from './explore-machine.ts';
import { failureOf } from './failure-text.ts';
import { refuseAsyncInvariants } from './invariants.ts';
import { ModelCoverage } from './model-coverage.ts';
import {
  eventName,
  pathMermaid,
  stateName,
  type AnyModel,
  type ModelOptions,
} from './model-paths.ts';
import type { ByActor, StartWith } from './model.types.ts';
import { warn } from './printable.ts';
import { unhandledRejections } from './rejections.ts';
import { searchMachine, type Findings } from './search/search-machine.ts';
import type { Visit } from './search/steps.ts';
import { withStartEvents } from './start-with.ts';
import { INIT, takeStep } from './take-step.ts';

/** The model that `modelTests` takes. Its samples need not have the machine's exact types. */
type TestModel<TMachine extends AnyStateMachine> = Omit<
  AnyModel,
  'always' | 'outputs' | 'startWith' | 'onlySamples' | 'nowMs'
> &
  Pick<ModelOptions<TMachine>, 'always'> & {
    readonly startWith?: StartWith<TMachine>;
    readonly events?: readonly AnyEventObject[];
    readonly outputs?: ByActor<TMachine, NonNullable<AnyModel['outputs']>[string]>;
  };

/** A step that threw, gave `NaN`, got stuck or broke an invariant. */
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
  /** For each entry of `uncovered`, why the transition was not taken and what to change. */
  readonly whyUncovered: { readonly [transition: string]: string };
  /**
   * The promises whose rejection no transition handles, as `state: error(actor)`. Such a rejection
   * crashes the machine, which fails no test, because a supervisor may be meant to handle it.
   */
  readonly unhandledRejections: readonly string[];
  /** Each distinct failure, with a short path to it. */
  readonly failures: readonly MachineFailure[];
  /**
   * False if the graph is too large or infinite, so that exploration stopped when it found nothing
   * new.
   */
  readonly isComplete: boolean;
}

/**
 * Takes every reachable transition, including those for invoked actors that finish, fail or time
 * out. Without samples, events have only a type. With `guess: true`, missing data is guessed as by
 * `modelTests`. That is also done for a machine that has no model and cannot start without one.
 * The results of several models are summed. Throws MESH_ERR_CHART_MODEL if the machine cannot start
 * or has more than `statesMax` states.
 */
export function testMachine<TMachine extends AnyStateMachine>(
  machine: TMachine,
  given?: TestModel<NoInfer<TMachine>> | readonly TestModel<NoInfer<TMachine>>[],
): MachineTest {
  checkModel('testMachine', given, [machine]);
  const { tested, searches } = testModels(machine, given as never);
  for (const model of searches.keys()) refuseAsyncInvariants(model);
  return tested;
}

type Models = readonly (AnyModel & { readonly events?: readonly AnyEventObject[] })[];

/** `searches` has the findings for each model. `lateFailures` awaits the asynchronous invariants. */
export function testModels(machine: AnyStateMachine, given: Models[number] | Models | undefined) {
  const refuse = (cause: unknown): never => {
    const why = errorMessage(cause);
    throw chartError('MESH_ERR_CHART_MODEL', `Exploring ${machine.id} failed: ${why}`, { cause });
  };

  try {
    const models: Models = [given ?? { guess: needsInput(machine) }].flat();
    if (models.length === 0) throw new Error('the list of models is empty.');
    const coverage = new ModelCoverage(machine);
    const searches = new Map<AnyModel, Findings>();
    for (const model of models.map(searchedModel))
      searches.set(model, searchMachine(machine, model, coverage));

    const all = [...searches.values()];
    for (const warning of all.flatMap(({ warnings }) => warnings)) warn(warning);
    const whyUncovered = coverage.whyUncovered();
    const tested: MachineTest = {
      machine: machine.id,
      states: all.reduce((sum, { states }) => sum + states, 0),
      steps: all.flatMap(({ passed }) => passed).filter(({ before }) => before).length,
      coverage: coverage.coverage(),
      uncovered: Object.keys(whyUncovered),
      whyUncovered,
      unhandledRejections: [
        ...new Set(all.flatMap(({ visits }) => unhandledRejections(machine, visits))),
      ],
      failures: all.flatMap(({ failures }) => failures).map(describe),
      isComplete: all.every(({ isComplete }) => isComplete),
    };
    const lateFailures = (): Promise<MachineFailure[]> =>
      Promise.all(all.map((findings) => findings.lateFailures(findings.passed)))
        .then((failures) => failures.flat().map(describe))
        .catch(refuse);
    return { tested, searches, lateFailures };
  } catch (cause) {
    return refuse(cause);
  }
}

const needsInput = (machine: AnyStateMachine): boolean =>
  !takeStep(machine, undefined, { type: INIT }, { moment: { nowMs: Date.now(), seed: 0 } }).state;

/** Unless a model says otherwise, nothing is guessed, and its samples are the only events. */
function searchedModel({ events, ...model }: Models[number]): AnyModel {
  const samples = events ?? model.samples;
  const { guess = false, onlySamples = !guess && samples !== undefined } = model;
  if (!onlySamples) return { ...model, guess, ...(samples && { samples }) };
  return { ...model, guess, onlySamples, samples: withStartEvents(samples ?? [], model.startWith) };
}

/** Throws the failure of a start. */
function describe(visit: Visit): MachineFailure {
  const failure = failureOf(visit, visit.fault?.error);
  const steps = stepsTo(visit.real ?? visit);
  const [first, last] = [steps[0], steps.at(-1)];
  if (!first || !last) throw failure;
  const [state, event] = [stateName(last.from), eventName(last.from, last.event)];
  return { state, event, message: failure.message, mermaid: pathMermaid(first.from, steps) };
}
