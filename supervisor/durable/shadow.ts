/** Remembers the contents of some plain data, to find and reverse what changes it in place. */
import { DEPTH_MAX, isContainer, shallowCopyOf, type Container } from '../xstate/own-context.ts';

/** A change in place. */
export interface Change {
  readonly container: Container;
  /** What the container held on the other side of the change. */
  contents: Container;
}

/** A search of the list is faster than building a set for this many look-ups. */
const SEARCHES_MAX = 16;

type Fields = Record<string, unknown>;

export class Shadow {
  /** The number of values that it holds. */
  size = 0;
  firstSize = 0;
  readonly #containers: Container[] = [];
  readonly #contents: Container[] = [];
  readonly #skipsFrozen: boolean;
  #index: Set<object> | undefined = undefined;
  #searches = 0;
  #last: unknown = undefined;

  /** The items that `resume.parts` has frozen need no shadow. */
  constructor(skipsFrozen: boolean) {
    this.#skipsFrozen = skipsFrozen;
  }

  /** Costs little for the parts that `data` shares with what was added last. */
  add(data: unknown): void {
    const last = this.#last;
    if (data === last) return;
    this.#last = data;
    try {
      this.#add(data, last, this.#containers.length === 0, 0);
    } catch {
      // The data has a cycle or a getter that throws, so storing it fails too.
    }
    this.firstSize ||= this.size;
  }

  #add(data: unknown, known: unknown, isFirst: boolean, depth: number): void {
    if (this.#isSkipped(data) || !isContainer(data) || (!isFirst && this.has(data))) return;
    if (depth > DEPTH_MAX) throw new RangeError('The data is nested too deeply.');
    const contents = shallowCopyOf(data);
    this.#containers.push(data);
    this.#contents.push(contents);
    this.#index?.add(data);

    if (Array.isArray(contents)) {
      const items: unknown[] = Array.isArray(known) ? known : [];
      this.size += contents.length;
      for (let at = 0; at < contents.length; at++) {
        const item = contents[at];
        if (item !== items[at] && typeof item === 'object')
          this.#add(item, items[at], isFirst, depth + 1);
      }
    } else if (contents instanceof Map || contents instanceof Set) {
      this.size += contents.size;
      for (const item of itemsOf(contents)) this.#add(item, undefined, isFirst, depth + 1);
    } else
      for (const key in contents) {
        const field = (contents as Fields)[key];
        const old = typeof field === 'object' ? (known as Fields | undefined)?.[key] : field;
        this.size++;
        if (field !== old) this.#add(field, old, isFirst, depth + 1);
      }
  }

  #isSkipped(data: unknown): boolean {
    return this.#skipsFrozen && isDeeplyFrozen(data, 0);
  }

  has(container: object): boolean {
    if (this.#isSkipped(container)) return true;
    if (this.#searches++ === SEARCHES_MAX) this.#index = new Set(this.#containers);
    return this.#index?.has(container) ?? this.#containers.includes(container as Container);
  }

  /** Returns undefined if nothing has changed. */
  changes(): Change[] | undefined {
    let changes: Map<Container, Change> | undefined;
    for (let at = 0; at < this.#containers.length; at++) {
      const container = this.#containers[at] as Container;
      const contents = this.#contents[at] as Container;
      // Data that is reachable in two ways has two entries.
      if (!isSame(container, contents))
        (changes ??= new Map()).set(container, { container, contents });
    }
    return changes && [...changes.values()];
  }
}

/** The parts compare their maps, sets and dates themselves. */
function isDeeplyFrozen(data: unknown, depth: number): boolean {
  if (!Object.isFrozen(data))
    return data instanceof Date || data instanceof Map || data instanceof Set ? depth > 0 : false;
  for (const key in data as Fields) {
    const field = (data as Fields)[key];
    if (typeof field === 'object' && (depth > DEPTH_MAX || !isDeeplyFrozen(field, depth + 1)))
      return false;
  }
  return true;
}

const itemsOf = (collection: Map<unknown, unknown> | Set<unknown>): unknown[] =>
  collection instanceof Map ? [...collection.keys(), ...collection.values()] : [...collection];

export function isSame(container: Container, contents: Container): boolean {
  if (Array.isArray(container)) return hasSameItems(container, contents as unknown[]);
  if (container instanceof Date)
    return Object.is(container.getTime(), (contents as Date).getTime());
  if (container instanceof Map || container instanceof Set)
    return hasSameItems(itemsOf(container), itemsOf(contents as Set<unknown>));

  let extraKeys = 0;
  for (const key in container) {
    const field = container[key];
    if (!Object.is(field, (contents as Fields)[key])) return false;
    if (field === undefined && !(key in contents)) return false;
    extraKeys--;
  }
  for (const _ in contents as Fields) extraKeys++;
  return extraKeys === 0;
}

function hasSameItems(items: readonly unknown[], others: readonly unknown[]): boolean {
  if (items.length !== others.length) return false;
  for (let at = 0; at < items.length; at++)
    if (items[at] !== others[at] && !Object.is(items[at], others[at])) return false;
  return true;
}

/** Takes a change back. A second call makes it again. */
export function reverse(change: Change): void {
  const { container, contents } = change;
  change.contents = shallowCopyOf(container);
  // `Reflect` tolerates a container that was frozen after the change.
  if (Array.isArray(container)) {
    const items = contents as unknown[];
    Reflect.set(container, 'length', items.length);
    items.forEach((item, at) => container[at] === item || Reflect.set(container, at, item));
  } else if (container instanceof Date) container.setTime((contents as Date).getTime());
  else if (container instanceof Map) {
    container.clear();
    for (const [key, item] of contents as Map<unknown, unknown>) container.set(key, item);
  } else if (container instanceof Set) {
    container.clear();
    for (const item of contents as Set<unknown>) container.add(item);
  } else {
    for (const key in container) Reflect.deleteProperty(container, key);
    for (const [key, field] of Object.entries(Object.getOwnPropertyDescriptors(contents)))
      Reflect.defineProperty(container, key, field);
  }
}
