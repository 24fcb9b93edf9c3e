import { expect, it } from 'vitest';
import { startTestTree } from '../../../../../../runtime/library/testing/index.ts';
import {
  previewOf,
  runCommand,
} from '../../../../../../runtime/library/inspector/views/cluster-commands.ts';
import { add, shopOf } from '../../../../../support/keyed/shop.ts';

it('repair is refused if the actor changed after the editor was opened', async () => {
  await using tree = await startTestTree(shopOf());
  const target = 'shop/order/1';
  const edit = async () => {
    const { rev, snapshot } = await previewOf(tree, { command: 'repair', target });
    return { command: 'repair', target, rev, snapshot: JSON.parse(snapshot) };
  };
  tree.send(target, add('tea'));
  await tree.settle();
  const outdated = await edit();
  tree.send(target, add('milk'));
  await tree.settle();
  await tree.cluster.pause(target);
  await expect(runCommand(tree, outdated, () => {})).rejects.toMatchObject({
    code: 'MESH_ERR_CLUSTER_REV_STALE',
    // The page shows no hint.
    message: expect.stringContaining('Pause it'),
  });
  expect(await runCommand(tree, await edit(), () => {})).toMatchObject({ applied: 1 });
  expect((await tree.read(target)).context.items).toEqual(['tea', 'milk']);
});
