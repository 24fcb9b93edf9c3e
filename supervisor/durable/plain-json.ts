import { journalError } from './errors.ts';
import { MARK_PREFIX, PATH_MARK, XSTATE_MARK, escaped, unescaped } from './placeholders.ts';

/** Deeper nesting is treated as a cycle, before it can overflow the stack. */
const DEPTH_MAX = 200;
/** How deep to search an event for refs. It also stops the search in a cycle. */
const REF_DEPTH_MAX = 6;
/**
 * Values that JSON cannot represent become objects with this field: `{ "$type": "Date", "value": …
 * }`.
 */
const MARK = '$type';

const ERROR_KINDS = [TypeError, RangeError, SyntaxError, ReferenceError, URIError, EvalError];
/** Longer chains of error causes are truncated. */
const CAUSES_MAX = 8;

/**
 * A value that JSON would lose. Its path is built while the recursion unwinds, so valid data pays
 * nothing.
 */
interface Fault {
  readonly found: string;
  at: string;
}

/** The state of one validation pass. */
interface Scan {
  /** The IDs of the actors that a snapshot may refer to. Undefined if XState does not read the value. */
  readonly actorIds: ReadonlySet<string> | undefined;
  /** Whether any part of the value needs a `$type` mark. */
  hasMarks: boolean;
}

/**
 * Serializes `value` so that `fromPlainJson` can restore it, including `Date`, `Map`, `Set`,
 * `bigint` and the parts of an `Error` that `writtenError` keeps. For anything else, throws
 * MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE with the location and kind of the value. `undefined` is
 * preserved in a context and omitted elsewhere, where that makes no difference.
 */
export function toPlainJson(owner: string, value: unknown, actorIds?: ReadonlySet<string>): string {
  const scan: Scan = { actorIds, hasMarks: false };
  const fault = faultOf(value, 0, scan);
  if (fault) throw unserialisable(owner, fault.at, fault.found);
  return JSON.stringify(scan.hasMarks ? marked(value) : value);
}

/** Like `toPlainJson` for a value without actor refs, but returns undefined instead of throwing. */
export function plainJsonOf(value: unknown): string | undefined {
  const scan: Scan = { actorIds: undefined, hasMarks: false };
  return faultOf(value, 0, scan)
    ? undefined
    : JSON.stringify(scan.hasMarks ? marked(value) : value);
}

/** The same string in JSON. A reader, old or new, that searches the text for placeholders skips it. */
const HIDDEN_PREFIX = String.raw`mesh\u0024\u0024`;

/**
 * Like `toPlainJson`, for an event that may hold refs such as `self`. `pathOf` returns a ref's
 * path, or undefined.
 */
export function eventJsonOf(
  owner: string,
  event: object,
  pathOf: (value: object) => string | undefined,
): string {
  const text = plainJsonOf(event);
  if (text === undefined) return toPlainJson(owner, refsToPaths(escaped(event, 'event'), pathOf));
  return text.includes(MARK_PREFIX) ? text.replaceAll(MARK_PREFIX, HIDDEN_PREFIX) : text;
}

/** Copies an event, with a placeholder for each ref that has a path. */
export const refsToPaths = <Event>(
  event: Event,
  pathOf: (value: object) => string | undefined,
): Event =>
  replaced(event, (value) => {
    const path = pathOf(value);
    return path === undefined ? undefined : { [PATH_MARK]: path };
  }) as Event;

/** Reverses `refsToPaths`. */
export const pathsToRefs = <Event>(event: Event, refAt: (path: string) => unknown): Event =>
  replaced(event, (value) =>
    PATH_MARK in value && Object.keys(value).length === 1
      ? refAt(String(value[PATH_MARK]))
      : undefined,
  ) as Event;

/**
 * Reverses `eventJsonOf`, resolving each path with `refAt`. Throws a SyntaxError for invalid text.
 */
export function fromEventJson(text: string, refAt: (path: string) => unknown): unknown {
  const event = fromPlainJson(text);
  return text.includes(MARK_PREFIX) ? unescaped(pathsToRefs(event, refAt)) : event;
}

/**
 * Copies arrays and plain objects, substituting each object for which `replace` returns a value.
 */
function replaced(value: unknown, replace: (value: object) => unknown, depth = 0): unknown {
  if (typeof value !== 'object' || value === null) return value;
  const result = replace(value);
  if (result !== undefined || depth === REF_DEPTH_MAX) return result ?? value;
  if (Array.isArray(value)) return value.map((one) => replaced(one, replace, depth + 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, one]) => [key, replaced(one, replace, depth + 1)]),
  );
}

/** Reverses `toPlainJson`. Throws a SyntaxError for invalid text. */
export function fromPlainJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  return text.includes(`"${MARK}"`) ? unmarked(value) : value;
}

function faultOf(value: unknown, depth: number, scan: Scan): Fault | undefined {
  if (isAtom(value)) return undefined;
  if (typeof value === 'bigint') {
    scan.hasMarks = true;
    return undefined;
  }
  if (typeof value !== 'object' || value === null) return { at: '', found: kindOf(value) };
  if (depth > DEPTH_MAX) return { at: '', found: 'part of a cycle, or nested too deeply' };
  if (Array.isArray(value)) return faultInArray(value, depth, scan);
  if (value instanceof Error) {
    scan.hasMarks = true;
    return undefined;
  }
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null)
    return faultInObject(value as Readonly<Record<string, unknown>>, depth, scan);
  if (!MARKED.includes(prototype)) return { at: '', found: kindOf(value) };
  scan.hasMarks = true;
  return value instanceof Date
    ? undefined
    : faultInArray([...(value as Set<unknown>)], depth, scan);
}

/** Subclasses are not supported. */
const MARKED: readonly unknown[] = [Date.prototype, Map.prototype, Set.prototype];

function faultInObject(
  object: Readonly<Record<string, unknown>>,
  depth: number,
  scan: Scan,
): Fault | undefined {
  if (XSTATE_MARK in object && scan.actorIds?.has(String(object['id'])) === false)
    return { at: '', found: 'an actor outside its tree' };
  if (MARK in object || hasUndefined(object['context'])) scan.hasMarks = true;
  for (const key in object) {
    const inner = object[key];
    if (isAtom(inner) || inner === undefined) continue;
    const fault = faultOf(inner, depth + 1, scan);
    if (!fault) continue;
    fault.at = fault.at.startsWith('[') || fault.at === '' ? key + fault.at : `${key}.${fault.at}`;
    return fault;
  }
  return undefined;
}

function faultInArray(array: readonly unknown[], depth: number, scan: Scan): Fault | undefined {
  for (let index = 0; index < array.length; index++) {
    const fault = faultOf(array[index], depth + 1, scan);
    if (!fault) continue;
    const rest = fault.at.startsWith('[') || fault.at === '' ? fault.at : `.${fault.at}`;
    fault.at = `[${index}]${rest}`;
    return fault;
  }
  return undefined;
}

/** A field that is explicitly undefined must not get a later release's default. */
function hasUndefined(context: unknown): boolean {
  if (typeof context !== 'object' || context === null) return false;
  for (const key in context)
    if ((context as Readonly<Record<string, unknown>>)[key] === undefined) return true;
  return false;
}

const mark = (type: string, value?: unknown): object => ({ [MARK]: type, value });

function marked(value: unknown, isContext = false): unknown {
  if (typeof value === 'bigint') return mark('bigint', String(value));
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map((one) => marked(one));
  if (value instanceof Date) return mark('Date', value.toJSON());
  if (value instanceof Map) return mark('Map', marked([...value]));
  if (value instanceof Set) return mark('Set', marked([...value]));
  if (value instanceof Error) return mark('Error', writtenError(value));
  const copy = Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      key,
      inner === undefined && isContext ? mark('undefined') : marked(inner, key === 'context'),
    ]),
  );
  return MARK in value ? mark('Object', copy) : copy;
}

type Entries = readonly (readonly [unknown, unknown])[];

function unmarked(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(unmarked);
  const object = value as Readonly<Record<string, unknown>>;
  const inner = object['value'];
  switch (object[MARK]) {
    case undefined:
      return unmarkedFields(object);
    case 'Object':
      return unmarkedFields(inner as typeof object);
    case 'undefined':
      return undefined;
    case 'bigint':
      return BigInt(inner as string);
    case 'Date':
      return new Date((inner as string | null) ?? Number.NaN);
    case 'Map':
      return new Map(unmarked(inner) as Entries);
    case 'Set':
      return new Set(unmarked(inner) as readonly unknown[]);
    case 'Error':
      return readError(inner as WrittenError);
    default:
      throw new SyntaxError(`Unknown ${MARK} ${String(object[MARK])}`);
  }
}

const unmarkedFields = (object: Readonly<Record<string, unknown>>): object =>
  Object.fromEntries(Object.entries(object).map(([key, inner]) => [key, unmarked(inner)]));

interface WrittenError {
  readonly name: string;
  readonly message: string;
  readonly cause?: WrittenError;
}

/**
 * Machines often store the error from `onError`. This keeps its name, message, stack, causes and
 * fields such as `code`.
 */
function writtenError(error: Error, depth = 0): WrittenError {
  const { name, message, stack, cause } = error;
  const fields = Object.entries(error).filter(([, field]) => isAtom(field));
  const written = { ...Object.fromEntries(fields), name, message, stack };
  if (!(cause instanceof Error) || depth === CAUSES_MAX) return written;
  return { ...written, cause: writtenError(cause, depth + 1) };
}

/** As with structured cloning, an instance of a custom class becomes an `Error` with that name. */
function readError({ cause, ...fields }: WrittenError): Error {
  const Kind = ERROR_KINDS.find(({ name }) => name === fields.name) ?? Error;
  const error = new Kind(fields.message, cause && { cause: readError(cause) });
  return Object.assign(error, fields);
}

const isAtom = (value: unknown): boolean =>
  typeof value === 'string' ||
  typeof value === 'boolean' ||
  value === null ||
  (typeof value === 'number' && Number.isFinite(value));

function kindOf(value: unknown): string {
  if (value === undefined) return 'undefined in an array';
  if (typeof value === 'object' && value !== null)
    return `an instance of ${value.constructor?.name || 'an unnamed class'}`;
  return typeof value === 'number' ? String(value) : `a ${typeof value}`;
}

/** The error for a value that cannot be serialized, with its location. */
export const unserialisable = (
  owner: string,
  at: string,
  found: string,
  options: { readonly cause?: unknown; readonly hint?: string } = {},
): Error =>
  journalError(
    'MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE',
    `The snapshot of ${owner} cannot be written: ${at === '' ? 'it' : at} is ${found}.`,
    { ...options, details: { path: owner, at, found } },
  );
