/** @module-tag slow */
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { fromPromise, raise, sendTo } from 'xstate';
import {
  ACTOR,
  GATE,
  askGate,
  bug,
  log,
  machineOf,
  releases,
  wrapped,
} from '../../../support/durable/family.ts';
import { repetitions } from '../../../support/repetitions.ts';

const STATES = ['s0', 's1', 's2'];
const TYPES = ['t.a', 't.b', 't.c'];
const helper = machineOf({ on: { '*': { actions: log() } } });

const transitions = (...actions) =>
  fc.record({
    target: fc.constantFrom(undefined, ...STATES),
    actions: fc.array(fc.constantFrom('bug', 'effect', 'ask', 'help', ...actions), {
      maxLength: 2,
    }),
  });
const sketches = fc.record({
  states: fc.tuple(
    ...STATES.map(() =>
      fc.record({
        on: fc.tuple(...TYPES.map(() => transitions('hop', 'later'))),
        after: fc.option(transitions(), { freq: 2 }),
        call: fc.constantFrom(undefined, 'works', 'is caught', 'fails'),
      }),
    ),
  ),
  isHopBroken: fc.boolean(),
});
const steps = fc.array(fc.constantFrom(...TYPES, ...TYPES, 'open', 'wait', 'restore'), {
  minLength: 6,
  maxLength: 12,
});
const levels = fc.array(fc.constantFrom('invoke', 'spawn'), { minLength: 1, maxLength: 3 });

function leafOf({ states, isHopBroken }, effects, isFixed) {
  const ACTIONS = {
    bug: isFixed ? log('fixed') : bug,
    effect: ({ event }) => effects.push(event.type),
    ask: askGate,
    help: sendTo('helper', { type: 'help' }),
    hop: sendTo(({ self }) => self, { type: 'hop' }),
    later: raise({ type: 'reply' }, { delay: 1501 }),
  };
  const transitionOf = ({ target, actions }) => ({
    target,
    actions: [log(), ...actions.map((name) => ACTIONS[name])],
  });
  const stateOf = ({ on, after, call }) => ({
    on: Object.fromEntries(TYPES.map((type, index) => [type, transitionOf(on[index])])),
    ...(after && { after: { 997: transitionOf(after) } }),
    ...(call && {
      invoke: {
        src: 'call',
        input: call,
        onDone: { actions: log() },
        ...(call === 'is caught' && { onError: { actions: log() } }),
      },
    }),
  });
  const call = fromPromise(async ({ input }) => {
    if (input !== 'works' && !isFixed) throw new Error('503');
  });

  return machineOf(
    {
      invoke: { id: 'helper', src: 'helper' },
      initial: 'idle',
      on: {
        reply: { actions: log() },
        'mesh.resume': { actions: log() },
        hop: { actions: isHopBroken ? ACTIONS.bug : log() },
      },
      states: {
        idle: { on: { 't.*': 's0' } },
        ...Object.fromEntries(STATES.map((name, index) => [name, stateOf(states[index])])),
      },
    },
    { call, helper },
  );
}

/** Returns what a user can see after each step. The last step releases a fix for every bug. */
async function run(kind, sleepAfterMs, sketch, walk, parents, isDirect) {
  const below = (...ids) => (ids.length > 0 ? `${ACTOR}//${ids.join('/')}` : ACTOR);
  const ids = parents.map(() => 'kid');
  const effects = [];
  const seen = [];
  await using app = releases(kind, { keyed: { sleepAfterMs } });
  const start = (isFixed = false) => app.start(wrapped(leafOf(sketch, effects, isFixed), parents));
  await start();
  await app.send(ACTOR, 'create');

  for (const step of [...walk, 'fix']) {
    if (step === 'restore' || step === 'fix') await start(step === 'fix');
    else if (step === 'open') await app.send(GATE, step);
    else if (step === 'wait') await app.tree.advance(1000);
    else await app.send(isDirect ? below(...ids) : ACTOR, step);

    const { value, context } = (await app.tree.read(below(...ids))) ?? {};
    const helped = await app.logAt(below(...ids, 'helper'));
    const reports = app.tree.reports.map(({ type }) => type);
    seen.push({ step, value, context, helped, reports, effects: effects.splice(0) });
  }
  return seen;
}

it.each([
  ['plain', 0],
  ['durable', 0],
  ['keyed', 60_000],
  ['keyed', 0],
])(
  'a %s machine behaves the same below other machines (sleepAfterMs %i)',
  async (kind, sleepAfterMs) => {
    await fc.assert(
      fc.property(
        sketches,
        steps,
        levels,
        fc.boolean(),
        async (sketch, walk, parents, isDirect) => {
          const flat = await run(kind, sleepAfterMs, sketch, walk, []);
          expect(await run(kind, sleepAfterMs, sketch, walk, parents, isDirect)).toEqual(flat);
        },
      ),
      { numRuns: repetitions(6, 100) },
    );
  },
);
