/** Lists the other values to try in one place. They come from what a function compares with, never from a field's name. */
import { isPlain } from '../behaviour/stand-in.ts';
import { ABSENT, PRIVATE, kindOf, type Choice, type Kind, type Shape } from './invented.ts';
import type { Call, Probes, Source } from './probes.ts';
import { WRONG_TYPE } from './variants.ts';

/** Text in the formats that machines often parse or validate. */
export const FORMATS: readonly Choice[] = [
  '1',
  'ann@example.com',
  // A machine may pass it to a real client. No host under `.invalid` exists (RFC 6761, section 6.4).
  'https://example.com.invalid/a/b.c?d=e',
  '2100-01-01T00:00:00.000Z',
  '{}',
  'Long-passw0rd-of-26-chars!',
  '123456',
  'Ann',
].map((value) => ({ value }));

export const OTHER_KINDS: readonly Choice[] = [
  ...(['text', 'number', 'boolean', 'object', 'list', 'date', 'function'] as const).map((kind) => ({
    kind,
  })),
  ...[1n, new Set(['entry']), new Map([['entry', 1]])].map((value) => ({ value, isOdd: true })),
];

/** Values that real data has, whether or not the machine's code mentions them. */
const BASIC: Partial<Record<Kind, readonly Choice[]>> = {
  number: [{ value: 0 }, { value: 100 }, { value: 1_000 }],
  boolean: [{ value: false }],
  list: [0, 1].map((items) => ({ kind: 'list', items })),
  text: [{ value: '' }, { kind: 'text' }],
  date: [{ value: new Date(0) }],
};
/** Text that equals no other. */
export const OTHER: Choice = { value: 'other-0' };
const EXTREMES = [-1, 0.5, 1e6, 1e14].map((value): Choice => ({ value, isOdd: true }));
const MAX = { texts: 40, numbers: 8, seen: 12, items: 30, length: 2_000 };

export const isBasic = ({ kind }: Shape, choice: Choice): boolean =>
  (kind && BASIC[kind]?.includes(choice)) ?? false;

/** The values that the calls have read, and the keys of the tables in which they have looked something up. */
export function seenBy(calls: readonly Call[]): Choice[] {
  const seen = new Map<unknown, Choice>();
  for (const { owner, key, path, value } of calls.flatMap(({ reads }) => reads)) {
    const isTable = value instanceof Map || value instanceof Set;
    const keys = value === undefined && path.length > 2 ? Object.keys(owner) : [];
    for (const one of isTable ? value.keys().take(3) : [value, ...keys.slice(0, 3)])
      if (/string|number/.test(typeof one) && path.join() !== 'event,type' && !seen.has(one))
        seen.set(one, { value: one, origin: path, isOdd: key === 'length' });
    if (isPlain(value) && path[0] === 'context' && path.length > 2 && !seen.has(value))
      seen.set(value, { value, origin: path, isOdd: true });
  }
  return [...seen.values()].slice(0, MAX.seen);
}

/** The likelier ones come first. More are worth trying for a guard than for an action, and most for a failure. */
export function candidatesFor(
  { shape, choice: current, value: old, step }: Source,
  calls: readonly Call[],
  probes: Probes,
  failure?: string,
): Choice[] {
  const depth = failure ? 'failure' : calls[0]?.guard ? 'guard' : 'action';
  const constants = calls.map(({ code }) => probes.constantsOf(code));
  const nearby = [
    ...constants,
    ...probes.callsOf(step).map(({ code }) => probes.constantsOf(code)),
  ];
  const isKnown = (one: string | number) => nearby.some(({ values }) => values.get(one));
  // The message of a validator names what it expects.
  const expected = [...(failure?.matchAll(/(?<=["'])[\w-]+(?=\\?["'])|(?<![\w-])\d+/g) ?? [])].map(
    ([text]) => [/^\d+$/.test(text) ? Number(text) : text, true] as const,
  );
  const written = [
    ...expected,
    ...constants.flatMap(({ values }) =>
      [...values.keys()].map((one) => [one, isKnown(one)] as const),
    ),
  ];
  const texts = written.flatMap(([value, isSpelled]): Choice | [] =>
    typeof value === 'string' && /^.{1,60}$/.test(value)
      ? { value, ...(!isSpelled && { origin: PRIVATE }) }
      : [],
  );
  const limits = written.flatMap(([value, isSpelled]): Choice | [] =>
    typeof value === 'number' ? { value, ...(!isSpelled && { origin: PRIVATE }) } : [],
  );
  const seen = seenBy(calls);
  const seenOf = (kind: Kind) => seen.filter(({ value }) => kindOf(value) === kind);
  const numbers = [...limits.slice(0, MAX.numbers), ...seenOf('number')].flatMap((one) =>
    [0, 1, -1]
      .map((by) => Number(one.value) + by)
      .map((value) => ({ ...one, value, isOdd: value < 0 || !Number.isInteger(value) })),
  );
  const sizes = (max: number): number[] =>
    numbers.map(({ value }) => value).filter((n) => Number.isInteger(n) && n > 0 && n <= max);

  const { nowMs } = step.moment;
  const { kind = 'unknown', isSized, isKey } = shape;
  const asText = [
    ...texts.slice(0, MAX.texts),
    ...seenOf('text'),
    OTHER,
    // The keys of a table in the code are not quoted.
    ...(isKey && depth !== 'action'
      ? [...(constants[0]?.words ?? [])].slice(0, MAX.texts)
      : []
    ).map((value) => ({ value })),
    ...Object.keys(step.before?.state?.children ?? {})
      .slice(-2)
      .map((value) => ({ value })),
    ...(isSized ? sizes(MAX.length).map((length) => ({ value: '1'.repeat(length) })) : []),
    ...(isKey || shape.isCounted
      ? numbers.map((one) => ({ ...one, value: String(one.value) }))
      : []),
  ];
  const indexes = Array.from({ length: Math.min(shape.length ?? 0, 12) }, (_, value) => ({
    value,
  }));
  const asList = sizes(MAX.items).map((items): Choice => ({ kind: 'list', items }));
  const prototypes = constants.flatMap(({ words, classes }) =>
    words.has('instanceof') ? [...classes, Error.prototype] : [],
  );
  const asInstance = [...new Set(prototypes)].map((prototype): Choice => ({
    kind: 'object',
    prototype,
  }));
  const falsy = shape.isStored ? [null, undefined, false] : [false, undefined, null];
  const byKind: Record<typeof kind, [usual: Choice[], deep: readonly Choice[]]> = {
    text: [asText, FORMATS],
    number: [
      [...numbers, ...indexes],
      [...EXTREMES, ...[-864e5, 0, 864e5].map((by) => ({ value: nowMs + by }))],
    ],
    boolean: [[{ value: true }], []],
    date: [[], [{ value: new Date(nowMs) }]],
    list: [asList, [3, 4].map((items) => ({ kind: 'list', items }))],
    object: [asInstance, [...seenOf('object'), ...(shape.fields.size === 0 ? texts : [])]],
    function: [[...shape.callbacks].map((one) => ({ kind: 'function', calls: one })), []],
    unknown: [
      [
        ...asText,
        ...numbers,
        ...[...(isSized ? [''] : []), ...falsy, true].map((value) => ({ value })),
      ],
      [
        { value: '' },
        { value: 0 },
        ...seenOf('object'),
        { kind: 'object' },
        ...asInstance,
        ...(isKey || isSized ? FORMATS : []),
      ],
    ],
  };

  const [usual, deep] = byKind[kind];
  const all = [
    ...usual,
    ...constants.flatMap(({ identities }) =>
      [...identities].map((value) => ({ value, origin: PRIVATE })),
    ),
    ...((shape.kind && BASIC[shape.kind]) ?? []),
    ...(shape.usual ? [{ kind: shape.kind ?? 'text' }, shape.usual] : []),
    { value: null },
    ABSENT,
    ...(depth === 'action' ? (isKey && (shape.kind ?? 'text') === 'text' ? FORMATS : []) : deep),
    ...OTHER_KINDS.slice(
      0,
      {
        action: 0,
        guard: 5,
        failure: shape.fields.size === 0 || WRONG_TYPE.test(failure ?? '') ? Infinity : 0,
      }[depth],
    ).filter((one) => one.kind !== kind),
  ];
  const known = new Set<unknown>(current.kind ? [keyOf(current)] : []).add(old);
  return all.filter((one) => known.size < known.add(keyOf(one)).size);
}

const keyOf = ({ kind, items, prototype, calls, value }: Choice): unknown =>
  prototype ?? (kind ? `\0${kind} ${items} ${calls}` : value);
