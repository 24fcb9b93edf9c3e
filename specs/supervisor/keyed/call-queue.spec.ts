import { describe, expect, it, vi } from 'vitest';
import { fromPromise, setup } from 'xstate';
import { pause } from '../../../machines/kernel/clock.ts';
import { keyed } from '../../../runtime/actors.ts';
import { HOUR, billing, fail, startBilling } from '../../support/billing.ts';
import { clusterWorld } from '../../support/keyed/world.ts';

const ORDER = 'shop/order/1';
const shop = (child) => () => ({ id: 'shop', children: [keyed({ id: 'order', ...child })] });
const orders = (attempts) => attempts.map(({ order }) => order);

describe('waiting calls', () => {
  it('sleep, do not expire, and begin in order at their rate', async () => {
    const { attempts, logic } = billing(() => {});
    const calls = { charge: { perSecond: 0.05 } };
    await using tree = await startBilling('keyed', {
      logic,
      calls,
      maxChildren: 32,
      keepIdleMs: 1000,
    });
    const keys = Array.from({ length: 30 }, (_, at) => String(99 - at));
    for (const key of keys) {
      tree.send(`shop/order/${key}`, { type: 'pay' });
      await tree.advance(1);
    }
    expect(tree.whichChildren('shop/order')).toHaveLength(5);

    await tree.advance(199_000);
    expect(attempts).toHaveLength(10);
    await tree.advance(400_000);
    expect(orders(attempts)).toEqual(keys);
  });

  it('let the calls for an ask go first, also after a failure or an earlier call', async () => {
    const { attempts, logic } = billing(
      ({ order, attempt }) => order === 'buyer' && attempt === 1 && fail(),
      { depth: 1 },
    );
    await using tree = await startBilling('keyed', {
      logic,
      calls: { charge: { perSecond: 1 } },
      maxChildren: 32,
    });
    await tree.tell('pay', 30);
    void Promise.allSettled([tree.ask('shop/order/buyer', { type: 'payTwice' })]);
    await tree.advance(4500);
    expect(orders(attempts).slice(1)).toEqual(['buyer', 'buyer', 'buyer', 'buyer']);
  });

  it('are all held by a Retry-After, for at most the longest backoff', async () => {
    const { attempts, logic } = billing(() => attempts.length === 1 && fail());
    const charge = { concurrency: 1, backoff: { maxMs: 5000 }, retryAfterMs: () => HOUR };
    await using tree = await startBilling('keyed', { logic, calls: { charge } });
    await tree.tell('pay', 3);
    await tree.advance(4990);
    expect(attempts).toHaveLength(1);
    await tree.advance(20);
    expect(orders(attempts)).toEqual(['1', '2', '3']);
  });

  it.each(['send', 'ask'])(
    'of `%s` end their backoff at a retry, but not a resume',
    async (how) => {
      const { attempts, logic } = billing(({ attempt }) => attempt === 1 && fail());
      const calls = { charge: { backoff: { minMs: HOUR } } };
      await using tree = await startBilling('keyed', { logic, calls });
      void Promise.allSettled([tree[how](ORDER, { type: 'pay' })]);
      for (const command of ['pause', 'resume', 'retry']) {
        await tree.advance(1);
        expect(attempts).toHaveLength(1);
        await tree.cluster[command](ORDER);
      }
      await tree.advance(1);
      expect(attempts).toMatchObject([{}, { key: attempts[0].key, attempt: 2 }]);
    },
  );

  it('log the cause of their last failure, and then the suspension', async () => {
    const { logic } = billing(() => fail({ cause: new Error('closed') }));
    const child = { logic, calls: { charge: { attempts: 1 } }, log: { keepMs: HOUR } };
    const lines = [];
    await using tree = await startBilling('keyed', child, {
      logger: (line) => lines.push(line.message),
    });
    await tree.tell('pay');
    expect((await tree.cluster.events(ORDER)).slice(-2)).toMatchObject([
      { event: { error: '503: closed' } },
      { event: { type: 'mesh.suspended' } },
    ]);
    expect(lines.join()).toContain('will not be restarted');
  });

  it('and timers are read from behind those of paused actors', async () => {
    await using world = clusterWorld();
    const reads = [vi.spyOn(world.store, 'due'), vi.spyOn(world.store, 'waitingCalls')];
    const { attempts, logic } = billing(({ attempt }) => attempt === 1 && fail());
    const { tree } = await world.start(
      'a',
      shop({ logic, calls: { charge: {} }, sleepAfterMs: 100, keepIdleMs: 500 }),
    );
    tree.send(ORDER, { type: 'pay' });
    await world.run(200);
    await Promise.all([tree.cluster.pause(ORDER), world.run(2000)]);

    const nowMs = world.clock.now();
    tree.send('shop/order/2', { type: 'pay' });
    tree.send('shop/order/3', { type: 'add' });
    await world.run(4000);
    expect(orders(attempts)).toEqual(['1', '2', '2']);
    for (const { mock } of reads)
      expect(mock.calls.some(([{ fromMs }]) => fromMs > nowMs)).toBe(true);
  });

  it('are measured once a minute if they are many', async () => {
    await using world = clusterWorld();
    const read = vi.spyOn(world.store, 'callQueue').mockResolvedValue({ waiting: 1e6, dueAtMs: 0 });
    const { tree } = await world.start(
      'a',
      shop({ logic: billing(fail).logic, calls: { charge: {} } }),
    );
    for (let scrape = 0; scrape < 2; scrape++) await Promise.all([tree.metrics(), world.run(100)]);
    expect(read).toHaveBeenCalledOnce();
  });

  it('follow a pause, a deletion and a repair', async () => {
    const { attempts, logic } = billing(({ attempt }) => attempt === 1 && fail());
    await using tree = await startBilling('keyed', { logic, calls: { charge: {} } });
    await tree.tell('pay', 4);
    await tree.cluster.pause(ORDER);
    await tree.cluster.delete('shop/order/2');
    for (const [key, change] of [
      [3, { context: { items: 7 } }],
      [4, { value: 'open' }],
    ] as const) {
      const { rev, snapshot } = await tree.cluster.get(`shop/order/${key}`);
      await tree.cluster.repair(`shop/order/${key}`, { rev, snapshot: { ...snapshot, ...change } });
    }
    await tree.advance(HOUR);
    expect(attempts.slice(4)).toMatchObject([{ order: '3', attempt: 2, key: attempts[2].key }]);

    await tree.cluster.resume(ORDER);
    await tree.advance(1);
    expect(await tree.state()).toBe('paid');
  });

  it.each([
    [{ perSecond: 10 }, 0],
    [{ concurrency: 10 }, 1000],
  ])('share %j between processes', async (charge, latencyMs) => {
    await using world = clusterWorld();
    const { attempts, logic } = billing(() => pause(world.clock, latencyMs));
    const { tree } = await world.start('a', shop({ logic, calls: { charge } }));
    await world.start('b', shop({ logic, calls: { charge } }));
    await world.run(1000);

    for (let key = 0; key < 80; key++) tree.send(`shop/order/${key}`, { type: 'pay' });
    await world.run(2850);
    expect(attempts.length).toBeGreaterThanOrEqual(27);
    expect(attempts.length).toBeLessThanOrEqual(30);
  });

  it('keep their key and their attempts when a release renames the promise', async () => {
    await using world = clusterWorld();
    const old = billing(() => fail());
    const first = await world.start('a', shop({ logic: old.logic, calls: { charge: {} } }));
    first.tree.send(ORDER, { type: 'pay' });
    await world.run(400);
    first.kill();

    const next = billing(() => {}, {
      name: 'bill',
      meta: { renamed: { actors: { charge: 'bill' } } },
    });
    await world.start('a', shop({ logic: next.logic, calls: { bill: {} } }));
    await world.run(2000);
    expect(next.attempts).toMatchObject([{ key: old.attempts[0].key, attempt: 2 }]);
    expect(world.rows('SELECT * FROM mesh_call')).toEqual([]);
  });

  it('run when a release removes their policy and keeps the machine', async () => {
    await using world = clusterWorld();
    const charge = vi.fn().mockRejectedValueOnce(new Error('down'));
    const logic = setup({ actors: { charge: fromPromise(async () => charge()) } }).createMachine({
      invoke: { src: 'charge' },
    });
    const first = await world.start('a', shop({ logic, calls: { charge: {} } }));
    first.tree.send(ORDER, { type: 'pay' });
    await world.run(400);
    first.kill();
    expect(charge).toHaveBeenCalledTimes(1);

    await world.start('a', shop({ logic }));
    await world.run(2000);
    expect(charge).toHaveBeenCalledTimes(2);
  });

  it('get no new attempts if their suspension is lost', async () => {
    await using world = clusterWorld();
    const { attempts, logic } = billing(() => fail());
    const spec = shop({ logic, calls: { charge: { attempts: 1 } } });
    const first = await world.start('a', spec);
    first.tree.send(ORDER, { type: 'pay' });
    await world.run(400);
    first.kill();
    world.sql('DELETE FROM mesh_hold');

    await world.start('a', spec);
    await world.run(2000);
    expect([attempts.length, world.rows('SELECT * FROM mesh_hold').length]).toEqual([1, 1]);
  });

  it.each([
    ['their row is lost', { charge: {} }, 'DELETE FROM mesh_call'],
    ['the next process has no policy', undefined, ''],
  ])('continue after five minutes if %s', async (_, calls, sql) => {
    await using world = clusterWorld();
    const { attempts, logic } = billing(() => attempts.length === 1 && fail());
    const first = await world.start('a', shop({ logic, calls: { charge: {} } }));
    first.tree.send(ORDER, { type: 'pay' });
    await world.run(400);
    first.kill();
    world.sql(sql);

    await world.start('a', shop({ logic, calls }), { skewMs: 300_000 });
    await world.run(2000);
    expect(attempts.map(({ key }) => key)).toEqual([attempts[0].key, attempts[0].key]);
  });
});
