// The results of `exploreTree`, of `checkRelease`, and of generated tests that check timers and messages.
import assert from 'node:assert/strict';
import * as testing from 'mycelium-mesh/testing';
import { assign, createMachine, fromPromise, sendTo, setup } from 'xstate';
import { show } from './lib/show.mjs';

const tree = (...children) => ({ id: 'shop', type: 'supervisor', children });
const durable = (id, logic) => ({ id, logic, resume: 'snapshot' });
const explore = async (spec, options) => {
  const { violation, steps, isComplete, unmodelled, test } = await testing.exploreTree(
    spec,
    options,
  );
  // A violation that is not the name of an invariant is prose.
  const found =
    violation && (violation in { ...options.always, ...options.atRest } ? violation : 'other');
  return {
    found: found ?? null,
    steps,
    isComplete,
    unmodelled: unmodelled.length,
    test: typeof test,
  };
};

const order = (after) =>
  setup({ actors: { charge: fromPromise(async () => {}) } }).createMachine({
    id: 'order',
    initial: 'open',
    states: {
      open: { on: { place: 'charging' } },
      charging: { invoke: { src: 'charge', onDone: 'paid', onError: 'cancelled' }, after },
      paid: { type: 'final' },
      cancelled: { type: 'final' },
    },
  });
const bank = {
  events: [{ to: 'shop/order', event: { type: 'place' } }],
  world: { charges: 0 },
  effects: { charge: { succeeds: (world) => void world.charges++, fails: () => assert.fail() } },
  always: { once: ({ world }) => world.charges <= 1 },
  atRest: {
    fair: ({ actors, world }) => (actors['shop/order'].value === 'paid') === world.charges > 0,
  },
};
const safe = tree(durable('order', order()));
const timed = tree(durable('order', order({ 60_000: 'cancelled' })));
await show('no race', () => explore(safe, { ...bank, crashes: 0 }));
await show('one crash by default', () => explore(safe, { ...bank, atRest: undefined }));
await show('a timeout races with a call', () => explore(timed, { ...bank, crashes: 0 }));
await show('earlyTimers', () => explore(timed, { ...bank, crashes: 0, earlyTimers: 0 }));
await show('statesMax', () => explore(safe, { ...bank, crashes: 0, statesMax: 2 }));
// Users commit these steps in their regression tests.
const { steps: replay } = await testing.exploreTree(timed, { ...bank, crashes: 0 });
await show('replay', () => explore(timed, { ...bank, crashes: 0, replay }));

const counter = tree(
  durable(
    'counter',
    createMachine({
      context: { n: 0 },
      on: {
        add: { actions: assign({ n: ({ context }) => context.n + 1 }) },
        crash: { actions: assign(() => assert.fail()) },
      },
    }),
  ),
);
const count = (event, more) =>
  explore(counter, {
    events: [{ to: 'shop/counter', event: { type: 'add' }, ...event }],
    atRest: { one: ({ actors }) => actors['shop/counter'].context.n === 1 },
    ...more,
  });
await show('one duplicate by default', () => count());
await show('duplicates: 0', () => count({}, { duplicates: 0 }));
await show('an event with an id', () => count({ id: 'x' }));
await show('an optional event', () => count({ id: 'x', isOptional: true }));
await show('when', () => count({ when: ({ actors }) => actors['shop/counter'].context.n === 0 }));
await show('an actor throws', () => count({ event: { type: 'crash' } }));

const expiring = (ms, type = 'release', config = {}) =>
  createMachine({
    id: 'order',
    initial: 'unpaid',
    states: {
      unpaid: { on: { pay: 'paid' }, after: ms ? { [ms]: 'expired' } : {} },
      paid: { type: 'final' },
      expired: {
        entry: sendTo(
          ({ system }) => system.get('shop/stock'),
          ({ self }) => ({ type, order: self.id }),
        ),
      },
    },
    ...config,
  });

async function test(logic) {
  let calls;
  const { cases, skipped, uncovered } = testing.modelTests(expiring(900_000), {
    id: '42',
    events: [{ type: 'pay' }],
    checkTimers: true,
    sut: async () => {
      const stock = testing.createProbe();
      const real = await testing.startTestTree(
        tree({ id: 'stock', logic: stock.logic }, { id: '42', logic }),
      );
      const actor = real.actor('shop/42');
      return {
        apply: (event) => (calls.push(event.type), actor.send(event), real.settle()),
        advanceTime: (ms) => (calls.push(ms), real.advance(ms)),
        check: ({ value }) => assert.equal(actor.getSnapshot().value, value),
        checkSent: async (expected) => {
          calls.push(expected);
          for (const { event } of expected) assert.deepEqual(await stock.expect(event.type), event);
          await stock.expectNothing();
        },
        dispose: () => real.stop(),
      };
    },
  });
  const results = [];
  for (const { name, run } of cases) {
    calls = [];
    results.push([
      name,
      await run().then(
        () => 'passes',
        () => 'fails',
      ),
      calls,
    ]);
  }
  return { results, skipped, uncovered };
}
await show('correct timers and messages', () => test(expiring(900_000)));
await show('an early timer', () => test(expiring(899_999)));
await show('a late timer', () => test(expiring(900_001)));
await show('a wrong message', () => test(expiring(900_000, 'reserve')));

const models = [{ samples: [] }, { samples: [{ type: 'pay' }] }];
await show('testMachine with two models', () => testing.testMachine(expiring(5), models));

const saved = JSON.parse(JSON.stringify(testing.savedRelease(expiring(900_000))));
const check = (label, machine, options) =>
  show(`checkRelease: ${label}`, async () => {
    const { isOk, needsNewVersion, findings } = await testing.checkRelease(saved, machine, options);
    return { isOk, needsNewVersion, findings };
  });
const renamed = {
  initial: 'open',
  states: {
    open: { on: { pay: 'paid' }, after: { 900_000: 'expired' } },
    paid: { type: 'final' },
    expired: {},
  },
};
await check('unchanged', expiring(900_000));
await check('another delay', expiring(5));
await check('an accepted delay', expiring(5), { accept: ['shifts'] });
await check('no timer', expiring(0));
await check('a lost state', expiring(0, '', renamed));
await check(
  'a rename',
  expiring(0, '', { ...renamed, meta: { renamed: { states: { unpaid: 'open' } } } }),
);
