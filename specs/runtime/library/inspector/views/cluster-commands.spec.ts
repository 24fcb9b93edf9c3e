import { expect, it } from 'vitest';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import {
  previewOf,
  runCommand,
  storedActorView,
} from '../../../../../runtime/library/inspector/views/cluster-commands.ts';
import {
  masked,
  unmasked,
} from '../../../../../runtime/library/inspector/views/masked-snapshot.ts';
import { add, shopOf } from '../../../../support/keyed/shop.ts';

it('a cluster command is previewed with a count, affects only the selected state, and is audited', async () => {
  await using tree = await startTestTree(shopOf());
  const audited = [];
  const run = (command, target, counted?) =>
    runCommand(tree, { command, target, counted }, (path) => audited.push(path));
  for (const key of [1, 2, 3])
    tree.send(`shop/order/${key}`, key < 3 ? { type: 'wait' } : add('tea'));
  await tree.settle();
  tree.send('shop/order/1', { type: 'crash', token: 'canary' });
  await tree.settle();
  const target = { supervisor: 'shop/order', state: 'waiting' };
  const { count, counted } = await previewOf(tree, { command: 'delete', target });
  expect(count).toBe(2);
  expect(await previewOf(tree, { command: 'replay', target })).toMatchObject({ count: 1 });
  const view = await storedActorView(tree, 'shop/order/1');
  expect(JSON.stringify(view)).not.toContain('canary');
  expect(await run('replay', view.deadLetters[0].seq)).toMatchObject({ applied: 1 });
  expect(await run('retry', 'shop/order/3')).toMatchObject({ applied: 1 });
  await expect(run('delete', target)).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_REQUEST' });
  expect(await run('delete', target, counted)).toMatchObject({ applied: 2 });
  await expect(run('delete', { supervisor: 'shop/order' }, ['shop/order/3'])).rejects.toMatchObject(
    {
      code: 'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
    },
  );
  expect(await tree.cluster.list('shop/order')).toMatchObject([{ path: 'shop/order/3' }]);
  expect(audited.slice(1)).toEqual(['shop/order/3', 'shop/order', 'shop/order', 'shop/order']);
});

async function waitingOrders() {
  const tree = await startTestTree(shopOf());
  async function send(type, ...keys) {
    for (const key of keys) tree.send(`shop/order/${key}`, { type });
    await tree.settle();
  }
  await send('wait', 1, 2);
  await send('crash', 1, 2);
  return { tree, send, target: { supervisor: 'shop/order', state: 'waiting' } };
}

it.each(['pause', 'retry', 'delete', 'replay'] as const)(
  'a confirmed %s covers only what was counted and still matches',
  async (command) => {
    const { tree, send, target } = await waitingOrders();
    await using _ = tree;
    const { counted } = await previewOf(tree, { command, target });
    await send('close', 2);
    await send('wait', 3, 4);
    await send('crash', 3, 4);

    const report = await runCommand(tree, { command, target, counted }, () => {});
    expect(report).toEqual({ applied: 1, skipped: 1, queued: 0 });
  },
);

it('a program of 0.6.0 gets a confirmed command only if no more actors match', async () => {
  const { tree, send, target } = await waitingOrders();
  await using _ = tree;
  // Like 0.6.0, the cluster refuses an option that it does not know.
  const remove = (group, { only }) => tree.cluster.delete(group, only && { unknown: only });
  const older = { cluster: { ...tree.cluster, delete: remove } };
  const order = { command: 'delete', target, counted: ['shop/order/1', 'shop/order/2'] };

  await send('wait', 3);
  await expect(runCommand(older, order, () => {})).rejects.toMatchObject({
    code: 'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
  });
  await send('close', 3);
  expect(await runCommand(older, order, () => {})).toMatchObject({ applied: 2 });
});

it('the snapshot editor preserves hidden values, and does not reveal them under another key', () => {
  const stored = {
    cards: [{ token: 'canary-1' }, { token: 'canary-2' }],
    url: 'postgres://ann:canary@db/shop',
    seen: { 'https://ann:canary@host/': 1 },
    env: { A: 'canary' },
    text: '(hidden 1)',
  };
  const { text } = masked(stored);
  expect(text).not.toContain('canary');
  const edited = JSON.parse(text);
  edited.cards.shift();
  expect(unmasked(edited, stored)).toEqual({ ...stored, cards: [{ token: 'canary-2' }] });
  expect(() => unmasked({ name: edited.cards[0].token }, stored)).toThrow(
    expect.objectContaining({ code: 'MESH_ERR_INSPECT_REQUEST' }),
  );
});
