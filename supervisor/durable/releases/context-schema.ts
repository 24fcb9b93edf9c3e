/** Checks stored contexts against the Standard Schema in a machine's `schemas.context`. */
import type { AnyStateMachine } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { catchingRejection } from '../../callbacks.ts';
import { copyOfData } from '../../xstate/own-context.ts';
import { isMachine } from '../../xstate/shape.ts';
import { PLACEHOLDER, XSTATE_MARK } from '../placeholders.ts';
import { isPlainObject } from '../verbatim.ts';
import { familyOf, logicOf } from './chart.ts';
import type { SavedMachine } from './fit.ts';

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

interface Schema {
  validate(value: unknown): { readonly value?: unknown; readonly issues?: readonly Issue[] };
}

type Fields = Record<PropertyKey, unknown>;

export type Conformed =
  /** The context has the schema's defaults. It is the same object if it lacked none. */
  | { readonly type: 'valid'; readonly context: object }
  | { readonly type: 'invalid' | 'unchecked'; readonly problem: string };

const MASK = '*';

export const schemaOf = ({ schemas }: AnyStateMachine): Schema | undefined =>
  (schemas as { context?: { '~standard'?: Schema } } | undefined)?.context?.['~standard'];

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
    // The result of an asynchronous schema is not used, and its rejection must not end the process.
    const result = catchingRejection(schema.validate(context), () => {});
    if ('then' in result)
      return {
        type: 'unchecked',
        problem: 'its `schemas.context` is asynchronous, so it is not used',
      };

    const [issue] = result.issues ?? [];
    if (issue) return { type: 'invalid', problem: describe(schema, context, issue) };
    return { type: 'valid', context: withMissing(context, result.value) as object };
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
    Object.values(children).every(({ src, snapshot }) => conforms(logicOf(logic, src), snapshot))
  );
}

/** Adds the keys that only `parsed` has. A stored value is never changed or dropped, so a rollback finds it. */
function withMissing(stored: unknown, parsed: unknown): unknown {
  if (stored instanceof Map && parsed instanceof Map) {
    const values = withMissing(
      [...stored.values()],
      [...stored.keys()].map((key) => parsed.get(key)),
    ) as unknown[];
    const isSame = [...stored.values()].every((value, at) => Object.is(value, values[at]));
    return isSame ? stored : new Map([...stored.keys()].map((key, at) => [key, values[at]]));
  }
  if (stored instanceof Set && parsed instanceof Set) {
    const items = [...stored];
    const filled = withMissing(items, [...parsed]);
    return filled === items ? stored : new Set(filled as unknown[]);
  }
  if (Array.isArray(stored) && Array.isArray(parsed)) {
    // A transform that filters the list leaves no way to pair its items.
    if (stored.length !== parsed.length) return stored;
    const items = stored.map((item, at) => withMissing(item, parsed[at]));
    return items.every((item, at) => Object.is(item, stored[at])) ? stored : items;
  }
  if (!isData(stored) || !isData(parsed)) return stored;

  const changed = Object.entries(parsed).flatMap(([key, value]) => {
    const filled = Object.hasOwn(stored, key) ? withMissing(stored[key], value) : copyOfData(value);
    return Object.is(filled, Object.hasOwn(stored, key) ? stored[key] : undefined)
      ? []
      : [[key, filled] as const];
  });
  if (changed.length === 0) return stored;
  return Object.setPrototypeOf(
    { ...stored, ...Object.fromEntries(changed) },
    Object.getPrototypeOf(stored),
  );
}

/** A placeholder for an actor is not data. */
const isData = (value: unknown): value is Fields =>
  typeof value === 'object' &&
  value !== null &&
  (isPlainObject(value) || Object.getPrototypeOf(value) === null) &&
  !(PLACEHOLDER in value || XSTATE_MARK in value);

const keysOf = ({ path = [] }: Issue): PropertyKey[] =>
  path.map((part) => (typeof part === 'object' ? part.key : part));

/** Names the field, but none of the user's data: neither its value nor the keys of dictionaries. */
function describe(schema: Schema, context: object, issue: Issue): string {
  const keys = keysOf(issue);
  const hidden: string[] = [];
  let value: unknown = context;

  const names = keys.map((key, at) => {
    const isField = isData(value) && !isDictionaryKey(schema, context, keys.slice(0, at + 1));
    value = value instanceof Map ? value.get(key) : (value as Fields | undefined)?.[key];
    if (!isField && typeof key === 'string') hidden.push(key);
    return isField ? String(key) : MASK;
  });

  if (typeof value === 'string') hidden.push(value);
  const message = hidden.reduce(
    (text, data) => text.replaceAll(JSON.stringify(data), MASK).replaceAll(`.${data}`, `.${MASK}`),
    issue.message,
  );
  const field = names.length > 0 ? `the context field ${names.join('.')}` : 'the context';
  return `${field} does not match \`schemas.context\` (${message})`;
}

/** A schema does not list its fields, but only a dictionary has the same issue under another key. */
function isDictionaryKey(schema: Schema, context: object, path: readonly PropertyKey[]): boolean {
  const probe = copyOfData(context);
  const parent = path
    .slice(0, -1)
    .reduce<unknown>(
      (at, key) => (at instanceof Map ? at.get(key) : (at as Fields)[key]),
      probe,
    ) as Fields;
  const key = path.at(-1) as PropertyKey;
  if (!Object.hasOwn(parent, key)) return false;

  parent[MASK] = parent[key];
  return (schema.validate(probe).issues ?? []).some((one) => keysOf(one)[path.length - 1] === MASK);
}
