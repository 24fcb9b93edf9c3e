import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { checkRelease, savedRelease } from '../../../../../../runtime/library/testing/index.ts';
import { startTree } from '../../../../../../runtime/index.ts';
import { shopOf } from '../../../../../support/keyed/shop.ts';
import { scratch } from '../../../../../support/scratch.ts';
import { until } from '../../../../../support/until.ts';

it('checkRelease checks the stored actors at or below a path, but not at similar paths', async () => {
  using folder = scratch();
  const journal = folder.file('journal');
  const logic = createMachine({ id: 'order' });
  const spec = shopOf({ logic, others: shopOf({ id: 'orders', logic }).children });
  const tree = await startTree(spec, { journal, logger: () => {} });
  for (const path of ['shop/order/1', 'shop/order/10', 'shop/orders/1']) {
    await tree.sendDurably(path, { type: 'hello' });
    await until(() => tree.read(path));
  }
  await tree.stop();
  const counts = { shop: 3, 'shop/order': 2, 'shop/order/': 2, 'shop/order/1': 1, sho: 0 };
  for (const [path, stored] of Object.entries(counts))
    expect(await checkRelease(savedRelease(logic), logic, { journal, path }), path).toMatchObject({
      stored,
    });
});
