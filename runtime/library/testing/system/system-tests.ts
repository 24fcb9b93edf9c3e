/** Generates the cases that compare a system with the machine that describes it. */
import type { AnyEventObject, AnyMachineSnapshot, AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { synchronous } from '../../../../supervisor/callbacks.ts';
import { triggerOf } from '../../charts/chart.ts';
import { reportFailure, stepOf, withoutRepeats } from '../explore-machine.ts';
import { ModelCoverage } from '../model-coverage.ts';
import { isIgnored, keyOf, stepName } from '../model-paths.ts';
import type { ModelTestOptions } from '../model-options.types.ts';
import type { ModelTest, ModelTests } from '../model.types.ts';
import { warn } from '../printable.ts';
import { unhandledRejections } from '../rejections.ts';
import { searchMachine } from '../search/search-machine.ts';
import { firstOfEach } from '../search/steps.ts';
import { accepts, awaitedAfter, withStartEvents } from '../start-with.ts';
import { transitionsOf } from '../uncovered.ts';
import { Paths, plausibleFirst, takenOn } from './choose-paths.ts';
import { Routes, internalRank, isTaken, missingSample, refusal } from './routes.ts';
import type { Route, Stop, SystemModel } from './routes.ts';
import { runRoute } from './run-route.ts';

type Options = ModelTestOptions<AnyStateMachine> & Required<Pick<ModelTestOptions<never>, 'sut'>>;

export function systemTests(machine: AnyStateMachine, options: Options): ModelTests {
  const { events, input, internal = [], journeys = {}, guess = !events } = options;
  const { casePer = events ? 'path' : 'transition' } = options;
  if (!['path', 'transition', 'journey'].includes(casePer))
    throw refusal(machine, "`casePer` must be 'path', 'transition' or 'journey'.");
  if (
    ![internal, ...Object.values(journeys)].every(
      (list) => Array.isArray(list) && list.every(Boolean),
    )
  )
    throw refusal(machine, '`internal` and each of the `journeys` must be a list of events.');

  const bare = internal.filter((name) => checkInternal(machine, name) === 'event');
  const given = (events ?? []) as AnyEventObject[];
  const samples = guess ? given : withStartEvents(given, [...(options.startWith ?? []), ...bare]);
  // The system runs at the present time, and its adapter knows only the events that the user has listed.
  const live = { nowMs: Date.now(), onlySamples: !guess };
  const model = { ...options, ...live, input, guess, samples } as SystemModel;

  const { visits, failures, warnings, isComplete } = searchMachine(machine, model);
  for (const warning of warnings) warn(warning);
  const [start] = visits as [Stop];
  if (start.fault?.kind === 'exception') {
    const { error } = start.fault;
    throw refusal(machine, `the machine cannot start: ${errorMessage(error)}`, error);
  }
  if (start.fault) throw start.fault.error;

  const steps = visits.filter((visit) => visit.before && !visit.fault && isTaken(visit)) as Stop[];
  const guessed = plausibleFirst(
    steps.filter(({ stimulus, event }) => stimulus.guess || !event.type.startsWith('xstate.')),
  );
  const invented = firstOfEach(guessed, 1, ({ taken }) => taken.join()).map(({ event }) => event);
  const known = firstOfEach([...samples, ...invented], 1, keyOf);
  const routes = new Routes(model, start, known);
  const paths = new Paths(model, start, steps, routes);
  // A model may end in a state that waits for ever, so only a test of the machine itself calls that stuck.
  for (const failure of failures)
    if (failure.fault?.kind !== 'stuck' && paths.allows(failure))
      reportFailure(failure, start.state, model, missingSample(model, failure));

  const named = Object.entries(journeys).map(
    ([name, list]) => [name, routes.named(name, list)] as const,
  );
  const names = new Map(named.map(([name]) => [name, 1]));
  const taken = new Set<string>();
  const short: (readonly [string, Route])[] = [];
  const missed: (readonly [string, Stop])[] = [];
  const isNew = (edge: Stop): boolean => edge.taken.some((id) => !taken.has(id));

  for (const edge of isComplete ? paths.edges : withoutRepeats(paths.edges, model)) {
    const isInternal = internalRank(model, stepOf(edge).from, edge.event) >= 0;
    if (!isNew(edge) && (isInternal || casePer !== 'path')) continue;
    const route = paths.routeTo(edge);
    const name = stepName(stepOf(edge), names, casePer === 'path' ? undefined : Infinity);
    if (route) short.push([name, route]);
    else missed.push([name, edge]);
    for (const id of route ? takenOn(route) : []) taken.add(id);
  }

  const joined = (): (readonly [string, Route])[] => {
    const done = new Set(named.flatMap(([, route]) => takenOn(route)));
    const ends = new Map<string, number>();
    return paths
      .journeys(
        short.map(([, route]) => route),
        done,
      )
      .map((route) => [
        `journey to ${stepName(stepOf(route.stops.at(-1) as Stop), ends, Infinity)}`,
        route,
      ]);
  };
  const chosen = [...named, ...(casePer === 'journey' ? joined() : short)];
  if (chosen.length === 0 && known.some((event) => mustIgnore(start.state, event)))
    chosen.push(['ignores every event', { events: [], stops: [start] }]);
  if (chosen.length === 0)
    throw refusal(machine, 'no sample event, invoked actor or timer takes a transition.');

  const found = new ModelCoverage(machine);
  for (const [, { stops }] of chosen)
    for (const stop of stops) found.record(stop.taken, stop.state);
  const skipped = missed.filter(([, edge]) => casePer === 'path' || isNew(edge));
  return {
    cases: casesOf(machine, chosen, known, { ...options, casePer }),
    uncovered: found.uncovered(),
    whyUncovered: found.whyUncovered(),
    unhandledRejections: unhandledRejections(machine, [start, ...steps]),
    skipped: skipped.map(([name]) => name),
    isComplete,
  };
}

/** Returns the kind of transition that the name triggers. */
function checkInternal(machine: AnyStateMachine, name: string): string {
  const all = transitionsOf(machine).filter(({ event }) => event !== '');
  const found =
    all.find((one) => triggerOf(one) === name) ?? all.find(({ event }) => accepts(event, name));
  if (found) return found.kind;
  throw refusal(machine, `\`internal\` lists ${name}, for which the machine has no transition.`);
}

/** Ignored events are sent when a state is first reached, and at the end of each short case. */
function casesOf(
  machine: AnyStateMachine,
  routes: readonly (readonly [string, Route])[],
  known: readonly AnyEventObject[],
  options: Options,
): ModelTest[] {
  const { sut, coverage, casePer, startWith, sendIgnored = true } = options;
  const model = options as SystemModel;
  const passed = new ModelCoverage(machine);
  const ignoredIn = (state: AnyMachineSnapshot): AnyEventObject[] =>
    known.filter(
      (one) => sendIgnored && internalRank(model, state, one) < 0 && mustIgnore(state, one),
    );
  const isSent = (state: AnyMachineSnapshot, event: AnyEventObject): boolean =>
    typeof sendIgnored !== 'function' || synchronous('sendIgnored', sendIgnored(state, event));

  const seen = new Set<unknown>();
  const isFirst = (key: unknown): boolean => seen.size < seen.add(key).size;
  return routes.map(([name, route]) => {
    let awaited = startWith;
    const due = route.stops.map(({ event, state }, at, stops) => {
      awaited = awaitedAfter(awaited, event.type);
      const next = stops[at + 1];
      if (awaited?.length || (next && internalRank(model, state, next.event) >= 0)) return false;
      const isNew = isFirst(state) && isFirst(keyOf([state.value, ignoredIn(state)]));
      return isNew || (!next && casePer !== 'journey');
    });

    const run = async (fixture?: unknown): Promise<void> => {
      await runRoute(await sut(fixture), model, route, (steps, state) =>
        due[steps] ? ignoredIn(state).filter((event) => isSent(state, event)) : [],
      );
      if (coverage === undefined) return;
      passed.record(takenOn(route));
      await passed.write(coverage.file);
    };
    return { name, run };
  });
}

/** Nothing is checked after a crash. XState's own events only reach states that wait for them. */
function mustIgnore(state: AnyMachineSnapshot, event: AnyEventObject): boolean {
  if (state.status === 'error' || /^xstate\.(?!route$)/.test(event.type)) return false;
  try {
    return isIgnored(state, event);
  } catch {
    // The search has already judged a guard that throws.
    return false;
  }
}
