import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import {
  apply,
  changeAlike,
  diff,
  reusing,
  toJson,
} from '../../../../runtime/library/live/patch.ts';

const sent = (value) => JSON.parse(toJson(value));

/** Few names and letters, so that two values often have parts in common. */
const { value } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom('', 'a', 'ab', '\ud83d', '😀', 0, 1, NaN, null, undefined, true),
    fc.constantFrom(
      new Date(0),
      new Date(1),
      new Set([1]),
      new Map([[1, new Set([2])]]),
      () => {},
      { toJSON: () => ['a'] },
    ),
    fc.array(tie('value'), { maxLength: 4 }),
    fc
      .array(fc.tuple(fc.constantFrom('a', 'b', '0', '__proto__', 'constructor'), tie('value')))
      .map(Object.fromEntries),
  ),
}));

describe('diff', () => {
  it('returns changes that turn the JSON of one value into the JSON of another', async () => {
    const property = fc.property(value, value, (a, b) => {
      const [before, after] = [{ view: a }, { view: b }];
      for (const next of [after, reusing(before, after)]) {
        const changed = sent(diff(before, next)).reduce(
          (all, one) => apply(all, one),
          sent(before),
        );
        expect(changed).toEqual(sent(after));
      }
    });
    await fc.assert(property, { numRuns: 2000 });
  });

  it('splices long arrays and strings correctly', async () => {
    const items = fc.array(fc.oneof(fc.nat(9), value), { minLength: 6, maxLength: 20 });
    const edits = fc.array(fc.tuple(fc.nat(20), fc.nat(3), fc.array(value, { maxLength: 3 })), {
      maxLength: 3,
    });
    const property = fc.property(items, edits, (a, splices) => {
      const b = splices.reduce(
        (list, [at, count, added]) => list.toSpliced(at, count, ...added),
        a,
      );
      const [before, after] = [a, b].map((list) => ({ list, text: JSON.stringify(list) }));
      const changes = sent(diff(before, after));
      expect(changes.reduce((all, one) => apply(all, one), sent(before))).toEqual(sent(after));
    });
    await fc.assert(property, { numRuns: 500 });
  });

  it('sends only an insertion or a deletion', () => {
    const list = () => Array.from({ length: 200 }, (_, id) => ({ id }));
    const text = 'a'.repeat(99);
    const after = { list: [...list().slice(1), 7], cut: list().toSpliced(5, 99), text: `b${text}` };
    const before = { list: list(), cut: list(), text };
    expect(diff(before, after)).toEqual([
      [['list'], '~', [0, 1, []]],
      [['list'], '+', [7]],
      [['cut'], '~', [5, 99, []]],
      [['text'], '~', [0, 0, 'b']],
    ]);
  });

  it('sends only what was added to a string or an array', () => {
    expect(diff({ text: 'ab', list: [{ n: 1 }] }, { text: 'abc', list: [{ n: 1 }, 2] })).toEqual([
      [['text'], '+', 'c'],
      [['list'], '+', [2]],
    ]);
  });
});

it('`reusing` and `apply` keep the identity of unchanged parts', () => {
  const before = { kept: [{ n: 1 }], list: [{ n: 1 }] };
  const after = { kept: [{ n: 1 }], list: [{ n: 1 }, { n: 2 }] };
  for (const next of [reusing(before, after), apply(before, diff(before, after)[0])]) {
    expect(next).toEqual(after);
    expect(next.kept).toBe(before.kept);
    expect(next.list[0]).toBe(before.list[0]);
  }
});

it('`changeAlike` is true only for pairs that have the same changes', async () => {
  const toJSON = function () {
    return [this.a + this.b];
  };
  const values = fc.constantFrom(1, 2, undefined);
  const view = fc.record(
    { a: values, b: values, toJSON: fc.constant(toJSON) },
    { requiredKeys: [], noNullPrototype: true },
  );
  const changesOf = (a, b) =>
    diff({ view: a }, { view: b })
      .map((one) => JSON.stringify(one))
      .sort();
  const property = fc.property(view, view, view, (a, other, change) => {
    const [b, c, d] = [
      { ...a, ...change },
      { ...a, ...other },
      { ...a, ...other, ...change },
    ];
    if (changeAlike(a, b)(c, d)) expect(changesOf(a, b)).toEqual(changesOf(c, d));
  });
  await fc.assert(property, { numRuns: 1000 });
  expect(changeAlike({ a: 1, b: 1 }, { a: 1, b: 2 })({ a: 7, b: 1 }, { a: 7, b: 2 })).toBe(true);
});

it('`diff` keeps the order of keys', () => {
  const inList = (item) => [item, ...Array(9).fill(0)];
  for (const next of [
    { b: 2, a: 1 },
    { c: 3, a: 1, b: 2 },
  ])
    for (const wrap of [(view) => ({ view }), inList]) {
      const [before, after] = [{ a: 1, b: 2 }, next].map(wrap);
      const changed = diff(before, after).reduce((all, one) => apply(all, one), before);
      expect(JSON.stringify(changed)).toBe(JSON.stringify(after));
    }
  expect(diff({ 2: 0, a: 0 }, { 1: 0, 2: 0, b: 0 })).toHaveLength(3);
});

it('`changeAlike` never shares a reordered view, which includes its private fields', () => {
  const views = ['ann', 'bob'].flatMap((own) => [
    { n: 1, own },
    { own, n: 1 },
  ]);
  expect(changeAlike(views[0], views[1])(views[2], views[3])).toBe(false);
  expect(changeAlike(views[0], views[0])(views[2], views[3])).toBe(false);
});

it('`changeAlike` lists the keys of the shared views once for all clients', () => {
  const ownKeys = vi.fn(Reflect.ownKeys);
  const fits = changeAlike(new Proxy({ n: 1 }, { ownKeys }), { n: 2 });
  for (let client = 0; client < 3; client++) expect(fits({ n: 1 }, { n: 2 })).toBe(true);
  expect(ownKeys).toHaveBeenCalledOnce();
});

it('`diff` sends only the change in a result of `Object.groupBy`', () => {
  const grouped = (...list) => Object.groupBy(list, () => 'todo');
  expect(diff(grouped(1), grouped(1, 2))).toEqual([[['todo'], '+', [2]]]);
});
