/**
 * Infers a tree's paths, events, inputs and snapshots from its spec. If a spec is computed instead
 * of written as a literal, its IDs and the paths below them are plain strings.
 */
import type {
  Actor,
  ActorLogic,
  AnyActor,
  AnyActorLogic,
  AnyEventObject,
  AnyMachineSnapshot,
  DoneActorEvent,
  ErrorActorEvent,
  EventFromLogic,
  InputFrom,
  ProvidedActor,
  SnapshotFrom,
  StateMachine,
} from 'xstate';
import type {
  AnyChildSpec,
  ChildInput,
  ChildSpec,
  InputScope,
  SupervisorSpec,
  TemplateChild,
  TreeSpec,
} from './child-spec.ts';
import type { CallName } from './calls/call-policy.ts';
import type { AnswerTo, AskOptions } from './delivery/asks.ts';
import type { DurableReceipt, SendDurably } from './durable/acknowledgements.ts';
import type { StartChildResult } from './operations.ts';
import type { WatchEvent } from './watchers.ts';
import type { SupervisorHandle, Tree } from './tree.types.ts';

/** A path and the spec at that path. */
interface Place<Path extends string, Spec> {
  readonly path: Path;
  readonly spec: Spec;
}

/** The union of `Spec` at `Path` and all its descendants. */
type PlacesOf<Spec, Path extends string> = Place<Path, Spec> | PlacesBelow<Spec, Path>;

type PlacesBelow<Spec, Path extends string> = Spec extends {
  readonly type: 'supervisor';
  readonly strategy: 'simple_one_for_one';
  readonly children: readonly (infer Template)[];
}
  ? PlacesOf<Template, `${Path}/${string}`>
  : Spec extends { readonly type: 'supervisor'; readonly children: readonly (infer Child)[] }
    ? ChildPlaces<Child, Path>
    : never;

/** Distributes over the children. */
type ChildPlaces<Child, Path extends string> = Child extends {
  readonly id: infer Id extends string;
}
  ? PlacesOf<Child, `${Path}/${Id}`>
  : never;

type Places<Root extends TreeSpec> = PlacesOf<Root & { readonly type: 'supervisor' }, Root['id']>;

/**
 * Every path in the static tree. Below a template, any ID is allowed and has the template's type.
 */
export type PathOf<Root extends TreeSpec> = Places<Root>['path'];

/** The spec at a path. */
type SpecAt<Root extends TreeSpec, Path extends string> =
  Places<Root> extends infer Found
    ? Found extends Place<infer At, infer Spec>
      ? Path extends At
        ? Spec
        : never
      : never
    : never;

type ChildMachineLogic = ActorLogic<AnyMachineSnapshot, AnyEventObject, unknown, _, AnyEventObject>;

export type LogicAt<Root extends TreeSpec, Path extends string> = [Path] extends [
  `${string}//${string}`,
]
  ? ChildMachineLogic
  : SpecAt<Root, Path> extends { readonly logic: infer Logic extends AnyActorLogic }
    ? Logic
    : never;

/** The paths of all supervisors. */
export type SupervisorPathOf<Root extends TreeSpec> =
  Places<Root> extends infer Found
    ? Found extends Place<infer At, { readonly type: 'supervisor' }>
      ? At
      : never
    : never;

/** The paths of all workers, which can receive events. */
export type WorkerPathOf<Root extends TreeSpec> = Exclude<PathOf<Root>, SupervisorPathOf<Root>>;

/** The paths of child machines. A machine's type does not say which logic has which ID. */
type ChildPathOf<Root extends TreeSpec> = `${WorkerPathOf<Root>}//${string}`;

/** The events that the child at a path accepts. */
export type EventAt<Root extends TreeSpec, Path extends string> = EventFromLogic<
  LogicAt<Root, Path>
>;

// oxlint-disable-next-line typescript/no-explicit-any -- Matches any of XState's type parameters.
type _ = any;

/** The actors in `setup`, or `never` if the machine's type does not name any. */
export type ActorsOf<TMachine> =
  TMachine extends StateMachine<
    _,
    _,
    _,
    infer Actor extends ProvidedActor,
    _,
    _,
    _,
    _,
    _,
    _,
    _,
    _,
    _,
    _,
    _
  >
    ? string extends Actor['src']
      ? never
      : Actor
    : never;

/** A machine that invokes actors also accepts their results, which a model-based test passes on. */
type SendableAt<Root extends TreeSpec, Path extends string> =
  | EventAt<Root, Path>
  | ([ActorsOf<LogicAt<Root, Path>>] extends [never] ? never : DoneActorEvent | ErrorActorEvent);

/** The snapshot type of the child at a path. */
export type SnapshotAt<Root extends TreeSpec, Path extends string> = SnapshotFrom<
  LogicAt<Root, Path>
>;

/** The events that the child at a path emits. */
type EmittedAt<Root extends TreeSpec, Path extends string> = Path extends DynamicPath
  ? AnyEventObject
  : LogicAt<Root, Path> extends ActorLogic<
        infer _Snapshot,
        infer _Event,
        infer _Input,
        infer _System,
        infer Emitted
      >
    ? Emitted
    : never;

/** The children that can be started under the supervisor at a path. */
type NewChildAt<Root extends TreeSpec, Path extends string> =
  SpecAt<Root, Path> extends {
    readonly strategy: 'simple_one_for_one';
    readonly children: readonly [{ readonly logic: infer Logic extends AnyActorLogic }];
  }
    ? { readonly id?: string } & ChildInput<Logic>
    : AnyChildSpec;

type AnySnapshot = ReturnType<Tree['snapshotOf']>;

/** A `Tree` typed by its spec. Use `dynamicPath` for paths that exist only at run time. */
export interface TypedTree<Root extends TreeSpec> extends Omit<
  Tree,
  | 'send'
  | 'sendDurably'
  | 'ask'
  | 'actor'
  | 'on'
  | 'subscribe'
  | 'snapshotOf'
  | 'read'
  | 'supervisor'
  | 'startChild'
  | 'watch'
> {
  /** Exists only as a type, so that a function can infer the spec from a tree that has an inspector. */
  readonly '~spec'?: Root | TreeSpec;
  send<Path extends WorkerPathOf<Root> | DynamicPath | ChildPathOf<Root>>(
    path: Path,
    event: Path extends DynamicPath ? AnyEventObject : SendableAt<Root, Path>,
  ): boolean;
  sendDurably<Path extends WorkerPathOf<Root> | DynamicPath | ChildPathOf<Root>>(
    path: Path,
    event: Path extends DynamicPath ? AnyEventObject : SendableAt<Root, Path>,
    options?: SendDurably,
  ): Promise<DurableReceipt>;
  ask<
    Path extends WorkerPathOf<Root> | DynamicPath | ChildPathOf<Root>,
    Type extends (Path extends DynamicPath ? string : SendableAt<Root, Path>['type']),
  >(
    path: Path,
    event: { readonly type: Type } & (Path extends DynamicPath
      ? AnyEventObject
      : SendableAt<Root, Path>),
    options?: AskOptions,
  ): Promise<AnswerTo<Extract<EventAt<Root, Path>, { readonly type: Type }>>>;
  actor<Path extends WorkerPathOf<Root> | DynamicPath | ChildPathOf<Root>>(
    path: Path,
  ): Path extends DynamicPath ? AnyActor : Actor<LogicAt<Root, Path>>;
  on<
    Path extends WorkerPathOf<Root> | DynamicPath | ChildPathOf<Root>,
    Type extends EmittedAt<Root, Path>['type'] | '*',
  >(
    path: Path,
    type: Type,
    listener: (
      emitted: Type extends '*'
        ? EmittedAt<Root, Path>
        : Extract<EmittedAt<Root, Path>, { readonly type: Type }>,
    ) => void,
  ): () => void;
  subscribe<Path extends WorkerPathOf<Root> | DynamicPath | ChildPathOf<Root>>(
    path: Path,
    listener: (
      snapshot: Path extends DynamicPath ? NonNullable<AnySnapshot> : SnapshotAt<Root, Path>,
    ) => void,
  ): () => void;
  snapshotOf<Path extends PathOf<Root> | DynamicPath | ChildPathOf<Root>>(
    path: Path,
  ): Path extends `${string}//${string}`
    ? AnySnapshot
    : Path extends WorkerPathOf<Root>
      ? SnapshotAt<Root, Path> | undefined
      : AnySnapshot;
  read<Path extends WorkerPathOf<Root> | DynamicPath | ChildPathOf<Root>>(
    path: Path,
  ): Promise<Path extends DynamicPath ? AnySnapshot : SnapshotAt<Root, Path> | undefined>;
  supervisor(path: SupervisorPathOf<Root> | DynamicPath): SupervisorHandle | undefined;
  startChild<Path extends SupervisorPathOf<Root> | DynamicPath>(
    path: Path,
    spec: Path extends DynamicPath ? AnyChildSpec | TemplateChild : NewChildAt<Root, Path>,
  ): Promise<StartChildResult>;
  watch(path: PathOf<Root> | DynamicPath, listener: (event: WatchEvent) => void): () => void;
}

/** The tree type for a spec: a `TypedTree` for a literal spec, and otherwise a plain `Tree`. */
export type TreeOf<Root extends TreeSpec> = string extends Root['id'] ? Tree : TypedTree<Root>;

/** Makes a type deeply readonly, so that it accepts a literal inferred as `const`. */
type Constant<T> = T extends (...args: never) => unknown
  ? T
  : T extends object
    ? { readonly [Key in keyof T]: Constant<T[Key]> }
    : T;

/** The values accepted as input for a logic. */
type InputOf<Logic extends AnyActorLogic> =
  | Constant<InputFrom<Logic>>
  | ((scope: InputScope) => InputFrom<Logic>);

type IsAny<T> = 0 extends 1 & T ? true : false;

/** An error message for a child's input, or `never` if the input is valid or cannot be checked. */
type InputFault<Child, Path extends string> = Child extends {
  readonly logic: infer Logic extends AnyActorLogic;
}
  ? IsAny<InputFrom<Logic>> extends true
    ? never
    : 'input' extends keyof Child
      ? unknown extends Child['input']
        ? never
        : Child['input'] extends InputOf<Logic>
          ? never
          : `${Path} takes another input`
      : undefined extends InputFrom<Logic>
        ? never
        : `${Path} needs an input`
  : never;

/** Whether a path is a pattern, such as `house/pool/${string}`. */
type IsPattern<Path extends string> =
  // oxlint-disable-next-line typescript/no-generated-empty-object-type -- no key is required
  Pick<InputScope, never> extends Record<Path, true> ? true : false;

/**
 * An error message for a misspelled field, which the compiler would otherwise accept as part of the
 * inferred type.
 */
type FieldFault<Spec, Path extends string> = `${Path} has no field ${Exclude<
  Extract<keyof Spec, string>,
  keyof ChildSpec | keyof SupervisorSpec
>}`;

/** An error message for a name in `calls` that is not a promise of the child's machines. */
type CallFault<Spec, Path extends string> = Spec extends {
  readonly logic: infer Logic;
  readonly calls: infer Calls;
}
  ? string extends keyof Calls
    ? never
    : `${Path} has no promise ${Exclude<Extract<keyof Calls, string>, CallName<Logic>>}`
  : never;

/** A child created from a template may get its input when it is started. */
type PlaceFault<Found> =
  Found extends Place<infer Path, infer Spec>
    ? | FieldFault<Spec, Path>
      | CallFault<Spec, Path>
      | (IsPattern<Path> extends true ? never : InputFault<Spec, Path>)
    : never;

type Faults<Spec extends TreeSpec> = PlaceFault<Places<Spec>>;

/**
 * `unknown` for a valid spec. If an input or field is wrong, an unsatisfiable type that describes
 * the problem. It is attached to `id`, because the compiler then prints only that field instead of
 * the whole spec with the types of all its machines.
 */
export type CheckedSpec<Spec extends TreeSpec> = [Faults<Spec>] extends [never]
  ? unknown
  : { readonly id: { readonly 'wrong spec': Faults<Spec> } };

declare const dynamic: unique symbol;

/** A path that is not part of the static spec. See `dynamicPath`. */
export type DynamicPath = string & { readonly [dynamic]: true };
