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
  const run = (command, target) =>
    runCommand(tree, { command, target }, (path) => audited.push(path));
  for (const key of [1, 2, 3])
    tree.send(`shop/order/${key}`, key < 3 ? { type: 'wait' } : add('tea'));
  await tree.settle();
  tree.send('shop/order/1', { type: 'crash', token: 'canary' });
  await tree.settle();
  const target = { supervisor: 'shop/order', state: 'waiting' };
  expect(await previewOf(tree, { command: 'delete', target })).toEqual({ count: 2 });
  expect(await previewOf(tree, { command: 'replay', target })).toMatchObject({ count: 1 });
  const view = await storedActorView(tree, 'shop/order/1');
  expect(JSON.stringify(view)).not.toContain('canary');
  expect(await run('replay', view.deadLetters[0].seq)).toMatchObject({ applied: 1 });
  expect(await run('retry', 'shop/order/3')).toMatchObject({ applied: 1 });
  expect(await run('delete', target)).toMatchObject({ applied: 2 });
  await expect(run('delete', { supervisor: 'shop/order' })).rejects.toMatchObject({
    code: 'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
  });
  expect(await tree.cluster.list('shop/order')).toMatchObject([{ path: 'shop/order/3' }]);
  expect(audited.slice(1)).toEqual(['shop/order/3', 'shop/order', 'shop/order']);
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
