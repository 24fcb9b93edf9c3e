/**
 * Keeps an object one object if an actor holds it in several places, as after `selected: items[0]`.
 * The record has a full copy in each place, so no reader depends on this. It also lists the places,
 * and a restore joins the copies that are still equal, which a migration or a repair may have changed.
 */
import { isTemporal } from '../../machines/kernel/temporal.ts';
import { hasActiveNodes } from '../xstate/internals.ts';
import { irregularityOf, unserialisable } from './plain-json.ts';
import { isEqual } from './releases/equal-data.ts';
import { RECORD_KEYS_MAX, isPlainObject } from './verbatim.ts';

type Key = string | number;
type Fields = Record<Key, unknown>;

/** The name of a holder, and the keys from there. In a `Map`, keys and values count alternately. */
export type Place = readonly [holder: string, ...keys: Key[]];

/** A snapshot or an event, with the fields that hold the actor's data. */
export interface Holder {
  readonly name: string;
  readonly fields: object;
  readonly keys: readonly string[];
}

/** The serializer refuses anything deeper. */
const DEPTH_MAX = 200;
/** Up to this many objects are looked up in a list one by one, which is faster than building a set. */
const LOOKUPS_MAX = 16;

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

/** Refs and snapshots are restored in their own ways. */
function isData(value: unknown): value is object {
  if (!isObject(value)) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype) return !hasActiveNodes(value);
  if (prototype === null || Array.isArray(value) || value instanceof Date) return true;
  return (
    value instanceof Map || value instanceof Set || value instanceof Error || isTemporal(value)
  );
}

/** Returns an array or a plain object with the value's contents. */
function contentsOf(value: object): object {
  if (Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype) return value;
  if (value instanceof Set) return [...value];
  if (value instanceof Map) return [...value].flat();
  return value instanceof Error ? [] : value;
}

const isFrozenData = (value: unknown): boolean => isData(value) && Object.isFrozen(value);

/** The items in parts are frozen, and a step must not take longer for each of them. */
function withoutParts(items: readonly unknown[]): readonly unknown[] {
  const hasParts = items.length > RECORD_KEYS_MAX && items.slice(0, 2).some(isFrozenData);
  return hasParts ? items.slice(items.findLastIndex(isFrozenData) + 1) : items;
}

/** Adds the value and the objects within it to `list`, once for each place. Returns false in a cycle. */
function collect(value: object, list: object[], isInParts: boolean, depth = 0): boolean {
  if (depth > DEPTH_MAX) return false;
  // This is the hot path.
  if (!isInParts && isPlainObject(value)) {
    list.push(value);
    for (const key in value) {
      const field = value[key];
      if (isObject(field) && !collect(field, list, false, depth + 1)) return false;
    }
    return true;
  }
  if (!isData(value)) return true;

  list.push(value);
  const contents = contentsOf(value);
  const items: unknown[] = Array.isArray(contents) ? contents : Object.values(contents);
  for (const item of isInParts ? withoutParts(items) : items)
    if (isObject(item) && !collect(item, list, isInParts, depth + 1)) return false;
  return true;
}

/** Returns the objects that are new or have moved. Most steps change few, and keep the order of the rest. */
function changedIn(list: readonly object[], before: readonly object[]): object[] {
  const changed: object[] = [];
  let next = 0;
  for (const object of list) {
    const mayLookUp = before[next] !== object && changed.length < LOOKUPS_MAX;
    const at = mayLookUp ? before.indexOf(object, next) : next;
    if (at >= 0 && before[at] === object) next = at + 1;
    else changed.push(object);
  }
  return changed;
}

/** Returns the objects that are in the list twice. Only the suspects can be. */
function repeatedIn(list: readonly object[], suspects: readonly object[]): object[] {
  if (suspects.length < LOOKUPS_MAX)
    return suspects.filter((object) => list.includes(object, list.indexOf(object) + 1));
  const seen = new Set<object>();
  return list.filter((object) => seen.size === seen.add(object).size);
}

const NONE: readonly object[] = [];

/** Finds the shared objects of one actor, each time that it is serialized. */
export class SharedObjects {
  readonly #path: string;
  /** The objects of the last search, which are known to be plain, and those that it found twice. */
  #known = NONE;
  #repeated = NONE;

  constructor(path: string) {
    this.#path = path;
  }

  /** Returns the places of each shared object. Throws for an object that is not plain, such as one with a getter. */
  placesIn(holders: readonly Holder[], isInParts = false): Place[][] | undefined {
    const list: object[] = [];
    for (const { fields, keys } of holders)
      for (const key of keys) {
        const value = (fields as Fields)[key];
        if (isObject(value) && !collect(value, list, isInParts)) return undefined;
      }

    const changed = changedIn(list, this.#known);
    const known = changed.length < LOOKUPS_MAX ? undefined : new Set(this.#known);
    for (const object of changed) if (!known?.has(object)) this.#assertPlain(object, holders);

    const suspects =
      this.#repeated.length > 0 ? [...new Set([...changed, ...this.#repeated])] : changed;
    const repeated = repeatedIn(list, suspects);
    this.#known = list;
    this.#repeated = repeated.length > 0 ? repeated : NONE;

    // A frozen object may also be in a part.
    const wanted = isInParts ? [...repeated, ...list.filter(Object.isFrozen)] : repeated;
    if (wanted.length === 0) return undefined;
    const shared = placesOf(new Set(wanted), holders).filter(({ length }) => length > 1);
    return shared.length > 0 ? shared : undefined;
  }

  #assertPlain(object: object, holders: readonly Holder[]): void {
    const problem = object instanceof Error ? undefined : irregularityOf(object);
    if (problem === undefined) return;

    const [holder, ...keys] = placesOf(new Set([object]), holders)[0]?.[0] ?? [''];
    const steps = keys.map((key) => (typeof key === 'number' ? `[${key}]` : `.${key}`));
    throw unserialisable(this.#path, holder + steps.join(''), problem);
  }
}

/** Only the first place of an object is searched, because joining it also joins its contents. */
function placesOf(objects: ReadonlySet<object>, holders: readonly Holder[]): Place[][] {
  const places = new Map<object, Place[]>();
  const place: [string, ...Key[]] = [''];
  const visit = (value: unknown, key: Key): void => {
    if (!isData(value)) return;
    place.push(key);
    const earlier = objects.has(value) && (places.get(value) ?? []);
    if (earlier) places.set(value, earlier);

    if (!earlier || earlier.push([...place]) === 1) {
      const contents = contentsOf(value) as Fields;
      if (Array.isArray(contents)) contents.forEach(visit);
      else for (const name in contents) visit(contents[name], name);
    }
    place.pop();
  };

  for (const { name, fields, keys } of holders) {
    place[0] = name;
    for (const key of keys) visit((fields as Fields)[key], key);
  }
  return [...places.values()];
}

/** Reverses `placesIn`. A place that no longer exists, or has another value, stays as it is. */
export function joinShared(shared: readonly Place[][], holders: readonly Holder[]): void {
  const byName = new Map(holders.map(({ name, fields }) => [name, fields]));
  const opened = new Map<object, Fields>();
  const open = (value: object): Fields =>
    opened.get(value) ?? (opened.set(value, contentsOf(value) as Fields).get(value) as Fields);
  const fieldOf = (value: unknown, key: Key): unknown =>
    isObject(value) && Object.hasOwn(open(value), key) ? open(value)[key] : undefined;

  const changed = new Set<object>();
  for (const places of shared) {
    const slots = places.flatMap(([name, ...keys]) => {
      const key = keys.pop() as Key;
      const holder = keys.reduce<unknown>(fieldOf, byName.get(name)) as object;
      const value = fieldOf(holder, key);
      return isData(value) ? { holder, key, value } : [];
    });
    // The items of parts are frozen, so they keep their objects.
    const original = (slots.find(({ value }) => Object.isFrozen(value)) ?? slots[0])?.value;
    for (const { holder, key, value } of slots)
      if (
        value !== original &&
        isEqual(value, original) &&
        Reflect.set(open(holder), key, original)
      )
        changed.add(holder);
  }
  for (const holder of changed) refill(holder, open(holder) as unknown as unknown[]);
}

function refill(collection: object, items: readonly unknown[]): void {
  if (collection instanceof Set) {
    collection.clear();
    for (const item of items) collection.add(item);
  } else if (collection instanceof Map) {
    collection.clear();
    for (let at = 0; at < items.length; at += 2) collection.set(items[at], items[at + 1]);
  }
}
