import { describe, expect, it } from 'vitest';
import {
  MESSAGES_MAX,
  sequenceOf,
} from '../../../../../runtime/library/inspector/ui/sequence-rows.ts';
import type { LogRow } from '../../../../../runtime/library/inspector/ui/wire.types.ts';

const row = (seq: number, path: string, change: Partial<LogRow> = {}): LogRow => ({
  seq,
  atMs: seq,
  kind: 'event',
  path,
  text: 'said',
  ...change,
});
const drawn = (rows: readonly LogRow[], paths: readonly string[]) => {
  const { lanes, messages } = sequenceOf(rows, paths);
  return {
    lanes,
    messages: messages.map(({ row, from, to }) => `${row.seq}: ${lanes[from]} → ${lanes[to]}`),
  };
};

describe('sequenceOf', () => {
  it('has a lane for each actor, and omits an unused "others" lane', () => {
    expect(drawn([row(1, 'b', { source: 'a' }), row(2, 'a', { source: 'b' })], ['a', 'b'])).toEqual(
      {
        lanes: ['a', 'b'],
        messages: ['1: a → b', '2: b → a'],
      },
    );
  });

  it('gives senders and receivers a lane, and uses "others" only for unknown senders', () => {
    const rows = [row(1, 'a', { source: 'x' }), row(2, 'y', { source: 'a' }), row(3, 'a')];
    expect(drawn(rows, ['a'])).toEqual({
      lanes: ['others', 'a', 'x', 'y'],
      messages: ['1: x → a', '2: a → y', '3: others → a'],
    });
  });

  it("draws a child's messages from the child, and a mere result on its parent's lane", () => {
    const rows = [
      row(1, 'a', { source: 'a/0.probe', text: 'xstate.done.actor.0.probe' }),
      row(2, 'a', { source: 'a/kid' }),
      row(3, 'a', { source: 'a/kid', text: 'xstate.done.actor.kid' }),
    ];
    expect(drawn(rows, ['a']).messages).toEqual(['1: a → a', '2: a/kid → a', '3: a/kid → a']);
  });

  it('has lanes for only the four busiest partners', () => {
    const rows = 'bcdeffedc'.split('').map((source, index) => row(index, 'a', { source }));
    expect(drawn(rows, ['a']).lanes).toEqual(['others', 'a', 'c', 'd', 'e', 'f']);
  });

  it("marks a crash on the actor's own lane, and omits timers and unrelated actors", () => {
    const rows = [
      row(1, 'a', { kind: 'crash' }),
      row(2, 'a', { kind: 'timer' }),
      row(3, 'x', { source: 'y' }),
    ];
    expect(drawn(rows, ['a'])).toEqual({ lanes: ['a'], messages: ['1: a → a'] });
  });

  it('keeps the newest MESSAGES_MAX messages', () => {
    const rows = Array.from({ length: MESSAGES_MAX + 5 }, (_, index) =>
      row(index + 1, 'a', { source: 'a' }),
    );
    const { messages } = sequenceOf(rows, ['a']);
    expect(messages).toHaveLength(MESSAGES_MAX);
    expect(messages[0]?.row.seq).toBe(6);
  });
});
