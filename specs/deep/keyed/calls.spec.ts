import { expect, it } from 'vitest';
import { postgresJournal, startTree } from '../../../runtime/actors.ts';
import { HOUR, billing, fail } from '../../support/billing.ts';
import { ordersOf, shopOf } from '../../support/keyed/shop.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { until } from '../../support/until.ts';

const ORDERS = ordersOf(20);

it('calls keep their keys and attempt numbers across a failover', needs('postgres'), async () => {
  await using primary = await startPostgres({ settings: { synchronous_standby_names: '*' } });
  await using standby = await startPostgres({
    standbyOf: primary.url,
    settings: { synchronous_standby_names: '' },
  });
  await using trees = new AsyncDisposableStack();

  let isUp = false;
  const { attempts, logic } = billing(() => isUp || fail(), { depth: 1 });
  const calls = { charge: { attempts: Infinity, concurrency: 4, backoff: { maxMs: 500 } } };
  const url = `postgres://mesh@127.0.0.1:${primary.port},127.0.0.1:${standby.port}/postgres`;
  const tree = await startTree(shopOf({ logic, child: { calls }, maxChildren: 16 }), {
    journal: postgresJournal({ url, leaseMs: HOUR }),
    logger: () => {},
  });
  trees.defer(() => tree.stop());
  await Promise.all(
    ORDERS.map((path) => tree.sendDurably(path, { type: 'pay' }, { timeoutMs: HOUR })),
  );
  await until(() => attempts.length > ORDERS.length);

  await primary.crash();
  await standby.promote();
  isUp = true;

  await until(
    async () => (await tree.cluster.list('shop/order', { state: 'paid' })).length === ORDERS.length,
  );
  expect(new Set(attempts.map(({ key }) => key)).size).toBe(ORDERS.length);
  expect(new Set(attempts.map(({ key, attempt }) => `${key} ${attempt}`)).size).toBe(
    attempts.length,
  );
});
