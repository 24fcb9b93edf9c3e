/** The options and the result of `exploreTree`. */
import type { AnyEventObject, StateValue } from 'xstate';
import type { CallAttempt } from '../../../../supervisor/calls/call-state.ts';

/** The stored snapshot of one actor. */
export interface ExploredActor {
  readonly status: 'active' | 'done';
  readonly value: StateValue;
  // oxlint-disable-next-line typescript/no-explicit-any -- Each path has its own context type.
  readonly context: Readonly<Record<string, any>>;
  readonly output?: unknown;
}

/** What an invariant can read. Do not change it. */
export interface ExploredState<World> {
  readonly world: World;
  /** The actors by path. A keyed actor is missing until it has received its first event. A child machine is at `ACTOR//ID`. */
  readonly actors: Readonly<Record<string, ExploredActor | undefined>>;
}

/** An event from outside the tree, such as a request or a webhook. */
export interface OutsideEvent<World> {
  readonly to: string;
  readonly event: AnyEventObject;
  /** The deduplication ID, as in `sendDurably`. An event without one can arrive twice. */
  readonly id?: string;
  /** Whether the event may never arrive. Default: false. */
  readonly isOptional?: boolean;
  /** The event arrives only in states for which this returns true. Default: in any state. */
  readonly when?: (state: ExploredState<World>) => boolean;
}

/** Queues an event from outside the tree, which arrives at any later time. */
export type SendFromOutside = (
  to: string,
  event: AnyEventObject,
  options?: Pick<OutsideEvent<never>, 'id' | 'isOptional'>,
) => void;

/**
 * A synchronous stub for a promise or an action. It may change `world`, and must not depend on
 * anything but its arguments. `input` is the promise's input or the action's parameters.
 */
// oxlint-disable-next-line typescript/no-explicit-any -- The stub declares its own input type.
export type StandIn<World> = (world: World, input: any, send: SendFromOutside) => unknown;

/** A stub for a promise. `call` is what `callOf` returns. Its key is empty unless the actor is stored, or `calls` names the promise. */
export type Outcome<World> = (
  ...args: [...Parameters<StandIn<World>>, call: CallAttempt]
) => unknown;

/** Conditions by name. A condition fails if it returns false or throws. A promise as `Result` is awaited. */
export type Invariants<World, Result = boolean> = Readonly<
  Record<string, (state: ExploredState<World>) => Result>
>;

/** The progress of a search. */
export interface ExploreProgress {
  /** The number of distinct states found. */
  readonly states: number;
  /** The number of steps between states that were taken. */
  readonly transitions: number;
  /** All sequences of up to this many steps have been checked. */
  readonly depth: number;
}

/** Describes the environment of a tree, and what must be true of it. `Result` is what the invariants return. */
export interface ExploreOptions<World, Result = boolean> {
  /** The events that arrive from outside, in any order. */
  readonly events?: readonly OutsideEvent<World>[];
  /** The initial state of everything outside the tree, as plain data. Default: `{}`. */
  readonly world?: World;
  /**
   * The possible outcomes of each invoked promise, by its name in `setup`. The promise resolves
   * with what the outcome returns, or rejects with what it throws.
   */
  readonly effects?: Readonly<Record<string, Readonly<Record<string, Outcome<World>>>>>;
  /** Stand-ins for custom actions, by name. A crash can prevent them from running. */
  readonly actions?: Readonly<Record<string, StandIn<World>>>;
  /** Conditions that must hold in every state. */
  readonly always?: Invariants<World, Result>;
  /**
   * Conditions that must hold when no message, call or timer is pending. With this option, the
   * search also reports states from which the tree can never come to rest.
   */
  readonly atRest?: Invariants<World, Result>;
  /** The maximum number of actor crashes in one run. Default: 1. */
  readonly crashes?: number;
  /** The maximum number of repeated outside events in one run. Default: 1. */
  readonly duplicates?: number;
  /**
   * The maximum number of timers in one run that fire while a message or a call is pending.
   * Default: no limit.
   */
  readonly earlyTimers?: number;
  /** The search stops after finding this many states. Default: 200,000. */
  readonly statesMax?: number;
  /**
   * The `steps` of an earlier result. They are taken first, as far as they are still possible, and
   * the search continues from there.
   */
  readonly replay?: readonly string[];
  /** Called every 10,000 states. Default: print a line to stderr. */
  readonly onProgress?: (progress: ExploreProgress) => void;
}

/** The result of a search. */
export interface Exploration extends ExploreProgress {
  /** The name of the invariant that failed, or a description of a crash or a livelock. */
  readonly violation: string | undefined;
  /** A shortest sequence of steps that leads to the violation. Empty if there is none. */
  readonly steps: readonly string[];
  /** Those steps as a Mermaid sequence diagram. */
  readonly mermaid: string | undefined;
  /** The source code of a regression test that replays those steps. */
  readonly test: string | undefined;
  /** Whether every reachable state was checked. False if `unmodelled` names a mistake in the test. */
  readonly isComplete: boolean;
  /** The mistakes in the test, and the parts of the tree that the search could not model, one sentence each. */
  readonly unmodelled: readonly string[];
  /**
   * The events and messages for which their recipient never took a transition, as `path: type`. A
   * misspelt event type appears here. A search that stops early lists more than a complete one.
   */
  readonly unhandled: readonly string[];
  /** The transitions that the search never took, as `path: state: event`. */
  readonly uncovered: readonly string[];
  /**
   * Whether a timer in `steps` fires while another actor has a timer running. The search does not
   * compare the delays of different actors, so check that this order is possible.
   */
  readonly dependsOnTimerOrder: boolean;
}
