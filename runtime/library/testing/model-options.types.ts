/** The options of `modelTests`. */
import type { AnyEventObject, AnyStateMachine, EventFrom, SnapshotFrom } from 'xstate';
import type { ModelOptions } from './model-paths.ts';
import type { SentMessage } from './model-run.ts';
import type { ResultEventOf, SnapshotOptions, StartWith } from './model.types.ts';

/** An adapter for the system under test. Each test gets a fresh one. */
export interface SystemUnderTest<TMachine extends AnyStateMachine> {
  /**
   * Applies an event to the system. An invoked actor's result arrives as `xstate.done.actor.ID` or
   * `xstate.error.actor.ID`, and an elapsed delay as `xstate.after.…`. `name` is the readable form,
   * such as `error(sendMail)` or `after 5 s`. The method may throw to reject an event that the
   * machine ignores, but a `TypeError` or a `ReferenceError` fails the case.
   */
  apply(event: EventFrom<TMachine> | ResultEventOf<TMachine>, name?: string): void | Promise<void>;
  /**
   * Throws or returns false if the system does not match the expected snapshot. Called at the start
   * and after each event.
   */
  check(expected: SnapshotFrom<TMachine>): void | boolean | Promise<void | boolean>;
  /**
   * Throws or returns false unless the system has sent these messages since the last call. Called
   * after each `check`, with the messages that the machine sends in that step.
   */
  checkSent?(expected: readonly SentMessage[]): void | boolean | Promise<void | boolean>;
  /** Advances the system's clock and fires the timers that are due. Required by `checkTimers`. */
  advanceTime?(ms: number): unknown;
  /** Called after the test, whether it passed or failed. */
  dispose?(): void | Promise<void>;
}

/** Options for `modelTests`. `Result` is what its invariants return, such as `Promise<boolean>`. `Fixture` is the argument of `sut`. */
export interface ModelTestOptions<
  TMachine extends AnyStateMachine,
  Result = boolean,
  Fixture = unknown,
> extends Omit<ModelOptions<TMachine, Result>, 'samples' | 'input'> {
  /** Sample events. Without `sut`, events of the other types are guessed. */
  readonly events?: readonly EventFrom<TMachine>[];
  readonly input?: ModelOptions<TMachine>['input'];
  /**
   * The types of the events that your program always sends first, such as `['INIT']`. Every path begins with them,
   * and their data comes from `events` or is guessed. Default: none.
   */
  readonly startWith?: StartWith<TMachine>;
  /**
   * Whether to guess the events, outputs and errors that are not given, and without `sut` also the
   * input. Default: true, unless both `sut` and `events` are given.
   */
  readonly guess?: boolean;
  /**
   * Whether to also run each case as a durable actor, which is killed and restored after every
   * step. It needs XState 5.31, and cannot be combined with `sut`. Default: false.
   */
  readonly durable?: boolean;
  /** The `resume.errors` of the actor that `durable` runs. */
  readonly errorClasses?: readonly (abstract new (...args: never[]) => Error)[];
  /**
   * With `sut`, each case starts one system. `path` gives a case for every event that a state and its
   * context accept, `transition` at most one for each transition, and `journey` a few long cases that
   * together take every transition. Default: `path` if `events` is given, otherwise `transition`.
   */
  readonly casePer?: 'path' | 'transition' | 'journey';
  /**
   * More cases, by name. A step is an event or only its type. The type may be a readable name, such as
   * `after 5 s` or `done(charge)`. Needs `sut`. Default: none.
   */
  readonly journeys?: {
    readonly [name: string]: readonly (EventFrom<TMachine> | AnyEventObject | string)[];
  };
  /**
   * The events that the system causes by itself, by type or readable name. The model takes them as soon
   * as it can, without `apply`, and `check` runs after the last one. Needs `sut`. Default: none.
   */
  readonly internal?: readonly string[];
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
  /**
   * Creates the system under test, once per case. It receives the argument of the case's `run`. Without
   * it, the machine itself is tested.
   */
  sut?(
    this: void,
    fixture: Fixture,
  ): SystemUnderTest<TMachine> | Promise<SystemUnderTest<TMachine>>;
  /**
   * A file to which transition coverage is written after each passing test. The inspector shows the
   * coverage of files in `MESH_HOME/coverage` on its statecharts. Default: none.
   */
  readonly coverage?: { readonly file: string };
  /**
   * Adds a case that compares the machine with a behaviour file, which you commit. The first run
   * writes the file. The runner's flag for snapshots updates it, and so does `UPDATE_SNAPSHOTS=1`.
   * Nothing is written if `CI` is set. The case rejects with MESH_ERR_CHART_BEHAVIOUR_CHANGED or
   * MESH_ERR_CHART_BEHAVIOUR_FILE. It cannot be combined with `sut`. Default: none.
   */
  readonly snapshot?: SnapshotOptions;
}
