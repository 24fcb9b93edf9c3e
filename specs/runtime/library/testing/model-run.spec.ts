/** Generated tests check timers and sent messages of real actors in a tree. */
import { describe, expect, it } from 'vitest';
import {
  assign,
  cancel,
  createActor,
  createMachine,
  fromCallback,
  raise,
  sendParent,
  sendTo,
} from 'xstate';
import {
  modelTests,
  startTestTree,
  testMachine,
} from '../../../../runtime/library/testing/index.ts';
import { reply } from '../../../../supervisor/index.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

async function failuresOf({ cases }) {
  const failures = [];
  for (const { name, run } of cases)
    await run().catch(({ message }) =>
      failures.push(`${name} | ${message.split(': expected')[0]}`),
    );
  return failures;
}

/** Tests an actor of `real` against `model`. */
const timedTests = (model, real = model, events = []) =>
  modelTests(model, {
    events,
    checkTimers: true,
    sut: () => {
      const clock = new VirtualClock();
      const actor = createActor(real, { clock }).start();
      return {
        apply: (event) => actor.send(event),
        advanceTime: (ms) => clock.advance(ms),
        check: ({ value }) => expect(actor.getSnapshot().value, 'state').toEqual(value),
      };
    },
  });

/** A session whose deadline keeps running while its inner states change. */
const session = (deadlineMs, warnMs = 3_000) =>
  createMachine({
    initial: 'open',
    states: {
      open: {
        after: { [deadlineMs]: 'over' },
        initial: 'a',
        states: { a: { after: { [warnMs]: 'b' } }, b: { after: { 4_000: 'c' } }, c: {} },
      },
      over: {},
    },
  });

describe('checkTimers', () => {
  it('counts the time that has passed, and fires earlier timers first', async () => {
    const tests = timedTests(session(10_000));
    expect([tests.cases.length, tests.skipped, tests.uncovered]).toEqual([5, [], []]);
    expect(await failuresOf(tests)).toEqual([]);
  });

  it('finds a timer that is 1 ms early or 1 ms late', async () => {
    expect(await failuresOf(timedTests(session(10_000), session(9_999)))).toContain(
      'open.c: after 10 s → over | after 10 s must not fire early: state',
    );
    expect(await failuresOf(timedTests(session(10_000), session(10_001)))).toContain(
      'open.c: after 10 s → over | state',
    );
  });

  it('reports a timer that can never fire', async () => {
    const tests = timedTests(session(5_000));
    expect(tests.skipped).toEqual(['open.b: after 4 s → open.c', 'open.c: after 5 s → over']);
    expect(tests.uncovered).toEqual(['open.b: after 4 s']);
    expect(await failuresOf(tests)).toEqual([]);
  });

  it('skips a case whose event an earlier timer makes the machine ignore', () => {
    const region = (ms, on) => ({
      initial: 'a',
      states: { a: { after: { [ms]: 'b' }, on }, b: {} },
    });
    const machine = createMachine({
      type: 'parallel',
      states: { x: region(1, { go: 'b' }), y: region(2, {}) },
    });
    const { skipped } = timedTests(machine, machine, [{ type: 'go' }]);
    expect(skipped).toEqual(['x.a + y.b: go → y.b + x.b', 'x.a + y.b: after 1 ms → y.b + x.b']);
  });

  it('fires simultaneous timers, zero delays and delayed events as XState does', async () => {
    const region = (a) => ({ initial: 'a', states: { a, b: { after: { 0: 'c' } }, c: {} } });
    const timed = region({ after: { 5: 'b' } });
    const raised = region({ entry: raise({ type: 'ring' }, { delay: 2 }), on: { ring: 'b' } });
    const tests = timedTests(
      createMachine({ type: 'parallel', states: { x: timed, y: timed, z: raised } }),
    );
    expect(tests.uncovered).toEqual([]);
    expect(await failuresOf(tests)).toEqual([]);
  });

  it.each([undefined, 5])(
    'follows a message to the model itself, with the delay %s',
    async (delay) => {
      const entry = sendTo(({ self }) => self, { type: 'on' }, { delay });
      const machine = createMachine({
        initial: 'a',
        states: {
          a: { on: { go: 'b' } },
          b: { entry, on: { on: 'c' }, after: { 9: 'a' } },
          c: { after: { 20: 'a' } },
        },
      });
      expect(await failuresOf(timedTests(machine, machine, [{ type: 'go' }]))).toEqual([]);
    },
  );

  it('gives up on a timer that is a million ticks away', () => {
    const tick = { after: { 1: { target: 'a', reenter: true } } };
    const machine = createMachine({
      initial: 'a',
      after: { 1_000_000: '.b' },
      states: { a: tick, b: {} },
    });
    expect(timedTests(machine).uncovered).toHaveLength(1);
  });

  it('fails if the system has no clock', async () => {
    const sut = () => ({ apply() {}, check() {} });
    const { cases } = modelTests(session(10_000), { events: [], checkTimers: true, sut });
    await expect(cases[0].run()).rejects.toThrow('advanceTime');
  });
});

const toBank = (type, options) =>
  sendTo(
    ({ system }) => system.get('shop/bank'),
    ({ self }) => ({ type, order: self.id }),
    options,
  );

const order = (placed = {}) =>
  createMachine({
    initial: 'open',
    entry: toBank('hello'),
    states: {
      open: { on: { place: 'placed' } },
      placed: {
        entry: [toBank('charge'), toBank('remind', { delay: 50, id: 'reminder' })],
        on: { pay: { target: 'paid', actions: cancel('reminder') } },
        after: { 100: 'over' },
        ...placed,
      },
      paid: { after: { 100: 'over' } },
      over: {},
    },
  });

const orderTests = (real, id = '42') =>
  modelTests(order(), {
    id,
    events: [{ type: 'place' }, { type: 'pay' }],
    checkTimers: true,
    sut: async () => {
      const sent = [];
      const bank = fromCallback(({ receive }) =>
        receive((event) => sent.push({ to: 'shop/bank', event })),
      );
      const children = [
        { id: 'bank', logic: bank },
        { id: '42', logic: real },
      ];
      const tree = await startTestTree({ id: 'shop', type: 'supervisor', children });
      return {
        apply: (event) => void tree.send('shop/42', event),
        advanceTime: (ms) => tree.advance(ms),
        check: () => tree.settle(),
        checkSent: (expected) => expect(sent.splice(0), 'sent').toEqual(expected),
        dispose: () => tree[Symbol.asyncDispose](),
      };
    },
  });

describe('checkSent', () => {
  it('passes an actor that sends, delays and cancels messages as its model does', async () => {
    expect(await failuresOf(orderTests(order()))).toEqual([]);
  });

  it.each([
    ['a missing message', { entry: [] }, 'open: place → placed | sent'],
    [
      'a message that is not cancelled',
      { on: { pay: 'paid' } },
      'paid: after 100 ms → over | after 100 ms must not fire early: sent',
    ],
    [
      'a message for an ignored event',
      { on: { place: { actions: toBank('charge') } } },
      'open: place → placed | placed must ignore place: sent',
    ],
  ])('finds %s', async (_, bug, failure) => {
    expect(await failuresOf(orderTests(order(bug)))).toContain(failure);
  });

  it('identifies the recipient as the parent, a child or the sender of a request', async () => {
    const machine = createMachine({
      invoke: { id: 'kid', src: fromCallback(() => {}) },
      entry: sendTo('kid', { type: 'a' }),
      on: { get: { actions: [sendParent({ type: 'b' }), reply(() => ({ type: 'c' }))] } },
    });
    const sent = [];
    const sut = () => ({ apply() {}, check() {}, checkSent: (all) => void sent.push(...all) });
    await modelTests(machine, { events: [{ type: 'get', replyTo: 'ask/1' }], sut }).cases[0].run();
    expect(sent.map(({ to, event }) => `${to} ${event.type}`)).toEqual([
      'kid a',
      'parent b',
      'ask/1 c',
    ]);
  });
});

describe("a model's id", () => {
  it('is self.id at the start and in every step', () => {
    const isVip = ({ context }) => context.first === 'vip' && context.last === 'vip';
    const machine = createMachine({
      context: ({ self }) => ({ first: self.id }),
      initial: 'a',
      states: {
        a: { on: { go: { target: 'b', actions: assign({ last: ({ self }) => self.id }) } } },
        b: { always: { guard: isVip, target: 'c' } },
        c: {},
      },
    });
    expect(testMachine(machine, { id: 'vip' }).uncovered).toEqual([]);
    expect(testMachine(machine, { id: 'other' }).uncovered).toEqual(['b: always']);
    expect(testMachine(machine, [{ id: 'other' }, { id: 'vip' }]).uncovered).toEqual([]);
  });

  it('appears in the expected messages', async () => {
    expect(await failuresOf(orderTests(order(), '43'))).toContain('open: place → placed | sent');
  });
});
