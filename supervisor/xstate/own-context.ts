/** Copies the plain data in a context, so that a `push` in one stored actor cannot reach the records of others. */
import { StateMachine, type AnyMachineSnapshot, type AnyStateMachine, type Snapshot } from 'xstate';
import type { Plans } from './adapter.ts';
import { hasActiveNodes } from './internals.ts';
import { CELL, PathRef, isMachine, type ActorInternals } from './shape.ts';

type Fields = Record<string, unknown>;
export type Container = unknown[] | Fields | Map<unknown, unknown> | Set<unknown> | Date;

/** Deeper nesting is treated as a cycle, before it can overflow the stack. */
export const DEPTH_MAX = 200;
/** Longer arrays are not searched for named properties, which would take a string per index. */
const SEARCHED_LENGTH_MAX = 16;
const SHORT_CHARS = 200;
/** A longer text may make its record too large. */
const LONG_CHARS = 100_000;
const BUILT_IN: readonly unknown[] = [Map.prototype, Set.prototype, Date.prototype];

/** Other objects, such as a client, an error or a child's snapshot, stay shared. */
export function isContainer(value: unknown): value is Container {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype) return !hasActiveNodes(value);
  return prototype === Array.prototype || prototype === null || BUILT_IN.includes(prototype);
}

export function shallowCopyOf(container: Container): Container {
  if (Array.isArray(container)) return container.slice();
  const prototype: unknown = Object.getPrototypeOf(container);
  if (prototype === Object.prototype) return { ...(container as Fields) };
  if (prototype === null) return Object.assign(Object.create(null) as Fields, container);
  if (container instanceof Date) return new Date(container);
  return container instanceof Map ? new Map(container) : new Set(container as Set<unknown>);
}

export const { __lookupGetter__: getterOf } = Object.prototype as {
  __lookupGetter__(this: object, key: string): unknown;
};

/** Copies data at any depth. An object that is reachable in two ways has one copy. */
export class Copier {
  /** Set if the data has a value that may not be storable. */
  isDoubtful = false;
  /** Set if the data has a container or a long text, which only its record shows to be storable. */
  hasBulk = false;
  readonly #own: { has(container: object): boolean } | undefined;
  #copies: Map<object, Container> | undefined = undefined;
  /** The containers whose items are being copied. */
  #ancestors: object[] | undefined = undefined;

  /** `own` has the containers that need no copy. */
  constructor(own?: { has(container: object): boolean }) {
    this.#own = own;
  }

  /** `old` was in the value's place before, and needs no copy. */
  copy(value: unknown, old?: unknown, depth = 0): unknown {
    if (!isContainer(value) || depth > DEPTH_MAX) {
      this.isDoubtful ||= !isSurelyStorable(value);
      this.hasBulk ||=
        typeof value === 'string' ? value.length > SHORT_CHARS : Object(value) === value;
      return value;
    }
    this.hasBulk = true;
    const known = this.#copies?.get(value) ?? (this.#own?.has(value) && value);
    if (known && this.#ancestors?.includes(value)) this.isDoubtful = true;
    if (known) return known;

    const copy = this.#exactCopyOf(value);
    (this.#copies ??= new Map()).set(value, copy).set(copy, copy);
    (this.#ancestors ??= []).push(value);
    this.#copyItems(copy, old, depth + 1);
    this.#ancestors.pop();
    return Object.isFrozen(value) ? Object.freeze(copy) : copy;
  }

  /** `assign` always makes a new context, so only its fields can be shared. */
  copyContext(snapshot: { readonly context?: unknown }, old: unknown): unknown {
    const { context } = snapshot;
    const isAssigned = old !== undefined && hasActiveNodes(snapshot);
    try {
      return isAssigned ? this.#copyFields(context as Fields, old) : this.copy(context, old);
    } catch {
      // A getter or a proxy that throws cannot be stored either, which then fails the step.
      this.isDoubtful = true;
      return context;
    }
  }

  #copyFields(context: Fields, old: unknown): Fields {
    let copy: Fields | undefined;
    // With `for...in`, V8 expects both objects to have one shape, and discards this code each time they do not.
    for (const key of Object.keys(context)) {
      const field = context[key];
      const before = (old as Fields | undefined)?.[key];
      const own = field === before ? field : this.copy(field, before);
      if (!Object.is(own, field)) (copy ??= { ...context })[key] = own;
    }
    return copy ?? context;
  }

  #exactCopyOf(container: Container): Container {
    const copy = shallowCopyOf(container);
    if (!isIrregular(container)) return copy;

    this.isDoubtful = true;
    return Object.defineProperties(copy, Object.getOwnPropertyDescriptors(container as object));
  }

  /** Replaces what has been added to a container in place. `old` is what it held before. */
  copyNewItems(container: Container, old: Container): void {
    this.hasBulk = true;
    try {
      this.#copyItems(container, old);
    } catch {
      this.isDoubtful = true;
    }
  }

  /** Returns the value with the existing copies in place of their originals. It copies only what holds one. */
  withCopies(value: unknown, depth = 0, seen?: Map<object, unknown>): unknown {
    if (!this.#copies || !isContainer(value) || depth > DEPTH_MAX) return value;
    const known = this.#copies.get(value) ?? seen?.get(value) ?? (this.#own?.has(value) && value);
    if (known) return known;

    const results = (seen ?? new Map<object, unknown>()).set(value, value);
    let isChanged = false;
    const replaced = <Item>(item: Item): Item => {
      const copy = this.withCopies(item, depth + 1, results) as Item;
      isChanged ||= !Object.is(copy, item);
      return copy;
    };
    const result = mapped(value, replaced);
    if (isChanged) results.set(value, result);
    return results.get(value);
  }

  #copyItems(container: Container, old: unknown, depth = 0): void {
    if (Array.isArray(container)) {
      const items: unknown[] = Array.isArray(old) ? old : [];
      for (let at = 0; at < container.length; at++)
        if (container[at] === undefined) this.isDoubtful ||= !(at in container);
        else if (container[at] !== items[at]) this.#copyField(container, at, items[at], depth);
    } else if (container instanceof Map) {
      const entries = [...container];
      container.clear();
      for (const [key, item] of entries)
        container.set(this.copy(key, undefined, depth), this.copy(item, undefined, depth));
    } else if (container instanceof Set) {
      const items = [...container];
      container.clear();
      for (const item of items) container.add(this.copy(item, undefined, depth));
    } else
      for (const key in container)
        this.#copyField(container, key, (old as Fields | undefined)?.[key], depth);
  }

  #copyField(container: object, key: string | number, old: unknown, depth: number): void {
    const field = (container as Fields)[key];
    const copy = field === old ? field : this.copy(field, old, depth);
    // `Reflect` tolerates a getter and a frozen container.
    if (!Object.is(copy, field)) Reflect.set(container, key, copy);
  }
}

/** Returns a container with the replaced items. It calls no getter. */
function mapped(container: Container, replace: <Item>(item: Item) => Item): Container {
  if (Array.isArray(container)) return container.map(replace);
  if (container instanceof Set) return new Set(container.values().map(replace));
  if (container instanceof Map)
    return new Map(container.entries().map(([key, item]) => [replace(key), replace(item)]));

  const fields = Object.getOwnPropertyDescriptors(container as Fields);
  for (const field of Object.values(fields))
    if ('value' in field) field.value = replace(field.value);
  return Object.create(Object.getPrototypeOf(container) as object | null, fields) as Fields;
}

/** Immer freezes a map or a set by replacing its methods, which is no data. */
export const isMethodOf = (collection: object, key: string): boolean =>
  typeof (collection as Fields)[key] === 'function' &&
  (key in Map.prototype || key in Set.prototype);

/** Whether the container has a getter, or a property that its kind does not have. */
function isIrregular(container: Container): boolean {
  if (Array.isArray(container))
    return (
      container.length <= SEARCHED_LENGTH_MAX && Object.keys(container).length > container.length
    );
  const isBuiltIn = BUILT_IN.includes(Object.getPrototypeOf(container));
  for (const key in container)
    if (isBuiltIn ? !isMethodOf(container, key) : getterOf.call(container, key)) return true;
  return false;
}

function isSurelyStorable(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value);
  if (typeof value === 'string') return value.length <= LONG_CHARS;
  if (typeof value !== 'object') return typeof value !== 'function' && typeof value !== 'symbol';
  return value === null || CELL in value || value instanceof PathRef;
}

export const copyOfData = <Value>(value: Value): Value => new Copier().copy(value) as Value;

interface Starting extends ActorInternals {
  _initState(this: Starting, snapshot: Snapshot<unknown> | undefined): void;
}

/**
 * XState starts every actor with the same literal `context`, which the first step could already change.
 * Call this at the beginning of the actor's constructor. Logic that wraps or extends a machine computes its own start.
 */
export function startWithOwnContext(actor: ActorInternals, plans: Plans | undefined): void {
  const { logic } = actor;
  if (!isMachine(logic) || typeof logic.config.context !== 'object') return;
  const isOrdinary =
    plans?.isOrdinaryMachine(logic) || Object.getPrototypeOf(logic) === StateMachine.prototype;
  if (isOrdinary && !plans?.sharedStartOf(logic))
    (actor as Starting)._initState = initWithOwnContext;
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
