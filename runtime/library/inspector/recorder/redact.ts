/** Prepares contexts and events for display by redacting secrets and limiting depth and length. */
import { SECRET_NAME, isHarmless, redactField } from '../../../../machines/kernel/secret-fields.ts';
import { SECRET, withoutPasswords } from '../../../../machines/kernel/secrets.ts';
import type { Json } from '../ui/wire.types.ts';

/** Additional patterns for environment variable names, such as `STRIPE_KEY` and `SENTRY_DSN`. */
const SECRET_VARIABLE = /key|auth|dsn|webhook|signature|salt/i;
const DEPTH_MAX = 6;
const ENTRIES_MAX = 50;
const TEXT_MAX = 500;
/** The character budget for a whole context. */
const BUDGET = 16_384;

/** Returns whether an environment variable with this name may hold a secret. */
export const isSecretName = (name: string): boolean =>
  SECRET_NAME.test(name) || SECRET_VARIABLE.test(name);

/**
 * Converts any value to redacted JSON of roughly `characters` at most. Functions and other non-data
 * are replaced with their type.
 */
export function shown(value: unknown, characters = BUDGET): Json {
  try {
    return show(value, 0, { left: characters });
  } catch {
    // A getter or proxy threw, which must not break the inspector for the whole tree.
    return '(unreadable)';
  }
}

/** The most characters of a payload shown in the log. */
const PAYLOAD_MAX = 300;
const QUOTED_KIND = /"(\((?:secret|(?:date|bigint|actor) [^"]*)\))"/g;

/**
 * Formats a payload on one line: `cents: 1299, by: "ann"`. If `name` suggests a secret, as
 * `done(fetchToken)` does, any field may be that secret and is redacted.
 */
export function payloadOf(event: { readonly type: string }, name = event.type): string {
  const { type } = event;
  const budget = { left: 2 * PAYLOAD_MAX };
  let text = '';
  try {
    for (const key in event) {
      if (key === 'type' || (key === 'actorId' && type.startsWith('xstate.'))) continue;
      const value = (event as Readonly<Record<string, unknown>>)[key];
      if (value === undefined) continue;
      const isHidden =
        !isHarmless(key, value) && SECRET_NAME.test(name) && !type.startsWith('xstate.error.');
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
  if (value instanceof URL || value instanceof RegExp) return showText(String(value), budget);
  if (
    'send' in value &&
    typeof value.send === 'function' &&
    ('sessionId' in value || 'getSnapshot' in value)
  ) {
    const { path, id } = value as { readonly path?: string; readonly id?: string };
    return `(actor ${showText(String(path ?? id), budget)})`;
  }
  if ('_nodes' in value && 'value' in value && 'context' in value)
    return show({ value: value.value, context: value.context }, depth + 1, budget);
  if (value instanceof Error) return showText(`${value.name}: ${value.message}`, budget);
  if (ArrayBuffer.isView(value)) return `(${value.byteLength} bytes)`;
  if (depth >= DEPTH_MAX) return '(deeper)';
  if (Array.isArray(value)) return showList(value, depth, budget);
  if (value instanceof Map) return showEntries([...value], depth, budget);
  if (value instanceof Set) return showList([...value], depth, budget);
  return showEntries(Object.entries(value), depth, budget);
}

function showText(whole: string, budget: Budget): string {
  // Redact before truncating, because a password may only be recognizable from the text after it.
  const text = withoutPasswords(whole.slice(0, 4 * TEXT_MAX));
  if (text.includes('PRIVATE KEY-----')) return SECRET;
  budget.left -= Math.min(text.length, TEXT_MAX);
  return text.length > TEXT_MAX ? `${text.slice(0, TEXT_MAX)}…` : text;
}

function showList(list: readonly unknown[], depth: number, budget: Budget): Json {
  const first = list.slice(0, ENTRIES_MAX).map((item) => show(item, depth + 1, budget));
  return list.length > ENTRIES_MAX ? [...first, `(${list.length - ENTRIES_MAX} more)`] : first;
}

function showEntries(
  entries: readonly (readonly [unknown, unknown])[],
  depth: number,
  budget: Budget,
): Json {
  const rows = entries.slice(0, ENTRIES_MAX).map(([name, item]): [string, Json] => {
    const key = showText(String(name), budget);
    return [key, showField(key, item, depth, budget)];
  });
  if (entries.length > ENTRIES_MAX) rows.push(['…', `(${entries.length - ENTRIES_MAX} more)`]);
  return Object.fromEntries(rows);
}

/** Whether any part of a field is hidden because of its name. */
export const isHiddenField = (key: string, item: unknown): boolean =>
  !Object.is(redactField(key, item), item);

function showField(key: string, item: unknown, depth: number, budget: Budget): Json {
  const visible = redactField(key, item);
  return visible === SECRET ? SECRET : show(visible, depth + 1, budget);
}
