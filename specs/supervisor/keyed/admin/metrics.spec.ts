import { expect, it, vi } from 'vitest';
import { startTestTree } from '../../../../runtime/library/testing/index.ts';
import { stateCounts, forgetCounts } from '../../../../supervisor/keyed/admin/state-counts.ts';
import { PARKED_OFFSET } from '../../../../supervisor/keyed/store.ts';
import { formatMetric } from '../../../../supervisor/metric-text.ts';
import { add, shopOf } from '../../../support/keyed/shop.ts';
import { clusterWorld } from '../../../support/keyed/world.ts';

const samplesOf = async (tree) =>
  Object.fromEntries(
    (await tree.metrics())
      .matchAll(/^mesh_(.+) (\S+)$/gm)
      .map(([, name, value]) => [name, Number(value)]),
  );

it('metrics cover states, suspensions, backlog, timer lag, commits and dead letters, but no keys', async () => {
  await using tree = await startTestTree(shopOf());
  for (const key of ['ann', 'bob']) tree.send(`shop/order/${key}`, { type: 'wait' });
  tree.send('shop/order/cyd', add('tea'));
  await tree.settle();
  tree.send('shop/order/cyd', { type: 'crash' });
  await tree.settle();
  await tree.cluster.pause('shop/order/ann');
  tree.send('shop/order/ann', add('tea'));
  await tree.settle();
  const lag = 'keyed_timer_lag_seconds{supervisor="shop/order"}';
  expect(await samplesOf(tree)).toMatchObject({ [lag]: 0 });
  await tree.terminateChild('shop', 'order');
  await tree.advance(3_605_000);
  const samples = await samplesOf(tree);
  expect(samples).toMatchObject({
    'keyed_actors{supervisor="shop/order",state="waiting"}': 2,
    'keyed_actors{supervisor="shop/order",state="open"}': 1,
    'keyed_actors_suspended{supervisor="shop/order",state="waiting"}': 1,
    'keyed_slots_unowned{supervisor="shop/order"}': 1024,
    keyed_messages_waiting: 1,
    keyed_message_age_seconds: 3605,
    keyed_message_lag_seconds: 0,
    [lag]: 5,
    keyed_dead_letters: 1,
    tree_dead_letters_total: 1,
    'keyed_commit_seconds_bucket{le="+Inf"}': samples.keyed_commit_seconds_count,
  });
  expect(samples.keyed_commit_seconds_count).toBeGreaterThan(2);
  expect(await tree.metrics()).not.toMatch(/ann|bob|cyd/);
});

it('messages for a suspended actor do not hide the age of the others', async () => {
  await using world = clusterWorld();
  const { tree } = await world.start('a', () => shopOf(), { owns: false });
  const insert = (seq, ageMs) =>
    world.sql(
      `INSERT INTO mesh_mail VALUES (${seq}, 1024, 'a', ${world.clock.now() - ageMs}, '{}')`,
    );
  insert(1, 9000);
  for (let seq = 2; seq < 30; seq++) insert(seq - PARKED_OFFSET, 1000);
  const [samples] = await Promise.all([samplesOf(tree), world.run(1)]);
  expect(samples).toMatchObject({ keyed_message_age_seconds: 9, keyed_message_lag_seconds: 9 });
});

it('metrics count a large journal only once a minute', async () => {
  const counts = vi.fn(async () => [{ state: 'open', actors: 20_001 }]);
  const overview = vi.fn();
  await using world = clusterWorld({ plant: (store) => ({ ...store, counts, overview }) });
  const { tree } = await world.start('a', () => shopOf(), { owns: false });
  for (let scrape = 0; scrape < 5; scrape++) await Promise.all([tree.metrics(), world.run(15_000)]);
  expect([counts.mock.calls.length, overview.mock.calls.length]).toEqual([2, 0]);
});

it('metrics escape label values', () => {
  expect(formatMetric('a', 'gauge', 'A.', [[1, { state: '"\\\n' }]])).toContain(
    String.raw`a{state="\"\\\n"} 1`,
  );
});

it('metrics cache the counts of a large journal for a minute, or until an admin command', async () => {
  await using tree = await startTestTree(shopOf());
  const totalAt = async (nowMs) => {
    tree.send(`shop/order/${nowMs}`, add('tea'));
    await tree.settle();
    return (await stateCounts(tree.cluster, [{ path: 'shop/order', actors: 2e6 }], nowMs))[0]
      .actors;
  };
  expect([await totalAt(0), await totalAt(59_000), await totalAt(60_000)]).toEqual([1, 1, 3]);
  forgetCounts(tree.cluster);
  expect(await totalAt(60_001)).toBe(4);
});
