import { expect, it } from 'vitest';
import { assign, createMachine, fromCallback, raise, sendParent, sendTo, spawnChild } from 'xstate';
import { afterCrash, contextOf, durable, program } from '../../support/durable-world.ts';
import { ACTOR, log, machineOf, releases } from '../../support/durable/family.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { runIn } from '../../support/plans/tree-run.ts';
import { journal as effects } from '../../support/plans/twin-run.ts';

const DELAY_MS = 1_000;

it('drops a delayed event whose child machine was replaced, also after a restart', async () => {
  const review = createMachine({ on: { expire: { actions: sendParent({ type: 'expired' }) } } });
  const claim = createMachine({
    context: { expired: 0 },
    initial: 'open',
    on: {
      limit: { actions: sendTo('review', { type: 'expire' }, { delay: DELAY_MS }) },
      expired: { actions: assign({ expired: ({ context }) => context.expired + 1 }) },
      reopen: '.open',
    },
    states: { open: { invoke: { id: 'review', src: review } } },
  });
  const journal = new MemoryJournal();
  await using first = await program(journal, [durable(claim)]);
  for (const type of ['limit', 'reopen', 'limit']) await first.notify('a', type);

  await using next = await program(afterCrash(journal), [durable(claim)]);
  await next.clock.advance(DELAY_MS);
  expect(contextOf(next)).toEqual({ expired: 1 });
});

it('delivers a delayed reply to the `self` of a sibling once, with or without a restart', async () => {
  const peer = createMachine({
    context: { replies: 0 },
    on: {
      begin: {
        actions: sendTo(
          ({ system }) => system.get('root/b'),
          ({ self }) => ({ type: 'request', from: self }),
        ),
      },
      request: {
        actions: sendTo(({ event }) => event['from'], { type: 'reply' }, { delay: DELAY_MS }),
      },
      reply: { actions: assign({ replies: ({ context }) => context.replies + 1 }) },
    },
  });
  const peers = [durable(peer), durable(peer, 'snapshot', { id: 'b' })];
  const journal = new MemoryJournal();
  await using first = await program(journal, peers);
  await first.notify('a', 'begin');
  await first.clock.advance(DELAY_MS);
  expect(contextOf(first)).toEqual({ replies: 1 });

  await first.notify('a', 'begin');
  await using next = await program(afterCrash(journal), peers);
  await next.clock.advance(DELAY_MS);
  expect(contextOf(next)).toEqual({ replies: 2 });
});

it('delivers a delayed event to a callback once', async () => {
  const socket = fromCallback(({ receive }) => receive(({ type }) => effects.push(type)));
  const dispense = sendTo('socket', { type: 'dispense' }, { delay: DELAY_MS });
  const logic = machineOf(
    { invoke: { id: 'socket', src: 'socket' }, on: { order: { actions: dispense } } },
    { socket },
  );
  const steps = [{ type: 'order' }, DELAY_MS, DELAY_MS];
  const expected = await runIn('createActor', logic, steps);
  expect(await runIn('durable, restored', logic, steps)).toEqual(expected);
});

it('removes a delayed event from the record if its recipient has finished', async () => {
  const job = machineOf({
    initial: 'open',
    states: { open: { after: { 1: 'over' } }, over: { type: 'final' } },
  });
  const entry = [
    spawnChild('job', { id: 'job' }),
    sendTo('job', { type: 'late' }, { delay: DELAY_MS }),
  ];
  const journal = new MemoryJournal();
  await using world = await program(journal, [durable(machineOf({ entry }, { job }))]);
  await world.clock.advance(DELAY_MS);
  expect(JSON.parse(journal.load('root/a').record).deadlines).toBeUndefined();
});

it('keeps a delayed event stored when an older one with its id fires', async () => {
  const remind = raise({ type: 'due' }, { id: 'reminder', delay: 1_000 });
  const logic = machineOf({ on: { go: { actions: remind }, due: { actions: log() } } });
  await using app = releases('durable');
  await app.start(logic);
  for (const ms of [600, 600]) {
    await app.send(ACTOR, 'go');
    await app.tree.advance(ms);
  }

  await app.start(logic);
  await app.tree.advance(5_000);
  expect(await app.logAt(ACTOR)).toEqual(['due', 'due']);
});
