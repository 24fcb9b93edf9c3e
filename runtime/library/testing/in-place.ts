/** Detects and undoes the changes that a machine makes to its data in place. */
import { types } from 'node:util';
import type { AnyMachineSnapshot } from 'xstate';

/**
 * A machine that changes its context in place must not change the states that share it. After a step,
 * `restore` undoes such changes to `context` and `others`, and gives the new state its own copy.
 */
export function protect(context: unknown, ...others: unknown[]) {
  const parts = partsOf(context);
  const { size } = parts;
  for (const other of others) partsOf(other, parts);

  const shared = {
    size,
    /** The first field of the context that `restore` has found changed. */
    changedField: undefined as string | undefined,
    restore(this: void, state?: AnyMachineSnapshot): AnyMachineSnapshot | undefined {
      const changed: [object, Content][] = [];
      parts.forEach((content, part) => holds(part, content) || changed.push([part, content]));
      const [[first] = []] = changed;
      if (!first) return state;

      const copy = state && { ...state, context: copyOf(state.context) };
      for (const [part, content] of changed) fill(part, content);
      const field = parts.get(context as object)?.find(([, value]) => partsOf(value).has(first));
      if (first === context) shared.changedField = 'context';
      else if (field) shared.changedField = `context.${String(field[0])}`;
      return copy;
    },
  };
  return shared;
}

export const inPlaceWarning = (machine: string, event: string, field: string): string =>
  `In ${machine}, ${event} changes ${field} in place. In production, that also changes earlier snapshots. Unless the actor is stored, it also changes every other actor that shares the value, as actors with a literal \`context\` do. Use \`assign\` with a new value.`;

type Content = readonly (readonly [unknown, unknown])[];

/** Larger contexts are only partly protected from changes in place. */
const PARTS_MAX = 2_000;
const CONTAINERS = new Set<unknown>([Object, Array, Map, Set].map(({ prototype }) => prototype));

const isContainer = (value: unknown): value is object =>
  typeof value === 'object' &&
  value !== null &&
  !types.isProxy(value) &&
  CONTAINERS.has(Object.getPrototypeOf(value));

const contentOf = (part: object): Content =>
  part instanceof Map || part instanceof Set ? [...part.entries()] : Object.entries(part);

const isSame = (a: Content, b: Content): boolean =>
  a.length === b.length &&
  a.every(([key, value], at) => key === b[at]?.[0] && Object.is(value, b[at]?.[1]));

/** Every step checks every part, so this avoids listing the content again. */
function holds(part: object, content: Content): boolean {
  if (part instanceof Map || part instanceof Set) return isSame(contentOf(part), content);
  if (Array.isArray(part) && part.length === content.length)
    return content.every((entry, at) => Object.is(entry[1], part[at]));

  const keys = Object.keys(part);
  return (
    keys.length === content.length &&
    keys.every(
      (key, at) => key === content[at]?.[0] && Object.is(content[at][1], part[key as never]),
    )
  );
}

/** The plain objects and collections in `value`, with what they hold now. */
export function partsOf(value: unknown, parts = new Map<object, Content>()): Map<object, Content> {
  if (!isContainer(value) || parts.has(value) || parts.size >= PARTS_MAX) return parts;
  const content = contentOf(value);
  parts.set(value, content);
  for (const [, item] of content) partsOf(item, parts);
  return parts;
}

function fill(part: object, content: Content): object {
  if (part instanceof Map || part instanceof Set) part.clear();
  else if (Array.isArray(part)) part.length = 0;
  else for (const key of Object.keys(part)) Reflect.deleteProperty(part, key);
  for (const [key, value] of content)
    if (part instanceof Map) part.set(key, value);
    else if (part instanceof Set) part.add(value);
    else Reflect.set(part, key as string, value);
  return part;
}

/** Replaces the values inside plain objects and collections. A part in which nothing changes is not copied. */
export function mapLeaves(
  value: unknown,
  replace: (leaf: unknown) => unknown,
  seen = new Map<object, object>(),
): unknown {
  if (!isContainer(value)) return replace(value);
  if (seen.has(value) || seen.size >= PARTS_MAX) return seen.get(value) ?? value;

  seen.set(value, value);
  const content = contentOf(value);
  const mapped: Content = content.map(([key, item]) => [key, mapLeaves(item, replace, seen)]);
  if (!isSame(content, mapped))
    seen.set(value, fill(new (Object.getPrototypeOf(value).constructor)(), mapped));
  return seen.get(value);
}

export function copyOf(whole: unknown): unknown {
  const parts = partsOf(whole);
  const copies = new Map<unknown, object>(
    parts.keys().map((part) => [part, new (Object.getPrototypeOf(part).constructor)()]),
  );
  for (const [part, content] of parts)
    fill(
      copies.get(part) as object,
      content.map(([key, value]) => [key, copies.get(value) ?? value]),
    );
  return copies.get(whole) ?? whole;
}
