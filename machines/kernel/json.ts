/** Parses JSON. Returns `undefined` for invalid input, which the caller must report. */
export function jsonIn(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // `undefined` is not a JSON value, so the result is unambiguous.
    return undefined;
  }
}

/** In valid JSON: a string, with its colon if it is a key, a number, a bracket or a comma. */
const TOKEN = /("[^]*?(?<!\\)(?:\\\\)*")(\s*:)?|(-?\d[\d.eE+-]*)|[[\]{},]/g;

/**
 * Parses JSON that a user typed. Where `JSON.parse` would silently drop a repeated key or the digits
 * of a number, this throws a SyntaxError with the value's path.
 */
export function typedJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  const open: { at: string | number; readonly keys: Set<string> }[] = [];
  const refuse = (problem: string): never => {
    const path = open.map(({ at }) => (typeof at === 'number' ? `[${at}]` : `.${at}`)).join('');
    throw new SyntaxError(`${path.replace(/^\./, '') || 'the value'} ${problem}`);
  };

  for (const [token, string = '', colon, number] of text.matchAll(TOKEN)) {
    const parent = open.at(-1);
    if (token === '{' || token === '[') open.push({ at: token === '[' ? 0 : '', keys: new Set() });
    else if (token === '}' || token === ']') open.pop();
    else if (token === ',' && typeof parent?.at === 'number') parent.at++;
    else if (number && !keepsDigits(number)) refuse(`would change from ${number} to ${+number}`);
    else if (colon && parent) {
      parent.at = JSON.parse(string) as string;
      if (parent.keys.has(parent.at)) refuse('appears twice');
      parent.keys.add(parent.at);
    }
  }
  return value;
}

/** Some tools print more digits than JavaScript does, such as 0.10000000000000001 for 0.1. */
function keepsDigits(typed: string): boolean {
  const digitsOf = (text: string) => /[1-9](?:\d*[1-9])?/.exec(text.replace(/\.|e.*/gi, ''))?.[0];
  const [value, digits] = [Number(typed), digitsOf(typed)];
  const rounded = value.toPrecision(Math.min(digits?.length ?? 1, 100));
  return digits === digitsOf(String(value)) || digits === digitsOf(rounded);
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
