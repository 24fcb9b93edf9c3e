/** Durable actors that get a new logic while they run. */
import { assign, createMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { afterCrash, contextOf, durable, program } from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import { child } from '../../../support/supervised.ts';
import { settle } from '../../../support/virtual-clock.ts';

const counter = (by: number, more: object = {}) =>
  createMachine({
    id: 'counter',
    context: { count: 0 },
    initial: 'up',
    on: { add: { actions: assign({ count: ({ context }) => context.count + by }) } },
    states: { up: { after: { 1000: 'late' }, ...more }, late: {}, left: { type: 'final' } },
  });

describe('changeChild with a new logic', () => {
  it('switches a durable actor immediately, keeping its state, timers and queued events', async () => {
    const journal = new MemoryJournal();
    // A stop in order would end it.
    const first = counter(1, { on: { 'mesh.stop': 'left' } });
    await using world = await program(journal, [durable(first)]);
    await world.tree.sendDurably('root/a', { type: 'add' });
    await world.clock.advance(600);
    const changed = world.tree.changeChild('root', 'a', { logic: counter(10) });
    world.tree.send('root/a', { type: 'add' });
    expect(await changed).toEqual({ ok: true, logic: 'now' });
    await settle();
    expect(contextOf(world)).toEqual({ count: 11 });
    expect(world.told('crash', 'quarantine', 'stray_error')).toEqual([]);
    await world.clock.advance(400);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'late' });
    await using next = await program(afterCrash(journal), [durable(counter(1))]);
    expect(contextOf(next)).toEqual({ count: 11 });
  });

  it('keeps the uncommitted state of an actor with batched durability', async () => {
    const lazy = { from: 'snapshot', durability: { everyMs: 9999, everyEvents: 99 } } as const;
    await using world = await program(new MemoryJournal(), [durable(counter(1), lazy)]);
    await world.notify('a', 'add');
    await world.tree.changeChild('root', 'a', { logic: counter(10) });
    await world.notify('a', 'add');
    expect(contextOf(world)).toEqual({ count: 11 });
  });

  it('returns next_start for a non-durable actor, which keeps its old logic until then', async () => {
    await using world = await program(new MemoryJournal(), [child('a', { logic: counter(1) })]);
    const changed = await world.tree.changeChild('root', 'a', { logic: counter(10) });
    expect(changed).toEqual({ ok: true, logic: 'next_start' });
    await world.notify('a', 'add');
    expect(contextOf(world)).toEqual({ count: 1 });
  });
});
