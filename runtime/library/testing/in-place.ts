/** Detects and undoes the changes that a machine makes to its data in place. */
import { types } from 'node:util';
import { StateNode, type AnyMachineSnapshot } from 'xstate';
import { isSame, reverse } from '../../../supervisor/durable/shadow.ts';
import { hasActiveNodes } from '../../../supervisor/xstate/internals.ts';
import { getterOf, shallowCopyOf, type Container } from '../../../supervisor/xstate/own-context.ts';

/**
 * A machine that changes its context in place must not change the states that share it. After a step,
 * `restore` undoes such changes to `context` and `others`, and gives the new state its own copy.
 */
export function protect(context: unknown, ...others: unknown[]) {
  const parts = partsOf(context);
  const { size } = parts;
  for (const other of others) partsOf(other, parts);

  const shared = {
    size,
    /** The first field of the context that `restore` has found changed. */
    changedField: undefined as string | undefined,
    restore(this: void, state?: AnyMachineSnapshot): AnyMachineSnapshot | undefined {
      const changes = new Map<object, Contents>();
      for (const [part, old] of parts) if (!holds(part, old)) changes.set(part, old);
      const [first] = changes.keys();
      if (!first) return state;

      const copy = state && { ...state, context: copyOf(state.context, changes.keys()) };
      for (const [part, old] of changes) fill(part, old);
      const [field] = entriesOf(context ?? {}).find(([, one]) => partsOf(one).has(first)) ?? [];
      if (first === context) shared.changedField = 'context';
      else if (field !== undefined) shared.changedField = `context.${field}`;
      return copy;
    },
  };
  return shared;
}

export const inPlaceWarning = (machine: string, event: string, field: string): string =>
  `In ${machine}, ${event} changes ${field} in place. In production, that also changes earlier snapshots. Unless the actor is stored, it also changes every other actor that shares the value, as actors with a literal \`context\` do. Use \`assign\` with a new value.`;

/** Larger contexts are only partly protected from changes in place. */
const PARTS_MAX = 2_000;
const CONTAINERS = new Set<unknown>([Object, Array, Map, Set].map(({ prototype }) => prototype));

/** Private fields, also as compilers emit them. A copy would lack them. */
const PRIVATE = /\.#|private(Field|Get|Set|Add)|\.(get|set)\(this\b/i;
const copyable = new WeakMap<object, boolean>();

/** An instance, or an object with a getter, is described by its properties, so that no getter runs. */
class Properties {
  readonly all: [string, PropertyDescriptor][];

  constructor(owner: object) {
    this.all = Object.entries(Object.getOwnPropertyDescriptors(owner));
  }
}
type Contents = Container | Properties;

const isObject = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !types.isProxy(value);
const isContainer = (value: unknown): value is Container =>
  isObject(value) && CONTAINERS.has(Object.getPrototypeOf(value));

/** Built-in classes and most of Node's are not written with `class`, or have a tag. */
function isCopyable(prototype: object | null): boolean {
  if (prototype === null || prototype === Object.prototype) return true;
  return copyable.getOrInsertComputed(prototype, () => {
    const { constructor } = prototype;
    const source = constructor ? Function.prototype.toString.call(constructor) : '';
    const isOpen = /^class\b/.test(source) && !PRIVATE.test(source);
    return (
      isOpen && !(Symbol.toStringTag in prototype) && isCopyable(Object.getPrototypeOf(prototype))
    );
  });
}

/** Undefined for a value that stays shared. */
function contentsOf(value: unknown): Contents | undefined {
  if (!isObject(value) || hasActiveNodes(value) || value instanceof StateNode) return undefined;
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === Object.prototype && Object.keys(value).some((key) => getterOf.call(value, key)))
    return new Properties(value);
  if (CONTAINERS.has(prototype) || prototype === Date.prototype)
    return shallowCopyOf(value as Container);
  if ('getSnapshot' in value || !isCopyable(prototype)) return undefined;
  if (Object.getOwnPropertySymbols(value).length > 0) return undefined;

  // A function in a field may be bound to the original, as those of actors and machines are.
  const properties = new Properties(value);
  const isBound = properties.all.some(([, one]) => 'get' in one || typeof one.value === 'function');
  return isBound ? undefined : properties;
}

function itemsOf(contents: Contents): unknown[] {
  if (contents instanceof Properties) return contents.all.flatMap(([key, one]) => [key, one.value]);
  if (contents instanceof Map) return [...contents.keys(), ...contents.values()];
  return contents instanceof Set ? [...contents] : Object.values(contents);
}

const holds = (part: object, contents: Contents): boolean =>
  contents instanceof Properties
    ? isSame(itemsOf(new Properties(part)), itemsOf(contents))
    : isSame(part as Container, contents);

function fill(part: object, contents: Contents): void {
  if (!(contents instanceof Properties)) return reverse({ container: part as Container, contents });
  for (const key of Object.getOwnPropertyNames(part)) Reflect.deleteProperty(part, key);
  for (const [key, one] of contents.all) Reflect.defineProperty(part, key, one);
}

/** The objects in `value`, outer ones first, with what they hold now. Unlike a `Shadow`, it reads no proxy and allows cycles. */
export function partsOf(value: unknown, parts = new Map<object, Contents>()) {
  const queue = [value as object];
  for (const part of queue) {
    const contents = parts.size < PARTS_MAX && !parts.has(part) && contentsOf(part);
    if (!contents) continue;
    parts.set(part, contents);
    for (const item of itemsOf(contents)) if (item && typeof item === 'object') queue.push(item);
  }
  return parts;
}

/** Undefined if the field's getter throws. The machine may never read it in this state. */
export function fieldOf(owner: object, key: string): unknown {
  try {
    return Reflect.get(owner, key);
  } catch {
    return undefined;
  }
}

export const entriesOf = (owner: object): [string, unknown][] =>
  Object.keys(owner).map((key) => [key, fieldOf(owner, key)]);

function mapped(part: Container, replace: (item: unknown) => unknown): Container {
  if (Array.isArray(part)) return part.map((item) => replace(item));
  if (part instanceof Set) return new Set(part.values().map((item) => replace(item)));
  const entries = part instanceof Map ? [...part] : entriesOf(part);
  const replaced = entries.map(([key, item]) => [key, replace(item)] as const);
  return part instanceof Map ? new Map(replaced) : Object.fromEntries(replaced);
}

/** Replaces the values inside plain objects and collections. A part in which nothing changes is not copied. */
export function mapLeaves(
  value: unknown,
  replace: (leaf: unknown) => unknown,
  seen = new Map<object, object>(),
): unknown {
  if (!isContainer(value)) return replace(value);
  if (seen.has(value) || seen.size >= PARTS_MAX) return seen.get(value) ?? value;

  seen.set(value, value);
  let isChanged = false;
  const copy = mapped(value, (item) => {
    const replaced = mapLeaves(item, replace, seen);
    isChanged ||= !Object.is(replaced, item);
    return replaced;
  });
  if (isChanged) seen.set(value, copy);
  return seen.get(value);
}

/** With `changed`, it copies only those parts and what holds them, so a constant keeps its identity. */
export function copyOf(whole: unknown, changed?: Iterable<object>): unknown {
  const parts = [...partsOf(whole)].toReversed();
  const stale = new Set<unknown>(changed ?? parts.map(([part]) => part));
  for (let size = 0; size < stale.size;) {
    ({ size } = stale);
    for (const [part, contents] of parts)
      if (itemsOf(contents).some((item) => stale.has(item))) stale.add(part);
  }

  const copied = parts.filter(([part]) => stale.has(part));
  const copies = new Map<unknown, object>(
    copied.map(([part, contents]) => [
      part,
      contents instanceof Properties ? Object.create(Object.getPrototypeOf(part)) : contents,
    ]),
  );
  const own = (part: unknown): unknown => copies.get(part) ?? part;
  for (const [part, contents] of copied) {
    const copy = own(part) as object;
    if (contents instanceof Properties) {
      for (const [, one] of contents.all) if ('value' in one) one.value = own(one.value);
      fill(copy, contents);
    } else if (contents instanceof Map)
      fill(copy, new Map(contents.entries().map(([key, item]) => [own(key), own(item)])));
    else if (!(contents instanceof Date)) fill(copy, mapped(contents, own));
  }
  return own(whole);
}
