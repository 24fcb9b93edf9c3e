/**
 * Executes the actions of a planned step as XState would. Each action sees the context left by the
 * previous ones, built-in actions resolve themselves, and all go through the actor's executor.
 */
import type { EventObject } from 'xstate';
import { spawned, stopped } from './children.ts';
import type {
  ActionInfo,
  ActionReference,
  BuiltinAction,
  Callable,
  Context,
  Machine,
  MachineSnapshot,
  Scope,
  StateNode,
} from './machine-shape.ts';
import type { Traced } from './skeleton.ts';

/** An action with its implementation, or the completion of a state or of the machine. */
export interface Operation {
  readonly kind: 'custom' | 'assign' | 'send' | 'children' | 'builtin' | 'complete' | 'finish';
  /** The action's type, or the type of the done event. */
  readonly type: string;
  /** For a completion, the `output` of the final state. */
  readonly implementation: unknown;
  /** A value, or a function that computes it from the context and event. */
  readonly params: unknown;
  /** The keys of a per-property assignment. Undefined if the assignment is a single function. */
  readonly keys: readonly string[] | undefined;
  /** The IDs that the state being entered invokes. */
  readonly invoked: readonly string[] | undefined;
}

export const operationsOf = (machine: Machine, steps: readonly Traced[]): readonly Operation[] =>
  steps.map((step) => {
    if ('action' in step) return operationOf(machine, step.action, step.invoked);
    if ('completed' in step) return completion('complete', step.completed, step.final?.output);
    return completion('finish', step.finished, step.finished.parent && step.finished.output);
  });

const completion = (kind: Operation['kind'], { id }: StateNode, output: unknown): Operation => ({
  kind,
  type: `xstate.done.state.${id}`,
  implementation: output,
  params: undefined,
  keys: undefined,
  invoked: undefined,
});

export function operationOf(
  machine: Machine,
  action: ActionReference,
  invoked: Operation['invoked'],
): Operation {
  const isInline = typeof action === 'function';
  const name = typeof action === 'string' ? action : action.type;
  const implementation = isInline ? action : machine.implementations.actions[name as string];
  const params = typeof action === 'object' && 'params' in action ? action.params : undefined;
  if (typeof implementation !== 'function' || !('resolve' in implementation)) {
    const type = isInline ? action.name || '(anonymous)' : (name as string);
    return { kind: 'custom', type, implementation, params, keys: undefined, invoked };
  }
  const builtin = implementation as BuiltinAction;
  const { type, assignment } = builtin;
  if (type === 'xstate.assign') {
    const keys = typeof assignment === 'function' ? undefined : Object.keys(assignment as object);
    return { kind: 'assign', type, implementation, params, keys, invoked };
  }
  const isChildren = type === 'xstate.spawnChild' || type === 'xstate.stopChild';
  const isSend = type === 'xstate.sendTo' && sendsImmediately(builtin);
  const kind = isSend ? 'send' : isChildren ? 'children' : 'builtin';
  return { kind, type, implementation, params, keys: undefined, invoked };
}

/** A string event is left to XState, which throws an error for it. */
const sendsImmediately = ({ delay, event }: BuiltinAction): boolean =>
  delay === undefined && typeof event !== 'string';

/** XState's lifecycle events follow special rules, but delayed transitions do not. */
export const isXstateOwn = (type: string): boolean =>
  typeof type !== 'string' || (type.startsWith('xstate.') && !type.startsWith('xstate.after.'));

/** The mutable state of one microstep. */
export class Run {
  // The fields use `declare` for the same reason as in `Macrostep`.
  declare context: Context;
  declare children: Readonly<Record<string, unknown>>;
  /** Events raised without a delay, which are processed next. */
  declare raised: EventObject[] | undefined;
  /** Read by built-in actions. */
  declare deferredActorIds: readonly string[] | undefined;
  /** Completes the sends to actors that the current state has yet to invoke. */
  declare private retries: ((snapshot: MachineSnapshot) => void)[] | undefined;
  declare private before: MachineSnapshot;
  declare private readonly event: EventObject;
  declare private readonly scope: Scope;

  constructor(
    before: MachineSnapshot,
    event: EventObject,
    scope: Scope,
    raised: EventObject[] | undefined,
  ) {
    this.context = before.context;
    this.children = before.children;
    this.raised = raised;
    this.deferredActorIds = undefined;
    this.retries = undefined;
    this.before = before;
    this.event = event;
    this.scope = scope;
  }

  /** The queue to which built-in actions add raised events. */
  get internalQueue(): EventObject[] {
    return (this.raised ??= []);
  }

  /** Returns the resulting snapshot. It is the original one if nothing has changed. */
  end(target: Pick<MachineSnapshot, '_nodes' | 'value' | 'tags'> | undefined): MachineSnapshot {
    if (this.retries !== undefined) this.#retry();
    return target === undefined
      ? this.#between()
      : snapshotAfter(this.before, this.context, this.children, target);
  }

  #retry(): void {
    for (const retry of this.retries ?? []) retry(this.#between());
    this.retries = undefined;
  }

  perform(operation: Operation): void {
    const { kind, implementation, params: given } = operation;
    const scope = this.scope;
    if (operation.invoked !== this.deferredActorIds) {
      this.#retry();
      this.deferredActorIds = operation.invoked;
    }
    const info: ActionInfo = {
      context: this.context,
      event: this.event,
      self: scope.self,
      system: scope.system,
    };
    const params =
      typeof given === 'function'
        ? (given as Callable)({ context: this.context, event: this.event })
        : given;
    if (kind === 'assign') this.#assign(operation, params);
    else if (kind === 'custom')
      scope.actionExecutor({ type: operation.type, info, params, exec: implementation });
    else if (kind === 'send' && scope.self.isQuiet)
      this.#send(implementation as BuiltinAction, info, params);
    else if (kind === 'children')
      this.#changeChildren(implementation as BuiltinAction, info, params);
    else if (kind === 'complete' || kind === 'finish') this.#complete(operation);
    else this.#resolve(implementation as BuiltinAction, info, params);
  }

  #complete({ kind, type, implementation }: Operation): void {
    const outputOf = (output: unknown, event: EventObject): unknown =>
      typeof output === 'function'
        ? (output as Callable)({ context: this.context, event, self: this.scope.self })
        : output;
    const doneEvent = () => ({ type, output: outputOf(implementation, this.event) });
    const { root } = this.before.machine;
    if (kind === 'complete') this.internalQueue.push(doneEvent());
    else {
      const output = root.output === undefined ? undefined : outputOf(root.output, doneEvent());
      this.before = { ...this.before, status: 'done', output };
    }
  }

  /** A fast path for `sendTo` with an actor ref. XState resolves all other cases. */
  #send(action: BuiltinAction, info: ActionInfo, given: unknown): void {
    const { self, system, defer } = this.scope;
    const { event, to } = action;
    const sent = (typeof event === 'function' ? event(info, given) : event) as EventObject;
    const target = typeof to === 'function' ? (to as Callable)(info, given) : to;
    if (typeof target === 'object' && target !== null && sent && !isXstateOwn(sent.type))
      defer(() => system._relay(self, target, sent));
    else this.#resolve({ ...action, event: () => sent, to: () => target } as never, info, given);
  }

  #resolve(action: BuiltinAction, info: ActionInfo, given: unknown): void {
    const scope = this.scope;
    const before = this.#between();
    const [after, params, actions] = action.resolve(scope, before, info, given, action, this);
    if (after !== before) {
      this.before = after;
      this.children = after.children;
    }
    const { retryResolve } = action;
    if (retryResolve && this.deferredActorIds)
      (this.retries ??= []).push((snapshot) => retryResolve(scope, snapshot, params));
    this.#execute(action, info, params);
    if (actions)
      for (const one of actions)
        this.perform(operationOf(before.machine, one, this.deferredActorIds));
  }

  #changeChildren(action: BuiltinAction, info: ActionInfo, given: unknown): void {
    const resolved =
      action.type === 'xstate.stopChild'
        ? stopped(this.children, action, info, given)
        : spawned(this.before.machine, this.children, action, info);
    if (!resolved) return this.#resolve(action, info, given);
    // XState makes a new snapshot even if there was no such child.
    if (resolved[0] === this.children) this.before = { ...this.before };
    this.children = resolved[0];
    this.#execute(action, info, resolved[1]);
  }

  #execute({ execute, type }: BuiltinAction, info: ActionInfo, params: unknown): void {
    const scope = this.scope;
    if (!execute) return;
    if (scope.self.isQuiet) execute(scope, params);
    else scope.actionExecutor({ type, info, params, exec: execute.bind(null, scope, params) });
  }

  /** Returns the snapshot between actions: the old state, with the assignments made so far. */
  #between(): MachineSnapshot {
    const { context, children } = this.before;
    if (this.context === context && this.children === children) return this.before;
    return snapshotAfter(this.before, this.context, this.children, this.before);
  }

  #assign({ implementation, keys }: Operation, params: unknown): void {
    const { assignment } = implementation as BuiltinAction;
    const { context } = this;
    const args = {
      context,
      event: this.event,
      spawn: (src: unknown, options: unknown) =>
        this.#spawn(context, implementation as BuiltinAction, src, options),
      self: this.scope.self,
      system: this.scope.system,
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
    const snapshot = snapshotAfter(this.before, context, this.children, this.before);
    const info = { context, event: this.event, self: undefined, system: undefined };
    const [next] = assign.resolve(this.scope, snapshot, info, undefined, spawning, this);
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
