/**
 * Keeps an object one object if an actor holds it in several places, as after `selected: items[0]`.
 * The record has a full copy in each place, so no reader depends on this. It also lists the places,
 * and a restore joins the copies that are still equal, which a migration or a repair may have changed.
 */
import { hasActiveNodes } from '../xstate/internals.ts';
import { irregularityOf, unserialisable } from './plain-json.ts';
import { isEqual } from './releases/equal-data.ts';
import { RECORD_KEYS_MAX } from './verbatim.ts';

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
/** Checking fewer objects again costs less than remembering them. */
const REMEMBERED_MIN = 8;

/** Refs and snapshots are restored in their own ways. */
function isData(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype) return !hasActiveNodes(value);
  if (prototype === null || Array.isArray(value) || value instanceof Date) return true;
  return value instanceof Map || value instanceof Set || value instanceof Error;
}

/** Returns an array or a plain object with the value's contents. */
function contentsOf(value: object): object {
  if (value instanceof Set) return [...value];
  if (value instanceof Map) return [...value].flat();
  return value instanceof Error ? [] : value;
}

const isFrozenData = (value: unknown): boolean => isData(value) && Object.isFrozen(value);

/** Calls `enter` for each object, and searches it if the result is true. `place` is reused. */
class Search {
  readonly place: [string, ...Key[]] = [''];
  readonly #enter: (value: object) => boolean;
  readonly #skipsParts: boolean;

  constructor(enter: (value: object) => boolean, skipsParts: boolean) {
    this.#enter = enter;
    this.#skipsParts = skipsParts;
  }

  run(holders: readonly Holder[]): void {
    for (const { name, fields, keys } of holders) {
      this.place[0] = name;
      for (const key of keys) this.#visit((fields as Fields)[key], key);
    }
  }

  #visit(value: unknown, key: Key): void {
    if (!isData(value) || this.place.length > DEPTH_MAX) return;
    this.place.push(key);
    if (this.#enter(value)) this.#visitContents(contentsOf(value) as Fields);
    this.place.pop();
  }

  #visitContents(contents: Fields): void {
    if (Array.isArray(contents)) {
      for (let at = this.#firstOutsideParts(contents); at < contents.length; at++)
        if (typeof contents[at] === 'object') this.#visit(contents[at], at);
    } else if (this.#skipsParts) {
      const keys = Object.keys(contents);
      const first = this.#firstOutsideParts(keys.map((key) => contents[key]));
      for (const key of keys.slice(first)) this.#visit(contents[key], key);
    } else
      for (const key in contents)
        if (typeof contents[key] === 'object') this.#visit(contents[key], key);
  }

  /** The items in parts are frozen, and a step must not take longer for each of them. */
  #firstOutsideParts(items: readonly unknown[]): number {
    const isLarge = this.#skipsParts && items.length > RECORD_KEYS_MAX;
    return isLarge && items.slice(0, 2).some(isFrozenData)
      ? items.findLastIndex(isFrozenData) + 1
      : 0;
  }
}

/** Finds the shared objects of one actor, each time that it is serialized. */
export class SharedObjects {
  readonly #path: string;
  /** The objects of the last search, which are known to be plain. */
  #checked: ReadonlySet<object> | undefined = undefined;

  constructor(path: string) {
    this.#path = path;
  }

  /** Returns the places of each shared object. Throws for an object that is not plain, such as one with a getter. */
  placesIn(holders: readonly Holder[], isInParts = false): Place[][] | undefined {
    const seen = new Set<object>();
    let suspects: Set<object> | undefined;
    const search: Search = new Search((value) => {
      const { size } = seen;
      const isFirst = seen.add(value).size > size;
      if (!isFirst || (isInParts && Object.isFrozen(value))) (suspects ??= new Set()).add(value);
      if (isFirst && !this.#checked?.has(value)) this.#assertPlain(value, search.place);
      return isFirst;
    }, isInParts);

    search.run(holders);
    this.#checked = seen.size >= REMEMBERED_MIN ? seen : undefined;
    return suspects && placesOf(suspects, holders);
  }

  #assertPlain(value: object, [holder, ...keys]: Place): void {
    const problem = value instanceof Error ? undefined : irregularityOf(value);
    if (problem === undefined) return;
    const steps = keys.map((key) => (typeof key === 'number' ? `[${key}]` : `.${key}`));
    throw unserialisable(this.#path, holder + steps.join(''), problem);
  }
}

function placesOf(objects: ReadonlySet<object>, holders: readonly Holder[]): Place[][] | undefined {
  const seen = new Set<object>();
  const places = new Map<object, Place[]>();
  const search: Search = new Search((value) => {
    if (objects.has(value)) {
      if (!places.has(value)) places.set(value, []);
      places.get(value)?.push([...search.place]);
    }
    return !seen.has(value) && Boolean(seen.add(value));
  }, false);

  search.run(holders);
  const shared = [...places.values()].filter(({ length }) => length > 1);
  return shared.length > 0 ? shared : undefined;
}

/** Reverses `placesIn`. A place that no longer exists, or has another value, stays as it is. */
export function joinShared(shared: readonly Place[][], holders: readonly Holder[]): void {
  const byName = new Map(holders.map(({ name, fields }) => [name, fields]));
  const opened = new Map<object, Fields>();
  const open = (value: object): Fields =>
    opened.get(value) ?? (opened.set(value, contentsOf(value) as Fields).get(value) as Fields);
  const fieldOf = (value: unknown, key: Key): unknown =>
    typeof value === 'object' && value !== null && Object.hasOwn(open(value), key)
      ? open(value)[key]
      : undefined;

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
