import { describe, expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { slotOf } from '../../../supervisor/keyed/kind.ts';
import { reply } from '../../../supervisor/index.ts';
import { add, itemsOf, orderOf, shopOf } from '../../support/keyed/shop.ts';
import { LEASE_MS, clusterWorld } from '../../support/keyed/world.ts';

const ORDER = 'shop/order/42';
const SLOT = slotOf({ path: 'shop/order', firstSlot: 1024 }, ORDER);

/** Replies to `add`, and records the effects that it has run. */
const listOf = (effects) =>
  createMachine({
    id: 'list',
    context: { items: [] },
    on: {
      add: {
        actions: [
          assign({ items: ({ context, event }) => [...context.items, event.item] }),
          ({ context }) => effects.push(context.items.join()),
          reply(({ context }) => ({ type: 'items', ...context })),
        ],
      },
    },
  });

/** One process whose actor is awake. `hooks.commit` can replace the store's commits. */
async function awake(logic) {
  const calls = [];
  const hooks = {};
  const plant = (store) => {
    const counted = ['post', 'messages', 'replies', 'commit'].map((name) => [
      name,
      (...args) => {
        calls.push(name);
        return hooks[name] ? hooks[name](store, ...args) : store[name](...args);
      },
    ]);
    return { ...store, ...Object.fromEntries(counted) };
  };
  const world = clusterWorld({ plant });
  const process = await world.start('a', () => shopOf({ logic }));
  const ask = async (event, ms = 1) => {
    let result;
    process.tree.ask(ORDER, event, { timeoutMs: 600_000 }).then(
      (answer) => (result = answer.items),
      (error) => (result = error.code),
    );
    await world.run(ms);
    return result;
  };
  process.tree.send(ORDER, add(1));
  await world.run(LEASE_MS + 50);
  calls.length = 0;
  /** Stores an event as another process would, whose hint has not arrived yet. */
  const storeElsewhere = (event) =>
    world.store.post(99, 1, [{ slot: SLOT, path: ORDER, event: JSON.stringify(event) }]);
  return Object.assign(world, { process, calls, hooks, ask, storeElsewhere });
}

describe('DirectRequest', () => {
  it('takes one commit, and leaves no message behind', async () => {
    const effects = [];
    await using world = await awake(listOf(effects));
    expect([await world.ask(add(2)), await world.ask(add(3))]).toEqual([
      [1, 2],
      [1, 2, 3],
    ]);
    expect(world.calls).toEqual(['commit', 'commit']);
    expect(effects).toEqual(['1', '1,2', '1,2,3']);
    expect(await world.store.replies('')).toEqual([]);
    expect((await world.store.load([{ path: ORDER, rev: 0 }]))[0].record).toContain('[1,2,3]');
  });

  it('does not overtake a stored event, and runs no effect of the discarded step', async () => {
    const effects = [];
    await using world = await awake(listOf(effects));
    await world.storeElsewhere(add(2));
    expect(await world.ask(add(3))).toEqual([1, 2, 3]);
    expect(effects).toEqual(['1', '1,2', '1,2,3']);
  });

  it('does not interrupt a running promise to find a stored event', async () => {
    const runs = [];
    await using world = await awake(orderOf({ work: (key) => new Promise(() => runs.push(key)) }));
    world.process.tree.send(ORDER, { type: 'work' });
    await world.run(1);
    await world.storeElsewhere(add(2));
    expect([await world.ask({ type: 'get' }), runs]).toEqual([[1, 2], ['42']]);
  });

  it('is not overtaken by a later event if it must be stored after all', async () => {
    await using world = await awake(listOf([]));
    await world.storeElsewhere(add(2));
    world.hooks.commit = (store, ...args) => {
      if (args[2].condition) world.process.tree.send(ORDER, add(4));
      return store.commit(...args);
    };
    await world.ask(add(3));
    expect(await world.ask(add(5))).toEqual([1, 2, 3, 4, 5]);
  });

  it('becomes one dead letter if it crashes the actor, even when queued behind a stored event', async () => {
    await using world = await awake(orderOf());
    expect(await world.ask({ type: 'crash' })).toBe('MESH_ERR_SUPERVISOR_ASK_UNANSWERED');
    expect(world.calls).not.toContain('post');
    await world.ask({ type: 'get' }, 10);
    await world.storeElsewhere(add(2));
    expect(await world.ask({ type: 'crash' }, 200)).toBe('MESH_ERR_SUPERVISOR_ASK_UNANSWERED');
    const items = itemsOf(world.process.tree, ORDER);
    await world.run(200);
    expect([await items, (await world.store.overview()).deadCount]).toEqual([[1, 2], 2]);
  });

  it.for(['written', 'not written'])(
    'is applied once if the process is evicted during a commit that was %s',
    async (was) => {
      await using world = await awake(listOf([]));
      world.hooks.commit = async (store, ...args) => {
        delete world.hooks.commit;
        if (was === 'written') await store.commit(...args);
        world.sql('DELETE FROM mesh_node');
        return new Promise(() => {});
      };
      expect(await world.ask(add(2), LEASE_MS)).toEqual([1, 2]);
      expect(await world.ask(add(3), LEASE_MS)).toEqual([1, 2, 3]);
    },
  );
});
