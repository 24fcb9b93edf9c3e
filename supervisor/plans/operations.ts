/**
 * Executes the actions of a planned step as XState would. Each action sees the context left by the
 * previous ones, built-in actions resolve themselves, and all go through the actor's executor.
 */
import type { EventObject } from 'xstate';
import type {
  ActionInfo,
  ActionReference,
  BuiltinAction,
  Callable,
  Context,
  Machine,
  MachineSnapshot,
  Scope,
} from './machine-shape.ts';

/** An action with its implementation. */
export interface Operation {
  readonly kind: 'custom' | 'assign' | 'send' | 'builtin';
  readonly type: string;
  readonly implementation: unknown;
  /** A value, or a function that computes it from the context and event. */
  readonly params: unknown;
  /** The keys of a per-property assignment. Undefined if the assignment is a single function. */
  readonly keys: readonly string[] | undefined;
}

/** Built-in actions that neither change the children nor choose further actions at run time. */
const PLANNED_BUILTINS: ReadonlySet<string> = new Set([
  'xstate.raise',
  'xstate.sendTo',
  'xstate.emit',
  'xstate.log',
  'xstate.cancel',
]);

/** Returns undefined for an action that only XState can execute. */
export function operationOf(machine: Machine, action: ActionReference): Operation | undefined {
  const isInline = typeof action === 'function';
  const name = typeof action === 'string' ? action : action.type;
  const implementation = isInline ? action : machine.implementations.actions[name as string];
  const params = typeof action === 'object' && 'params' in action ? action.params : undefined;
  if (implementation !== undefined && typeof implementation !== 'function') return undefined;
  if (implementation === undefined || !('resolve' in implementation)) {
    const type = isInline ? action.name || '(anonymous)' : (name as string);
    return { kind: 'custom', type, implementation, params, keys: undefined };
  }
  const builtin = implementation as BuiltinAction;
  const { type, assignment } = builtin;
  if (type === 'xstate.assign') {
    const keys = typeof assignment === 'function' ? undefined : Object.keys(assignment as object);
    return { kind: 'assign', type, implementation, params, keys };
  }
  if (!PLANNED_BUILTINS.has(type)) return undefined;
  const kind = type === 'xstate.sendTo' && sendsAtOnce(builtin) ? 'send' : 'builtin';
  return { kind, type, implementation, params, keys: undefined };
}

/** A string event is left to XState, which throws an error for it. */
const sendsAtOnce = ({ delay, event }: BuiltinAction): boolean =>
  delay === undefined && typeof event !== 'string';

/**
 * Whether these actions can be planned: they raise at most `raisesMax` events in the same
 * macrostep, and those are known not to be internal XState events.
 */
export function isPlainSequence(
  machine: Machine,
  operations: readonly Operation[],
  raisesMax: 0 | 1,
): boolean {
  const raises = operations.filter(
    ({ type, implementation }) =>
      type === 'xstate.raise' && !isDelayed(machine, implementation as BuiltinAction),
  );
  return raises.length <= raisesMax && raises.every(raisesPlainly);
}

/** Whether the delay is a fixed number. A delay function might return no delay. */
const isDelayed = ({ implementations }: Machine, { delay }: BuiltinAction): boolean =>
  typeof (typeof delay === 'string' ? implementations.delays[delay] : delay) === 'number';

function raisesPlainly({ implementation }: Operation): boolean {
  const { event } = implementation as BuiltinAction;
  const type = (event as Partial<EventObject> | undefined)?.type;
  return typeof event === 'object' && typeof type === 'string' && !isXstateOwn(type);
}

/** XState's lifecycle events follow special rules, but delayed transitions do not. */
export const isXstateOwn = (type: string): boolean =>
  typeof type !== 'string' || (type.startsWith('xstate.') && !type.startsWith('xstate.after.'));

/** The mutable state of one step. */
export class Run {
  context: Context;
  children: Readonly<Record<string, unknown>>;
  /** Events raised without a delay, which are processed next. */
  raised: EventObject[] | undefined = undefined;
  readonly #before: MachineSnapshot;
  readonly #event: EventObject;
  readonly #scope: Scope;

  constructor(before: MachineSnapshot, event: EventObject, scope: Scope) {
    this.context = before.context;
    this.children = before.children;
    this.#before = before;
    this.#event = event;
    this.#scope = scope;
  }

  /** Required by built-in actions. A planned step defers no actors. */
  get deferredActorIds(): undefined {
    return undefined;
  }

  /** The queue to which built-in actions add raised events. */
  get internalQueue(): EventObject[] {
    return (this.raised ??= []);
  }

  perform(operation: Operation): void {
    const { kind, implementation, params: given } = operation;
    const scope = this.#scope;
    const info: ActionInfo = {
      context: this.context,
      event: this.#event,
      self: scope.self,
      system: scope.system,
    };
    const params =
      typeof given === 'function'
        ? (given as Callable)({ context: this.context, event: this.#event })
        : given;
    if (kind === 'assign') this.#assign(operation, params);
    else if (kind === 'custom')
      scope.actionExecutor({ type: operation.type, info, params, exec: implementation });
    else if (kind === 'send' && scope.self.isQuiet)
      this.#send(implementation as BuiltinAction, info, params);
    else this.#resolve(implementation as BuiltinAction, info, params);
  }

  /** A fast path for `sendTo` with an actor ref. XState resolves all other cases. */
  #send(action: BuiltinAction, info: ActionInfo, given: unknown): void {
    const { self, system, defer } = this.#scope;
    const { event, to } = action;
    const sent = (typeof event === 'function' ? event(info, given) : event) as EventObject;
    const target = typeof to === 'function' ? (to as Callable)(info, given) : to;
    if (typeof target === 'object' && target && sent && !isXstateOwn(sent.type))
      defer(() => system._relay(self, target, sent));
    else this.#resolve({ ...action, event: () => sent, to: () => target } as never, info, given);
  }

  #resolve(action: BuiltinAction, info: ActionInfo, given: unknown): void {
    const scope = this.#scope;
    const params = action.resolve(scope, this.#between(), info, given, action, this)[1];
    if (!action.execute) return;
    if (scope.self.isQuiet) action.execute(scope, params);
    else {
      const exec = action.execute.bind(null, scope, params);
      scope.actionExecutor({ type: action.type, info, params, exec });
    }
  }

  /** Returns the snapshot between actions: the old state, with the assignments made so far. */
  #between(): MachineSnapshot {
    const { context, children } = this.#before;
    if (this.context === context && this.children === children) return this.#before;
    return snapshotAfter(this.#before, this.context, this.children, this.#before);
  }

  #assign({ implementation, keys }: Operation, params: unknown): void {
    const { assignment } = implementation as BuiltinAction;
    const { context } = this;
    const args = {
      context,
      event: this.#event,
      spawn: (src: unknown, options: unknown) =>
        this.#spawn(context, implementation as BuiltinAction, src, options),
      self: this.#scope.self,
      system: this.#scope.system,
    };
    let update: Record<string, unknown> = {};
    if (keys === undefined)
      update = (assignment as Callable)(args, params) as Record<string, unknown>;
    else
      for (const key of keys) {
        const value = (assignment as Context)[key];
        update[key] = typeof value === 'function' ? (value as Callable)(args, params) : value;
      }
    this.context = Object.assign({}, context, update);
  }

  /**
   * XState exposes `spawn` only inside an assignment, so this runs a dummy assignment that spawns.
   */
  #spawn(context: Context, assign: BuiltinAction, src: unknown, options: unknown): unknown {
    let actor: unknown;
    const spawning = {
      assignment: ({ spawn }: { spawn: (src: unknown, options: unknown) => unknown }) => {
        actor = spawn(src, options);
        return {};
      },
    } as unknown as BuiltinAction;
    const snapshot = snapshotAfter(this.#before, context, this.children, this.#before);
    const info = { context, event: this.#event, self: undefined, system: undefined };
    const [next] = assign.resolve(this.#scope, snapshot, info, undefined, spawning, this);
    this.children = next.children;
    return actor;
  }
}

/** Builds the successor of `before`, with the same property order as XState. */
export const snapshotAfter = (
  before: MachineSnapshot,
  context: Context,
  children: Readonly<Record<string, unknown>>,
  where: Pick<MachineSnapshot, '_nodes' | 'value' | 'tags'>,
  status = before.status,
): MachineSnapshot => ({
  status,
  output: before.output,
  error: before.error,
  machine: before.machine,
  context,
  _nodes: where._nodes,
  value: where.value,
  tags: where.tags,
  children,
  historyValue: before.historyValue,
  matches: before.matches,
  hasTag: before.hasTag,
  can: before.can,
  getMeta: before.getMeta,
  toJSON: before.toJSON,
});
