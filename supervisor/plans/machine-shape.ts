/**
 * As much of XState's machines, state nodes, snapshots and actions as plans count on, beyond what
 * their types say. `self-test.ts` checks it against the installed XState.
 */
import type { EventObject } from 'xstate';

/** An action or a guard as it stands in a node or a transition: named, with parameters, or in place. */
export type ActionReference =
  | string
  | { readonly type: string; readonly params?: unknown }
  | Callable;

/** A function, perhaps one of XState's own actions or guards. */
export interface Callable {
  (...args: readonly unknown[]): unknown;
  readonly type?: string;
}

/** One of XState's own actions. */
export interface BuiltinAction extends Callable {
  readonly type: string;
  resolve(
    scope: Scope,
    snapshot: MachineSnapshot,
    info: ActionInfo,
    params: unknown,
    action: BuiltinAction,
    extra: { readonly internalQueue: EventObject[]; readonly deferredActorIds: undefined },
  ): readonly [MachineSnapshot, unknown, readonly unknown[] | undefined];
  readonly execute?: (scope: Scope, params: unknown) => void;
  /** Of `assign`. */
  readonly assignment?: unknown;
  /** Of `raise`. */
  readonly event?: unknown;
  readonly delay?: unknown;
  /** Of `sendTo`. */
  readonly to?: unknown;
}

/** What an action is called with. */
export interface ActionInfo {
  readonly context: Context;
  readonly event: EventObject;
  readonly self: unknown;
  readonly system: unknown;
}

/** A machine's memory. */
export type Context = Readonly<Record<string, unknown>>;

/** What an actor offers its logic. */
export interface Scope {
  readonly self: {
    /** It runs and nobody inspects it, so its effects need not be shown. XState's own do not say. */
    readonly isQuiet?: boolean;
  };
  readonly system: {
    /** False while nobody is told of inspection events. XState's own does not say. */
    readonly _isInspected?: boolean;
    _sendInspectionEvent(this: void, seen: unknown): void;
    _relay(this: void, source: unknown, target: unknown, event: EventObject): void;
  };
  /** Runs it when the actor has the snapshot to which the step leads. */
  defer(this: void, task: () => void): void;
  actionExecutor(this: void, action: ExecutableAction): void;
}

/** An action on its way to be carried out. */
interface ExecutableAction {
  readonly type: string;
  readonly info: ActionInfo;
  readonly params: unknown;
  readonly exec: unknown;
}

/** A way out of a state node. */
export interface Transition {
  readonly source: StateNode;
  readonly target: readonly StateNode[] | undefined;
  readonly reenter: boolean;
  readonly guard?: ActionReference;
  readonly actions: readonly ActionReference[];
}

/** One of XState's own guards. */
export interface BuiltinGuard extends Callable {
  check(snapshot: MachineSnapshot, args: unknown, guard: BuiltinGuard): boolean;
}

/** A node of a machine's tree of states. */
export interface StateNode {
  readonly id: string;
  readonly key: string;
  /** Its place among all nodes of its machine. */
  readonly order: number;
  readonly type: 'atomic' | 'compound' | 'parallel' | 'final' | 'history';
  readonly path: readonly string[];
  readonly parent: StateNode | undefined;
  readonly states: Readonly<Record<string, StateNode>>;
  readonly history: 'shallow' | 'deep' | false;
  readonly tags: readonly string[];
  readonly transitions: ReadonlyMap<string, Transition[]>;
  readonly invoke: readonly unknown[];
  readonly initial: { readonly target: readonly StateNode[]; readonly actions: ActionReference[] };
  readonly always?: readonly Transition[] | undefined;
  readonly entry: readonly ActionReference[];
  readonly exit: readonly ActionReference[];
}

/** A machine. */
export interface Machine {
  readonly id: string;
  readonly root: StateNode;
  readonly config: { readonly context?: unknown };
  readonly idMap: ReadonlyMap<string, StateNode>;
  readonly options: { readonly maxIterations?: number };
  readonly implementations: {
    readonly actions: Readonly<Record<string, unknown>>;
    readonly guards: Readonly<Record<string, unknown>>;
    readonly delays: Readonly<Record<string, unknown>>;
  };
  resolveState(config: { value: unknown; context: object }): MachineSnapshot;
  getTransitionData: (snapshot: MachineSnapshot, event: EventObject) => readonly Transition[];
  readonly transition: (
    snapshot: MachineSnapshot,
    event: EventObject,
    scope: Scope,
  ) => MachineSnapshot;
  readonly getInitialSnapshot: (scope: Scope, input: unknown) => MachineSnapshot;
  /** Before anything was entered; looks at its arguments only where the context is computed. */
  _getPreInitialState(): MachineSnapshot;
}

/** What a machine is at a moment. */
export interface MachineSnapshot {
  readonly status: string;
  readonly output: unknown;
  readonly error: unknown;
  readonly machine: Machine;
  readonly context: Context;
  readonly _nodes: readonly StateNode[];
  readonly value: unknown;
  readonly tags: ReadonlySet<string>;
  readonly children: Readonly<Record<string, unknown>>;
  readonly historyValue: Readonly<Record<string, unknown>>;
  readonly matches: unknown;
  readonly hasTag: unknown;
  readonly can: unknown;
  readonly getMeta: unknown;
  readonly toJSON: unknown;
}
