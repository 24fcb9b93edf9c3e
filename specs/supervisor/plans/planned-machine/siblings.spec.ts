/** Cases that random machines are too small, or too regularly named, to contain. */
import { expect, it } from 'vitest';
import { createMachine, spawnChild, stopChild } from 'xstate';
import { runPlainly, runPlanned } from '../../../support/plans/twin-run.ts';

const idle = createMachine({});
const remembering = (id) => ({
  initial: 'first',
  states: { first: { on: { [id]: 'second' } }, second: {}, last: { id, type: 'history' } },
});
const tenStates = Object.fromEntries(Array.from({ length: 10 }, (_, at) => [`s${at + 1}`, {}]));

it.each([
  [
    'stops one of two children with similar IDs',
    {
      entry: [spawnChild('idle', { id: 'job' }), spawnChild('idle', { id: 'job-2' })],
      on: { stop: { actions: stopChild('job') } },
    },
    'stop',
  ],
  [
    'keeps one history while it records another',
    {
      initial: 'a',
      states: { a: remembering('x'), b: remembering('y') },
      on: { toA: '#x', toB: '#y' },
    },
    'x toB y toA toB',
  ],
  [
    'reads the history if only one of two targets needs it',
    {
      initial: 'off',
      states: {
        off: { on: { resume: { target: ['#x', 'on.b.second'] } } },
        on: {
          type: 'parallel',
          states: { a: remembering('x'), b: remembering('y') },
          on: { pause: 'off' },
        },
      },
    },
    'resume x pause resume',
  ],
  [
    'distinguishes the states at positions 1 and 2 from the one at position 12',
    {
      initial: 'a',
      states: { a: { initial: 'b', states: { b: {} } }, ...tenStates },
      on: { go: '.s10', back: '.a' },
    },
    'go back go',
  ],
  [
    'takes the eventless transition above a final state',
    {
      initial: 'a',
      states: {
        a: {
          initial: 'busy',
          states: { busy: { on: { end: 'ended' } }, ended: { type: 'final' } },
          always: { guard: ({ event }) => event.type === 'end', target: 'b' },
        },
        b: {},
      },
    },
    'end',
  ],
])('%s, as XState does', (_, config, types) => {
  const build = () => createMachine({ id: 'root', context: {}, ...config }, { actors: { idle } });
  const steps = types.split(' ').map((type) => ({ type }));
  expect(runPlanned(build(), steps)).toMatchObject({
    lines: runPlainly(build(), steps),
    fallbacks: 0,
  });
});
