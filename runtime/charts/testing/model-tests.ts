/**
 * Generates model-based tests that compare a system with the machine that describes it. There is
 * one test per reachable transition, which follows the shortest path to it and then sends the
 * events that the machine ignores there. The machine supplies the events and the expected states.
 * The system under test applies the events and checks the states.
 */
import type { AnyMachineSnapshot, AnyStateMachine, EventFrom, SnapshotFrom } from 'xstate';
import { ModelCoverage, inertScope } from './model-coverage.ts';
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
   * False if the graph is too large or infinite, so that exploration stopped when it found nothing
   * new.
   */
  readonly isComplete: boolean;
}

/**
 * Generates one test per transition of a machine. Throws if an action throws on a sample event.
 *
 * @example
 * const tests = modelTests(doorMachine, { events: [{ type: 'open' }], sut: () => new DoorDriver()
 * });
 * it.each(tests.cases)('$name', ({ run }) => run());
 * it('covers every transition', () => expect(tests.uncovered).toEqual([]));
 */
export function modelTests<TMachine extends AnyStateMachine>(
  machine: TMachine,
  { events, sut, input, coverage, ...rest }: ModelTestOptions<TMachine>,
): ModelTests {
  const { sendIgnored = true } = rest;
  const options = { ...rest, samples: events, input } as ModelOptions<TMachine>;
  const { states, edges, isComplete } = exploreMachine(machine, options);
  const start = states[0] as AnyMachineSnapshot;
  const ignoredIn = (state: AnyMachineSnapshot): Step[] =>
    events
      .filter((event) => sendIgnored !== false && mustIgnore(state, event))
      .filter((event) => typeof sendIgnored !== 'function' || sendIgnored(state as never, event))
      .map((event) => ({ from: state, event, to: state }));

  const passed = new ModelCoverage(machine);
  const run = async (way: readonly Step['event'][], isFirst: boolean): Promise<void> => {
    const system = await sut();
    const steps: Step[] = [];
    let state = start;
    let ignored: Step | undefined;
    const apply = async ({ from, event }: Step): Promise<void> =>
      system.apply(event as EventFrom<TMachine>, eventName(from, event));
    const check = async (): Promise<void> => system.check(state as SnapshotFrom<TMachine>);
    const tryIgnored = async (): Promise<void> => {
      for (ignored of ignoredIn(state)) {
        // The system may reject an event by throwing. What matters is that its state does not
        // change.
        await apply(ignored).catch(() => undefined);
        await check();
      }
      ignored = undefined;
    };
    try {
      await check();
      // The initial state may not be the target of any transition, so the first test covers it.
      if (isFirst) await tryIgnored();
      for (const event of way) {
        const step = {
          from: state,
          event,
          to: machine.transition(state, event, inertScope(state)),
        };
        steps.push(step);
        state = step.to;
        await apply(step);
        await check();
      }
      if (way.length > 0) await tryIgnored();
    } catch (error) {
      if (ignored === undefined) throw withWay(error, pathMermaid(start, steps));
      const lead = `${stateName(state) || machine.id} must ignore ${ignored.event.type}: `;
      throw withWay(error, pathMermaid(start, [...steps, ignored]), lead);
    } finally {
      await system.dispose?.();
    }
    if (coverage === undefined) return;
    for (const { from, event } of steps) passed.add(from, event);
    await passed.write(coverage.file);
  };

  const cases = edges.map(({ name, prefix, event }, index) => ({
    name,
    run: () => run([...prefix, event], index === 0),
  }));
  if (cases.length === 0 && ignoredIn(start).length > 0)
    cases.push({ name: 'ignores every event', run: () => run([], true) });
  const found = new ModelCoverage(machine);
  for (const { from, event } of edges) found.add(from, event);
  return { cases, uncovered: found.uncovered(), isComplete };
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
