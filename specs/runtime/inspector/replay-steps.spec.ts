import { describe, expect, it } from 'vitest';
import { assign, createMachine, fromPromise, setup } from 'xstate';
import { replaySteps } from '../../../runtime/inspector/stepper/replay-steps.ts';

const ran: string[] = [];
const order = setup({
  actors: { charge: fromPromise(async () => void ran.push('charge')) },
  actions: { mail: () => void ran.push('mail') },
}).createMachine({
  context: ({ input }) => ({ cents: input.cents, receipt: null }),
  initial: 'cart',
  on: { pay: '.cancelled' },
  states: {
    cart: { on: { pay: { guard: ({ event }) => event.card.isValid, target: 'choosing' } } },
    choosing: {
      always: [{ guard: ({ context }) => context.cents === 0, target: 'paid' }, 'charging'],
    },
    charging: {
      invoke: {
        src: 'charge',
        onDone: { target: 'paid', actions: assign({ receipt: ({ event }) => event.output }) },
      },
    },
    paid: { entry: 'mail', type: 'final' },
    cancelled: {},
  },
});
const START = { transition: '', data: { cents: 5 } };
const PAY = { transition: 'cart|pay|0' };
const walk = (machine, ...steps) => replaySteps(new Map([['it', machine]]), { steps });

describe('replaySteps', () => {
  it('lists effects without running them, and gives an output to the machine', () => {
    expect(walk(order, START, PAY)).toMatchObject({
      active: ['charging'],
      effects: ['spawnChild charge'],
    });
    const done = { transition: 'charging|xstate.done.actor.0.(machine).charging|0', data: 'R-1' };
    expect(walk(order, START, PAY, done)).toMatchObject({
      status: 'done',
      effects: ['mail'],
      context: { receipt: 'R-1' },
    });
    expect(ran).toEqual([]);
  });

  it('forces the clicked transition over its guard and competing transitions, and reports that', () => {
    expect(walk(order, START, PAY).guards[0]).toMatchObject({
      result: true,
      actual: expect.stringMatching(/^threw/),
    });
    expect(
      walk(order, START, { ...PAY, data: { card: { isValid: true } } }).guards[0],
    ).not.toHaveProperty('actual');
    expect(walk(order, START, { transition: '|pay|0' }).active).toEqual(['cancelled']);
  });

  it('forces the guard of an eventless transition, and leaves the machine unchanged', () => {
    const [{ guard }] = order.root.states.choosing.always;
    expect(walk(order, START, { ...PAY, forced: { 'choosing||0': true } }).taken).toEqual([
      'cart|pay|0',
      'choosing||0',
    ]);
    expect(order.root.states.choosing.always[0].guard).toBe(guard);
  });

  it('skips a step that is impossible, throws or never ends, and continues', () => {
    expect(walk(order, { transition: '' })).toMatchObject({
      status: 'error',
      problems: [expect.stringContaining('cents')],
    });
    const looping = createMachine({
      initial: 'a',
      states: { a: { on: { spin: 'b', go: 'd' } }, b: { always: 'c' }, c: { always: 'b' }, d: {} },
    });
    const steps = ['', 'a|spin|0', 'a|gone|0', 'a|go|0'].map((transition) => ({ transition }));
    expect(walk(looping, ...steps)).toMatchObject({
      active: ['d'],
      problems: [
        null,
        expect.stringContaining('never end'),
        expect.stringContaining('No active'),
        null,
      ],
    });
  });
});
