/** Checks stored contexts against the Standard Schema in a machine's `schemas.context`. */
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { catchingRejection, isThenable } from '../../callbacks.ts';
import { supervisorError } from '../../errors.ts';
import { copyOfData } from '../../xstate/own-context.ts';
import { isMachine } from '../../xstate/shape.ts';
import { PLACEHOLDER, XSTATE_MARK } from '../placeholders.ts';
import { isPlainObject } from '../verbatim.ts';
import { familyOf, logicOf } from './chart.ts';
import { contextSchemaOf, partsOf } from './details.ts';
import { neutralContext } from './initial-context.ts';
import { isEqual } from './equal-data.ts';
import type { SavedMachine } from './fit.ts';

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

interface Schema {
  readonly vendor: string;
  validate(value: unknown): { readonly value?: unknown; readonly issues?: readonly Issue[] };
}

type Fields = Record<PropertyKey, unknown>;

export type Conformed =
  /** The context has the schema's defaults. It is the same object if it lacked none. */
  | { readonly type: 'valid'; readonly context: object; readonly problem?: string }
  /** `unchecked`: the context is valid, but the schema's defaults and transforms are indistinguishable. */
  | { readonly type: 'invalid' | 'unchecked'; readonly problem: string };

const MASK = '*';
const ASYNC_FUNCTION = /^async\b[^]*(=>|\{)/;

/** Zod returns a promise if a check throws. */
const UNFINISHED = { issues: [] };

export const schemaOf = (machine: AnyStateMachine): Schema | undefined =>
  (contextSchemaOf(machine) as { '~standard'?: Schema } | undefined)?.['~standard'];

/** A check that could not run has failed. Its rejection must not end the process. */
function validated(schema: Schema, value: unknown): ReturnType<Schema['validate']> {
  const result = catchingRejection(schema.validate(value), () => {});
  return isThenable(result) ? UNFINISHED : result;
}

/** Zod also returns a promise for a check that throws, and reaches an asynchronous one only with a valid value. */
function isAsynchronous(machine: AnyStateMachine, schema: Schema): boolean {
  const context = neutralContext(machine) ?? {};
  try {
    if (schema.vendor !== 'zod')
      return [undefined, context].every((value) => validated(schema, value) === UNFINISHED);

    const zod = contextSchemaOf(machine) as { safeParse(value: unknown): unknown };
    if (partsOf(zod).some((part) => ASYNC_FUNCTION.test(part))) return true;
    zod.safeParse(context);
    return false;
  } catch (error) {
    return error?.constructor.name === '$ZodAsyncError';
  }
}

/** Throws `MESH_ERR_SUPERVISOR_SPEC_INVALID` for a schema that cannot check a stored context. */
export function assertSynchronousSchema(path: string, machine: AnyStateMachine): void {
  const schema = schemaOf(machine);
  if (!schema || !isAsynchronous(machine, schema)) return;
  throw supervisorError(
    'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    `Invalid spec for ${path}: \`schemas.context\` of machine ${machine.id} is asynchronous, so it cannot check a stored context.`,
    {
      hint: "Use a synchronous schema, such as Zod's without `async` checks. Yup's is always asynchronous.",
      details: { path },
    },
  );
}

const families = new WeakMap<AnyStateMachine, boolean>();

/** Whether the machine or one of its child machines has a schema. */
export function hasSchema(logic: unknown): logic is AnyStateMachine {
  if (!isMachine(logic)) return false;
  if (!families.has(logic)) families.set(logic, familyOf(logic).some(schemaOf));
  return families.get(logic) === true;
}

export function conformed(machine: AnyStateMachine, context: object): Conformed {
  const schema = schemaOf(machine);
  if (!schema) return { type: 'valid', context };

  try {
    const result = validated(schema, context);
    if (result === UNFINISHED)
      return {
        type: 'invalid',
        problem: 'a check in its `schemas.context` threw, or is asynchronous',
      };

    const [issue] = result.issues ?? [];
    if (issue) return { type: 'invalid', problem: describe(schema, context, issue) };
    return withDefaults(schema, context, result.value);
  } catch (error) {
    return { type: 'invalid', problem: `its \`schemas.context\` threw: ${errorMessage(error)}` };
  }
}

/** Whether every machine in a snapshot satisfies its schema without a default. */
export function conforms(logic: unknown, { context = {}, children = {} }: SavedMachine): boolean {
  if (!hasSchema(logic)) return true;
  const result = conformed(logic, context);
  return (
    result.type === 'valid' &&
    result.context === context &&
    result.problem === undefined &&
    Object.values(children).every(({ src, snapshot }) => conforms(logicOf(logic, src), snapshot))
  );
}

/** Whether the machine's schema has this top-level field. It then refuses a value that no field accepts. */
export function declares(machine: AnyStateMachine, context: object, field: string): boolean {
  const isInvalid = (fields: object) => conformed(machine, fields).type === 'invalid';
  return isInvalid({ ...context, [field]: Symbol(field) }) && !isInvalid(context);
}

/** A stored value is never changed or dropped, so a rollback finds it. */
function withDefaults(schema: Schema, stored: object, parsed: unknown): Conformed {
  const unset = new Set<string>();
  const context = merged(stored, parsed, (own, other) => {
    for (const key of Object.keys(own))
      if (own[key] === undefined && other[key] !== undefined) unset.add(shown(key));
    return allKeys(own, other);
  }) as object;

  if (context !== stored && !areDefaults(schema, stored, parsed, context))
    return {
      type: 'unchecked',
      problem: 'its `schemas.context` renames keys or reorders items, so no default is filled in',
    };
  if (unset.size === 0) return { type: 'valid', context };
  const problem = `its context has \`undefined\` in ${[...unset].join(', ')}, which no default replaces`;
  return { type: 'valid', context, problem };
}

/** A transform can also add keys. A default does not change the result, and does not come from a dropped key. */
function areDefaults(schema: Schema, stored: object, parsed: unknown, filled: object): boolean {
  const kept = merged(stored, parsed, sharedKeys);
  const fromKept = validated(schema, kept).value;
  return (
    isEqual(validated(schema, filled).value, parsed) &&
    fromKept !== undefined &&
    merged(fromKept, parsed, allKeys) === fromKept
  );
}

const allKeys = (a: Fields, b: Fields): Set<string> =>
  new Set([...Object.keys(a), ...Object.keys(b)]);

const sharedKeys = (a: Fields, b: Fields): string[] =>
  Object.keys(a).filter((key) => Object.hasOwn(b, key));

/** Gives each object in `stored` the chosen keys, and takes those that it lacks from `parsed`. Unchanged parts are not copied. */
function merged(
  stored: unknown,
  parsed: unknown,
  choose: (stored: Fields, parsed: Fields) => Iterable<string>,
): unknown {
  if (stored instanceof Map && parsed instanceof Map) {
    const [keys, old] = [[...stored.keys()], [...stored.values()]];
    const others = keys.map((key) => parsed.get(key));
    const values = merged(old, others, choose) as unknown[];
    return values === old ? stored : new Map(keys.map((key, at) => [key, values[at]]));
  }
  if (stored instanceof Set && parsed instanceof Set) {
    const old = [...stored];
    const items = merged(old, [...parsed], choose);
    return items === old ? stored : new Set(items as unknown[]);
  }
  if (Array.isArray(stored) && Array.isArray(parsed)) {
    // A transform that filters the list leaves no way to pair its items.
    if (stored.length !== parsed.length) return stored;
    const items = stored.map((item, at) => merged(item, parsed[at], choose));
    return items.every((item, at) => Object.is(item, stored[at])) ? stored : items;
  }
  if (!isData(stored) || !isData(parsed)) return stored;

  const entries = [...choose(stored, parsed)].flatMap((key): [string, unknown][] => {
    if (Object.hasOwn(stored, key)) return [[key, merged(stored[key], parsed[key], choose)]];
    return parsed[key] === undefined ? [] : [[key, copyOfData(parsed[key])]];
  });
  const isSame =
    entries.length === Object.keys(stored).length &&
    entries.every(([key, value]) => Object.is(value, stored[key]));
  return isSame
    ? stored
    : Object.setPrototypeOf(Object.fromEntries(entries), Object.getPrototypeOf(stored));
}

/** A placeholder for an actor is not data. */
const isData = (value: unknown): value is Fields =>
  typeof value === 'object' &&
  value !== null &&
  (isPlainObject(value) || Object.getPrototypeOf(value) === null) &&
  !(PLACEHOLDER in value || XSTATE_MARK in value);

const keysOf = ({ path = [] }: Issue): PropertyKey[] =>
  path.map((part) => (typeof part === 'object' ? part.key : part));

/** A key that is not an identifier, such as an address, is data. */
const shown = (key: string): string => (/^[\p{L}_$][\p{L}\d_$]*$/u.test(key) ? key : MASK);

/** Names the field, but none of the user's data: neither its value nor the keys of dictionaries. */
function describe(schema: Schema, context: object, issue: Issue): string {
  const keys = keysOf(issue);
  let value: unknown = context;
  const names = keys.map((key, at) => {
    const isField = isData(value) && !isDictionaryKey(schema, context, keys.slice(0, at + 1));
    value = partOf(value, key);
    return isField ? shown(String(key)) : MASK;
  });

  // Libraries quote data in many forms, so a message that may contain any is left out.
  const hidden = [...keys.filter((key, at) => names[at] === MASK && typeof key === 'string'), value]
    .filter((data) => data !== undefined && typeof data !== 'object' && data !== '')
    .flatMap((data) => [String(data), JSON.stringify(String(data)).slice(1, -1)]);
  const mayQuote =
    (typeof value === 'object' && value !== null) ||
    hidden.some((data) => issue.message.includes(data));

  const field = names.length > 0 ? `the context field ${names.join('.')}` : 'the context';
  const reason = mayQuote
    ? `its type is ${Array.isArray(value) ? 'array' : typeof value}`
    : issue.message;
  return `${field} does not match \`schemas.context\` (${reason})`;
}

const partOf = (whole: unknown, key: PropertyKey): unknown =>
  whole instanceof Map ? whole.get(key) : (whole as Fields | undefined)?.[key];

/** A schema does not list its fields. It misses a required one, and only a dictionary has an issue under another key. */
function isDictionaryKey(schema: Schema, context: object, path: readonly PropertyKey[]): boolean {
  const probe = copyOfData(context);
  const parent = path.slice(0, -1).reduce<unknown>(partOf, probe) as Fields;
  const key = path.at(-1) as PropertyKey;
  const hasIssueAt = (last: PropertyKey) =>
    (validated(schema, probe).issues ?? []).some((one) =>
      [...path.slice(0, -1), last].every((part, at) => keysOf(one)[at] === part),
    );

  const value = parent[key];
  Reflect.deleteProperty(parent, key);
  if (hasIssueAt(key)) return false;
  parent[MASK] = value;
  return hasIssueAt(MASK);
}
