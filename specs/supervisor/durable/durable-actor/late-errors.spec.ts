/** A durable actor acts after its state is on disk; by then what fails may have ended. */
import { sendTo, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { durable, program } from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import { settle } from '../../../support/virtual-clock.ts';

const jobMachine = setup({
  actions: {
    clean: () => {
      throw new Error('The folder is gone.');
    },
  },
}).createMachine({
  id: 'job',
  initial: 'running',
  states: {
    running: { on: { end: { target: 'ended', actions: 'clean' } } },
    ended: { type: 'final' },
  },
});

const ownerMachine = setup({ actors: { job: jobMachine } }).createMachine({
  id: 'owner',
  initial: 'waiting',
  states: {
    waiting: {
      invoke: { src: 'job', id: 'job', onDone: 'free' },
      on: { end: { actions: sendTo('job', { type: 'end' }) } },
    },
    free: {},
  },
});

describe('an action of a durable actor', () => {
  it('is reported if it fails after the actor has stopped', async () => {
    await using world = await program(new MemoryJournal(), [durable(ownerMachine)]);
    world.tree.send('root/a', { type: 'end' });
    await settle();
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'free' });
    expect(world.told('crash', 'stray_error')).toEqual(['stray_error a/job']);
  });
});
