import { expect, it } from 'vitest';
import { common, differences } from './recording.ts';

it.each([
  ['a new field', { a: 1 }, { a: 1, b: 2 }],
  ['another value of a varying field', { a: '<number>' }, { a: 2 }],
  ['a new item in an open list', ['<more>', { a: 1 }], [{ a: 2 }, { a: 1, b: 2 }]],
])('accepts %s', (_, recorded, today) => {
  expect(differences(recorded, today)).toEqual([]);
});

it.each([
  ['a lost field', { a: '<any>' }, {}],
  ['a lost null', { a: null }, {}],
  ['another value', { a: [{ b: 1 }] }, { a: [{ b: 2 }] }],
  ['another type', { a: '<number>' }, { a: '2' }],
  ['null for an object', { a: {} }, { a: null }],
  ['an object for a list', [], {}],
  ['a longer list', [1], [1, 2]],
  ['another order', [1, 2], [2, 1]],
  ['a lost item of an open list', ['<more>', 1, 2], [2, 3]],
])('reports %s', (_, recorded, today) => {
  expect(differences(recorded, today)).not.toEqual([]);
});

it('records only the type of prose, and of values that differ between two runs', () => {
  const run = (id) => ({ id, rows: [{ count: 2, message: 'Done.' }] });
  expect(common(run(1), run(2))).toEqual({
    id: '<number>',
    rows: [{ count: 2, message: '<string>' }],
  });
});
