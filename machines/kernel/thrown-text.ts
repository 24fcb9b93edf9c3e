/** Describes a thrown value that is not an `Error`, such as `{ status: 502 }`, for logs and reports. */
import { redactField } from './secret-fields.ts';
import { SECRET, withoutCredentials } from './secrets.ts';

const CHARS_MAX = 500;
/** The most values that are read, because the object may be a whole HTTP client. */
const VALUES_MAX = 40;
const DEPTH_MAX = 3;

/** Returns an object's own text, such as a URL's, or else its redacted contents, with `message` first. */
export function thrownText(thrown: unknown): string {
  if (typeof thrown !== 'object' || thrown === null) return String(thrown);
  try {
    const text = ownTextOf(thrown) ?? contentsOf(thrown, [], { left: VALUES_MAX });
    return text.length > CHARS_MAX ? `${text.slice(0, CHARS_MAX)}…` : text;
  } catch {
    // A getter or proxy threw.
    return '(unreadable)';
  }
}

const redacted = (text: string): string => withoutCredentials(text.slice(0, 4 * CHARS_MAX));

function ownTextOf(value: { toString?: unknown }): string | undefined {
  if (ArrayBuffer.isView(value)) return `(${value.byteLength} bytes)`;
  if (Array.isArray(value) || typeof value.toString !== 'function') return undefined;
  const text = String(value.toString());
  return text.startsWith('[object ') ? undefined : redacted(text);
}

function contentsOf(value: unknown, above: readonly object[], budget: { left: number }): string {
  if (typeof value === 'string') return value === SECRET ? value : JSON.stringify(redacted(value));
  if (typeof value !== 'object' || value === null) return String(value);
  if (above.includes(value)) return '(circular)';
  const own = ownTextOf(value);
  if (own !== undefined || above.length >= DEPTH_MAX) return own ?? '…';

  const isList = Array.isArray(value);
  const fields = value as Readonly<Record<string, unknown>>;
  // The fields of a `Response` are inherited, so `Object.keys` would miss them.
  const keys = new Set('message' in value ? ['message'] : []);
  for (const key in value) if (keys.size <= VALUES_MAX) keys.add(key);

  const parts: string[] = [];
  for (const key of keys) {
    if (typeof fields[key] === 'function') continue;
    const isCut = --budget.left < 0;
    const text = isCut ? '…' : contentsOf(redactField(key, fields[key]), [...above, value], budget);
    parts.push(isList || isCut ? text : `${redacted(key)}: ${text}`);
    if (isCut) break;
  }
  return isList ? `[${parts.join(', ')}]` : `{ ${parts.join(', ')} }`.replace('{  }', '{}');
}
