/**
 * Cuts the large values of an actor into parts. It recognizes an unchanged part by the identity of
 * its items, and freezes them, because a change in place would not be stored.
 */
import { isTemporal } from '../../machines/kernel/temporal.ts';
import {
  NO_PARTS,
  RUN_KEY,
  asHead,
  inFormatOne,
  joinRuns,
  type Part,
  type RunType,
  type Split,
} from './parts.ts';
import { MARK_PREFIX } from './placeholders.ts';
import { fromPlainJson, toPlainJson } from './plain-json.ts';
import { RECORD_KEYS_MAX, Verbatim, isPlainObject, isReservedKey } from './verbatim.ts';

/** Consecutive items become a part at about this size. Smaller values stay in the head. */
const PART_CHARS = 4096;
/** Items that add up to less than this are not worth a row. */
const PART_CHARS_MIN = 256;
/** A larger item is split itself. */
const ITEM_CHARS_MAX = 32 * 1024;
/** The slices of a string are looked up by this many characters. */
const SLICE_KEY_CHARS = 32;
/** Anything deeper may be a cycle. */
const DEPTH_MAX = 100;

/** The contents of an array, `Set`, `Map` or object. Only the last two have keys. */
interface Contents {
  readonly keys: readonly unknown[] | undefined;
  readonly values: readonly unknown[];
}

type Entry = readonly [key: unknown, value: unknown];

interface Container extends Contents {
  readonly type: RunType;
  create(entries: readonly Entry[]): unknown;
}

interface KnownPart extends Part, Contents {
  readonly type: RunType;
  /** Whether it is too short to stay as it is if it gets a new neighbour. */
  readonly isOpen: boolean;
  /** The values that can still change in place, such as dates, and the result of `traverse` for them. */
  readonly mutable: readonly unknown[];
  readonly trace: readonly unknown[];
}

const valuesOf = (entries: readonly Entry[]): unknown[] => entries.map(([, value]) => value);

function containerOf(value: unknown): Container | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Array.prototype)
    return { type: 'items', keys: undefined, values: value as unknown[], create: valuesOf };
  if (prototype === Set.prototype) {
    const values = [...(value as Set<unknown>)];
    return { type: 'items', keys: undefined, values, create: (all) => new Set(valuesOf(all)) };
  }
  if (prototype === Map.prototype) {
    const map = value as Map<unknown, unknown>;
    const keys = [...map.keys()];
    const values = [...map.values()];
    return { type: 'entries', keys, values, create: (all) => new Map(all) };
  }
  if (!isPlainObject(value)) return undefined;
  const keys = Object.keys(value);
  const values = keys.map((key) => value[key]);
  return { type: 'fields', keys, values, create: Object.fromEntries };
}

/** Returns the dates, maps and sets in the value, which freezing does not protect. */
function freeze(value: unknown, mutable: object[] = []): object[] {
  if (value instanceof Date || value instanceof Map || value instanceof Set) mutable.push(value);
  else if (typeof value === 'object' && value !== null)
    for (const inner of Object.values(Object.freeze(value))) freeze(inner, mutable);
  return mutable;
}

/** Visits everything that a change in place could alter. */
function traverse(value: unknown, visit: (detail: unknown) => void): void {
  visit(value);
  if (typeof value !== 'object' || value === null) return;
  if (value instanceof Date) visit(value.getTime());
  else if (Array.isArray(value) || value instanceof Set)
    for (const item of value) traverse(item, visit);
  else if (value instanceof Map)
    for (const entry of value) for (const side of entry) traverse(side, visit);
  else
    for (const key in value) {
      visit(key);
      traverse((value as Record<string, unknown>)[key], visit);
    }
  visit(traverse);
}

function isUnchanged({ mutable, trace }: KnownPart): boolean {
  let at = 0;
  let isSame = true;
  if (mutable.length > 0)
    traverse(mutable, (detail) => (isSame &&= Object.is(detail, trace[at++])));
  return isSame;
}

/** Cuts where the text has its highest hash, so that the cuts after an insertion stay where they were. */
function sliceEnd(text: string, from: number): number {
  const last = from + 1.5 * PART_CHARS;
  if (last >= text.length) return text.length;

  let end = last;
  let hash = 0;
  let highest = -Infinity;
  for (let at = from; at < last; at++) {
    // The shift leaves only the last 32 characters in the hash.
    hash = ((hash << 1) + Math.imul(text.charCodeAt(at), 0x9e3779b1)) | 0;
    if (hash <= highest || at < from + PART_CHARS / 2) continue;
    highest = hash;
    end = at;
  }
  return end;
}

function runOf(type: RunType, ids: readonly string[]): Verbatim {
  const json = JSON as JSON & { rawJSON(text: string): unknown };
  return new Verbatim(json.rawJSON(`"\\/${type} ${ids.join(' ')}"`));
}

/** Remembers the parts of one actor's last record. */
export class Splitter {
  readonly #idOf: (text: string) => string;
  readonly #freezes: boolean;
  /** Stays the same object while the parts are unchanged. */
  #parts = NO_PARTS;
  /** By their first key or item. */
  #known = new Map<unknown, KnownPart[]>();
  #last: readonly KnownPart[] = [];
  #used: KnownPart[] = [];
  /** Cleared by `#charsOf` if a value cannot be in a part. */
  #fits = true;

  /** Without `freezes`, each step compares all items with their earlier contents. */
  constructor(idOf: (text: string) => string, freezes: boolean) {
    this.#freezes = freezes;
    this.#idOf = idOf;
  }

  /** `serialize` must pass each context and input through its argument. */
  split(serialize: (prepare: (value: unknown) => unknown) => string): [string, Split?] {
    const used: KnownPart[] = (this.#used = []);
    const text = serialize((value) => this.#prepare(value, 0));

    if (used.length !== this.#last.length || used.some((part, at) => part !== this.#last[at])) {
      this.#last = used;
      this.#known = Map.groupBy(new Set(used), ({ type, keys, values }) =>
        type === 'text' ? (values[0] as string).slice(0, SLICE_KEY_CHARS) : (keys ?? values)[0],
      );
      this.#parts = new Map(used.map((part) => [part.id, part]));
    }
    if (used.length === 0) return [text];

    const parts = this.#parts;
    const whole = joinRuns(text, (id) => (parts.get(id) as Part).text);
    return [whole, { head: asHead(text, whole.length), parts }];
  }

  /** Returns a copy with runs in the place of parts, or the value itself if it has none. */
  #prepare(value: unknown, depth: number): unknown {
    if (this.#charsOf(value, PART_CHARS) <= PART_CHARS) return value;
    if (typeof value === 'string') return this.#prepareText(value);
    if (depth > DEPTH_MAX) throw new RangeError('The value is nested too deeply.');

    const container = containerOf(value);
    if (!container) return value;
    const { type, keys, values } = container;
    if (type !== 'fields') return this.#prepareList(container, depth);
    if (keys?.some((key) => (key as string).includes(MARK_PREFIX))) return value;
    if (values.length > RECORD_KEYS_MAX) return this.#prepareList(container, depth);
    return container.create(
      values.map((field, at) => [keys?.[at], this.#prepare(field, depth + 1)]),
    );
  }

  #prepareText(text: string): Verbatim {
    const ids: string[] = [];
    for (let at = 0; at < text.length;) {
      let part = this.#known.get(text.slice(at, at + SLICE_KEY_CHARS))?.find((candidate) => {
        const slice = candidate.type === 'text' && (candidate.values[0] as string);
        return slice && slice === text.slice(at, candidate.isOpen ? undefined : at + slice.length);
      });
      if (!part) {
        const end = sliceEnd(text, at);
        const json = JSON.stringify(text.slice(at, end));
        // A slice would keep this version of the whole string in memory.
        const contents = { keys: undefined, values: [JSON.parse(json)] };
        part = this.#partOf(json.slice(1, -1), 'text', contents, end === text.length);
      }
      at += (part.values[0] as string).length;
      this.#used.push(part);
      ids.push(part.id);
    }
    return runOf('text', ids);
  }

  #prepareList(container: Container, depth: number): unknown {
    const { type, keys, values } = container;
    const entries: Entry[] = [];
    const ids: string[] = [];
    /** The items from `from` on, with about `chars` characters, are in no part yet. */
    let from = 0;
    let chars = 0;

    const endRun = (): void => {
      if (ids.length === 0) return;
      const run = runOf(type, ids.splice(0));
      entries.push(type === 'entries' ? [run, 0] : [RUN_KEY + entries.length, run]);
    };
    const add = (part: KnownPart): void => {
      this.#used.push(part);
      ids.push(part.id);
    };
    const flush = (to: number): void => {
      const isOpen = chars < (to === values.length ? PART_CHARS : PART_CHARS / 2);
      const part =
        chars >= PART_CHARS_MIN &&
        (this.#find(container, from, to - from) ?? this.#create(container, from, to, isOpen));
      if (part) add(part);
      else if (from < to) {
        endRun();
        for (let at = from; at < to; at++) entries.push([keys?.[at], values[at]]);
      }
      from = to;
      chars = 0;
    };

    for (let at = 0; at < values.length;) {
      const unchanged = this.#find(container, at);
      if (unchanged) {
        if (from < at) flush(at);
        add(unchanged);
        at += unchanged.values.length;
        from = at;
        continue;
      }

      const key = keys?.[at];
      const item = values[at];
      this.#fits = typeof key !== 'object' && !(type === 'fields' && isReservedKey(key as string));
      const size = this.#charsOf(item, ITEM_CHARS_MAX) + (keys ? this.#charsOf(key, 0) : 0);
      if (this.#fits && size <= ITEM_CHARS_MAX) {
        chars += size;
        at++;
        if (chars >= PART_CHARS) flush(at);
      } else {
        flush(at);
        endRun();
        entries.push([key, this.#prepare(item, depth + 1)]);
        from = ++at;
      }
    }
    flush(values.length);
    endRun();
    return container.create(entries);
  }

  /** Finds a part with the items from `at` on: exactly `length` of them, or else one that is not open. */
  #find({ type, keys, values }: Container, at: number, length?: number): KnownPart | undefined {
    return this.#known.get((keys ?? values)[at])?.find((part) => {
      const count = part.values.length;
      if (part.type !== type || at + count > values.length) return false;
      if (length === undefined ? part.isOpen : count !== length) return false;
      for (let n = 0; n < count; n++)
        if (!Object.is(part.values[n], values[at + n]) || part.keys?.[n] !== keys?.[at + n])
          return false;
      return isUnchanged(part);
    });
  }

  /** Throws if an item cannot be serialized. */
  #create(container: Container, from: number, to: number, isOpen: boolean): KnownPart {
    const { type } = container;
    const keys = container.keys?.slice(from, to);
    const values = container.values.slice(from, to);
    const entries = keys?.map((key, at) => [key, values[at]]);
    const context = type === 'fields' ? Object.fromEntries(entries ?? []) : (entries ?? values);
    const text = toPlainJson('', { context }).slice('{"context":['.length, -']}'.length);
    return this.#partOf(text, type, { keys, values }, isOpen);
  }

  #partOf(text: string, type: RunType, { keys, values }: Contents, isOpen: boolean): KnownPart {
    const mutable = this.#freezes ? values.flatMap((value) => freeze(value)) : values;
    const trace: unknown[] = [];
    traverse(mutable, (detail) => trace.push(detail));
    return { id: this.#idOf(text), text, type, keys, values, isOpen, mutable, trace };
  }

  /** Estimates the length of the JSON, and stops above `max`. */
  #charsOf(value: unknown, max: number, depth = 0): number {
    if (typeof value === 'string') return value.length + 3;
    if (typeof value !== 'object' || value === null) return 6;
    const prototype: unknown = Object.getPrototypeOf(value);
    if (prototype === Date.prototype) return 50;

    let chars = 3;
    if (depth > DEPTH_MAX) return Infinity;
    if (prototype === Array.prototype) {
      const items = value as unknown[];
      for (let at = 0; at < items.length && chars <= max; at++)
        chars += this.#charsOf(items[at], max - chars, depth + 1);
    } else if (isPlainObject(value)) {
      for (const key in value) {
        if (isReservedKey(key)) this.#fits = false;
        chars += key.length + 3 + this.#charsOf(value[key], max - chars, depth + 1);
        if (chars > max) break;
      }
    } else if (prototype === Map.prototype || prototype === Set.prototype) {
      for (const item of value as Set<unknown>)
        if ((chars += this.#charsOf(item, max - chars, depth + 1)) > max) break;
    } else if (isTemporal(value)) return 70;
    else this.#fits = false;
    return chars;
  }
}

/** The frozen contents of the parts that have been read, which all snapshots share. */
const read = new WeakMap<Part, Partial<Record<RunType, Contents>>>();

function contentsOf(part: Part, type: RunType): Contents {
  const cached = read.get(part) ?? {};
  if (cached[type]) return cached[type];

  const { text } = part;
  const forms = {
    items: `[${text}]`,
    entries: `[${text}]`,
    fields: `{${text}}`,
    text: `["${text}"]`,
  };
  const parsed = fromPlainJson(forms[type]);
  freeze(parsed);
  const contents = containerOf(
    type === 'entries' ? new Map(parsed as Entry[]) : parsed,
  ) as Contents;
  read.set(part, { ...cached, [type]: contents });
  return contents;
}

/**
 * Reads a record without parsing its known parts again. Returns a record of format 1 to restore, and
 * a function that puts the parts into the restored values.
 */
export function readHead({ head, parts }: Split): [string, (value: unknown) => unknown] {
  let mark = RUN_KEY;
  for (let count = 0; head.includes(`${mark}/`); count++) mark = RUN_KEY + count;

  const runIn = (value: unknown): Contents[] | undefined => {
    if (typeof value !== 'string' || !value.startsWith(`${mark}/`)) return undefined;
    const [type, ...ids] = value.slice(mark.length + 1).split(' ');
    return ids.map((id) => contentsOf(parts.get(id) as Part, type as RunType));
  };
  const isText = (value: unknown): boolean =>
    typeof value === 'string' && value.startsWith(`${mark}/text `);

  const expand = (value: unknown): unknown => {
    if (isText(value))
      return runIn(value)?.reduce((text, { values }) => text + String(values[0]), '');
    const container = containerOf(value);
    if (!container) return value;

    const entries: Entry[] = [];
    container.values.forEach((item, at) => {
      const key = container.keys?.[at];
      const run = container.type === 'entries' ? runIn(key) : !isText(item) && runIn(item);
      if (!run) entries.push([key, expand(item)]);
      for (const { keys, values } of run || [])
        for (let n = 0; n < values.length; n++) entries.push([keys?.[n], values[n]]);
    });
    return container.create(entries);
  };
  return [inFormatOne(head).replaceAll('"\\/', () => `"${mark}/`), expand];
}
