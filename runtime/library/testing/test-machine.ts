/** Tests a machine on its own by exploring its state graph. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { chartError } from '../charts/errors.ts';
import { statesOf, type Chart } from '../charts/chart.ts';
import type { Coverage } from '../charts/coverage.ts';
import { checkModel } from './check-names.ts';
import { failureOf } from './failure-text.ts';
import { awaitInvariants, refuseAsyncInvariants } from './invariants.ts';
import { ModelCoverage, handlerOf, startFailure } from './model-coverage.ts';
import {
  exploreModel,
  eventName,
  eventsOf,
  pathMermaid,
  stateName,
  type AnyModel,
  type DetourTo,
  type EdgePath,
  type ModelOptions,
  type Step,
} from './model-paths.ts';
import type { ByActor, StartWith } from './model.types.ts';
import { warn } from './printable.ts';
import { unhandledRejections } from './rejections.ts';
import { Replay, pathOf } from './replay/replay.ts';
import { searchMachine, type Findings } from './search/search-machine.ts';
import { pathTo, type Visit } from './search/steps.ts';
import { withStartEvents } from './start-with.ts';

/** The model that `modelTests` takes. Its samples need not have the machine's exact types. */
type TestModel<TMachine extends AnyStateMachine> = Omit<
  AnyModel,
  'always' | 'outputs' | 'startWith'
> &
  Pick<ModelOptions<TMachine>, 'always'> & {
    readonly startWith?: StartWith<TMachine>;
    readonly events?: readonly AnyEventObject[];
    readonly outputs?: ByActor<TMachine, NonNullable<AnyModel['outputs']>[string]>;
  };

/** A step that threw or broke an invariant. */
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
  const { tested } = testModels(machine, given as never, 'failures');
  for (const model of [given ?? []].flat()) refuseAsyncInvariants(model as never);
  return tested;
}

/**
 * With `certain`, it leaves out the failures that a behaviour file records. Each search is added to `searches`.
 * `lateFailures` awaits the asynchronous invariants.
 */
export function testModels(
  machine: AnyStateMachine,
  given: TestModel<AnyStateMachine> | readonly TestModel<AnyStateMachine>[] | undefined,
  reported: 'failures' | 'certain',
  searches = new Map<AnyModel, Findings>(),
): { readonly tested: MachineTest; lateFailures(this: void): Promise<MachineFailure[]> } {
  const refuse = (cause: unknown): never => {
    const why = errorMessage(cause);
    throw chartError('MESH_ERR_CHART_MODEL', `Exploring ${machine.id} failed: ${why}`, { cause });
  };

  try {
    const models: TestModel<AnyStateMachine>[] = [
      given ?? { guess: startFailure(machine) !== undefined },
    ].flat();
    if (models.length === 0) throw new Error('the list of models is empty.');
    const found = new ModelCoverage(machine);
    const graphs = models.map(({ events, ...rest }) => {
      const model = { ...rest, ...(events && { samples: events }) };
      if (!model.guess && reported === 'failures') return explore(machine, model, found);

      const findings = searchMachine(machine, model, found);
      searches.set(model, findings);
      for (const warning of findings.warnings) warn(warning);
      return summarize({ ...findings, failures: findings[reported] });
    });
    const whyUncovered = found.whyUncovered();
    const tested = {
      machine: machine.id,
      states: graphs.reduce((sum, { states }) => sum + states, 0),
      steps: graphs.reduce((sum, { steps }) => sum + steps, 0),
      coverage: found.coverage(),
      uncovered: Object.keys(whyUncovered),
      whyUncovered,
      unhandledRejections: [
        ...new Set(graphs.flatMap(({ arrivals }) => unhandledRejections(machine, arrivals))),
      ],
      failures: graphs.flatMap(({ failures }) => failures),
      isComplete: graphs.every(({ isComplete }) => isComplete),
    };
    const lateFailures = () =>
      Promise.all(graphs.map((one) => one.late())).then((all) => all.flat(), refuse);
    return { tested, lateFailures };
  } catch (cause) {
    return refuse(cause);
  }
}

function explore(machine: AnyStateMachine, model: AnyModel, found: ModelCoverage) {
  const failures: MachineFailure[] = [];
  const replay = new Replay(machine, model);
  const options: ModelOptions<AnyStateMachine> = {
    ...model,
    input: model.input,
    samples: withStartEvents(model.samples ?? bareEvents(found.chart), model.startWith),
    onThrow: ({ from, event, error, mermaid }) => {
      const message = errorMessage(error);
      found.recordFailure(handlerOf(from, event), message);
      failures.push({ state: stateName(from), event: eventName(from, event), message, mermaid });
    },
  };
  const { states, edges, isComplete, detourTo } = exploreModel(machine, options, replay.audit());
  if (states[0]?.status === 'error') throw states[0].error;
  found.addStart(model.input, model.id);
  for (const { from, event } of edges) found.add(from, event, model.id);
  const arrivals = [{ state: states[0] }, ...edges.map(({ to, event }) => ({ state: to, event }))];
  const late = () => lateFailuresIn(states, edges, model, replay, detourTo);
  return { arrivals, states: states.length, steps: edges.length, failures, isComplete, late };
}

/** The steps that are the first on their path to break an asynchronous invariant. Throws if the start breaks one. */
async function lateFailuresIn(
  states: readonly AnyMachineSnapshot[],
  edges: readonly EdgePath<AnyStateMachine>[],
  model: AnyModel,
  replay: Replay,
  detourTo: DetourTo,
): Promise<MachineFailure[]> {
  const reached = [...new Set([...states, ...edges.map(({ to }) => to)])];
  const errors = await Promise.all(reached.map((state) => awaitInvariants(state, model)));
  if (errors[0]) throw errors[0];
  const errorIn = new Map(reached.map((state, at) => [state, errors[at]]));

  return edges.flatMap(({ initial, prefix, via, from, event, to }) => {
    const error = errorIn.get(to);
    if (!error || via.some((state) => errorIn.get(state))) return [];
    const last = { from, event, to };
    const isReal = (trail: readonly Step[]): boolean =>
      replay.confirms(
        replay.takes(pathOf(model.input, eventsOf([...trail, last])), from.value),
        error,
      );

    const path = [initial, ...via];
    const shortest = prefix.map((one, at) => ({ from: path[at], event: one, to: via[at] }) as Step);
    const trail = isReal(shortest) ? shortest : detourTo(from);
    if (!trail || (trail !== shortest && !isReal(trail))) return [];

    const mermaid = pathMermaid(initial, [...trail, last]);
    return {
      state: stateName(from),
      event: eventName(from, event),
      message: error.message,
      mermaid,
    };
  });
}

function summarize({ states, passed, failures, visits, isComplete, lateFailures }: Findings) {
  const describe = (visit: Visit): MachineFailure => {
    const failure = failureOf(visit, visit.fault?.error);
    const steps = pathTo(visit.real ?? visit).flatMap(({ before, event, state }) =>
      before?.state ? { from: before.state, event, to: state ?? before.state } : [],
    );
    const [first, last] = [steps[0], steps.at(-1)];
    if (!first || !last) throw failure;
    const [state, event] = [stateName(last.from), eventName(last.from, last.event)];
    return { state, event, message: failure.message, mermaid: pathMermaid(first.from, steps) };
  };
  const steps = passed.filter(({ before }) => before).length;
  const late = async () => (await lateFailures(passed)).map(describe);
  return { arrivals: visits, states, steps, failures: failures.map(describe), isComplete, late };
}

/** One event without data for each event type in the chart. */
export function bareEvents(chart: Chart): { readonly type: string }[] {
  const all = [...statesOf(chart.root)].flatMap(({ transitions }) => transitions);
  const types = all.filter(({ kind }) => kind === 'event').map(({ event }) => event);
  return [...new Set(types)]
    .filter((type) => !/^xstate\.|\*$/.test(type))
    .map((type) => ({ type }));
}
