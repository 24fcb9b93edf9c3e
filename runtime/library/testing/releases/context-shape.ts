/**
 * Finds the parts of an initial context that stored actors lack. An initial context does not describe
 * unions or dictionaries, so below the top level only the paths that a release has changed count.
 */
import type { AnyStateMachine } from 'xstate';
import { familyOf } from '../../../../supervisor/durable/releases/chart.ts';
import { initialFields, type Fields } from '../../../../supervisor/durable/releases/new-fields.ts';
import { isPlainObject } from '../../../../supervisor/durable/verbatim.ts';

/** The type of each dotted path in an initial context. */
type Shape = Readonly<Record<string, string>>;
/** By machine ID. */
export type Shapes = Readonly<Record<string, Shape>>;

const UNKNOWN = 'unknown';
const PATHS_MAX = 500;

/** An input that has every field and method, for a context that cannot be built from an empty one. */
const ANY_INPUT: unknown = new Proxy(() => {}, {
  apply: () => ANY_INPUT,
  get: (_, key) => {
    if (key === Symbol.toPrimitive) return () => '';
    return key === Symbol.iterator ? () => [].values() : ANY_INPUT;
  },
});

/** Returns undefined if the context cannot be built from this input alone. */
export function initialContext(machine: AnyStateMachine, input: () => unknown): Fields | undefined {
  const { context } = machine.config as { readonly context?: unknown };
  try {
    const scope = () => ({ input: input() ?? {}, spawn: () => {}, self: { id: '' } });
    return { ...((typeof context === 'function' ? context(scope()) : context) as object) };
  } catch {
    return undefined;
  }
}

/** An initial context without any actor's data, so its keys are the same for all actors. */
export const neutralContext = (machine: AnyStateMachine): Fields | undefined =>
  initialContext(machine, () => ({})) ?? initialContext(machine, () => ANY_INPUT);

function typeOf(value: unknown): string {
  if (value === undefined || value === null || typeof value === 'function') return UNKNOWN;
  if (Array.isArray(value)) return 'list';
  const type = [Date, Map, Set].find((one) => value instanceof one)?.name;
  return type ?? (typeof value === 'object' && !isPlainObject(value) ? UNKNOWN : typeof value);
}

function* pathsIn(fields: object, above = ''): Generator<readonly [string, string]> {
  for (const [name, value] of Object.entries(fields)) yield [above + name, typeOf(value)];
  for (const [name, value] of Object.entries(fields))
    if (typeOf(value) === 'object') yield* pathsIn(value as object, `${above}${name}.`);
}

/** Without `mayCall`, this leaves out the machines whose context is a function. */
export function shapesOf(machine: AnyStateMachine, mayCall = true): Shapes {
  const shapes = familyOf(machine).flatMap((one) => {
    if (!mayCall && typeof one.config.context === 'function') return [];
    const initial = neutralContext(one);
    const paths = initial ? [...pathsIn(initial).take(PATHS_MAX + 1)] : [];
    return initial && paths.length <= PATHS_MAX ? [[one.id, Object.fromEntries(paths)]] : [];
  });
  return Object.fromEntries(shapes) as Shapes;
}

/** Whether the release has removed a field and added no path, so that it cannot have renamed the field. */
export const isOnlyRemoved = (field: string, initial: Fields, old: Shape | undefined): boolean =>
  old?.[field] !== undefined && pathsIn(initial).every(([path]) => Object.hasOwn(old, path));

/** Describes the top-level fields that a record lacks, because it was not fitted. */
export const missingFields = (initialize: () => Fields | undefined, stored: object): string[] =>
  initialFields(initialize, stored)
    .filter(({ value, isNew }) => isNew && value !== undefined)
    .map(({ name }) => `stored actors get the context field ${name} only with a higher version`);

/** Describes the paths that `initial` has added or retyped since `old`, and in which `stored` differs. */
export function* changedPaths(
  initial: Fields,
  stored: Fields,
  old: Shape,
  above = '',
): Generator<string> {
  for (const [name, wanted] of Object.entries(initial)) {
    const path = above + name;
    const [before, now, found] = [old[path], typeOf(wanted), typeOf(stored[name])];
    const isRetyped = before !== now && before !== UNKNOWN && now !== UNKNOWN;

    if (!Object.hasOwn(stored, name)) {
      if (above && before === undefined && wanted !== undefined)
        yield `stored actors get the context field ${path} only from a default in \`schemas.context\`, or from \`migrate\``;
    } else if (isRetyped && found !== now && found !== UNKNOWN)
      yield `the stored context field ${path} has the type ${found}, not ${now}`;
    else if ([before, now, found].every((type) => type === 'object'))
      yield* changedPaths(wanted as Fields, stored[name] as Fields, old, `${path}.`);
  }
}
