import { describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { finishingStates } from '../../../../../runtime/library/testing/releases/finishing.ts';

const end = { type: 'final' };
const finishingIn = (states) =>
  finishingStates(createMachine({ id: 'm', initial: Object.keys(states)[0], states }));

describe('finishingStates', () => {
  it('leaves a parallel state only if every region can complete', () => {
    const region = (go) => ({ initial: 'busy', states: { busy: { on: { go } }, end } });
    const both = (right) => ({
      type: 'parallel',
      states: { left: region('end'), right },
      onDone: 'end',
    });

    expect(finishingIn({ both: both(region('end')), end })).toContain('both.left.busy');
    expect(finishingIn({ both: both(region('busy')), end })).toEqual(['both.right.end', 'end']);
  });

  it('follows one parallel state into another that is defined before it', () => {
    const region = { initial: 'end', states: { end } };
    const parallel = (onDone) => ({ type: 'parallel', states: { region }, onDone });
    const states = { last: parallel('first'), first: parallel('end'), end };
    const reversed = { first: parallel('end'), last: parallel('first'), end };

    for (const machine of [states, reversed]) expect(finishingIn(machine)).toHaveLength(3);
  });

  it('assumes that a history state can restore any of its siblings', () => {
    const states = { stuck: {}, ready: { on: { go: '#m.end' } }, past: { type: 'history' } };
    const work = { initial: 'stuck', states };
    const paused = (target) => ({ on: { resume: target } });

    expect(finishingIn({ work, paused: paused('work.past'), end })).toContain('paused');
    expect(finishingIn({ work, paused: paused('work'), end })).not.toContain('paused');
  });

  it('handles a machine with thousands of states', () => {
    const chain = Array.from({ length: 3000 }, (_, at) => [
      `s${at}`,
      { on: { go: at === 1999 ? 'end' : `s${Math.min(at + 1, 2999)}` } },
    ]);

    expect(finishingIn({ ...Object.fromEntries(chain), end })).toHaveLength(2001);
  });
});
