import { expect, it } from 'vitest';
import { fromPromise, setup } from 'xstate';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import { CatchUp } from '../../../../supervisor/keyed/catch-up.ts';
import { MESSAGES_MAX } from '../../../../supervisor/keyed/store.ts';
import { shopOf } from '../../../support/keyed/shop.ts';

const GROUP = { supervisor: 'shop/order', state: 'charging' };

/** Pauses an order for each key while its call waits. `charged` has the number of views before each call. */
async function pausedShop(keys) {
  const charged = {};
  let views = 0;
  const charge = fromPromise(async ({ input }) => (charged[input] = views));
  const logic = setup({ actors: { charge } }).createMachine({
    initial: 'open',
    on: { view: { actions: () => views++ } },
    states: {
      open: { on: { pay: 'charging' } },
      charging: {
        invoke: { src: 'charge', input: ({ self }) => self.id, onDone: 'open' },
        on: { cancel: 'open' },
      },
    },
  });
  const tree = await startTestTree(
    shopOf({
      logic,
      child: { mailbox: { capacity: 10 * MESSAGES_MAX }, calls: { charge: { perSecond: 1 } } },
    }),
  );
  for (const key of ['first', ...keys]) {
    tree.send(`shop/order/${key}`, { type: 'pay' });
    await tree.advance(1);
  }
  await tree.cluster.pause(GROUP);

  const view = (key, count) => {
    for (let n = 0; n < count; n++) tree.send(`shop/order/${key}`, { type: 'view' });
  };
  return { tree, charged, view, [Symbol.asyncDispose]: () => tree[Symbol.asyncDispose]() };
}

it('a resumed call waits for the older messages of its own actor only', async () => {
  await using shop = await pausedShop(['busy', 'cancelled', 'quiet']);
  const { tree, charged, view } = shop;
  view('busy', 4 * MESSAGES_MAX);
  tree.send('shop/order/cancelled', { type: 'cancel' });
  await tree.advance(5000);

  await tree.cluster.resume(GROUP);
  await tree.advance(5000);
  expect(Object.keys(charged)).toEqual(['first', 'quiet', 'busy']);
  expect(charged.quiet).toBeLessThan(charged.busy);
});

it('a second resume also waits for the messages that were stored since the first', async () => {
  const storedMs = 5;
  let nowMs = 0;
  const scope = {
    clock: { now: () => nowMs },
    loop: { retry: (_, read) => read() },
    store: { ages: async () => [{ ageMs: nowMs - storedMs }] },
  };
  const catchUp = new CatchUp(scope, [{}], {});
  catchUp.begin();

  nowMs = 10;
  expect(await catchUp.isBehind([{ seq: 1 }])).toBe(false);
  catchUp.begin();
  expect(await catchUp.isBehind([{ seq: 1 }])).toBe(true);
});
