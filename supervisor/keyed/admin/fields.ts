/** Computes the indexed values of an actor's `fields`. */
import type { Snapshot } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { withoutCredentials } from '../../../machines/kernel/secrets.ts';
import { synchronous } from '../../callbacks.ts';
import { storedLabel } from '../../durable/state-label.ts';
import { hashOf, type Kind } from '../kind.ts';
import { snapshotFrom } from '../records.ts';
import { indexName, type FieldValue } from '../store.ts';

const VALUES_MAX = 100;
/** The value and the path together must fit in a database index. The rest of a longer value is hashed. */
const VALUE_CHARS_MAX = 200;

export const isFieldValue = (value: unknown): boolean =>
  ['string', 'number', 'boolean', 'bigint'].includes(typeof value);

/** Values are compared as text, as they are on a command line. */
export function storedField(
  pool: Pick<Kind, 'firstSlot'>,
  name: string,
  value: unknown,
): FieldValue {
  const text = String(value);
  const hash = text.length > VALUE_CHARS_MAX ? hashOf(text) : '';
  return {
    name: indexName(pool, name),
    value: JSON.stringify(text.slice(0, VALUE_CHARS_MAX)) + hash,
  };
}

/** The name under which the index has the error of each actor whose field could not be computed. */
export const failureName = (pool: Pick<Kind, 'firstSlot'>, name: string): string =>
  indexName(pool, `${name} failed`);

/**
 * Identifies what computes each field: its function, and a `migrate` that changes the function's input.
 * The mark of a slot in `releaseScans` contains those of the fields that are indexed in it.
 */
export function fieldMarksOf({
  fields = {},
  tag,
  template,
}: Omit<Kind, 'firstSlot'>): Record<string, string> {
  const { migrate } = template.resume;
  const migration = migrate ? [tag.version, migrate] : [];
  const markOf = (name: string) => ` field:${hashOf(String([name, fields[name], ...migration]))};`;
  return Object.fromEntries(Object.keys(fields).map((name) => [name, markOf(name)]));
}

/** Returns undefined for a record that does not fit the machine. Pass `live` to avoid parsing the record. */
export function fieldValues(
  kind: Kind,
  { path, record }: { readonly path: string; readonly record: string | null | undefined },
  live?: Snapshot<unknown>,
): FieldValue[] | undefined {
  if (!record) return [];
  let snapshot: Snapshot<unknown>;
  try {
    snapshot = live ?? snapshotFrom(kind, path, record);
  } catch {
    // The actor keeps its values, and is reported when it wakes.
    return undefined;
  }

  return Object.entries(kind.fields ?? {}).flatMap(([name, select]) => {
    try {
      const result = synchronous(`fields.${name}`, select(snapshot));
      const values = [...new Set([result].flat().flatMap((value) => value ?? []))];
      if (values.length > VALUES_MAX || !values.every(isFieldValue))
        throw new TypeError(`it must return at most ${VALUES_MAX} strings, numbers or booleans`);
      return values.map((value) => storedField(kind, name, value));
    } catch (error) {
      const value = storedLabel(withoutCredentials(errorMessage(error)));
      return { name: failureName(kind, name), value };
    }
  });
}
