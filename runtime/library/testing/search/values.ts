/** Compares the values in contexts, to find what is new to a search. */
import { isPlain } from '../behaviour/stand-in.ts';
import { entriesOf, fieldOf } from '../in-place.ts';

/** Adds the item, and returns whether the set lacked it. */
export const isNewIn = <Item>(set: Set<Item>, item: Item): boolean => set.size < set.add(item).size;

export const valueAt = (whole: unknown, path: readonly string[]): unknown =>
  path.reduce(
    (value, key) => (Object(value) === value ? fieldOf(value as object, key) : undefined),
    whole,
  );

/** A value in short. Numbers show only their sign, and text only whether it is empty. */
export function outlineOf(value: unknown, depth = 2): string {
  if (typeof value === 'number') return String(Math.sign(value));
  if (typeof value === 'string') return value && 'text';
  if (Object(value) !== value) return String(value);
  if (depth === 0 || (!isPlain(value) && !Array.isArray(value))) return 'object';
  const items = entriesOf(value as object).slice(0, Array.isArray(value) ? 2 : 30);
  return `{${items.map(([, item]) => outlineOf(item, depth - 1)).join()}}`;
}

/** Where two contexts differ by more than `copies`, the values that were varied, and what is computed from those. */
export function differencesOf(
  old: unknown,
  now: unknown,
  copies: ReadonlySet<unknown>,
  path = '',
): [place: string, value: string][] {
  if (Object.is(old, now) || (copies.has(old) && copies.has(now))) return [];
  if (typeof old === 'number' && typeof now === 'number') return [];
  if (typeof old === 'string' && typeof now === 'string') {
    const has = (text: string) =>
      copies
        .values()
        .some(
          (one) => typeof one === 'string' && one && text.toLowerCase().includes(one.toLowerCase()),
        );
    return has(old) ? [] : [[path, has(now) ? 'text' : now.slice(0, 20)]];
  }
  const isData = [old, now].every((one) => isPlain(one) || Array.isArray(one));
  if (!isData)
    return typeof old === typeof now && Object(old) === old && now
      ? []
      : [[path, outlineOf(now, 0)]];
  if (path.split('.').length > 4) return [];
  const keys = new Set([...Object.keys(old as object), ...Object.keys(now as object)]);
  return [...keys]
    .slice(0, 60)
    .flatMap((key) =>
      differencesOf(
        fieldOf(old as object, key),
        fieldOf(now as object, key),
        copies,
        `${path}.${copies.has(key) ? '#' : key}`,
      ),
    );
}
