/** Stores a child machine's input, and computes the context fields that a later release adds. */
import { withoutCredentials } from '../../../machines/kernel/secrets.ts';
import { cloneOf } from '../../threads/clone.ts';
import type { ActorInternals } from '../../xstate/shape.ts';
import { escaped, type Replacer } from '../placeholders.ts';
import { plainJsonOf } from '../plain-json.ts';
import { RECORD_KEYS_MAX, Verbatim, isPlainObject } from '../verbatim.ts';

export type Fields = Readonly<Record<string, unknown>>;

/** The `origin` field of a child machine's stored snapshot. XState ignores it. */
export interface Origin {
  readonly input?: unknown;
  /** The fields of the input that are large, look like credentials or are not plain data. */
  readonly omitted?: readonly string[];
}

export interface InitialField {
  readonly name: string;
  readonly value: unknown;
  /** Whether the stored context lacks the field. */
  readonly isNew: boolean;
}

interface WrittenOrigin {
  readonly json: Verbatim;
  readonly chars: number;
}

/** Every commit writes the inputs again, so they are limited for each child and for each record. */
const INPUT_CHARS_MAX = 1024;
export const ORIGINS_CHARS_MAX = 64 * 1024;

const origins = new WeakMap<ActorInternals, WrittenOrigin | undefined>();

export const isFields = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && isPlainObject(value);

/** Returns a child machine's origin in its stored form, which is computed only once. */
export function originOf(child: ActorInternals, refs: Replacer): WrittenOrigin | undefined {
  if (origins.has(child)) return origins.get(child);

  const { snapshot } = child.options as { readonly snapshot?: { readonly origin?: Origin } };
  const origin = snapshot ? snapshot.origin : newOrigin(child, refs);
  // Only a field named `context` keeps its undefined properties.
  const text = origin && plainJsonOf({ context: origin });
  const written = text
    ? { json: new Verbatim((JSON.parse(text) as Fields)['context']), chars: text.length }
    : undefined;
  origins.set(child, written);
  return written;
}

function newOrigin({ options }: ActorInternals, refs: Replacer): Origin | undefined {
  const { input } = options as Origin;
  if (input === undefined) return {};
  if (!isFields(input) || Object.keys(input).length > RECORD_KEYS_MAX)
    return storable({ input }, 'input', INPUT_CHARS_MAX, refs)?.field;

  let kept = {};
  const omitted: string[] = [];
  let charsLeft = INPUT_CHARS_MAX;
  for (const name of Object.keys(input)) {
    const stored = storable(input, name, charsLeft, refs);
    if (!stored) omitted.push(name);
    kept = { ...kept, ...stored?.field };
    charsLeft -= stored?.chars ?? 0;
  }
  return omitted.length > 0 ? { input: kept, omitted } : { input: kept };
}

/** Returns an object with only this field, unless the field must be omitted. */
function storable(fields: Fields, name: string, charsMax: number, refs: Replacer) {
  try {
    if (roomAfter(fields[name], charsMax) < 0) return undefined;
    const field = escaped({ [name]: fields[name] }, 'other', refs);
    const text = plainJsonOf(field);
    if (text === undefined || text.length > charsMax) return undefined;

    // The entries of a `Map` have a comma between name and value.
    const named = text.replaceAll(/(\["[^"]*"),/g, '$1:');
    return withoutCredentials(named) === named ? { field, chars: text.length } : undefined;
  } catch {
    // A getter has thrown, which must not fail the commit.
    return undefined;
  }
}

/** Subtracts a low estimate of the value's size. It stops below zero, so a large value costs little. */
function roomAfter(value: unknown, chars: number): number {
  if (typeof value === 'string') return chars - value.length - 2;
  const isList = Array.isArray(value) || value instanceof Map || value instanceof Set;
  if (!isList && !isFields(value)) return chars - 1;

  let left = chars - 2;
  for (const item of isList ? value : Object.values(value)) {
    if (left < 0) break;
    left = roomAfter(item, left);
  }
  return left;
}

/**
 * Returns a copy of the stored input, with the fields that only the `current` input of its invocation
 * has. An omitted field that is still missing comes from the context field of the same name.
 */
export function inputFrom({ input, omitted = [] }: Origin, current: unknown, context: object = {}) {
  const known = input === undefined ? current : filled(cloneOf(input), current);
  const namesakes = Object.entries(context).filter(([name]) => omitted.includes(name));
  return filled(known, cloneOf(Object.fromEntries(namesakes)));
}

function filled(value: unknown, defaults: unknown): unknown {
  if (!isFields(value) || !isFields(defaults)) return value;
  const own = Object.entries(value).map(([name, field]) => [name, filled(field, defaults[name])]);
  return { ...defaults, ...Object.fromEntries(own) };
}

/** Lists the fields of an initial context, except for new names that differ in each call. */
export function initialFields(
  initialize: () => Fields | undefined,
  stored: object = {},
): InitialField[] {
  const fields = Object.entries(initialize() ?? {}).map(([name, value]) => ({
    name,
    value,
    isNew: !Object.hasOwn(stored, name),
  }));
  if (!fields.some(({ isNew }) => isNew)) return fields;

  const again = initialize() ?? {};
  return fields.filter(({ name }) => name in again);
}

/**
 * Clears the `actors` in a value, and each list that has one, because a stored list has no gaps.
 * Returns the same value if it has none.
 */
export function withoutActors(value: unknown, actors: readonly unknown[]): unknown {
  const hasNone = (item: unknown): boolean => Object.is(withoutActors(item, actors), item);
  if (actors.includes(value)) return undefined;
  if (Array.isArray(value) || value instanceof Map || value instanceof Set)
    return [...value].every(hasNone) ? value : undefined;
  if (!isFields(value)) return value;

  const entries = Object.entries(value).map(
    ([name, field]) => [name, withoutActors(field, actors)] as const,
  );
  const isSame = entries.every(([name, field]) => Object.is(field, value[name]));
  return isSame ? value : Object.fromEntries(entries);
}
