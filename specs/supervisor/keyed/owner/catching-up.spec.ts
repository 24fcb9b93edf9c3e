import { expect, it } from 'vitest';
import { fromPromise, setup } from 'xstate';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import { MESSAGES_MAX } from '../../../../supervisor/keyed/store.ts';
import { shopOf } from '../../../support/keyed/shop.ts';

it('a resumed call does not overtake the queued message that cancels it', async () => {
  const charged = [];
  const charge = fromPromise(async ({ input }) => charged.push(input));
  const logic = setup({ actors: { charge } }).createMachine({
    initial: 'open',
    states: {
      open: { on: { pay: 'charging' } },
      charging: {
        invoke: { src: 'charge', input: ({ self }) => self.id, onDone: 'open' },
        on: { cancel: 'open' },
      },
    },
  });
  await using tree = await startTestTree(
    shopOf({ logic, child: { calls: { charge: { perSecond: 1 } } } }),
  );
  for (const key of ['first', 'cancelled', 'last']) {
    tree.send(`shop/order/${key}`, { type: 'pay' });
    await tree.advance(1);
  }
  const group = { supervisor: 'shop/order', state: 'charging' };
  await tree.cluster.pause(group);

  for (let n = 0; n < 2 * MESSAGES_MAX; n++) tree.send('shop/order/last', { type: 'view' });
  tree.send('shop/order/cancelled', { type: 'cancel' });
  await tree.advance(5000);
  await tree.cluster.resume(group);
  await tree.advance(5000);
  expect(charged).toEqual(['first', 'last']);
});
