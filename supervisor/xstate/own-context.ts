/**
 * Gives a stored machine its own copy of a literal `context`. XState starts every actor with the same object, so a
 * `push` in one actor would be stored in the records of the others.
 */
import { StateMachine, type AnyMachineSnapshot, type AnyStateMachine, type Snapshot } from 'xstate';
import type { Plans } from './adapter.ts';
import { isMachine, type ActorInternals } from './shape.ts';

interface Starting extends ActorInternals {
  copiedStart?: Snapshot<unknown>;
  _initState(this: Starting, snapshot: Snapshot<unknown> | undefined): void;
}

/** Copies arrays, plain objects, maps, sets and dates at any depth. Other values, such as a client, stay shared. */
export function copyOfData<Value>(value: Value, copies = new Map<unknown, unknown>()): Value {
  if (typeof value !== 'object' || value === null) return value;
  if (copies.has(value)) return copies.get(value) as Value;
  const copy = emptyLike(value);
  if (!copy) return value;
  copies.set(value, copy);

  const inner = (item: unknown): unknown => copyOfData(item, copies);
  if (value instanceof Map && copy instanceof Map)
    for (const [key, item] of value) copy.set(inner(key), inner(item));
  if (value instanceof Set && copy instanceof Set) for (const item of value) copy.add(inner(item));
  // Descriptors keep getters, and a frozen object stays frozen.
  for (const key of Reflect.ownKeys(value)) {
    const field = Object.getOwnPropertyDescriptor(value, key) as PropertyDescriptor;
    if ('value' in field) field.value = inner(field.value);
    // An assignment is several times as fast.
    if (field.writable && field.enumerable && field.configurable && !(key in copy))
      Reflect.set(copy, key, field.value);
    else Object.defineProperty(copy, key, field);
  }
  return (Object.isExtensible(value) ? copy : Object.preventExtensions(copy)) as Value;
}

function emptyLike(value: object): object | undefined {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype) return {};
  if (prototype === null) return Object.create(null) as object;
  if (prototype === Array.prototype) return [];
  if (prototype === Map.prototype) return new Map();
  if (prototype === Set.prototype) return new Set();
  return prototype === Date.prototype ? new Date(value as Date) : undefined;
}

/**
 * Call this at the beginning of the actor's constructor. Logic that wraps or extends a machine computes its own start.
 */
export function startWithOwnContext(actor: ActorInternals, plans: Plans | undefined): void {
  const { logic } = actor;
  if (!isMachine(logic) || typeof logic.config.context !== 'object') return;
  if (!plans?.isOrdinaryMachine(logic) && Object.getPrototypeOf(logic) !== StateMachine.prototype)
    return;

  const shared = plans?.sharedStartOf(logic) as AnyMachineSnapshot | undefined;
  (actor as Starting)._initState = shared
    ? initFromShared.bind(actor as Starting, shared)
    : initWithOwnContext;
}

function initFromShared(
  this: Starting,
  shared: AnyMachineSnapshot,
  stored?: Snapshot<unknown>,
): void {
  if (stored) return initWithOwnContext.call(this, stored);
  const context = copyOfData(shared.context as unknown);
  this._snapshot = this.copiedStart = { ...shared, context } as AnyMachineSnapshot;
}

function initWithOwnContext(this: Starting, stored: Snapshot<unknown> | undefined): void {
  if (stored) return (Object.getPrototypeOf(this) as Starting)._initState.call(this, stored);

  // Plans would start from the literal itself, so XState takes this step.
  const { machine } = (this.logic as AnyStateMachine).root;
  const config = { ...machine.config, context: copyOfData(machine.config.context as unknown) };
  const twin = Object.create(machine, { config: { value: config } }) as AnyStateMachine;
  const { input } = this.options as { readonly input?: unknown };
  const first: AnyMachineSnapshot = StateMachine.prototype.getInitialSnapshot.call(
    twin,
    this._actorScope as never,
    input,
  );
  this._snapshot = Object.assign(first, { machine });
}
