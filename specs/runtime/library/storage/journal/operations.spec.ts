import { readdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { assign, createMachine, sendTo } from 'xstate';
import { startTree } from '../../../../../runtime/library/start-tree.ts';
import {
  databaseOf,
  openJournal,
} from '../../../../../runtime/library/storage/journal/journal.sqlite.ts';
import { journalOperations } from '../../../../../runtime/library/storage/journal/operations.ts';
import { restoreState } from '../../../../../supervisor/index.ts';
import { contextOf, durable, poolOf, program } from '../../../../support/durable-world.ts';
import { walletOf } from '../../../../support/durable/wallet.ts';
import { scratch } from '../../../../support/scratch.ts';
import { until } from '../../../../support/until.ts';
import { VirtualClock } from '../../../../support/virtual-clock.ts';

const MEMBER = 'root/pool/x';
const DEPOSIT = [{ type: 'deposit', mark: 1 }, { id: 'first' }];
const clock = new VirtualClock();

/** A program whose two wallets are suspended in `paying`. */
async function stuck(path = ':memory:') {
  const bank = { isDown: true };
  const children = [durable(walletOf(bank)), poolOf(durable(walletOf(bank)))];
  const journal = openJournal({ path, clock });
  const world = await program(journal, children);
  await world.tree.startChild('root/pool', { id: 'x' });
  for (const id of ['a', 'pool/x']) {
    await world.tree.sendDurably(`root/${id}`, ...DEPOSIT);
    await world.notify(id, 'payOut');
  }
  await world.clock.advance(100);

  const trees = new Map([[world.tree, { id: 'root', type: 'supervisor', children }]]);
  const operations = journalOperations(journal, clock, trees);
  return { bank, children, journal, world, operations };
}

const inState = (shown, value) => ({ ...shown, snapshot: { ...shown.snapshot, value } });

describe('a dead letter from a non-keyed actor', () => {
  it('survives a restart and a move, and a retry applies it once', async () => {
    const book = { type: 'book', cents: 5 };
    const tell = { actions: sendTo(({ system, event }) => system.get(event.to), book) };
    const sender = durable(createMachine({ on: { tell } }));
    const ledger = (id, total) => ({
      ...durable(
        createMachine({ context: { total: 0 }, on: { book: { actions: assign({ total }) } } }),
      ),
      id,
    });
    const journal = openJournal({ path: ':memory:', clock });
    const faulty = await program(journal, [sender, ledger('b', ({ event }) => event.no.cents)]);
    for (const to of ['root/b', 'root/bb']) faulty.tree.send('root/a', { type: 'tell', to });
    await faulty.clock.advance(1000);
    await faulty.tree.stop();

    const fixed = ledger('c', ({ context, event }) => context.total + event.cents);
    const children = [sender, { ...fixed, formerPath: 'root/b' }];
    const world = await program(journal, children);
    const trees = new Map([[world.tree, { id: 'root', type: 'supervisor', children }]]);
    const { show, retry } = journalOperations(journal, clock, trees);
    expect((await show('root/c')).deadLetters).toMatchObject([
      { event: book, reason: 'unhandled' },
    ]);

    expect(await retry('root/c')).toMatchObject({ replayed: 1 });
    await world.clock.advance(1000);
    expect(await show('root/c')).toMatchObject({
      snapshot: { context: { total: 5 } },
      deadLetters: [],
    });
    expect(journal.paths('root//mail/')).toEqual([]);
    expect((await show('root/bb')).deadLetters).toMatchObject([{ reason: 'not_found' }]);
  });
});

describe('a suspended non-keyed actor', () => {
  it('shows the cause, and continues after a retry', async () => {
    const { bank, world, operations } = await stuck();
    expect((await operations.show(MEMBER)).suspended.cause.message).toContain('503');
    bank.isDown = false;
    expect(await operations.retry(MEMBER)).toEqual({ path: MEMBER, isStarted: true });
    expect(contextOf(world, 'pool/x')).toEqual({ deposits: [1] });
    await expect(operations.discard(MEMBER)).rejects.toThrow('it is running');
  });

  it('gets the waits of its repaired state, even after a repair that did not fit', async () => {
    const { journal, world, operations } = await stuck();
    const repair = async (value) =>
      operations.repair(MEMBER, inState(await operations.show(MEMBER), value));
    await expect(repair('typo')).rejects.toThrow('state typo does not exist');
    await repair('locked');
    await world.clock.advance(59_000);
    expect(world.tree.snapshotOf(MEMBER).value).toBe('locked');
    await world.clock.advance(1000);
    expect(world.tree.snapshotOf(MEMBER).value).toBe('open');
    expect(await world.tree.sendDurably(MEMBER, ...DEPOSIT)).toEqual({ isDuplicate: true });
    expect(journal.quarantined()[0].record).toContain('"value":"paying"');
  });

  it.each([
    [{ rev: 1 }, 'has changed'],
    [{ path: 'root/a' }, 'another actor'],
    [{ machine: null }, '`machine`'],
    [{ version: 2 }, '`version`'],
    [{ snapshot: null }, 'incomplete'],
  ])('is not repaired with %o', async (fields, why) => {
    const { journal, operations } = await stuck();
    const edited = { ...(await operations.show(MEMBER)), ...fields };
    await expect(operations.repair(MEMBER, edited)).rejects.toMatchObject({
      code: 'MESH_ERR_JOURNAL_OPERATION_REFUSED',
      message: expect.stringContaining(why),
    });
    expect(journal.quarantined()).toEqual([]);
  });

  it('is reset or removed by a discard, which can be undone', async () => {
    const { bank, children, journal, world, operations } = await stuck();
    for (const path of ['root/a', MEMBER]) await operations.discard(path);
    expect([contextOf(world), world.children('root/pool')]).toEqual([{ deposits: [] }, []]);
    expect(await world.tree.sendDurably('root/a', ...DEPOSIT)).toEqual({ isDuplicate: false });
    await world.tree.stop();

    bank.isDown = false;
    restoreState(journal, MEMBER, 0);
    expect(contextOf(await program(journal, children), 'pool/x')).toEqual({ deposits: [1] });
  });

  it('stays suspended if its record is damaged and its pool becomes keyed', async () => {
    using dir = scratch();
    const { children, journal, world } = await stuck(dir.file('journal'));
    await world.tree.stop();
    databaseOf(journal).exec(`UPDATE journal SET crc = 0 WHERE path = '${MEMBER}'`);
    journal.close();

    const spec = { id: 'root', type: 'supervisor', children: [{ ...children[1], keyed: {} }] };
    const tree = await startTree(spec, { journal: dir.file('journal'), logger: () => {} });
    await using _ = { [Symbol.asyncDispose]: () => tree.stop() };
    await until(async () => (await tree.cluster.get(MEMBER)).suspended);
    expect(await tree.cluster.get(MEMBER)).toMatchObject({
      suspended: { code: 'MESH_ERR_JOURNAL_SNAPSHOT_DAMAGED' },
      snapshot: { context: { deposits: [1] } },
    });
  });
});

it('does not start a tree on a corrupt file, and leaves the file in place', async () => {
  using dir = scratch();
  writeFileSync(dir.file('journal'), `SQLite format 3\0${'x'.repeat(8192)}`);
  const spec = { id: 'root', type: 'supervisor', children: [durable(walletOf({}))] };
  await expect(startTree(spec, { journal: dir.file('journal') })).rejects.toMatchObject({
    code: 'MESH_ERR_JOURNAL_CORRUPT',
  });
  expect(readdirSync(dir.path)).toEqual(['journal']);
});
