/**
 * The internals of XState's machines, state nodes, snapshots and actions that plans rely on.
 * `self-test.ts` checks them against the installed XState.
 */
import type { EventObject } from 'xstate';
import type { Cell } from '../delivery/cell.ts';
import type { CELL } from '../xstate/shape.ts';

/**
 * An action or guard as it appears in a node or transition: a name, a name with parameters, or an
 * inline function.
 */
export type ActionReference =
  | string
  | { readonly type: string; readonly params?: unknown }
  | Callable;

/** A function, which may be a built-in XState action or guard. */
export interface Callable {
  (...args: readonly unknown[]): unknown;
  readonly type?: string;
}

/** A built-in XState action. */
export interface BuiltinAction extends Callable {
  readonly type: string;
  resolve(
    scope: Scope,
    snapshot: MachineSnapshot,
    info: ActionInfo,
    params: unknown,
    action: BuiltinAction,
    extra: {
      readonly internalQueue: EventObject[];
      /** The IDs that the state being entered is about to invoke. */
      readonly deferredActorIds: readonly string[] | undefined;
    },
  ): readonly [MachineSnapshot, unknown, readonly ActionReference[] | undefined];
  /** Present on `sendTo`. Finds a target that was invoked after the action was resolved. */
  readonly retryResolve?: (scope: Scope, snapshot: MachineSnapshot, params: unknown) => void;
  readonly execute?: (scope: Scope, params: unknown) => void;
  /** Present on `assign`. */
  readonly assignment?: unknown;
  /** Present on `raise`. */
  readonly event?: unknown;
  readonly delay?: unknown;
  /** Present on `sendTo`. */
  readonly to?: unknown;
  /** Present on `spawnChild`. */
  readonly id?: unknown;
  readonly systemId?: unknown;
  readonly src?: unknown;
  readonly input?: unknown;
  readonly syncSnapshot?: unknown;
  /** Present on `stopChild`. */
  readonly actorRef?: unknown;
}

/** The first argument of an action. */
export interface ActionInfo {
  readonly context: Context;
  readonly event: EventObject;
  readonly self: unknown;
  readonly system: unknown;
}

/** A machine's context. */
export type Context = Readonly<Record<string, unknown>>;

/** The actor scope that logic receives. */
export interface Scope {
  readonly self: {
    /** Whether the actor is running uninspected. Undefined on XState's own actors. */
    readonly isQuiet?: boolean;
    readonly [CELL]?: Cell | undefined;
  };
  readonly system: {
    /** False while inspection events have no observer. Undefined on XState's own system. */
    readonly _isInspected?: boolean;
    _sendInspectionEvent(this: void, seen: unknown, origin?: 'planned'): void;
    _relay(this: void, source: unknown, target: unknown, event: EventObject): void;
  };
  /** Runs the task once the actor has the step's resulting snapshot. */
  defer(this: void, task: () => void): void;
  actionExecutor(this: void, action: ExecutableAction): void;
}

/** A resolved action that is ready to execute. */
interface ExecutableAction {
  readonly type: string;
  readonly info: ActionInfo;
  readonly params: unknown;
  readonly exec: unknown;
}

export interface Transition {
  readonly source: StateNode;
  readonly target: readonly StateNode[] | undefined;
  readonly reenter: boolean;
  readonly guard?: ActionReference;
  readonly actions: readonly ActionReference[];
}

/** A built-in XState guard. */
export interface BuiltinGuard extends Callable {
  check(snapshot: MachineSnapshot, args: unknown, guard: BuiltinGuard): boolean;
}

/** A node in a machine's state tree. */
export interface StateNode {
  readonly id: string;
  readonly key: string;
  /** The node's position in document order. */
  readonly order: number;
  readonly type: 'atomic' | 'compound' | 'parallel' | 'final' | 'history';
  readonly path: readonly string[];
  readonly parent: StateNode | undefined;
  readonly states: Readonly<Record<string, StateNode>>;
  readonly history: 'shallow' | 'deep' | false;
  readonly tags: readonly string[];
  readonly transitions: ReadonlyMap<string, Transition[]>;
  readonly config: { readonly target?: unknown };
  readonly output: unknown;
  readonly invoke: readonly {
    readonly id: string;
    readonly src: unknown;
    readonly onSnapshot?: unknown;
  }[];
  readonly initial: { readonly target: readonly StateNode[]; readonly actions: ActionReference[] };
  readonly always?: readonly Transition[] | undefined;
  readonly entry: readonly ActionReference[];
  readonly exit: readonly ActionReference[];
}

export interface Machine {
  readonly id: string;
  readonly root: StateNode;
  readonly config: { readonly context?: unknown; readonly options?: Machine['options'] };
  readonly idMap: ReadonlyMap<string, StateNode>;
  readonly options: { readonly maxIterations?: number };
  readonly implementations: {
    readonly actions: Readonly<Record<string, unknown>>;
    readonly guards: Readonly<Record<string, unknown>>;
    readonly actors: Readonly<Record<string, unknown>>;
  };
  resolveState(config: { value: unknown; context: object }): MachineSnapshot;
  getTransitionData: (snapshot: MachineSnapshot, event: EventObject) => readonly Transition[];
  readonly transition: (
    snapshot: MachineSnapshot,
    event: EventObject,
    scope: Scope,
  ) => MachineSnapshot;
  readonly getInitialSnapshot: (scope: Scope, input: unknown) => MachineSnapshot;
  /**
   * Returns the snapshot before any state is entered. It uses arguments only if the context is a
   * function.
   */
  _getPreInitialState(): MachineSnapshot;
}

/** The remembered states, by the ID of their history node. */
export type HistoryValue = Readonly<Record<string, readonly StateNode[]>>;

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
  readonly historyValue: HistoryValue;
  readonly matches: unknown;
  readonly hasTag: unknown;
  readonly can: unknown;
  readonly getMeta: unknown;
  readonly toJSON: unknown;
}
