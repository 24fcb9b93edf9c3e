// `schemas.context` in a restore, a repair that ends a call, the third argument of `view`, and `startWith`.
import { expose, keyed, startTree } from 'mycelium-actors';
import { connect } from 'mycelium-actors/client';
import { modelTests } from 'mycelium-actors/testing';
import { assign, createMachine, fromPromise, setup } from 'xstate';
import { PATIENT } from './lib/shop.mjs';
import { show, until } from './lib/show.mjs';

// The upgrade step for a release that suspends its actors on purpose.
process.env.MESH_ACCEPT = 'misfits';

const APPLIED = { ...PATIENT, until: 'applied' };
const start = (logic, journal) =>
  startTree(keyed({ id: 'cart', logic }), { journal, logger: false });

const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'shop', validate } });
const add = { actions: assign({ items: ({ context }) => [...context.items, { price: 5 }] }) };
const cartOf = (schemas, version) =>
  setup({ schemas }).createMachine({ id: 'cart', version, context: { items: [] }, on: { add } });

async function restoreWith(journal, validate) {
  const before = await start(cartOf(undefined, '1'), journal);
  await before.sendDurably('cart/1', { type: 'add' }, APPLIED);
  await before.stop();

  const after = await start(cartOf({ context: schemaOf(validate) }, '2'), journal);
  await after.sendDurably('cart/1', { type: 'add' }, PATIENT);
  const read = () => after.cluster.get('cart/1');
  const isSettled = ({ suspended, snapshot }) => suspended || snapshot.context.items.length === 2;
  await until(async () => isSettled(await read()));

  const { suspended, snapshot } = await read();
  await after.stop();
  return { suspended: suspended?.code ?? false, first: snapshot.context.items[0] };
}

const withDiscounts = ({ items }) => ({
  value: { items: items.map((item) => ({ discount: 0, ...item })) },
});
const emptyOnly = (value) =>
  value.items.length > 0 ? { issues: [{ message: 'Too many', path: ['items'] }] } : { value };
await show('a nested default', () => restoreWith('defaults.sqlite', withDiscounts));
await show('a context that fails', () => restoreWith('failing.sqlite', emptyOnly));

const ended = (target, field) => ({
  target,
  actions: assign({ result: ({ event }) => event[field] }),
});
const shipping = setup({
  actors: { ship: fromPromise(() => new Promise(() => {})) },
}).createMachine({
  id: 'cart',
  context: { result: null },
  initial: 'open',
  states: {
    open: { on: { order: 'shipping' } },
    shipping: {
      tags: 'busy',
      invoke: {
        id: 'ship',
        src: 'ship',
        onDone: ended('shipped', 'output'),
        onError: ended('lost', 'error'),
      },
    },
    shipped: {},
    lost: {},
  },
});
const tree = await start(shipping, 'calls.sqlite');

async function endCall(path, outcome) {
  await tree.sendDurably(path, { type: 'order' }, APPLIED);
  await tree.cluster.pause(path);
  const order = await tree.cluster.get(path);
  Object.assign(order.snapshot.children.ship.snapshot, outcome);
  await tree.cluster.repair(path, order);
  await tree.cluster.resume(path);

  await until(async () => (await tree.read(path)).value !== 'shipping');
  const { value, context } = await tree.read(path);
  return { value, context };
}
await show('end with a result', () => endCall('cart/1', { status: 'done', output: 'P-17' }));
await show('end with an error', () => endCall('cart/2', { status: 'error', error: 'no parcel' }));

await tree.sendDurably('cart/3', { type: 'order' }, APPLIED);
const handler = expose(tree, 'cart', {
  events: {},
  view: (_, __, state) => [state.value, state.matches('open'), state.hasTag('busy')],
});
const ref = connect('http://shop.test/carts/3', {
  fetch: (...request) => handler.handle(new Request(...request), { key: '3', user: 'ann' }),
});
const subscription = ref.subscribe(() => {});
await until(() => ref.getSnapshot().connection === 'live');
await show('the state in a view', ref.getSnapshot().context);
subscription.unsubscribe();
await tree.stop();

const greeter = createMachine({
  id: 'greeter',
  context: { user: null },
  on: {
    INIT: { actions: assign({ user: { name: 'ann' } }) },
    greet: { actions: assign({ text: ({ context }) => context.user.name }) },
  },
});

async function passes(options) {
  for (const { run } of modelTests(greeter, options).cases)
    if (
      await run().then(
        () => false,
        () => true,
      )
    )
      return false;
  return true;
}
await show('without startWith', () => passes({}));
await show('with startWith', () => passes({ startWith: ['INIT'] }));
