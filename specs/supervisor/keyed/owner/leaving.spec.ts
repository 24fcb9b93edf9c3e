import { describe, expect, it } from 'vitest';
import { fromPromise, setup } from 'xstate';
import { shopOf } from '../../../support/keyed/shop.ts';
import { clusterWorld } from '../../../support/keyed/world.ts';

/** Its slot belongs to `b` once both processes run. */
const ORDER = 'shop/order/0';
const GRACE_MS = 60_000;

/**
 * Process `a` runs an order that waits for a promise, and must give the order's slot to `b`.
 * `settle` gets the promise in the middle of a turn of `a`, during the store's next call of `method`.
 */
async function settleWhileLeaving(method, settle, { keyed = {}, child = {} } = {}) {
  const starts = [];
  const work = Promise.withResolvers();
  let onCall;
  const plant = (store) => ({
    ...store,
    async [method](...args) {
      await onCall?.();
      return store[method](...args);
    },
  });
  const specOf = (name) => () => {
    const run = () => (starts.push(name) === 1 ? work.promise : new Promise(() => {}));
    const logic = setup({ actors: { work: fromPromise(run) } }).createMachine({
      id: 'order',
      initial: 'working',
      states: { working: { invoke: { src: 'work', onDone: 'worked' } }, worked: {} },
    });
    return shopOf({ logic, child: { shutdown: GRACE_MS, ...child }, keyed });
  };

  await using world = clusterWorld({ plant });
  const a = await world.start('a', specOf('a'));
  a.tree.send(ORDER, { type: 'view' });
  await world.run(1);
  await world.start('b', specOf('b'));
  await world.run(2000);
  expect(starts).toEqual(['a']);

  const slotsLeft = () => world.rows('SELECT count(*) AS n FROM mesh_slot WHERE owner = 1')[0].n;
  const before = slotsLeft();
  onCall = async () => {
    onCall = undefined;
    settle(work);
    await new Promise(setImmediate);
  };
  await world.run(3000);
  const { heldCount: suspended } = await world.store.overview();
  return { starts, released: before - slotsLeft(), suspended };
}

describe('an actor that is leaving its process', () => {
  it('restarts only in the next process after a crash', async () => {
    const result = await settleWhileLeaving('commands', ({ reject }) => reject(new Error('no')));
    expect(result).toEqual({ starts: ['a', 'b'], released: 1, suspended: 0 });
  });

  it('releases its slot if it is suspended', async () => {
    const child = { calls: { work: { attempts: 1 } } };
    const result = await settleWhileLeaving('messages', ({ reject }) => reject(new Error('no')), {
      child,
    });
    expect(result).toEqual({ starts: ['a'], released: 1, suspended: 1 });
  });

  it('releases its slot if it falls asleep because it is idle', async () => {
    const result = await settleWhileLeaving('messages', ({ resolve }) => resolve(), {
      keyed: { sleepAfterMs: 1 },
    });
    expect(result).toEqual({ starts: ['a'], released: 1, suspended: 0 });
  });
});
