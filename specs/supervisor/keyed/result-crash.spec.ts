import { expect, it } from 'vitest';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { ordersOf } from '../../support/keyed/shop.ts';
import { releaseOf } from '../../support/keyed/stuck-orders.ts';

it('a call is not repeated if a commit falls between its result and the crash that it causes', async () => {
  const charged = [];
  await using tree = await startTestTree(releaseOf({ isFixed: false, charged }), { logger() {} });
  // So many results do not fit in one slice of the run queue.
  const paths = ordersOf(600);
  paths.forEach((path, at) => tree.send(path, { type: 'pay', voucher: at % 50 === 49 }));
  await tree.advance(1000);
  expect((await tree.cluster.overview()).held.count).toBe(12);
  expect(charged).toHaveLength(paths.length);
});
