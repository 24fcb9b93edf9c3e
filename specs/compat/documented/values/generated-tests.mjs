// The cases that `modelTests` generates, what they send, and which bugs they find. Then `testMachine`.
import assert from 'node:assert/strict';
import { modelTests, testMachine } from 'mycelium-mesh/testing';
import { assign, createMachine, fromPromise, setup } from 'xstate';
import { show } from './lib/show.mjs';

const door = createMachine({
  id: 'door',
  initial: 'closed',
  states: {
    closed: { on: { open: 'opened', lock: 'locked' } },
    opened: { on: { close: 'closed', kick: 'broken' } },
    locked: { on: { unlock: { guard: ({ event }) => event.code === 7, target: 'closed' } } },
    broken: { type: 'final' },
  },
});
const events = [
  { type: 'open' },
  { type: 'close' },
  { type: 'lock' },
  { type: 'unlock', code: 1 },
  { type: 'unlock', code: 7 },
];
const RULES = {
  'closed open': 'opened',
  'closed lock': 'locked',
  'opened close': 'closed',
  'locked unlock7': 'closed',
};

/** Runs all cases, and returns the calls and the outcome of each. */
async function run(machine, options, rules) {
  let calls;
  const sut = () => {
    let state = 'closed';
    return {
      apply({ type, code = '' }, name) {
        calls.push(name + code);
        state = rules?.[`${state} ${type}${code}`] ?? state;
      },
      check({ value }) {
        calls.push(value);
        if (rules) assert.equal(state, value);
      },
      dispose: () => void calls.push('dispose'),
    };
  };
  const { cases, uncovered, isComplete } = modelTests(machine, { ...options, sut });
  const results = [];
  for (const one of cases) {
    calls = [];
    results.push([
      one.name,
      await one.run().then(
        () => 'passes',
        () => 'fails',
      ),
      calls,
    ]);
  }
  return { results, uncovered, isComplete };
}

await show('a correct door', () => run(door, { events }, RULES));
await show('a missing transition', () =>
  run(door, { events }, { ...RULES, 'opened close': 'opened' }),
);
const lax = { ...RULES, 'locked unlock1': 'closed' };
await show('an extra transition', () => run(door, { events }, lax));
await show('sendIgnored: false', () => run(door, { events, sendIgnored: false }, lax));
const sendIgnored = (state, event) => event.type === 'lock';
await show('sendIgnored: a function', () => run(door, { events, sendIgnored }, lax));

const payment = setup({ actors: { charge: fromPromise(async () => {}) } }).createMachine({
  id: 'payment',
  initial: 'unpaid',
  context: ({ input }) => ({ tries: input?.tries ?? 0 }),
  states: {
    unpaid: { on: { pay: 'charging' }, after: { 900_000: 'expired' } },
    charging: {
      entry: assign({ tries: ({ context }) => context.tries + 1 }),
      invoke: {
        src: 'charge',
        onDone: [{ guard: ({ event }) => event.output?.isFraud, target: 'expired' }, 'paid'],
        onError: [{ guard: ({ context }) => context.tries < 2, target: 'unpaid' }, 'expired'],
      },
    },
    paid: { type: 'final' },
    expired: { type: 'final' },
  },
});
const pay = [{ type: 'pay' }];
const outputs = { charge: [{ isFraud: true }, { isFraud: false }] };
await show('calls and timers', () => run(payment, { events: pay }));
await show('outputs and input', () => run(payment, { events: pay, outputs, input: { tries: 1 } }));

const toggle = (type) => ({ initial: 'off', states: { off: { on: { [type]: 'on' } }, on: {} } });
const editor = createMachine({
  id: 'editor',
  type: 'parallel',
  states: { bold: toggle('b'), italic: toggle('i') },
});
await show('parallel states', () => run(editor, { events: [{ type: 'b' }, { type: 'i' }] }));

const counter = createMachine({
  id: 'counter',
  context: { n: 0 },
  on: { add: { actions: assign({ n: ({ context }) => context.n + 1 }) } },
});
const add = [{ type: 'add' }];
const serialize = ({ n }) => Math.min(n, 2);
await show('serialize', () => run(counter, { events: add, serialize }));
await show('statesMax', () => run(counter, { events: add, statesMax: 5 }));

const buggy = createMachine({
  id: 'buggy',
  initial: 'a',
  states: {
    a: { on: { go: 'b' } },
    b: { on: { go: { guard: ({ event }) => event.x.y, target: 'a' } } },
  },
});
await show('testMachine: no model', () => testMachine(door));
await show('testMachine: samples', () => testMachine(door, { samples: events }));
await show('testMachine: outputs', () => testMachine(payment, { outputs, input: { tries: 1 } }));
await show('testMachine: a guard throws', () => testMachine(buggy));
await show('testMachine: statesMax', () => testMachine(counter, { statesMax: 5 }));
await show('testMachine: no end', () => testMachine(counter).isComplete);
