// Managed calls on a virtual clock: when each attempt runs, with which key, and what the machine gets.
import { callOf, keyed } from 'mycelium-actors';
import { exploreTree, startTestTree } from 'mycelium-actors/testing';
import { assign, fromPromise, setup } from 'xstate';
import { show } from './lib/show.mjs';

const fail = () => Promise.reject(Object.assign(new Error('on purpose'), { code: 'DOWN' }));
const hang = () => new Promise(() => {});
const onError = { target: 'open', actions: assign({ code: ({ event }) => event.error.code }) };
const backoff = { minMs: 100, maxMs: 300, jitter: 0 };

const ordersOf = (policy, charge, handlers = { onError }) =>
  keyed({
    id: 'order',
    calls: { charge: policy },
    logic: setup({ actors: { charge: fromPromise(charge) } }).createMachine({
      id: 'order',
      context: { code: null },
      initial: 'open',
      states: {
        open: { on: { pay: 'charging' } },
        charging: {
          invoke: { src: 'charge', onDone: 'paid', ...handlers },
          on: { cancel: 'open' },
        },
        paid: {},
      },
    }),
  });

/** A step is a time to wait, an event as `KEY TYPE`, or a function. Returns the number of attempts after each. */
async function run(policy, service, steps, handlers) {
  const calls = [];
  function charge({ self }) {
    calls.push(callOf(self));
    return service(calls.length);
  }
  const tree = await startTestTree(ordersOf(policy, charge, handlers));

  const counts = [];
  for (const step of ['a pay', ...steps]) {
    if (typeof step === 'number') await tree.advance(step);
    else if (typeof step === 'function') await step(tree);
    else await tree.sendDurably(`order/${step[0]}`, { type: step.slice(2) });
    await tree.settle();
    counts.push(calls.length);
  }

  const { value, context } = await tree.read('order/a');
  await tree.stop();
  const keys = new Set(calls.map(({ key }) => key)).size;
  return { counts, attempts: calls.map(({ attempt }) => attempt), keys, value, ...context };
}

const failsOnce = async (count) => count > 1 || fail();
const CASES = {
  backoff: [{ backoff, attempts: 4 }, fail, [99, 1, 199, 1, 299, 1, 1_000]],
  'ten attempts by default': [{ backoff }, fail, [5_000]],
  'the default backoff': [{}, failsOnce, [499, 1_001]],
  timeoutMs: [{ backoff, attempts: 2, timeoutMs: 50 }, hang, [149, 1, 50]],
  'the default timeout': [{ backoff }, hang, [60_099, 1]],
  isFinal: [{ backoff, isFinal: ({ code }) => code === 'DOWN' }, fail, [1_000]],
  retryAfterMs: [{ backoff, retryAfterMs: () => 250 }, failsOnce, [249, 1]],
  'a new key after leaving the state': [{ backoff }, fail, ['a cancel', 1_000, 'a pay']],
  concurrency: [{ concurrency: 2 }, hang, ['b pay', 'c pay', 'a cancel']],
  perSecond: [{ perSecond: 1 }, hang, ['b pay', 'c pay', 1_500, 1_000]],
  'an invalid option': [{ attempts: 0 }, fail, []],
};
for (const [label, given] of Object.entries(CASES)) await show(label, () => run(...given));

async function inspect(tree) {
  await show('a waiting call', async () =>
    (await tree.cluster.get('order/a')).calls.map((call) => ({ ...call, key: typeof call.key })),
  );
  await show('list by calls', () => tree.cluster.list('order', { calls: true }));
  await show('metrics', async () => (await tree.metrics()).match(/^mesh_keyed_call.*/gm));
}
const suspension = ({ cluster }) =>
  show('the suspension', async () => (await cluster.get('order/a')).suspended.code);
const retry = ({ cluster }) => cluster.retry('order/a');
await show('retry ends a backoff', () => run({ backoff }, failsOnce, [inspect, retry]));
await show('no onError', () => run({ attempts: 1 }, failsOnce, [suspension, retry], {}));

async function explore(keyOf) {
  const { violation, isComplete } = await exploreTree(ordersOf({}, hang), {
    events: [{ to: 'order/a', event: { type: 'pay' }, id: 'pay' }],
    crashes: 0,
    world: { charged: {} },
    effects: { charge: { succeeds: (world, ...rest) => (world.charged[keyOf(rest[2])] = true) } },
    always: { once: ({ world }) => Object.keys(world.charged).length <= 1 },
  });
  return violation ?? isComplete;
}
await show('exploreTree with the key', () => explore(({ key }) => key));
await show('exploreTree without the key', () => explore(({ attempt }) => attempt));
