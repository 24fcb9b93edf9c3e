/** The fields of a context, and the source text of their values and schemas. */
import type { WeightedDice } from './dice.ts';

export interface Field {
  /** No edit changes this, so it identifies the field in every release. */
  readonly uid: number;
  readonly kind: keyof typeof KINDS;
  name: string;
  /** The fields of an object, or of each item. */
  fields?: Field[];
  /** The source text of a number's initial value. */
  initial?: string;
  format?: keyof typeof FORMATS;
  /** The machine's own logic reads or writes it, so no edit removes it. */
  isEssential?: boolean;
  /** A release has added it. No event changes it. */
  isAdded?: boolean;
  hasDefault?: boolean;
  /** The uid of the step whose `entry` sets it. */
  setBy?: number;
}

/** The ways to store a number. */
const FORMATS = {
  plain: { schema: 'z.number()', write: (number) => number, read: (value) => value },
  cents: {
    schema: 'z.number()',
    write: (number) => `${number} * 100`,
    read: (value) => `${value} / 100`,
  },
  digits: {
    schema: 'z.string()',
    write: (number) => `String(${number})`,
    read: (value) => `Number(${value})`,
  },
  money: {
    schema: 'z.object({ units: z.number(), currency: z.string() })',
    write: (number) => `({ units: ${number}, currency: 'EUR' })`,
    read: (value) => `${value}.units`,
  },
};

export const formatOf = ({ format = 'plain' }: Field) => FORMATS[format];

export const objectText = (fields: readonly Field[], valueOf: (field: Field) => string): string =>
  `{ ${fields.map((field) => `${field.name}: ${valueOf(field)}`).join(', ')} }`;

const itemText = ({ fields }: Field) =>
  objectText(fields, (field) => (field.isAdded ? initialText(field) : updateText(field)));
const itemSchema = ({ fields }: Field) => `z.object(${objectText(fields, schemaText)})`;

interface Kind {
  initial(field: Field): string;
  /** The value after an event with the number `event.n`. */
  update(field: Field, old: string): string;
  schema(field: Field): string;
}

const KINDS = {
  number: {
    initial: (field) => formatOf(field).write(field.initial ?? '0'),
    update: (field) => formatOf(field).write('event.n'),
    schema: (field) => formatOf(field).schema,
  },
  text: { initial: () => `'none'`, update: () => `'text' + event.n`, schema: () => 'z.string()' },
  object: {
    initial: ({ fields }) => objectText(fields, initialText),
    update({ fields }, old) {
      const number = fields.find(({ kind, isAdded }) => kind === 'number' && !isAdded);
      return number ? `{ ...${old}, ${number.name}: ${updateText(number)} }` : old;
    },
    schema: itemSchema,
  },
  list: {
    initial: () => '[]',
    update: (field, old) => `[...${old}, ${itemText(field)}]`,
    schema: (field) => `z.array(${itemSchema(field)})`,
  },
  dictionary: {
    initial: () => '{}',
    update: (field, old) => `{ ...${old}, ['user' + event.n]: ${itemText(field)} }`,
    schema: (field) => `z.record(z.string(), ${itemSchema(field)})`,
  },
  nullable: {
    initial: () => 'null',
    update: itemText,
    schema: (field) => `${itemSchema(field)}.nullable()`,
  },
  computed: {
    initial: () => 'null',
    update: (_, old) => old,
    schema: () => 'z.number().nullable()',
  },
  // The remaining kinds depart from their initial shape in ordinary use.
  checklist: {
    initial: () => '{ job0: true, job1: true, job2: true }',
    update: (_, old) => `omit(${old}, 'job' + (event.n % 3))`,
    schema: () => 'z.record(z.string(), z.boolean())',
  },
  union: {
    initial: () => `{ method: 'invoice', days: 30 }`,
    update: () => `{ method: 'card', digits: String(event.n) }`,
    schema: () =>
      `z.union([z.object({ method: z.literal('invoice'), days: z.number() }), z.object({ method: z.literal('card'), digits: z.string() })])`,
  },
  optional: {
    initial: () => 'undefined',
    update: () => 'event.n',
    schema: () => 'z.number().optional()',
  },
} satisfies Record<string, Kind>;

export const initialText = (field: Field): string => (KINDS[field.kind] as Kind).initial(field);

export const updateText = (field: Field, old = ''): string =>
  (KINDS[field.kind] as Kind).update(field, old);

export function schemaText(field: Field): string {
  const schema = (KINDS[field.kind] as Kind).schema(field);
  return field.hasDefault ? `${schema}.default(${initialText(field)})` : schema;
}

/** Guards and inputs read the first field, and the results of calls go into the second. */
export function someFields(dice: WeightedDice, density: number): Field[] {
  const field = (name: string, kind: Field['kind'], ...fields: Field[]): Field => ({
    uid: dice.unique(),
    name,
    kind,
    ...(fields.length > 0 && { fields }),
  });
  const mail = field('mail', 'object', field('language', 'text'));
  const shares: [number, Field][] = [
    [0.8, field('policy', 'object', { ...field('limit', 'number'), initial: '3' }, mail)],
    [0.7, field('lines', 'list', field('article', 'text'), field('quantity', 'number'))],
    [0.3, field('members', 'dictionary', field('role', 'text'), field('visits', 'number'))],
    [0.4, field('address', 'nullable', field('city', 'text'), field('floor', 'number'))],
    [0.3, field('checklist', 'checklist')],
    [0.3, field('payment', 'union')],
    [0.15, field('coupon', 'optional')],
  ];

  return [
    { ...field('amount', 'number'), isEssential: true },
    { ...field('outcome', 'text'), isEssential: true },
    ...shares.filter(([share]) => dice.chance(share * density)).map(([, chosen]) => chosen),
  ];
}

export type Depth = 'at the top' | 'in an object' | 'in an item';

/** Lists the context and each object in it. The initial context does not show what is `in an item`. */
export function objectsIn(
  fields: Field[],
  depth: Depth = 'at the top',
): { fields: Field[]; depth: Depth }[] {
  const below = fields.flatMap(({ kind, fields: inner }) => {
    const isVisible = kind === 'object' && depth !== 'in an item';
    return inner ? objectsIn(inner, isVisible ? 'in an object' : 'in an item') : [];
  });
  return [{ fields, depth }, ...below];
}
