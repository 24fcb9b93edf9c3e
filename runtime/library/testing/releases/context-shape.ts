/**
 * Compares a stored context with the initial contexts of two releases. An initial context does not
 * describe unions or dictionaries, so only the paths that a release has changed count.
 */
import type { AnyStateMachine } from 'xstate';
import { temporalTypeOf } from '../../../../machines/kernel/temporal.ts';
import { contextSchemaOf } from '../../../../supervisor/durable/releases/details.ts';
import { isEqual } from '../../../../supervisor/durable/releases/equal-data.ts';
import { neutralContext } from '../../../../supervisor/durable/releases/initial-context.ts';
import type { Fields } from '../../../../supervisor/durable/releases/new-fields.ts';
import { isPlainObject } from '../../../../supervisor/durable/verbatim.ts';

/** The type of each dotted path in an initial context. */
export type Shape = Readonly<Record<string, string>>;

const UNKNOWN = 'unknown';
/** A shape is stored with each release. In a larger context, only the top-level fields are compared. */
const PATHS_MAX = 500;

function typeOf(value: unknown): string {
  if (value === undefined || value === null || typeof value === 'function') return UNKNOWN;
  if (Array.isArray(value)) return 'list';
  const type = [Date, Map, Set].find((one) => value instanceof one)?.name ?? temporalTypeOf(value);
  return type ?? (typeof value === 'object' && !isPlainObject(value) ? UNKNOWN : typeof value);
}

/** A key with a dot is data, such as a host name. */
function* pathsIn(fields: object, above = ''): Generator<readonly [string, string]> {
  for (const [name, value] of Object.entries(fields)) {
    if (name.includes('.')) continue;
    yield [above + name, typeOf(value)];
    if (typeOf(value) === 'object') yield* pathsIn(value as object, `${above}${name}.`);
  }
}

const valueAt = (fields: object, path: string): unknown =>
  path.split('.').reduce<unknown>((whole, key) => (Object(whole) as Fields)[key], fields);

const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('.')));

/** Includes the optional fields of a Zod or Valibot schema. */
export function shapeOf(machine: AnyStateMachine): Shape | undefined {
  const initial = neutralContext(machine);
  if (!initial) return undefined;
  const { shape, entries } = Object(contextSchemaOf(machine)) as Fields;
  const declared = Object.keys(shape ?? entries ?? {}).map((name) => [name, UNKNOWN] as const);
  const paths = [...declared, ...pathsIn(initial)];
  if (paths.length <= PATHS_MAX) return Object.fromEntries(paths);

  const fields = paths.filter(([path]) => !parentOf(path));
  return Object.fromEntries(
    fields.map(([name, type]) => [name, type === 'object' ? UNKNOWN : type]),
  );
}

/** Stands in for a shape that is not known. Any stored field may then have been an initial one. */
export const guessedShape = (stored: object): Shape =>
  Object.fromEntries(Object.keys(stored).map((name) => [name, UNKNOWN]));

/** The paths that a release has changed. Below a path that one shape lacks, none is listed. */
export interface ShapeChange {
  readonly gone: readonly string[];
  readonly added: readonly string[];
  readonly retyped: readonly string[];
}

export function shapeChange(old: Shape, now: Shape): ShapeChange {
  const onlyIn = (one: Shape, other: Shape) =>
    Object.keys(one).filter(
      (path) => !(path in other) && (!parentOf(path) || other[parentOf(path)] === 'object'),
    );
  const retyped = Object.keys(now).filter(
    (path) => path in old && old[path] !== now[path] && ![old[path], now[path]].includes(UNKNOWN),
  );
  return { gone: onlyIn(old, now), added: onlyIn(now, old), retyped };
}

export interface Contexts {
  /** The result of `migrate`, or else the stored context. */
  readonly migrated: object;
  /** That context with initial values and the schema's defaults. */
  readonly fitted: object;
  /** The initial context for this actor's input, or else the neutral one. */
  readonly initial: object;
  /** The values of a generated context are only examples. */
  readonly isStored: boolean;
}

/** Describes the stored values that stay under an old name, while a new name begins without them. */
export function* renamedPaths({ gone, added }: ShapeChange, contexts: Contexts) {
  const { migrated, fitted, isStored } = contexts;
  const unfilled = added.filter((path) => valueAt(migrated, path) === undefined);
  if (unfilled.length === 0) return;

  for (const path of gone) {
    const value = valueAt(fitted, path);
    const isKept = isStored && added.some((other) => isEqual(valueAt(fitted, other), value));
    if (value !== undefined && !isKept)
      yield [
        path,
        `the context field ${path} is gone and ${unfilled.join(', ')} is new. Raise \`version\`, and move or delete the old field in \`migrate\``,
      ] as const;
  }
}

/** Describes the new paths that a context lacks, and the retyped ones that still have another type. */
export function* changedPaths({ added, retyped }: ShapeChange, { fitted, initial }: Contexts) {
  for (const path of added.filter(parentOf)) {
    const parent = valueAt(fitted, parentOf(path));
    const isMissing = typeOf(parent) === 'object' && valueAt(fitted, path) === undefined;
    if (isMissing && valueAt(initial, path) !== undefined)
      yield [
        path,
        `stored actors lack the new context field ${path}. Give it a default in \`schemas.context\`, or raise \`version\` and set it in \`migrate\``,
      ] as const;
  }

  for (const path of retyped) {
    const [found, wanted] = [typeOf(valueAt(fitted, path)), typeOf(valueAt(initial, path))];
    if (found !== wanted && found !== UNKNOWN && wanted !== UNKNOWN)
      yield [
        path,
        `the stored context field ${path} has the type ${found}, not ${wanted}. Raise \`version\`, and convert it in \`migrate\``,
      ] as const;
  }
}
