import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';
import { previewOf } from '../../../../../runtime/library/inspector/views/cluster-commands.ts';
import {
  clusterView,
  savedDetails,
} from '../../../../../runtime/library/inspector/views/cluster-view.ts';
import { add, faultyShopOf, journalInMemory, shopOf } from '../../../../support/keyed/shop.ts';

it("the cluster view shows a sleeping keyed actor's last commit without waking it", async () => {
  await using tree = await startTestTree(shopOf({ keyed: { sleepAfterMs: 1_000 } }));
  const recorder = new Recorder(tree);
  const awake = () =>
    recorder
      .all()
      .actors.slice(2)
      .map(({ id }) => id);
  const saved = (key) => savedDetails(tree, `shop/order/${key}`, recorder);
  tree.send('shop/order/42', add('tea'));
  await tree.advance(500);
  expect(awake()).toEqual(['42']);
  await tree.advance(10_000);
  expect(await saved(42)).toMatchObject({
    machine: 'order',
    active: ['open'],
    context: { items: ['tea'] },
  });
  expect(await saved(4)).toBeUndefined();
  expect(awake()).toEqual([]);
});

it('the cluster view finds actors by a field, and by a key that looks like one', async () => {
  const keyed = { fields: { item: ({ context }) => context.items } };
  const others = shopOf({ id: 'plain' }).children;
  await using tree = await startTestTree(shopOf({ keyed, others }));
  tree.send('shop/order/42', add('tea'));
  tree.send('shop/order/a=b', add('milk'));
  await tree.settle();
  expect((await clusterView(tree, 'item=tea')).matches).toMatchObject([{ path: 'shop/order/42' }]);
  expect(await clusterView(tree, 'a=b')).toMatchObject({ matches: [], found: [{}] });
});

it('the cluster view shows why an actor is suspended, even if its record cannot be read', async () => {
  using journal = journalInMemory();
  const path = 'shop/order/42';
  for (const spec of [shopOf(), faultyShopOf()]) {
    await using tree = await startTestTree(spec, { journal });
    tree.send(path, add('tea'));
    await tree.settle();
  }
  await using tree = await startTestTree(faultyShopOf(), { journal });
  await tree.settle();
  const reason = expect.stringMatching(/^`migrate` threw: a bug in migrate/);
  expect((await clusterView(tree, '')).suspended).toMatchObject({
    count: 1,
    newest: [{ path, reason }],
  });
  expect((await savedDetails(tree, path, new Recorder(tree))).saved).toMatchObject({
    suspended: { reason },
    heldReason: reason,
    waiting: 1,
  });
});

it('the cluster view shows the stored state and context of an actor whose state is gone', async () => {
  using journal = journalInMemory();
  const path = 'shop/order/42';
  const context = { since: new Date(0), fields: new Map([['password', 'canary']]) };
  const shopWith = (state) =>
    shopOf({
      logic: createMachine({ id: 'order', context, initial: state, states: { [state]: {} } }),
    });
  {
    await using tree = await startTestTree(shopWith('paying'), { journal });
    await tree.sendDurably(path, add('tea'), { until: 'applied' });
  }
  await using tree = await startTestTree(shopWith('charging'), { journal });

  for (const suspended of [
    null,
    { reason: expect.stringMatching(/^Machine order: state paying/) },
  ]) {
    const details = await savedDetails(tree, path, new Recorder(tree));
    expect(details).toMatchObject({
      machine: 'order',
      active: ['paying'],
      context: { since: '(date 1970-01-01T00:00:00.000Z)', fields: { password: '(secret)' } },
      savedRows: [{ state: 'paying' }],
      saved: { suspended },
    });
    tree.send(path, add('milk'));
    await tree.settle();
  }
  const { snapshot } = await previewOf(tree, { command: 'repair', target: path });
  expect(snapshot).not.toContain('canary');
});

it('the cluster view hides a private key in every copy of the reason for a suspension', async () => {
  using journal = journalInMemory();
  const migrate = () => {
    throw new Error('cannot parse -----BEGIN PRIVATE KEY----- hunter2');
  };
  {
    await using tree = await startTestTree(shopOf(), { journal });
    await tree.sendDurably('shop/order/42', add('tea'), { until: 'applied' });
  }
  const resume = { from: 'snapshot', version: '2', migrate };
  await using tree = await startTestTree(shopOf({ child: { resume } }), { journal });
  tree.send('shop/order/42', add('milk'));
  await tree.settle();

  const view = await clusterView(tree, '42', { supervisor: 'shop/order', suspended: true });
  expect(JSON.stringify(await tree.cluster.overview())).toContain('hunter2');
  expect([view.held.count, view.found.length, view.listed.rows.length]).toEqual([1, 1, 1]);
  expect(JSON.stringify(view)).not.toContain('hunter2');
});
