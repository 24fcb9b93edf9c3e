/** Merges compose files (https://github.com/compose-spec/compose-spec/blob/main/13-merge.md). */
import { isRecord } from '../../../machines/kernel/json.ts';
import type { Fields } from './keys.ts';

/** Both discard the value that an earlier file has. `!reset` also discards its own. */
export const MERGE_TAGS = ['!reset', '!override'];

/** A file, or a part of one, that is merged into an earlier one. */
export interface Layer {
  readonly fields: Fields;
  /** The paths that had a merge tag. */
  readonly cleared: readonly (readonly string[])[];
}

/** Removes the tags from a document that `parseYaml` has read with `MERGE_TAGS`. */
export function layerOf(document: Fields): Layer {
  const cleared: string[][] = [];
  const visit = (one: unknown, path: string[]): unknown => {
    if (Array.isArray(one))
      return one.map((item) => visit(item, [...path, ''])).filter((item) => item !== undefined);
    if (!isRecord(one)) return one;
    if (MERGE_TAGS.some((tag) => Object.hasOwn(one, tag))) {
      cleared.push(path);
      return visit(one['!override'], path);
    }
    const entries = Object.entries(one).map(([key, value]) => [key, visit(value, [...path, key])]);
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  };
  return { fields: (visit(document, []) ?? {}) as Fields, cleared };
}

/** Returns `fields`, which are found at `prefix`, without what a layer clears. */
export function clearedBy({ cleared }: Layer, fields: Fields, prefix: readonly string[] = []) {
  const copy: Record<string, unknown> = structuredClone(fields);
  for (const path of cleared.filter((one) => prefix.every((key, at) => one[at] === key))) {
    const parent = path
      .slice(prefix.length, -1)
      .reduce<unknown>((one, key) => isRecord(one) && Object.hasOwn(one, key) && one[key], copy);
    if (isRecord(parent)) Reflect.deleteProperty(parent, path.at(-1) ?? '');
  }
  return copy;
}

const REPLACED = /^(?:command|entrypoint|test)$/;
const MOUNTS = /^(?:volumes|secrets|configs)$/;

/** Maps are merged and lists are joined, except commands. A later mount replaces an earlier one. */
export function merge(base: unknown, own: unknown, key = ''): unknown {
  if (isRecord(base) && isRecord(own)) {
    // Only here does a name without a value remove the earlier value.
    if (key === 'environment' && Object.values(own).every((one) => !isRecord(one)))
      return { ...base, ...own };
    const both = Object.entries(own).map(([name, one]) => [
      name,
      merge(Object.hasOwn(base, name) ? base[name] : undefined, one, name),
    ]);
    return { ...base, ...Object.fromEntries(both) };
  }
  if (REPLACED.test(key)) return own;
  if (!Array.isArray(base) || !Array.isArray(own)) return own ?? base ?? null;
  const idOf = (one: unknown): string =>
    JSON.stringify(MOUNTS.test(key) && isRecord(one) ? one['target'] : one);
  return [...new Map([...base, ...own].map((one) => [idOf(one), one])).values()];
}
