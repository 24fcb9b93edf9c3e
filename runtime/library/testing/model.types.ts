/** The result of `modelTests`, and the names and results of the actors in a machine's `setup`. */
import type {
  AnyStateMachine,
  DoneActorEvent,
  ErrorActorEvent,
  EventFrom,
  InputFrom,
  OutputFrom,
  ProvidedActor,
  StateMachine,
} from 'xstate';
import type { ActorsOf } from '../../../supervisor/typed-tree.types.ts';

/** What an invariant may return to a function that awaits it. */
export type InvariantResult = boolean | PromiseLike<boolean>;

/** One test: `it(name, run)`. */
export interface ModelTest<Fixture = unknown> {
  /** A unique name, such as `closed: open → ajar`. */
  readonly name: string;
  /** Passes its argument, such as Playwright's `page`, to `sut`. */
  run(this: void, ...fixture: undefined extends Fixture ? [Fixture?] : [Fixture]): Promise<void>;
}

/** A behaviour file, which records what a machine does. */
export interface SnapshotOptions {
  /** A file URL, or a path relative to the working directory. */
  readonly file: string | URL;
  /** The names of fields to leave out, at any depth. Default: none. */
  readonly omit?: readonly string[];
}

/** The types of the events that a program always sends first, in their order. */
export type StartWith<TMachine extends AnyStateMachine> = readonly EventFrom<TMachine>['type'][];

/** The tests of one machine. */
export interface ModelTests<Fixture = unknown> {
  readonly cases: readonly ModelTest<Fixture>[];
  /** The transitions that no sample or guess triggers, as `state: event`. */
  readonly uncovered: readonly string[];
  /** For each entry of `uncovered`, why the transition was not taken and what to change. */
  readonly whyUncovered: { readonly [transition: string]: string };
  /**
   * The promises whose rejection no transition handles, as `state: error(actor)`. Such a rejection
   * crashes the machine, which fails no test, because a supervisor may be meant to handle it.
   */
  readonly unhandledRejections: readonly string[];
  /**
   * The names of the cases that the timers rule out for a `sut`, or that `durable` cannot run in a tree.
   * Usually, another timer on their path fires first, or a guessed value cannot be stored.
   */
  readonly skipped: readonly string[];
  /**
   * False if the graph is too large or infinite, so that exploration stopped when it found nothing
   * new.
   */
  readonly isComplete: boolean;
}

// oxlint-disable-next-line typescript/no-explicit-any -- Matches any type, whether it is read or written.
type _ = any;

type KeysOf<Schema> = Schema extends { readonly states: infer States }
  ? { [Key in keyof States]: Key | KeysOf<States[Key]> }[keyof States]
  : never;

/** An inline actor without an id is named after its state. */
type StateKeysOf<TMachine> =
  TMachine extends StateMachine<_, _, _, _, _, _, _, _, _, _, _, _, _, infer Schema, _>
    ? KeysOf<Schema> & string
    : never;

/** Literal types are widened, as they are in samples that are kept in a variable. */
type Widened<Value> = Value extends string
  ? string
  : Value extends number
    ? number
    : Value extends boolean
      ? boolean
      : Value extends (...args: never) => unknown
        ? Value
        : Value extends readonly (infer Item)[]
          ? readonly Widened<Item>[]
          : Value extends object
            ? { readonly [Key in keyof Value]: Widened<Value[Key]> }
            : Value;

/** Editors suggest the fields of `Output`, but a sample needs only those that the machine reads. */
type SampleList<Output> = readonly Widened<Output>[] | readonly _[];

/** The function is a method, so that it may declare a narrower input. */
type Samples<Input, Output> =
  | SampleList<Output>
  | { compute(input: Input): SampleList<Output> }['compute'];

type ByName<Value> = { readonly [name: string]: Value };

/**
 * Editors suggest the names in `Known`. Any other name is allowed, because types do not know an
 * `invoke`'s id. `ByName<_>` is there for interfaces, which have no index signature.
 */
type Suggested<Known, Value> = Known & (ByName<Value> | ByName<_>);

/** One `Value` for each invoked actor, by name. */
export type ByActor<TMachine, Value> = [ActorsOf<TMachine>] extends [never]
  ? ByName<Value>
  : Suggested<
      { readonly [Name in ActorsOf<TMachine>['src'] | StateKeysOf<TMachine>]?: Value },
      Value
    >;

type KnownOutputs<TMachine> = {
  readonly [Actor in ActorsOf<TMachine> as Actor['src']]?: Samples<
    InputFrom<Actor['logic']>,
    OutputFrom<Actor['logic']>
  >;
} & {
  readonly [Key in Exclude<StateKeysOf<TMachine>, ActorsOf<TMachine>['src']>]?: Samples<
    never,
    unknown
  >;
};

/** Sample outputs for each invoked actor, by name. */
export type OutputsOf<TMachine> = [ActorsOf<TMachine>] extends [never]
  ? ByName<Samples<never, unknown>>
  : Suggested<KnownOutputs<TMachine>, Samples<never, unknown>>;

type DoneOf<Actor> = Actor extends ProvidedActor
  ? DoneActorEvent<OutputFrom<Actor['logic']>, Actor['src'] | `${number}.${string}`>
  : never;

/** The intersection of all outputs. It adds nothing to a union that is narrowed by an actor's name. */
type EveryOutput<Actor> = (
  Actor extends ProvidedActor ? (output: OutputFrom<Actor['logic']>) => void : never
) extends (output: infer All) => void
  ? All
  : never;

/** The events with which the actors in `setup` finish or fail. Types do not know an `invoke`'s id. */
export type ResultEventOf<TMachine> = [ActorsOf<TMachine>] extends [never]
  ? never
  : DoneOf<ActorsOf<TMachine>> | DoneActorEvent<EveryOutput<ActorsOf<TMachine>>> | ErrorActorEvent;
