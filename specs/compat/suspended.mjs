// suspended.mjs make|look: a pool of durable actors, and a durable and a keyed actor that a release has suspended.
import { startTree } from 'mycelium-mesh';
import { assign, createMachine } from 'xstate';

const add = { actions: assign({ items: ({ context, event }) => [...context.items, event.item] }) };
const childOf = (id, state) => ({
  id,
  resume: 'snapshot',
  logic: createMachine({
    id: 'cart',
    context: { items: [] },
    initial: state,
    states: { [state]: { on: { add } } },
  }),
});
const poolOf = (id, state, options) => ({
  id,
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  children: [childOf('cart', state)],
  ...options,
});
/** The actors are stored in the state `open`, so they do not fit a release with another state. */
const start = (state) =>
  startTree(
    {
      id: 'shop',
      type: 'supervisor',
      children: [
        poolOf('pool', 'open'),
        childOf('single', state),
        poolOf('keyed', state, { keyed: {} }),
      ],
    },
    { journal: 'suspended.sqlite', onReport: () => {} },
  );
const send = (tree, path, item) => tree.sendDurably(`shop/${path}`, { type: 'add', item });
async function until(holds) {
  for (let tries = 0; !(await holds()); tries++) {
    if (tries === 1_200) throw new Error(`Timed out waiting for ${holds}`);
    await new Promise((done) => setTimeout(done, 50));
  }
}
const itemsOf = async (tree, path) => (await tree.read(`shop/${path}`))?.context.items;
const suspendedIn = async (tree) => (await tree.cluster.count('shop/keyed'))[0]?.suspended;

if (process.argv[2] === 'make') {
  const first = await start('open');
  for (const id of ['a', 'b']) await first.startChild('shop/pool', { id });
  for (const path of ['pool/a', 'pool/b', 'single', 'keyed/k']) await send(first, path, path);
  await until(async () => (await itemsOf(first, 'keyed/k'))?.length === 1);
  await first.stop();
  process.env.MESH_ACCEPT = 'misfits';
  const second = await start('renamed');
  await send(second, 'keyed/k', 'queued');
  await until(() => suspendedIn(second));
  process.kill(process.pid, 'SIGKILL');
}
const unfit = await start('renamed');
await until(() => suspendedIn(unfit));
const single = unfit.describe().children[1].suspended?.cause.code;
await unfit.stop();
const tree = await start('open');
await until(async () => (await itemsOf(tree, 'keyed/k')).length === 2);
const [a, b, resumed] = ['pool/a', 'pool/b', 'single'].map(
  (path) => tree.snapshotOf(`shop/${path}`)?.context.items,
);
console.log(
  JSON.stringify({
    pool: [a, b],
    single: [single, resumed],
    keyed: await itemsOf(tree, 'keyed/k'),
  }),
);
await tree.stop();
