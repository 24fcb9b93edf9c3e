/** Lets a user edit a stored snapshot without seeing its secrets or overwriting them. */
import { withoutPasswords } from '../../../../machines/kernel/secrets.ts';
import { inspectError } from '../errors.ts';
import { isHiddenField, isHiddenPair, shown } from '../recorder/redact.ts';

const PLACEHOLDER = /^\(hidden \d+\)$/;

function isHidden(key: string, value: unknown): boolean {
  if (isHiddenField(key, value)) return true;
  if (typeof value === 'string') return PLACEHOLDER.test(value) || shown(value) !== value;
  if (/^\d+$/.test(key) && isHiddenPair(value)) return true;
  const names = typeof value === 'object' ? Object.keys(value ?? {}) : [];
  return names.some((name) => withoutPasswords(name) !== name);
}

/** Replaces each value that the inspector would redact or truncate with a numbered placeholder. */
export function masked(snapshot: object | null) {
  const hidden = new Map<string, { readonly key: string; readonly value: unknown }>();
  const mask = (key: string, value: unknown): unknown => {
    if (!isHidden(key, value)) return value;
    const placeholder = `(hidden ${hidden.size + 1})`;
    hidden.set(placeholder, { key, value });
    return placeholder;
  };
  return { text: JSON.stringify(snapshot, mask, 2), hidden };
}

/** Restores the hidden values of `stored` in its edited copy. Throws MESH_ERR_INSPECT_REQUEST. */
export function unmasked(edited: object, stored: object | null): object {
  const { hidden } = masked(stored);
  return JSON.parse(JSON.stringify(edited), (key, value: unknown) => {
    if (typeof value !== 'string' || !PLACEHOLDER.test(value)) return value;
    const found = hidden.get(value);
    // Under another name, a secret would no longer be redacted.
    if (found && (found.key === key || isHidden(key, found.value))) return found.value;
    throw inspectError(
      'MESH_ERR_INSPECT_REQUEST',
      `The placeholder ${value} does not belong in the field "${key}". Move it back, or replace it with a value.`,
    );
  }) as object;
}
