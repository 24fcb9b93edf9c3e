import { describe, expect, it } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { add, itemsOf, shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const MINUTE = 60_000;
const keysOf = async (tree) =>
  (await tree.cluster.list('shop/order')).map(({ path }) => path.split('/')[2]);

describe('keyed.keepIdleMs', () => {
  it.each([0.5, 10])(
    'deletes only idle actors, %d minutes after their last message',
    async (minutes) => {
      const keepIdleMs = minutes * MINUTE;
      await using tree = await startTestTree(shopOf({ keyed: { keepIdleMs } }));
      for (const key of ['asked', 'idle', 'paused']) tree.send(`shop/order/${key}`, add('tea'));
      tree.send('shop/order/timer', { type: 'wait' });
      tree.send('shop/order/closed', { type: 'close' });
      await tree.settle();
      await tree.cluster.pause('shop/order/paused');
      await tree.advance(keepIdleMs - 1);
      expect(await keysOf(tree)).toHaveLength(5);
      expect(await itemsOf(tree, 'shop/order/asked')).toEqual(['tea']);
      await tree.advance(1);
      expect(await keysOf(tree)).toEqual(['asked', 'closed', 'paused', 'timer']);
      await tree.advance(keepIdleMs);
      expect(await keysOf(tree)).toEqual(['closed', 'paused', 'timer']);
      expect(await itemsOf(tree, 'shop/order/idle')).toEqual([]);
    },
  );

  it.each([
    ['set later', undefined, 1000, []],
    ['removed', 1000, undefined, ['shop/order/1']],
    ['raised', 1000, MINUTE, ['shop/order/1']],
  ])('follows the option when it is %s', async (_, before, after, paths) => {
    await using world = clusterWorld();
    const { tree } = await world.start('a', () => shopOf({ keyed: { keepIdleMs: before } }));
    tree.send('shop/order/1', add('tea'));
    await world.run(10);
    await Promise.all([tree.stop(), world.run(10)]);
    await world.start('a', () => shopOf({ keyed: { keepIdleMs: after } }));
    await world.run(1500);
    expect(await world.store.paths('shop/order', '')).toEqual(paths);
  });

  it('completes a subscription in another process', async () => {
    await using world = clusterWorld();
    await world.start('a', () => shopOf({ keyed: { keepIdleMs: 1000 } }));
    const { tree } = await world.start('web', () => shopOf(), { owns: false });
    const seen = [];
    tree.actor('shop/order/1').subscribe({
      next: ({ context }) => seen.push(context.items),
      complete: () => seen.push('complete'),
    });
    await world.run(300);
    tree.send('shop/order/1', add('tea'));
    await world.run(1500);
    expect([seen, tree.snapshotOf('shop/order/1')]).toEqual([[['tea'], 'complete'], undefined]);
  });
});
