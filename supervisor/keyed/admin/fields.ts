/** Computes the indexed values of an actor's `fields`. */
import type { Snapshot } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { synchronous } from '../../callbacks.ts';
import { hashOf, type Kind } from '../kind.ts';
import { REMIND_MS, type ClusterScope } from '../loop.ts';
import { snapshotFrom } from '../records.ts';
import { indexName, type FieldValue } from '../store.ts';

const VALUES_MAX = 100;
/** The value and the path together must fit in a database index. The rest of a longer value is hashed. */
const VALUE_CHARS_MAX = 200;

/** When each field function last caused a warning. */
const warnedMs = new WeakMap<object, number>();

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

/** Returns undefined for a record that does not fit the machine. Pass `live` to avoid parsing the record. */
export function fieldValues(
  { clock, logger }: ClusterScope,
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
    const warn = (problem: string): void => {
      if (clock.monotonicNow() - (warnedMs.get(select) ?? -Infinity) < REMIND_MS) return;
      warnedMs.set(select, clock.monotonicNow());
      logger?.({
        level: 'warn',
        message: `The field ${name} of ${path} is not fully indexed: ${problem}`,
      });
    };

    try {
      const result = synchronous(`fields.${name}`, select(snapshot));
      const values = [...new Set([result].flat().flatMap((value) => value ?? []))];
      const valid = values.filter(isFieldValue).slice(0, VALUES_MAX);
      if (valid.length < values.length)
        warn(`it must have at most ${VALUES_MAX} strings, numbers or booleans.`);
      return valid.map((value) => storedField(kind, name, value));
    } catch (error) {
      warn(errorMessage(error));
      return [];
    }
  });
}
