/** Parses JSON. Returns `undefined` for invalid input, which the caller must report. */
export function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // `undefined` is not a JSON value, so the result is unambiguous.
    return undefined;
  }
}

/** Whether a value is an object other than an array. */
export const isRecord = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Deeper than any real data, and far below the depth at which recursion overflows the stack. */
const LEVELS_MAX = 250;

/** Whether a parsed JSON value is shallow enough to traverse, copy and serialise recursively. */
export function isShallow(value: unknown): boolean {
  let level: unknown[] = [value];
  for (let depth = 0; level.length > 0; depth++) {
    if (depth > LEVELS_MAX) return false;
    level = level.flatMap((one) =>
      typeof one === 'object' && one !== null ? Object.values(one) : [],
    );
  }
  return true;
}
