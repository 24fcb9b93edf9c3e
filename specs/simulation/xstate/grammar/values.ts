/** The values that programs keep in contexts, and pass in events, inputs and outputs. */
import { LOOKALIKES } from '../../../support/durable/lookalikes.ts';
import type { Dice } from './dice.ts';
import { orSimply, type Source } from './source.ts';

const JSON_VALUES = ['1', "'text'", 'null', '{ a: [1, 2] }'];

const UNUSUAL_VALUES = {
  undefined: ['undefined', '{ a: undefined }'],
  undefinedInArray: ['[1, undefined]'],
  oddNumber: ['NaN', 'Infinity', '-0'],
  date: [
    'new Date(5)',
    '{ at: new Date(7) }',
    'new Temporal.Instant(5n)',
    "{ due: Temporal.ZonedDateTime.from('2026-10-25T02:30+01:00[Europe/Berlin]') }",
    "new Map([[Temporal.PlainDate.from('2026-01-31'), Temporal.Duration.from({ days: 3 })]])",
  ],
  invalidDate: ['new Date(NaN)'],
  collection: ["new Map([['k', 1]])", 'new Set([1, 2])', 'new Map([[1, { at: new Date(3) }]])'],
  bigint: ['10n'],
  error: ["new TypeError('bad')", "Object.assign(new Error('http'), { status: 503 })"],
  errorClass: ["new Declined('card')"],
  instance: ['new Money(5)', "new URL('https://shop.test/a')", 'new Uint8Array([1, 2])', '/a+/'],
  function: ['() => 1'],
  bareObject: ["Object.groupBy([1, 2], (n) => 'n' + n)", 'Object.freeze({ a: 1 })'],
  lookalike: LOOKALIKES.map((data) => JSON.stringify(data)),
};

export const UNSTORABLE_VALUES = [
  'function',
  'instance',
  'invalidDate',
  'oddNumber',
  'undefinedInArray',
];

export function value(dice: Dice): Source {
  const makers = Object.entries(UNUSUAL_VALUES).map(([feature, texts]) => [
    feature,
    () => dice.pick(texts),
  ]);
  const unusual = dice.chance(0.6) && dice.oneOf(Object.fromEntries(makers));
  return unusual ? orSimply(unusual, '1') : dice.pick(JSON_VALUES);
}
