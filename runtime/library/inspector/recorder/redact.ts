/** Prepares contexts and events for display by redacting secrets and limiting depth and length. */
import {
  SECRET_NAME,
  isHarmless,
  isSecretEvent,
  redactField,
} from '../../../../machines/kernel/secret-fields.ts';
import {
  SECRET,
  withoutCredentials,
  withoutPasswords,
} from '../../../../machines/kernel/secrets.ts';
import { temporalTypeOf } from '../../../../machines/kernel/temporal.ts';
import { hasActiveNodes } from '../../../../supervisor/xstate/internals.ts';
import type { Json } from '../ui/wire.types.ts';

/** Additional patterns for environment variable names, such as `STRIPE_KEY` and `SENTRY_DSN`. */
const SECRET_VARIABLE = /key|auth|dsn|webhook|signature|salt/i;
/** JSON text, an Authorization header or a JSON Web Token. */
const CARRIES_CREDENTIALS = /^(?:[{[]|Bearer |Basic |eyJ)/;
const DEPTH_MAX = 6;
/** A long collection keeps this many entries at each end. `collectionOf` reads the marker between them. */
const OLDEST_MAX = 50;
const NEWEST_MAX = 20;
const TEXT_MAX = 500;
/** The character budget for a whole context. */
const BUDGET = 16_384;
/** What a large field leaves for each later field, in the top two levels. */
const FIELD_RESERVE = 200;

/** Returns whether an environment variable with this name may hold a secret. */
export const isSecretName = (name: string): boolean =>
  SECRET_NAME.test(name) || SECRET_VARIABLE.test(name);

/** A value that an app has redacted. A second pass would miscount the gaps in its lists. */
export class Redacted {
  readonly json: Json;

  constructor(json: Json) {
    this.json = json;
  }
}

/**
 * Converts any value to redacted JSON of roughly `characters` at most. Functions and other non-data
 * are replaced with their type.
 */
export function shown(value: unknown, characters = BUDGET): Json {
  if (value instanceof Redacted) return value.json;
  try {
    return show(value, 0, { left: characters });
  } catch {
    // A getter or proxy threw, which must not break the inspector for the whole tree.
    return '(unreadable)';
  }
}

/** The whole result of an actor with a name such as `fetchToken` is a secret. */
export const shownOutput = (name: string, output: unknown, characters = BUDGET): Json =>
  output instanceof Redacted || !isHiddenField(name, output) ? shown(output, characters) : SECRET;

/** Formats an event's payload. A promise's result is shown only once, in its parent's event. */
export function eventDetail(event: { readonly type: string }, name?: string): string {
  const { payload } = event as { readonly payload?: unknown };
  if (payload instanceof Redacted) return payload.json as string;
  return /^xstate\.(promise|observable|init)/.test(event.type) ? '' : payloadOf(event, name);
}

/** The most characters of a payload shown in the log. */
const PAYLOAD_MAX = 300;
const QUOTED_KIND = /"(\((?:secret|(?:date|bigint|actor|Temporal\.\w+) [^"]*)\))"/g;

/**
 * Formats a payload on one line: `cents: 1299, by: "ann"`. If `name` suggests a secret, as
 * `done(fetchToken)` does, any field may be that secret and is redacted.
 */
export function payloadOf(event: { readonly type: string }, name = event.type): string {
  const { type } = event;
  const budget = { left: 2 * PAYLOAD_MAX, isStartOnly: true };
  let text = '';
  try {
    for (const key in event) {
      if (key === 'type' || (key === 'actorId' && type.startsWith('xstate.'))) continue;
      const value = (event as Readonly<Record<string, unknown>>)[key];
      if (value === undefined) continue;
      const isHidden =
        !isHarmless(key, value) &&
        (isSecretEvent(name) || isFormSecret(key, (other) => Reflect.get(event, other))) &&
        !type.startsWith('xstate.error.');
      const json = JSON.stringify(isHidden ? SECRET : showField(key, value, 0, budget));
      const bare = json.includes('"(') ? json.replaceAll(QUOTED_KIND, '$1') : json;
      text += `${text && ', '}${withoutPasswords(key)}: ${bare}`;
      if (text.length > PAYLOAD_MAX) break;
    }
  } catch {
    // A getter or proxy threw.
    return '(unreadable)';
  }
  return text.length > PAYLOAD_MAX ? `${text.slice(0, PAYLOAD_MAX)}…` : text;
}

interface Budget {
  left: number;
  /** Whether the caller displays only the start of the result. */
  readonly isStartOnly?: boolean;
}

function show(value: unknown, depth: number, budget: Budget): Json {
  if (budget.left <= 0) return '(cut)';
  budget.left -= 8;
  if (value === null || typeof value === 'boolean') return value;
  if (typeof value === 'number') return Number.isFinite(value) ? value : String(value);
  if (typeof value === 'string') return showText(value, budget);
  if (typeof value === 'bigint') return `(bigint ${showText(String(value), budget)})`;
  if (typeof value !== 'object') return `(${typeof value})`;
  if (value instanceof Date) return `(date ${value.toJSON() ?? 'invalid'})`;
  if (temporalTypeOf(value))
    return `(${temporalTypeOf(value)} ${(value as Temporal.Instant).toString()})`;
  if (value instanceof URL || value instanceof RegExp) return showText(String(value), budget);
  if (
    'send' in value &&
    typeof value.send === 'function' &&
    ('sessionId' in value || 'getSnapshot' in value)
  ) {
    const { path, id } = value as { readonly path?: string; readonly id?: string };
    return `(actor ${showText(String(path ?? id), budget)})`;
  }
  if (hasActiveNodes(value) && 'value' in value && 'context' in value)
    return show({ value: value.value, context: value.context }, depth + 1, budget);
  if (value instanceof Error)
    return showText(
      withoutCredentials(`${value.name}: ${value.message}`.slice(0, 4 * TEXT_MAX)),
      budget,
    );
  // These lead to the whole page, including what its password fields hold.
  if (value === globalThis || ('nodeType' in value && 'ownerDocument' in value))
    return `(${value.constructor.name})`;
  if (ArrayBuffer.isView(value)) return `(${value.byteLength} bytes)`;
  if (depth >= DEPTH_MAX) return '(deeper)';
  if (Array.isArray(value)) return showList(value, depth, budget);
  if (value instanceof Map)
    return showEntries([...value.keys()], (key) => value.get(key), depth, budget);
  if (value instanceof Set) return showList([...value], depth, budget);

  const keys = Object.keys(value);
  // A file, a promise or a response has its contents in hidden slots, so it is not empty.
  const { [Symbol.toStringTag]: tag } = value as { readonly [Symbol.toStringTag]?: string };
  if (keys.length === 0 && typeof tag === 'string') return `(${showText(tag, budget)})`;
  return showEntries(keys, (key) => Reflect.get(value, key), depth, budget);
}

function showText(whole: string, budget: Budget): string {
  // Redact before truncating, because a password may only be recognizable from the text after it.
  const redact = CARRIES_CREDENTIALS.test(whole) ? withoutCredentials : withoutPasswords;
  const text = redact(whole.slice(0, 4 * TEXT_MAX));
  if (text.includes('PRIVATE KEY-----')) return SECRET;
  budget.left -= Math.min(text.length, TEXT_MAX);
  return text.length > TEXT_MAX ? `${text.slice(0, TEXT_MAX)}…` : text;
}

/**
 * Converts the oldest and newest entries, and marks the gap between them. It works inwards from both
 * ends, so that the middle is cut when the budget runs out.
 */
function showEnds<Entry, Shown>(
  entries: readonly Entry[],
  isInOrder: boolean | undefined,
  showEntry: (entry: Entry) => Shown,
  showGap: (marker: string) => Shown,
): Shown[] {
  const omitted = entries.length - OLDEST_MAX - NEWEST_MAX;
  const kept = omitted > 0 ? entries.toSpliced(OLDEST_MAX, omitted) : entries;

  const rows: Shown[] = [];
  const newest: Shown[] = [];
  for (let turn = 0; turn < kept.length; turn++) {
    if (isInOrder || turn % 2 === 1) rows.push(showEntry(kept[rows.length] as Entry));
    else newest.push(showEntry(kept.at(-1 - newest.length) as Entry));
  }

  rows.push(...newest.toReversed());
  if (omitted > 0) rows.splice(OLDEST_MAX, 0, showGap(`(${omitted} more)`));
  return rows;
}

function showList(list: readonly unknown[], depth: number, budget: Budget): Json {
  const showItem = (item: unknown): Json =>
    show(isHiddenPair(item) ? [item[0], SECRET] : item, depth + 1, budget);
  return showEnds(list, budget.isStartOnly, showItem, (marker) => marker);
}

function showEntries<Key>(
  keys: readonly Key[],
  valueOf: (key: Key) => unknown,
  depth: number,
  budget: Budget,
): Json {
  // A few entries are the fields of a record, of which the first matter most.
  const isRecord = keys.length <= NEWEST_MAX;
  const isShared = depth < 2 && !budget.isStartOnly && (isRecord || depth === 0);
  let later = Math.min(keys.length, OLDEST_MAX + NEWEST_MAX);
  const each = isShared ? Math.min(FIELD_RESERVE, budget.left / later) : 0;

  const showEntry = (name: Key): [string, Json] => {
    const key = showText(String(name), budget);
    const reserved = each * --later;
    budget.left = isShared ? Math.max(budget.left - reserved, each) : budget.left;
    const item = valueOf(name);
    const isHidden = !isHarmless(key, item) && isFormSecret(key, (other) => valueOf(other as Key));
    const field = isHidden ? SECRET : showField(key, item, depth, budget);
    budget.left += reserved;
    return [key, field];
  };
  const showGap = (marker: string): [string, Json] => ['…', marker];
  return Object.fromEntries(showEnds(keys, budget.isStartOnly || isRecord, showEntry, showGap));
}

/** Whether any part of a field is hidden because of its name. */
export const isHiddenField = (key: string, item: unknown): boolean =>
  !Object.is(redactField(key, item), item);

/** A form's field keeps its name beside its value: `{ name: 'password', value }`. */
const isFormSecret = (key: string, sibling: (key: string) => unknown): boolean =>
  key === 'value' &&
  ['name', 'field', 'fieldName', 'key', 'id', 'type']
    .map(sibling)
    .some((name) => typeof name === 'string' && isSecretEvent(name));

/** Headers and a stored `Map` are lists of a name and a value. */
export const isHiddenPair = (item: unknown): item is [string, unknown] =>
  Array.isArray(item) &&
  item.length === 2 &&
  typeof item[0] === 'string' &&
  isHiddenField(item[0], item[1]);

function showField(key: string, item: unknown, depth: number, budget: Budget): Json {
  const visible = redactField(key, item);
  return visible === SECRET ? SECRET : show(visible, depth + 1, budget);
}
