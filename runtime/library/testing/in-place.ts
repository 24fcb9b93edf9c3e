/** Detects and undoes the changes that a machine makes to its data in place. */
import { types } from 'node:util';
import type { AnyMachineSnapshot } from 'xstate';
import { isSame, reverse, type Change } from '../../../supervisor/durable/shadow.ts';
import { shallowCopyOf, type Container } from '../../../supervisor/xstate/own-context.ts';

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
      const changes: Change[] = [];
      for (const [container, contents] of parts)
        if (!isSame(container, contents)) changes.push({ container, contents });
      const first = changes[0]?.container;
      if (!first) return state;

      const copy = state && { ...state, context: copyOf(state.context) };
      changes.forEach(reverse);
      const [field] =
        Object.entries(context ?? {}).find(([, one]) => partsOf(one).has(first)) ?? [];
      if (first === context) shared.changedField = 'context';
      else if (field !== undefined) shared.changedField = `context.${field}`;
      return copy;
    },
  };
  return shared;
}

export const inPlaceWarning = (machine: string, event: string, field: string): string =>
  `In ${machine}, ${event} changes ${field} in place. In production, that also changes earlier snapshots. Unless the actor is stored, it also changes every other actor that shares the value, as actors with a literal \`context\` do. Use \`assign\` with a new value.`;

/** Larger contexts are only partly protected from changes in place. */
const PARTS_MAX = 2_000;
const CONTAINERS = new Set<unknown>([Object, Array, Map, Set].map(({ prototype }) => prototype));

const isContainer = (value: unknown): value is Container =>
  typeof value === 'object' &&
  value !== null &&
  !types.isProxy(value) &&
  CONTAINERS.has(Object.getPrototypeOf(value));

/** The plain objects and collections in `value`, with what they hold now. Unlike a `Shadow`, it reads no proxy and allows cycles. */
export function partsOf(value: unknown, parts = new Map<Container, Container>()) {
  if (!isContainer(value) || parts.has(value) || parts.size >= PARTS_MAX) return parts;
  const contents = shallowCopyOf(value);
  parts.set(value, contents);
  const isCollection = contents instanceof Map || contents instanceof Set;
  for (const item of isCollection ? contents.values() : Object.values(contents))
    partsOf(item, parts);
  return parts;
}

function mapped(part: Container, replace: (item: unknown) => unknown): Container {
  if (Array.isArray(part)) return part.map((item) => replace(item));
  if (part instanceof Set) return new Set(part.values().map((item) => replace(item)));
  const entries = part instanceof Map ? [...part] : Object.entries(part);
  const replaced = entries.map(([key, item]) => [key, replace(item)] as const);
  return part instanceof Map ? new Map(replaced) : Object.fromEntries(replaced);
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
  const copy = mapped(value, (item) => mapLeaves(item, replace, seen));
  if (!isSame(value, copy)) seen.set(value, copy);
  return seen.get(value);
}

export function copyOf(whole: unknown): unknown {
  const copies = partsOf(whole);
  const copyOfPart = (part: unknown): unknown => copies.get(part as Container) ?? part;
  for (const container of copies.values())
    reverse({ container, contents: mapped(container, copyOfPart) });
  return copyOfPart(whole);
}
