/** What `tree.cluster` does for operators, on any store. `start(spec)` starts a tree on the same journal each time. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { assign, createMachine, setup } from 'xstate';
import { add, faultyShopOf, itemsOf, orderOf, ordersOf, shopOf } from '../support/keyed/shop.ts';
import { until } from '../support/until.ts';

const POOL = 'shop/order';
const ORDER = 'shop/order/42';
const WAIT = { timeoutMs: 600_000 };
const ONE = { applied: 1, skipped: 0, queued: 0 };

const refusal = (promise) =>
  promise.then(
    () => 'accepted',
    ({ code }) => code,
  );
const pathsOf = (actors) => actors.map(({ path }) => path);
const sendAll = (tree, paths, event) =>
  Promise.all(paths.map((path) => tree.sendDurably(path, event, WAIT)));
const settle = (tree, paths) => Promise.all(paths.map((path) => itemsOf(tree, path)));
const delivered = (tree) => until(async () => (await tree.cluster.overview()).mail.waiting === 0);

export function clusterOperationsSuite(start) {
  it('counts and lists actors by state, across substates, regions and child machines', async () => {
    const dunning = createMachine({ initial: 'waiting', states: { waiting: {} } });
    const logic = setup({ actors: { dunning } }).createMachine({
      initial: 'active',
      states: {
        active: { on: { fail: 'pastDue', split: 'past' } },
        pastDue: { invoke: { src: 'dunning' } },
        past: { type: 'parallel', states: { a: { initial: 'x', states: { x: {} } }, b: {} } },
      },
    });
    const tree = await start(shopOf({ logic }));
    const { count, list } = tree.cluster;
    const orders = ordersOf(6);
    await sendAll(tree, orders, { type: 'hello' });
    await sendAll(tree, orders.slice(0, 3), { type: 'fail' });
    await sendAll(tree, orders.slice(3, 4), { type: 'split' });
    await delivered(tree);
    await tree.cluster.pause(orders[1]);
    expect(await count(POOL)).toEqual([
      { state: 'pastDue > waiting', actors: 3, suspended: 1, held: 1 },
      { state: 'active', actors: 2, suspended: 0, held: 0 },
      { state: 'past.a.x,past.b', actors: 1, suspended: 0, held: 0 },
    ]);
    for (const [page, keys] of [
      [{}, [0, 1, 2, 3, 4, 5]],
      [{ state: 'pastDue' }, [0, 1, 2]],
      [{ state: 'pastDue > waiting', after: orders[0], limit: 1 }, [1]],
      [{ state: 'pastDue', suspended: false }, [0, 2]],
      [{ state: 'past' }, [3]],
      [{ state: 'past.b' }, [3]],
      [{ state: 'waiting' }, []],
      [{ suspended: true }, [1]],
      // The commands of 0.6.0 send this name.
      [{ isHeld: true }, [1]],
      [{ state: 'pastDue', isHeld: false }, [0, 2]],
      [{ suspended: true, state: 'active' }, []],
      [{ state: 'active', olderThanMs: 3_600_000 }, []],
    ])
      expect(pathsOf(await list(POOL, page)), JSON.stringify(page)).toEqual(
        keys.map((key) => orders[key]),
      );
    expect(await count(POOL, { olderThanMs: 3_600_000 })).toEqual([]);
    expect(await count(POOL, { suspended: true })).toMatchObject([
      { actors: 1, suspended: 1, held: 1 },
    ]);

    const suspended = { code: 'MESH_ERR_CLUSTER_PAUSED', reason: expect.any(String) };
    expect(await list(POOL, { limit: 2 })).toMatchObject([{ suspended: null }, { suspended }]);
    expect(await tree.cluster.get(orders[1])).toMatchObject({ suspended });
    expect(await tree.cluster.find(orders[1])).toMatchObject([
      { suspended: { reason: suspended.reason } },
    ]);
    expect(await tree.cluster.overview()).toMatchObject({
      suspended: { count: 1, newest: [suspended] },
    });
    await expect(list(POOL, { suspended: true, isHeld: false })).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
    });
    expect(await tree.cluster.resume({ supervisor: POOL, suspended: true })).toEqual(ONE);
  });

  it('keeps an actor paused across a restart, and resumes its promise and its messages in order', async () => {
    let calls = 0;
    const spec = shopOf({ logic: orderOf({ work: () => new Promise(() => calls++) }) });
    const first = await start(spec);
    await first.sendDurably(ORDER, { type: 'work' }, WAIT);
    await until(() => calls === 1);
    expect(await first.cluster.pause(ORDER)).toEqual(ONE);
    for (const item of [1, 2]) await first.sendDurably(ORDER, add(item), WAIT);
    await itemsOf(first, 'shop/order/other');
    await first.stop();

    const tree = await start(spec);
    await tree.sendDurably(ORDER, add(3), WAIT);
    await itemsOf(tree, 'shop/order/other');
    for (const again of ['pause', 'retry'])
      expect(await tree.cluster[again](ORDER)).toMatchObject({ applied: 0, skipped: 1 });
    expect([calls, await tree.cluster.get(ORDER)]).toMatchObject([
      1,
      { heldCode: 'MESH_ERR_CLUSTER_PAUSED', snapshot: { context: { items: [] } } },
    ]);
    expect(await tree.cluster.resume(ORDER)).toEqual(ONE);
    await until(() => calls === 2);
    expect(await itemsOf(tree, ORDER)).toEqual([1, 2, 3]);
    expect(await tree.cluster.resume(ORDER)).toMatchObject({ applied: 0, skipped: 1 });
    expect(await tree.cluster.retry(ORDER)).toEqual(ONE);
    await until(() => calls === 3);
  });

  it('acts on all actors in a state, and on no others', async () => {
    const tree = await start(shopOf());
    const orders = ordersOf(5);
    await sendAll(tree, orders.slice(0, 3), { type: 'wait' });
    await settle(tree, orders);
    const group = { supervisor: POOL, state: 'waiting' };
    expect(await tree.cluster.pause(group)).toMatchObject({ applied: 3 });
    await sendAll(tree, orders, add(1));
    expect(await tree.cluster.resume({ supervisor: POOL, suspended: true })).toMatchObject({
      applied: 3,
    });
    expect(await settle(tree, orders)).toEqual(orders.map(() => [1]));
    expect(await tree.cluster.delete(group)).toMatchObject({ applied: 3 });
    expect(await tree.cluster.count(POOL)).toEqual([
      { state: 'open', actors: 2, suspended: 0, held: 0 },
    ]);
  });

  it('deletes an actor with its queued messages', async () => {
    const tree = await start(shopOf());
    await tree.sendDurably(ORDER, add(1), WAIT);
    await itemsOf(tree, ORDER);
    await tree.cluster.pause(ORDER);
    for (const item of [2, 3]) await tree.sendDurably(ORDER, add(item), { ...WAIT, id: `${item}` });
    expect(await tree.cluster.delete(ORDER)).toEqual(ONE);
    expect([await tree.read(ORDER), await tree.cluster.count(POOL)]).toEqual([undefined, []]);
    expect(await tree.cluster.deadLetters(POOL)).toEqual([]);
    expect(await itemsOf(tree, ORDER)).toEqual([]);
  });

  it("pages through dead letters, and deletes only an actor's own with it", async () => {
    const tree = await start(shopOf());
    const other = `${ORDER}0`;
    await settle(tree, [ORDER, other]);
    await sendAll(tree, [ORDER, ORDER, other], { type: 'crash' });
    await delivered(tree);
    const [{ seq }] = await tree.cluster.deadLetters(ORDER);
    expect(await tree.cluster.deadLetters(ORDER, { after: seq })).toHaveLength(1);
    await tree.cluster.delete(ORDER);

    expect(await refusal(tree.cluster.delete(ORDER))).toBe('MESH_ERR_CLUSTER_NOT_FOUND');
    expect(pathsOf(await tree.cluster.deadLetters(POOL))).toEqual([other]);
  });

  it('deletes the event ids and quarantined snapshots of an actor, and notifies its subscribers', async () => {
    const tree = await start(shopOf());
    const send = () => tree.sendDurably(ORDER, add(1), { ...WAIT, id: 'one' });
    const seen = [];
    tree.actor(ORDER).subscribe({ complete: () => seen.push('complete') });
    await send();
    await itemsOf(tree, ORDER);
    await tree.cluster.pause(ORDER);
    await tree.cluster.repair(ORDER, await tree.cluster.get(ORDER));
    await tree.cluster.delete(ORDER);
    expect(await tree.cluster.overview()).toMatchObject({ quarantined: [], held: { count: 0 } });
    expect([seen, await send()]).toEqual([['complete'], { isDuplicate: false }]);
    expect(await itemsOf(tree, ORDER)).toEqual([1]);
  });

  it('repairs an actor with the result of `get`, but not with that of another actor', async () => {
    const tree = await start(shopOf());
    await settle(tree, [ORDER, 'shop/order/other']);
    const stored = await tree.cluster.get(ORDER);
    stored.snapshot.context.items.push('tea');
    expect(await refusal(tree.cluster.repair('shop/order/other', stored))).toBe(
      'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
    );
    expect(await tree.cluster.repair(ORDER, stored)).toEqual(ONE);
    expect(await itemsOf(tree, ORDER)).toEqual(['tea']);
  });

  it('does not rewrite a record for a request that changes nothing, even after a restart', async () => {
    const first = await start(shopOf());
    await first.sendDurably(ORDER, { type: 'wait' }, WAIT);
    await itemsOf(first, ORDER);
    const before = await first.cluster.find(ORDER);
    const { rev } = await first.cluster.get(ORDER);
    await until(() => Date.now() > before[0].savedAtMs);
    await itemsOf(first, ORDER);
    await first.stop();
    const tree = await start(shopOf());
    await itemsOf(tree, ORDER);
    expect([(await tree.cluster.get(ORDER)).rev, tree.snapshotOf(ORDER).value]).toEqual([
      rev,
      'waiting',
    ]);
    tree.send(ORDER, add(1));
    expect(await itemsOf(tree, ORDER)).toEqual([1]);
    expect((await tree.read(ORDER)).context.items).toEqual([1]);
  });

  it('applies a dead letter once, whether it is replayed or sent again with its id', async () => {
    let isBroken = true;
    const pay = assign(({ context, event }) => {
      if (isBroken) throw new Error('a bug');
      return { events: [...context.events, event] };
    });
    const logic = createMachine({ context: { events: [] }, on: { add: { actions: pay } } });
    const tree = await start(shopOf({ logic }));
    const send = (item) => tree.sendDurably(ORDER, add(item), { ...WAIT, id: `"\t]é${item}` });
    for (const item of [1, 2, 3, 3]) {
      expect(await send(item)).toEqual({ isDuplicate: false });
      await delivered(tree);
    }
    isBroken = false;
    const [first, second] = await tree.cluster.deadLetters(ORDER);
    expect(await send(1)).toEqual({ isDuplicate: false });
    expect(await tree.cluster.replay(first.seq)).toMatchObject({ applied: 0, skipped: 1 });
    expect(await tree.cluster.replay(second.seq)).toEqual(ONE);
    expect(await refusal(tree.cluster.replay(second.seq))).toBe('MESH_ERR_CLUSTER_NOT_FOUND');
    expect(await send(2)).toEqual({ isDuplicate: true });
    expect(await tree.cluster.replay({ supervisor: POOL, state: 'other' })).toMatchObject({
      applied: 0,
    });
    expect(await tree.cluster.replay({ supervisor: POOL })).toMatchObject({
      applied: 1,
      skipped: 2,
    });
    await delivered(tree);
    expect((await tree.read(ORDER)).context.events).toEqual([1, 2, 3].map(add));
  });

  it('repairs a snapshot only at its current revision and only if it is compatible', async () => {
    let calls = 0;
    const tree = await start(
      shopOf({ logic: orderOf({ work: () => new Promise(() => calls++) }) }),
    );
    await tree.sendDurably(ORDER, add(new Date(5)), WAIT);
    await tree.sendDurably(ORDER, { type: 'work' }, WAIT);
    await until(() => calls === 1);
    const before = await tree.cluster.get(ORDER);
    const { rev, snapshot } = before;
    const repair = (fields, at = rev) =>
      tree.cluster.repair(ORDER, { rev: at, snapshot: { ...snapshot, ...fields } });
    expect([
      await refusal(repair({}, rev - 1)),
      await refusal(repair({ value: 'nowhere' })),
      await refusal(repair({ context: undefined })),
      await refusal(repair({ context: { items: [new Date()] } })),
    ]).toEqual([
      'MESH_ERR_CLUSTER_REV_STALE',
      'MESH_ERR_CLUSTER_REPAIR_MISFIT',
      'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
      'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
    ]);
    expect([calls, await tree.cluster.get(ORDER)]).toEqual([1, before]);

    expect(await repair({ value: 'waiting' })).toEqual(ONE);
    await until(async () => (await tree.cluster.list(POOL, { state: 'waiting' }))[0].wakeAtMs > 0);
    expect([calls, await itemsOf(tree, ORDER)]).toEqual([1, [new Date(5)]]);
    expect((await tree.cluster.overview()).quarantined).toMatchObject([
      { path: ORDER, code: 'replaced' },
    ]);
  });

  it('selects and shows a sleeping actor by the new name of its state', async () => {
    const shopIn = (initial, meta?) =>
      shopOf({ logic: createMachine({ initial, states: { [initial]: {} }, meta }) });
    const first = await start(shopIn('paid'));
    await first.sendDurably(ORDER, { type: 'hello' }, WAIT);
    await delivered(first);
    await first.stop();

    const { cluster } = await start(
      shopIn('packing', { renamed: { states: { paid: 'packing' } } }),
    );
    await until(async () => (await cluster.get(ORDER)).state === 'packing');
    expect(await cluster.pause({ supervisor: POOL, state: 'packing' }, WAIT)).toEqual(ONE);
  });

  it('suspends a resumed actor again if its snapshot is still incompatible', async () => {
    const first = await start(shopOf());
    await itemsOf(first, ORDER);
    await first.stop();
    vi.stubEnv('MESH_ACCEPT', 'misfits');
    onTestFinished(() => void vi.unstubAllEnvs());
    const tree = await start(faultyShopOf());
    await tree.sendDurably(ORDER, add(1), WAIT);
    const isHeld = async () =>
      (await tree.cluster.get(ORDER)).heldReason?.includes('a bug in migrate');
    await until(isHeld);
    expect(await tree.cluster.retry(ORDER)).toEqual(ONE);
    await until(isHeld);
    expect((await tree.cluster.overview()).mail.waiting).toBe(1);
  });

  it('keeps the latest steps across a restart, except the step that crashed', async () => {
    const spec = shopOf({ child: { resume: { from: 'snapshot', history: 3 } } });
    const first = await start(spec);
    for (const type of ['hello', 'work']) await first.sendDurably(ORDER, { type }, WAIT);
    await until(async () => (await first.read(ORDER))?.value === 'worked');
    await first.stop();
    const tree = await start(spec);
    for (const type of ['crash', 'close']) await tree.sendDurably(ORDER, { type }, WAIT);
    await delivered(tree);
    expect(await tree.cluster.history(ORDER)).toEqual([
      { atMs: expect.any(Number), event: 'work', state: 'working' },
      { atMs: expect.any(Number), event: 'xstate.done.actor.0.order.working', state: 'worked' },
      { atMs: expect.any(Number), event: 'close', state: 'closed' },
    ]);
  });

  it('refuses bad input, and changes nothing', async () => {
    const tree = await start(shopOf());
    await itemsOf(tree, ORDER);
    const { cluster } = tree;
    const unknown = ['shop/order/nobody', 'shop/other/42', POOL, 'shop/order/\0'].flatMap((path) =>
      ['pause', 'resume', 'retry', 'delete', 'get', 'history', 'replay'].map((call) =>
        cluster[call](path),
      ),
    );
    unknown.push(cluster.count('shop'), cluster.list(ORDER), cluster.replay(7));
    expect(new Set(await Promise.all(unknown.map(refusal)))).toEqual(
      new Set(['MESH_ERR_CLUSTER_NOT_FOUND']),
    );
    const invalid = [
      cluster.delete({ supervisor: POOL }),
      cluster.delete({ supervisor: POOL, state: '' }),
      cluster.delete({ supervisor: POOL, state: 'open', olderThan: 5 }),
      cluster.delete(undefined),
      cluster.pause(ORDER, { timeoutMs: -1 }),
      cluster.list(POOL, { limit: 0 }),
      cluster.count(POOL, { olderThanMs: Number.NaN }),
      cluster.repair(ORDER, { rev: '1', snapshot: { status: 'active' } }),
      cluster.replay(1.5),
    ];
    expect(new Set(await Promise.all(invalid.map(refusal)))).toEqual(
      new Set(['MESH_ERR_CLUSTER_ARGUMENT_INVALID']),
    );
    expect(await cluster.count(POOL)).toEqual([
      { state: 'open', actors: 1, suspended: 0, held: 0 },
    ]);
  });
}
