import { describe, expect, it } from 'vitest';
import { withoutAddedFields } from './guard/added-fields.ts';
import { brokenPromises } from './guard/promises.ts';
import { isSuperseded } from './releases.ts';

describe('brokenPromises', () => {
  it.each([
    ['command: mesh a <b>', 'command: mesh a [b]'],
    ['command: mesh a <b>', 'command: mesh a <b> [c]'],
    ['JSON of a: .b', 'JSON of a: .b.c'],
    ["type A.b: 'c'", "type A.b: 'd' | 'c'"],
    ['type A.readonly b: B', 'type A.readonly b?: B'],
    ['type A.b: string', 'type A.b: number | string'],
    ['type A.b: { readonly c: C; }', 'type A.b: { readonly c: C; readonly d?: D; }'],
  ])('accepts that "%s" becomes "%s", but not the reverse', (narrow, wide) => {
    expect(brokenPromises([narrow], ['type A', wide])).toEqual([]);
    expect(brokenPromises([wide], ['type A', narrow])).toHaveLength(1);
  });

  it.each([
    ['command: mesh a', 'command: mesh a <b>'],
    ['JSON of a: .b', 'JSON of a: .bc'],
    ['type A.b(): void', 'type A.c(): void'],
  ])('rejects that "%s" becomes "%s"', (before, after) => {
    expect(brokenPromises([before], ['type A', after])).toHaveLength(1);
  });

  it('accepts a new name for a type only if the type is not exported', () => {
    expect(brokenPromises(['type A'], ['type B'])).toEqual([]);
    expect(brokenPromises(['export a: A', 'type A'], ['type B'])).toContain('type A');
  });
});

describe('withoutAddedFields', () => {
  const result = { rows: [{ id: 1, added: true }, { id: 2 }], close() {} };

  it.each([
    { rows: [{ id: 1 }, { id: 2 }] },
    { rows: expect.arrayContaining([{ id: 1 }]) },
    expect.objectContaining({ rows: [{ id: 1 }, { id: 2 }] }),
  ])('lets a result with more fields equal %j', (expected) => {
    expect(withoutAddedFields(result, expected)).toEqual(expected);
  });

  it.each([
    {},
    { lost: 1 },
    { rows: [{ id: 1 }] },
    { rows: [{ id: 2 }, { id: 1 }] },
    { rows: expect.arrayContaining([{ id: 3 }]) },
  ])('keeps the difference from %j', (expected) => {
    expect(withoutAddedFields(result, expected)).not.toEqual(expected);
  });
});

it('treats only the earlier freezes of one version as superseded', () => {
  const folders = ['69e8fdd', '0.3.0', '0f76b489', '013027d2', 'e64c5cb7', '2d2baccd'];
  expect(folders.filter(isSuperseded)).toEqual(['013027d2', 'e64c5cb7']);
});
