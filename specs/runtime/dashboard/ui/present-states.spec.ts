import { describe, expect, it } from 'vitest';
import { presentStates } from '../../../../runtime/dashboard/ui/present-states.ts';
import type { LogRow } from '../../../../runtime/library/inspector/ui/wire.types.ts';

const rows = (...steps: readonly string[]): LogRow[] =>
  steps.map((step, seq) => {
    const [text = '', state] = step.split('>');
    return { seq, atMs: seq, kind: 'event', path: 'a', text, ...(state && { state }) };
  });

describe('presentStates', () => {
  it('lists the top-level states and the events between them', () => {
    const seen = rows('start>launching.probing', 'tick', 'ready>ready.steady', 'ended>backingOff');
    expect(presentStates([...seen, ...rows('after>launching')], 'launching.probing')).toEqual({
      states: ['launching', 'ready', 'backingOff'],
      moves: [
        { from: 'launching', to: 'ready', event: 'ready' },
        { from: 'ready', to: 'backingOff', event: 'ended' },
        { from: 'backingOff', to: 'launching', event: 'after' },
      ],
    });
  });

  it('lists only the current state if no step was recorded', () => {
    expect(presentStates([], 'ready.steady')).toEqual({ states: ['ready'], moves: [] });
  });

  it('keeps only the five newest states', () => {
    const seen = rows('1>a', '2>b', '3>c', '4>d', '5>e', '6>f');
    const { states, moves } = presentStates(seen, 'f');
    expect(states).toEqual(['b', 'c', 'd', 'e', 'f']);
    expect(moves).toHaveLength(4);
  });
});
