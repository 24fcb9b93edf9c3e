import { fromPromise } from 'xstate';
import { describe, expect, it } from 'vitest';
import {
  afterCrash,
  contextOf,
  durable,
  outcomeOf,
  poolOf,
  program,
} from '../../support/durable-world.ts';
import { walletOf } from '../../support/durable/wallet.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { child } from '../../support/supervised.ts';

const KEPT = { deposits: [1] };
const deposit = ({ tree }, path = 'root/a') =>
  tree.sendDurably(path, { type: 'deposit', mark: 1 }, { id: 'first' });
const suspensionOf = ({ tree }) => tree.whichChildren('root')[0].suspended;

describe('an outage', () => {
  it.each([
    [{}, {}],
    [{}, { strategy: 'one_for_all' }],
    [{}, { intensity: Infinity }],
    [{ remember: false }, {}],
    [{ onMisfit: 'fresh' }, {}],
  ])('suspends an actor with %o under %o until it is over', async (resume, flags) => {
    const bank = { isDown: true };
    const journal = new MemoryJournal();
    const children = [durable(walletOf(bank), { from: 'snapshot', ...resume }), child('b')];
    await using world = await program(journal, children, {}, { intensity: 10, ...flags });
    await deposit(world);
    await world.notify('a', 'payOut');
    await world.clock.advance(20_000);
    expect(suspensionOf(world)).toMatchObject({ cause: { message: 'The bank answered 503.' } });
    // A release with `failuresMax: 3` would reset an actor whose record counts three failures.
    expect(journal.recordOf('root/a').failures).toBeLessThan(3);

    bank.isDown = false;
    await world.clock.advance(60_000);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'open', context: KEPT });
  });

  it('is not stored together with an event that shares its commit', async () => {
    const call = Promise.withResolvers();
    const calls = [call.promise];
    const transfer = fromPromise(async () => calls.pop());
    const children = [durable(walletOf({}).provide({ actors: { transfer } }))];
    await using world = await program(new MemoryJournal(), children, { defer: setImmediate });
    await world.notify('a', 'payOut');

    call.reject(new Error('The bank answered 503.'));
    await deposit(world);
    await world.clock.advance(60_000);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'open', context: KEPT });
  });

  it('does not block the rest of a restart group if the actor never becomes ready', async () => {
    let isDown = false;
    const wallet = durable(walletOf({}), 'snapshot', { ready: () => !isDown, startTimeoutMs: 10 });
    const flags = { strategy: 'one_for_all', intensity: 10 };
    await using world = await program(new MemoryJournal(), [wallet, child('b')], {}, flags);
    await deposit(world);
    isDown = true;
    await world.crash('b');
    await world.clock.advance(100);
    expect(world.children()).toEqual(['a:stopped', 'b:2']);

    isDown = false;
    await world.clock.advance(1000);
    expect(contextOf(world)).toEqual(KEPT);
  });

  it.each(['suspend', 'fresh'])('in `input` is no misfit with `onMisfit: %s`', async (onMisfit) => {
    let isDown = false;
    const input = () => {
      if (isDown) throw new Error('The vault is sealed.');
    };
    const children = [durable(walletOf({}), { from: 'snapshot', onMisfit }, { input })];
    const journal = new MemoryJournal();
    await deposit(await program(journal, children));
    isDown = true;
    await using world = await program(afterCrash(journal), children);
    expect(suspensionOf(world)).toMatchObject({
      message: 'root/a was suspended: it failed to start.',
      cause: { message: 'The vault is sealed.' },
    });

    isDown = false;
    await world.clock.advance(1000);
    expect(contextOf(world)).toEqual(KEPT);
  });
});

it('neither resets nor suspends an actor for bad events within its restart limit', async () => {
  await using world = await program(new MemoryJournal(), [durable(walletOf({}))]);
  await deposit(world);
  for (let left = 6; left > 0; left--) await world.notify('a', 'crash');
  expect([contextOf(world), world.told('set_aside')]).toEqual([KEPT, []]);
});

describe('damage', () => {
  it.each([
    ['a wrong checksum', (disk) => disk.tear('root/a')],
    ['invalid JSON', (disk) => disk.commit([{ path: 'root/a', record: '{"failures"', ids: [] }])],
  ])('such as %s suspends the actor, which keeps its record and ids', async (_, damage) => {
    const children = [durable(walletOf({}))];
    const journal = new MemoryJournal();
    await deposit(await program(journal, children));
    const disk = afterCrash(journal);
    damage(disk);
    const before = disk.image();

    await using world = await program(disk, children);
    await world.clock.advance(60_000);
    expect(suspensionOf(world)).toMatchObject({
      message: 'root/a was suspended: its saved state is damaged.',
      hint: expect.stringContaining('mesh journal repair'),
    });
    expect([await deposit(world), disk.image()]).toEqual([{ isDuplicate: true }, before]);
  });

  it('refuses the events that waited for the restart', async () => {
    const journal = new MemoryJournal();
    const wallet = durable(walletOf({}), 'snapshot', { backoff: { minMs: 100 } });
    await using world = await program(journal, [wallet]);
    await world.notify('a', 'crash');
    journal.tear('root/a');
    const outcome = outcomeOf(deposit(world));
    await world.clock.advance(100);
    expect(await outcome).toBe('MESH_ERR_JOURNAL_EVENT_REFUSED');
  });

  it('to the note of a dynamic child does not hide the child', async () => {
    const children = [poolOf(durable(walletOf({})))];
    let disk = new MemoryJournal();
    const first = await program(disk, children);
    await first.tree.startChild('root/pool', { id: 'x' });
    await deposit(first, 'root/pool/x');
    disk.tear('root//child/root/pool/x');

    for (let run = 0; run < 2; run++) {
      disk = afterCrash(disk);
      expect(contextOf(await program(disk, children), 'pool/x')).toEqual(KEPT);
    }
  });
});
