/**
 * Finds the initial values of a child machine's new context fields. A child's input is not stored, so
 * its context function runs with stand-ins, which show the fields that depend on the input.
 */

export type Fields = Readonly<Record<string, unknown>>;

/** Computes the initial context from a value that was not stored. Returns undefined if that throws. */
type Initialize = (unstored: unknown) => Fields | undefined;

interface NewFields {
  readonly values: Fields;
  /** The new fields that only the real input could give. */
  readonly unknown: readonly string[];
}

/** What `spawn` returns when an initial context is computed without an actor. */
export const UNSPAWNED = { xstate$$type: 1 };

/** A stand-in converts to one of these. They are small, because one may become the length of a list. */
const LOW = 0;
const HIGH = 5_000;

/** An optional part of the input counts as absent, because the old release rarely knew it. */
export function newFields(initialize: Initialize, stored: object): NewFields | undefined {
  const readKeys = new Set<PropertyKey>();
  const low = initialize(standIn(LOW, (key) => (readKeys.add(key), false)));
  if (low && Object.keys(low).every((name) => name in stored)) return { values: {}, unknown: [] };

  const high = initialize(standIn(HIGH));
  // A time or a random ID differs even for the same input.
  const lowAgain = initialize(standIn(LOW));
  const initial = initialize(undefined) ?? withLeastInput(initialize, readKeys);
  if (!initial) return undefined;

  // A context often repeats its input, so the stored one tends to take the original branch.
  const variants = [low, high, initialize(copyOf(stored))];
  const foreign = ofOtherBranch(initial, stored, variants);

  const values: Record<string, unknown> = {};
  const unknown: string[] = [];
  for (const [name, value] of Object.entries(initial)) {
    if (name in stored || value === undefined || foreign.includes(name)) continue;
    const lowText = textOf(low?.[name]);
    const isComputed = lowText !== textOf(high?.[name]) && lowText === textOf(lowAgain?.[name]);
    const needsInput = isComputed && !hasFallback(initialize, name);
    const isUnknown = needsInput || textOf(value).includes(NOT_DATA);

    // The real input may not have given this field, so its absence must not suspend the actor.
    const isOptional = variants.some((variant) => variant && !(name in variant));
    if (isOptional && (isUnknown || textOf(value).includes(JSON.stringify(UNSPAWNED)))) continue;

    if (isUnknown) unknown.push(name);
    else values[name] = value;
  }
  return { values, unknown };
}

/**
 * Lists the fields that only some inputs give, if the stored context has none of them and has other
 * fields instead. They are not new: the real input took another branch.
 */
function ofOtherBranch(
  initial: Fields,
  stored: object,
  variants: readonly (Fields | undefined)[],
): string[] {
  if (Object.keys(stored).every((name) => name in initial)) return [];
  return variants.flatMap((variant) => {
    const lacking = Object.keys(initial).filter((name) => variant && !(name in variant));
    return lacking.some((name) => name in stored) ? [] : lacking;
  });
}

/** Computes a context without the new names that differ from call to call, such as random IDs. */
export function withFixedNames(initialize: () => Fields, stored: object = {}): Fields {
  const fields = initialize();
  if (Object.keys(fields).every((name) => name in stored)) return fields;

  const again = initialize();
  return Object.fromEntries(Object.entries(fields).filter(([name]) => name in again));
}

/** Whether a field replaces a missing input, as `(input.seconds ?? 30) * 1000` does. */
function hasFallback(initialize: Initialize, name: string): boolean {
  const text = textOf(initialize({})?.[name]);
  // This stand-in computes like `undefined`, but does not trigger a fallback.
  const withoutFallback = textOf(initialize(standIn(undefined))?.[name]);
  return text !== withoutFallback && !/undefined|null|NaN/.test(text);
}

/** Leaves out each part of the input that the function can do without. */
function withLeastInput(initialize: Initialize, keys: Iterable<PropertyKey>): Fields | undefined {
  const absent = new Set<PropertyKey>();
  const input = standIn(LOW, (key) => absent.has(key));
  for (const key of keys) {
    absent.add(key);
    if (!initialize(input)) absent.delete(key);
  }
  // A schema may reject a stand-in, but accept an empty object.
  return initialize(input) ?? initialize({});
}

/** Ends a loop such as `while (input.queue.pop())`. */
const READS_MAX = 10_000;

/** Returns a value that allows any use. */
function standIn(number: number | undefined, isAbsent?: (key: PropertyKey) => boolean): unknown {
  let reads = 0;
  const read = (key: PropertyKey): unknown => {
    if (++reads > READS_MAX) throw new RangeError('A loop over a stand-in does not end.');
    if (key === Symbol.toPrimitive) return () => number;
    return key === Symbol.iterator ? () => [part].values() : part;
  };

  const part: unknown = new Proxy(() => part, { get: (_, key) => read(key) });
  return new Proxy(() => part, { get: (_, key) => (isAbsent?.(key) ? undefined : read(key)) });
}

/** A context function may change its input. */
function copyOf(stored: object): object {
  try {
    return structuredClone(stored);
  } catch {
    // `migrate` has added something that is not data.
    return {};
  }
}

const NOT_DATA = '(mesh.notData)';

function textOf(value: unknown): string {
  try {
    return JSON.stringify([value], (_, item: unknown) => {
      if (item instanceof Map || item instanceof Set) return [...item];
      if (typeof item === 'bigint') return String(item);
      return typeof item === 'function' ? NOT_DATA : item;
    });
  } catch {
    // The value has a cycle.
    return NOT_DATA;
  }
}
