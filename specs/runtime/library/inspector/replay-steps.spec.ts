import { describe, expect, it } from 'vitest';
import { assign, createMachine, fromPromise, sendParent, setup } from 'xstate';
import { transitionsIn } from '../../../../runtime/library/charts/layout/plan.ts';
import { knownTo } from '../../../../runtime/library/inspector/ui/stepper/branches.ts';
import { replaySteps } from '../../../../runtime/library/inspector/stepper/replay-steps.ts';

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
    expect(walk(order, START, { ...PAY, data: {} }).guards[0]).toMatchObject({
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

  it('guesses the data that a step needs, and takes an edited guess back', () => {
    const done = { transition: 'charging|xstate.done.actor.0.(machine).charging|0' };
    const { aids, status } = walk(order, { transition: '' }, PAY);
    expect(status).not.toBe('error');
    expect(aids).toEqual([
      { guess: { cents: expect.anything() }, isForced: false },
      { guess: { card: { isValid: 'isValid-1' } }, isForced: false },
    ]);
    expect(walk(order, START, PAY, done).aids[2].guess).toBeDefined();

    const clock = createMachine({
      context: ({ input }) => ({ hour: input.now().hour, zone: input.zone }),
    });
    const data = { ...walk(clock, { transition: '' }).aids[0].guess, zone: 'UTC' };
    expect(walk(clock, { transition: '', data })).toMatchObject({
      context: { hour: '(any now())', zone: 'UTC' },
      aids: [{ guess: undefined, isForced: false }],
    });
  });

  it('moves past actions and guards that throw, and changes a context in place only once', () => {
    const fail = () => JSON.parse('{');
    const count = assign(({ context }) => ({ count: context.list.push(1) }));
    const broken = createMachine({
      context: { list: [] },
      initial: 'a',
      states: {
        a: {
          on: { go: { target: 'b', actions: [count, assign(fail), sendParent({ type: 'hi' })] } },
        },
        b: { always: [{ guard: fail, target: 'a' }, 'c'] },
        c: {},
      },
    });
    expect(walk(broken, { transition: '' }, { transition: 'a|go|0' })).toMatchObject({
      active: ['c'],
      context: { count: 1 },
      effects: ['sendTo hi'],
      skipped: [expect.stringContaining('JSON')],
      aids: [{ isForced: false }, { isForced: true }],
    });
  });

  it('skips a step that is impossible or never ends, and continues', () => {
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

describe('replaySteps after an edit', () => {
  /** `g>x` is a transition to `x` with the guard `g`, which is false. */
  const branches = (text: string) =>
    text.split(' ').map((one) => {
      const [guard, target] = one.split('>');
      return { target, ...(guard && { guard }) };
    });
  const machineOf = (state: object, name = 'a') =>
    createMachine(
      { initial: name, on: { go: '.z' }, states: { [name]: state, x: {}, y: {}, z: {} } },
      { guards: { g: () => false, h: () => false, k: () => false } },
    );
  const afterEdit = (before, after, ...steps) => {
    const all = transitionsIn(walk(before, { transition: '' }).chart.root);
    return walk(after, ...steps.map((step) => ({ ...step, known: knownTo(step, all) })));
  };
  const [GONE, UNCLEAR] = ['no longer exists', 'matches several transitions'];

  it.each([
    ['an insertion above', 'g>x >y', 0, 'h>z g>x >y', 1],
    ['an insertion with the same target', 'g>x', 0, 'h>x g>x', 1],
    ['a deletion above', 'h>z g>x', 1, 'g>x', 0],
    ['a new order', 'g>x h>y', 0, 'h>y g>x', 1],
    ['a renamed guard', 'g>x h>x', 0, 'h>x k>x', 1],
    ['a new target', 'g>x h>y', 0, 'h>x g>z', 1],
    ['twins that are unchanged', 'g>x g>x', 1, 'h>y g>x g>x', 2],
    ['its deletion', 'g>x h>x', 0, 'h>x', GONE],
    ['a new guard and target', 'g>x', 0, 'h>y', GONE],
    ['two candidates', 'g>x', 0, 'h>x k>x', UNCLEAR],
    ['the deletion of a twin', 'g>x g>x', 0, 'g>x', UNCLEAR],
  ])('takes the same branch or none after %s', (_, before, index, after, expected) => {
    const [old, edited] = [before, after].map((text) => machineOf({ on: { go: branches(text) } }));
    const step = { transition: `a|go|${index}` };
    expect(afterEdit(old, edited, { transition: '' }, step)).toMatchObject(
      typeof expected === 'number'
        ? { taken: [`a|go|${expected}`], problems: [null, null] }
        : { active: ['a'], problems: [null, expect.stringContaining(expected)] },
    );
  });

  it("follows a renamed state and a new delay, but takes no other timer or parent's transition", () => {
    const old = machineOf({ on: { go: 'x' }, after: { 1: 'x', 2: 'y' } });
    const active = (transition, ...edited) =>
      afterEdit(old, machineOf(...edited), { transition: '' }, { transition }).active;
    const timer = 'a|xstate.after.1.(machine).a|0';

    expect(active('a|go|0', { on: { go: 'x' } }, 'b')).toEqual(['x']);
    expect(active('a|go|0', {})).toEqual(['a']);
    expect(active('a|go|0', {}, 'b')).toEqual(['b']);
    expect(active(timer, { after: { 2: 'y', 3: 'x' } })).toEqual(['x']);
    expect(active(timer, { after: { 2: 'y' } })).toEqual(['a']);
  });

  it('keeps a forced guard with its transition', () => {
    const start = { transition: '', forced: { 'a||0': true } };
    const after = (text: string) =>
      afterEdit(...['g>x', text].map((one) => machineOf({ always: branches(one) })), start);

    expect(after('h>y g>x')).toMatchObject({ active: ['x'], ids: [{ forced: { 'a||1': true } }] });
    expect(after('h>y')).toMatchObject({
      active: ['a'],
      problems: [expect.stringContaining(GONE)],
    });
  });

  it('keeps an earlier guess only while it works', () => {
    const machine = createMachine({ context: ({ input }) => ({ town: input.town.trim() }) });
    const after = (guess) =>
      replaySteps(new Map([['it', machine]]), { steps: [{ transition: '' }] }, [{ guess }]);

    expect(after({ town: 'Oslo' }).context).toEqual({ town: 'Oslo' });
    expect(after({ city: 'Oslo' }).context).toEqual({ town: 'town-1' });
  });
});
