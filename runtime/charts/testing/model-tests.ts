/**
 * Generates model-based tests that compare a system with the machine that describes it. There is
 * one test per reachable transition, which follows the shortest path to it and then sends the
 * events that the machine ignores there. The machine supplies the events and the expected states.
 * The system under test applies the events and checks the states.
 */
import type { AnyMachineSnapshot, AnyStateMachine, EventFrom, SnapshotFrom } from 'xstate';
import { ModelCoverage, takenBy } from './model-coverage.ts';
import {
  eventName,
  exploreMachine,
  isIgnored,
  pathMermaid,
  stateName,
  withWay,
  type ModelOptions,
  type Step,
} from './model-paths.ts';
import { ModelRun, type Move, type SentMessage } from './model-run.ts';

/** An adapter for the system under test. Each test gets a fresh one. */
export interface SystemUnderTest<TMachine extends AnyStateMachine> {
  /**
   * Applies an event to the system. An invoked actor's result arrives as `xstate.done.actor.ID` or
   * `xstate.error.actor.ID`, and an elapsed delay as `xstate.after.…`. `name` is the readable form,
   * such as `error(sendMail)` or `after 5 s`. The method may throw to reject an event that the
   * machine ignores.
   */
  apply(event: EventFrom<TMachine>, name?: string): void | Promise<void>;
  /**
   * Throws if the system does not match the expected snapshot. Called at the start and after each
   * event.
   */
  check(expected: SnapshotFrom<TMachine>): void | Promise<void>;
  /**
   * Throws unless the system has sent these messages since the last call. Called after each
   * `check`, with the messages that the machine sends in that step.
   */
  checkSent?(expected: readonly SentMessage[]): void | Promise<void>;
  /** Advances the system's clock and fires the timers that are due. Required by `checkTimers`. */
  advanceTime?(ms: number): unknown;
  /** Called after the test, whether it passed or failed. */
  dispose?(): void | Promise<void>;
}

/** Options for `modelTests`. */
export interface ModelTestOptions<TMachine extends AnyStateMachine> extends Omit<
  ModelOptions<TMachine>,
  'samples' | 'input'
> {
  /** At least one sample of each external event that the machine handles. */
  readonly events: readonly EventFrom<TMachine>[];
  readonly input?: ModelOptions<TMachine>['input'];
  /**
   * Whether to also send the events that a state ignores, and check that the system does not
   * change. Pass a function to select among them. Default: true.
   */
  readonly sendIgnored?:
    | boolean
    | ((state: SnapshotFrom<TMachine>, event: EventFrom<TMachine>) => boolean);
  /**
   * Whether to check that each timer fires on time and no earlier. The tests then call
   * `advanceTime` for a delay instead of `apply`, and check the system 1 ms before each timer is
   * due. Default: false.
   */
  readonly checkTimers?: boolean;
  /** Creates the system under test. Called once per test. */
  sut(this: void): SystemUnderTest<TMachine> | Promise<SystemUnderTest<TMachine>>;
  /**
   * A file to which transition coverage is written after each passing test. The inspector shows the
   * coverage of files in `MESH_HOME/coverage` on its statecharts. Default: none.
   */
  readonly coverage?: { readonly file: string };
}

/** One test: `it(name, run)`. */
export interface ModelTest {
  /** A unique name, such as `closed: open → ajar`. */
  readonly name: string;
  run(this: void): Promise<void>;
}

/** The tests of one machine. */
export interface ModelTests {
  readonly cases: readonly ModelTest[];
  /** The transitions that no sample event triggers, as `state: event`. */
  readonly uncovered: readonly string[];
  /**
   * The names of the cases that `checkTimers` leaves out, because another timer on their path fires
   * first.
   */
  readonly skipped: readonly string[];
  /**
   * False if the graph is too large or infinite, so that exploration stopped when it found nothing
   * new.
   */
  readonly isComplete: boolean;
}

/**
 * Generates one test per transition of a machine. Throws if an action throws on a sample event.
 *
 * @example
 * const tests = modelTests(doorMachine, { events: [{ type: 'open' }], sut: createDoor });
 * it.each(tests.cases)('$name', ({ run }) => run());
 * it('covers every transition', () => expect(tests.uncovered).toEqual([]));
 */
export function modelTests<TMachine extends AnyStateMachine>(
  machine: TMachine,
  { events, sut, input, coverage, ...rest }: ModelTestOptions<TMachine>,
): ModelTests {
  const { id, checkTimers, sendIgnored = true } = rest;
  const options = { ...rest, samples: events, input } as ModelOptions<TMachine>;
  const { states, edges, isComplete } = exploreMachine(machine, options);
  const start = states[0] as AnyMachineSnapshot;
  const ignoredIn = (state: AnyMachineSnapshot): Step[] =>
    events
      .filter((event) => sendIgnored !== false && mustIgnore(state, event))
      .filter((event) => typeof sendIgnored !== 'function' || sendIgnored(state as never, event))
      .map((event) => ({ from: state, event, to: state }));
  const movesOf = (way: readonly Step['event'][], checkSent = false): Move[] | undefined =>
    new ModelRun(machine, { id, input, checkTimers, checkSent }).follow(way);

  const passed = new ModelCoverage(machine);
  const run = async (way: readonly Step['event'][], isFirst: boolean): Promise<void> => {
    const system = await sut();
    const steps: Step[] = [];
    let ignored: Step[] = [];
    let lead = '';
    const apply = async ({ from, event }: Step): Promise<void> =>
      system.apply(event as EventFrom<TMachine>, eventName(from, event));
    const check = async (state: AnyMachineSnapshot, sent: Move['sent']): Promise<void> => {
      await system.check(state as SnapshotFrom<TMachine>);
      await system.checkSent?.(sent);
    };
    const tryIgnored = async (state: AnyMachineSnapshot): Promise<void> => {
      for (const step of ignoredIn(state)) {
        ignored = [step];
        lead = `${stateName(state) || machine.id} must ignore ${step.event.type}: `;
        // The system may reject an event by throwing. What matters is that its state does not
        // change.
        await apply(step).catch(() => undefined);
        await check(state, []);
      }
      ignored = [];
    };
    try {
      if (checkTimers && system.advanceTime === undefined)
        throw new Error('checkTimers requires an advanceTime(ms) method on the system under test.');
      const moves = movesOf(way, system.checkSent !== undefined);
      if (moves === undefined)
        throw new Error(
          'The timers of this case changed after it was generated. Use fixed delays.',
        );
      for (const [index, { action, state, sent, notYet, ...move }] of moves.entries()) {
        steps.push(...move.steps);
        lead =
          notYet === undefined ? '' : `${eventName(state, { type: notYet })} must not fire early: `;
        if (typeof action === 'number') await system.advanceTime?.(action);
        else if (action) await apply(action);
        await check(state, sent);
        // The initial state may not be the target of any transition, so the first test covers it.
        if (index === 0 ? isFirst : index === moves.length - 1) await tryIgnored(state);
      }
    } catch (error) {
      throw withWay(error, pathMermaid(start, [...steps, ...ignored]), lead);
    } finally {
      await system.dispose?.();
    }
    if (coverage === undefined) return;
    passed.addStart(input, id);
    for (const { from, event } of steps) passed.add(from, event, id);
    await passed.write(coverage.file);
  };

  const found = new ModelCoverage(machine);
  found.addStart(input, id);
  const cases: ModelTest[] = [];
  const skipped: string[] = [];
  for (const { name, prefix, from, event } of edges) {
    const way = [...prefix, event];
    const steps = checkTimers ? movesOf(way)?.flatMap((move) => move.steps) : [{ from, event }];
    if (!steps || (checkTimers && !takesAll(steps, takenBy(from, event, id), id))) {
      skipped.push(name);
      continue;
    }
    for (const step of steps) found.add(step.from, step.event, id);
    const isFirst = cases.length === 0;
    cases.push({ name, run: () => run(way, isFirst) });
  }
  if (cases.length === 0 && ignoredIn(start).length > 0)
    cases.push({ name: 'ignores every event', run: () => run([], true) });
  return { cases, uncovered: found.uncovered(), skipped, isComplete };
}

/** Whether the steps still take the transitions that their case was generated for. */
function takesAll(
  steps: readonly Pick<Step, 'from' | 'event'>[],
  transitions: readonly string[],
  actorId?: string,
): boolean {
  const taken = new Set(steps.flatMap(({ from, event }) => takenBy(from, event, actorId)));
  return transitions.every((transition) => taken.has(transition));
}

/**
 * Nothing is checked after a crash. XState's internal events only reach states that wait for them.
 */
function mustIgnore(state: AnyMachineSnapshot, event: Step['event']): boolean {
  if (state.status === 'error' || /^xstate\.(?!route$)/.test(event.type)) return false;
  try {
    return isIgnored(state, event);
  } catch {
    // Exploration has already reported a throwing guard to `onThrow`.
    return false;
  }
}
