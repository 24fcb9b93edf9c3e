/** Formats the values and the code in a machine's definition for a chart, without secrets. */
import {
  SECRET_NAME,
  isHarmless,
  isSecretEvent,
  redactField,
} from '../../../machines/kernel/secret-fields.ts';
import { SECRET, withoutCredentials } from '../../../machines/kernel/secrets.ts';
import { bodyOf } from './chart.ts';
import { itemsIn } from './source-items.ts';

export const UNKNOWN = '…';
/** Longer code is left out, and so are further items and levels of a value. */
const LIMITS = { characters: 40, items: 40, depth: 3 };
/** A string, or a numeric password. */
const LITERAL = /(["'`])(?:\\.|(?!\1)[^\\])*\1|(?<=(?:passw\w*|pwd)\W? ?[:=!]+ ?)\d+/gi;
const CONSTANT = /^(?:-?\d[\d._e]*|true|false|null|(["'])[^"']*\1)$/;

/** A secret's name and its value can be far apart in code, so that name hides every string but keys and an event's type. */
export function sourceOf(code: unknown, owner = ''): string {
  const body = bodyOf(String(code), Infinity);
  const names = body.replace(/[=:?] ?(["'])[^"']*\1/g, (all) => all.charAt(0));
  const isSecret = isSecretEvent(owner) || SECRET_NAME.test(names) || /\bkey\W?:/.test(names);
  return body.replace(LITERAL, (text, _, at: number) => {
    const name = body[at + text.length] === ':' ? /[{,] ?$/ : /\btype(?::| ===) ?$/;
    return isSecret && !name.test(body.slice(0, at)) ? SECRET : withoutCredentials(text);
  });
}

export const short = (text: string): string => (text.length > LIMITS.characters ? UNKNOWN : text);

const isRecord = (value: unknown): boolean => Object(value).constructor === Object && !!value;

/**
 * A value may come from the environment, and a chart is committed and shared. So a string is shown
 * only if it is short or made of words, and more names hide their value than in a context.
 */
const isWords = (text: string): boolean =>
  text.length <= 4 || !/\p{L}\d|\d\p{L}|\d{5}|\p{L}{21}|[@=]/u.test(text);
const MAYBE_SECRET = /key$|^auth$|dsn|webhook|signature|salt|^pass|jwt/i;

/** Eight bits tell most strings apart, and are too few to guess a password from. */
function digestOf(text: string): string {
  let sum = 0;
  for (const character of text) sum = (sum * 257 + (character.codePointAt(0) ?? 0)) % 251;
  return `(text ${sum.toString(16)})`;
}

function valueOf(value: unknown, owner: string, depth: number): string {
  if (typeof value === 'function') return sourceOf(value, owner);
  if (value === SECRET || (isSecretEvent(owner) && !isHarmless(owner, value))) return SECRET;
  if (typeof value === 'string')
    return isWords(value) ? JSON.stringify(withoutCredentials(value)) : digestOf(value);
  if (Object(value) !== value || value instanceof RegExp) return String(value);
  if (isRecord(value)) return `{${fieldsOf(value, owner, depth + 1).join(', ')}}`;
  // An instance, such as a database client, is not a part of the definition.
  if (!Array.isArray(value) || depth > LIMITS.depth) return UNKNOWN;
  if (typeof value[0] === 'string' && value.length === 2 && SECRET_NAME.test(value[0]))
    return `[${valueOf(value[0], owner, depth)}, ${SECRET}]`;
  return `[${value
    .slice(0, LIMITS.items)
    .map((item) => valueOf(item, owner, depth + 1))
    .join(', ')}]`;
}

/**
 * An object's fields, or those that a function returns. A computed field has only its name, and any other
 * value is one item. `owner` is the name of what gets the value, such as the action `setPassword`.
 */
export function fieldsOf(value: unknown, owner: string, depth = 0): string[] {
  const returned = typeof value === 'function' ? [...returnedBy(value, owner)] : [];
  if (returned.length > 0)
    return returned.map(([key, text]) => (CONSTANT.test(text) ? `${key}: ${short(text)}` : key));
  if (!isRecord(value)) return value === undefined ? [] : [short(valueOf(value, owner, depth))];

  const fields = Object.entries(Object.getOwnPropertyDescriptors(value));
  if (depth > LIMITS.depth || fields.length > LIMITS.items) return [UNKNOWN];
  return fields.map(([key, { get, value: item }]) =>
    get || typeof item === 'function'
      ? key
      : `${key}: ${short(valueOf(MAYBE_SECRET.test(key) && !isHarmless(key, item) ? SECRET : redactField(key, item), owner, depth))}`,
  );
}

/** The source of each field, if the function's only result is an object literal. */
export function returnedBy(compute: unknown, owner = ''): Map<string, string> {
  const body = sourceOf(compute, owner);
  const [, ...returned] = body.split(/\breturn\b ?/);
  const object = body.startsWith('(') ? body.slice(1).trim() : (returned[0] ?? body);
  if (!object.startsWith('{') || (returned.length > 1 && !body.startsWith('('))) return new Map();

  const fields = itemsIn(object).filter((field) => field !== '...context');
  return new Map(
    fields.map((field) => {
      const [, key = UNKNOWN, value = key] =
        /^['"]?([\w$-]+)['"]?(?: ?: ?(.*))?$/.exec(field) ?? [];
      return [key, value];
    }),
  );
}
