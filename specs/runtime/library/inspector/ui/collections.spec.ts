import { describe, expect, it } from 'vitest';
import { payloadOf, shown } from '../../../../../runtime/library/inspector/recorder/redact.ts';
import { collectionOf } from '../../../../../runtime/library/inspector/ui/collections.ts';

const linesOf = (length, width = 0) =>
  Array.from({ length }, (_, index) => `line ${index}`.padEnd(width));

describe('collectionOf', () => {
  it.each([
    ['an array', (lines) => lines],
    ['a set', (lines) => new Set(lines)],
    ['a map', (lines) => new Map(lines.entries())],
    ['an object', (lines) => ({ ...lines })],
  ])('gives the true size of %s, and its oldest and newest entries', (_, collect) => {
    for (const length of [1, 40, 51, 70, 71, 300, 9_000])
      for (const width of [0, 500]) {
        const lines = linesOf(length, width);
        const { size, rows } = collectionOf(shown({ log: collect(lines) }).log);
        expect(size).toBe(length);
        expect(rows.length).toBeLessThanOrEqual(71);
        expect(Object.fromEntries(rows)).toMatchObject({ 0: lines[0], [length - 1]: lines.at(-1) });
      }
  });

  it('counts the items of an old recording, which ends with the marker', () => {
    expect(collectionOf([...linesOf(50), '(250 more)']).size).toBe(300);
  });

  it('does not take a similar item for the marker', () => {
    expect(collectionOf(['a', '(250 more)']).size).toBe(2);
  });
});

it('redacts the newest entries too', () => {
  const fields = Object.fromEntries(linesOf(300).entries());
  expect(shown({ ...fields, token: 'canary' }).token).toBe('(secret)');
});

it('keeps the start of a list in a one-line payload', () => {
  const lines = linesOf(300);
  expect(payloadOf({ type: 'log', lines })).toContain(JSON.stringify(lines).slice(0, 290));
});
