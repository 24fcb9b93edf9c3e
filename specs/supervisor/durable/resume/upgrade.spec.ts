/** Records that an earlier version of this library wrote, with another fingerprint of the same machine. */
import { createMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { clusterWorld } from '../../../support/keyed/world.ts';
import { afterCrash, durable, program } from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';

/** The fingerprints that these versions gave `stock()`. */
const EARLIER = [
  ['0.1.0', undefined],
  ['0.2.0', '2v6uqr'],
  ['0.3.0', '3vkyzl'],
] as const;

const stock = (reorder = () => {}, { supplierState = 'idle', closesAfterMs = 60_000 } = {}) =>
  createMachine(
    {
      id: 'stock',
      context: { left: 0 },
      initial: 'open',
      states: {
        open: {
          always: { guard: ({ context }) => context.left === 0, actions: reorder },
          after: { [closesAfterMs]: 'closed' },
          invoke: { id: 'supplier', src: 'supplier' },
        },
        closed: {},
      },
    },
    {
      actors: {
        supplier: createMachine({
          id: 'supplier',
          initial: supplierState,
          states: { [supplierState]: {} },
        }),
      },
    },
  );

async function storedWith(release: string | undefined): Promise<MemoryJournal> {
  const first = new MemoryJournal();
  await program(first, [durable(stock())]);
  const journal = afterCrash(first);
  journal.forge('root/a', JSON.stringify({ ...journal.recordOf('root/a'), release }));
  return journal;
}

describe.each(EARLIER)('an actor stored by %s', (_, release) => {
  it('does not evaluate `always` if its machine is unchanged', async () => {
    let reorders = 0;
    await using world = await program(await storedWith(release), [
      durable(stock(() => void reorders++)),
    ]);
    expect([world.tree.snapshotOf('root/a')?.status, reorders]).toEqual(['active', 0]);
  });

  it('is suspended if a child machine has lost its state', async () => {
    await using world = await program(await storedWith(release), [
      durable(stock(undefined, { supplierState: 'waiting' })),
    ]);
    expect(world.told('set_aside')).toEqual(['set_aside a']);
  });

  it('keeps sleeping until a release changes its machine', async () => {
    let reorders = 0;
    await using world = clusterWorld();
    const run = async (logic: object, event?: object) => {
      const children = [{ id: 'stock', logic, resume: 'snapshot' }];
      const pool = { type: 'supervisor', strategy: 'simple_one_for_one', keyed: {}, children };
      const spec = { id: 'shop', type: 'supervisor', children: [{ id: 'stock', ...pool }] };
      const { tree } = await world.start('a', () => spec);
      if (event) tree.send('shop/stock/1', event);
      await world.run(5000);
      await Promise.all([tree.stop(), world.run(1)]);
    };
    await run(stock(), { type: 'count' });
    const load = () => world.store.load([{ path: 'shop/stock/1', rev: 0 }]);
    // Earlier versions stored no checksum, and a loaded record has none.
    const [{ record }] = await load();
    const earlier = JSON.stringify({ ...JSON.parse(record), release });
    world.sql(`UPDATE mesh_actor SET record = '${earlier}'`);
    const revisions = async () => (await load()).map(({ rev }) => rev);
    const stored = await revisions();
    await run(stock(() => void reorders++));
    expect([reorders, await revisions()]).toEqual([0, stored]);
    await run(stock(undefined, { closesAfterMs: 50_000 }));
    expect(await revisions()).not.toEqual(stored);
  });
});

describe('an actor stored by 0.2.0', () => {
  it.each([
    ['a delay', { closesAfterMs: 50_000 }, undefined],
    ['the version', {}, '2'],
  ])('evaluates `always` if %s has changed', async (_, changes, version) => {
    let reorders = 0;
    const logic = stock(() => void reorders++, changes);
    await using _world = await program(await storedWith('2v6uqr'), [
      durable(logic, { from: 'snapshot', version }),
    ]);
    expect(reorders).toBe(1);
  });
});
