/** Edits of a machine in both directions, and next to names that are almost the same. */
import { expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { orderOf, shopOf } from '../../../../support/keyed/shop.ts';
import { clusterWorld } from '../../../../support/keyed/world.ts';
import { afterCrash, durable, outcomeOf, program } from '../../../../support/durable-world.ts';
import { MemoryJournal } from '../../../../support/memory-journal.ts';
import { never } from '../../../../support/supervised.ts';
import { VirtualClock } from '../../../../support/virtual-clock.ts';

const START_MS = 1_000_000;
const machineOf = (states, more = {}) =>
  createMachine({ id: 'm', initial: Object.keys(states)[0], states, ...more });
const waiting = (ms) => machineOf({ waiting: { after: { [ms]: 'expired' } }, expired: {} });

/** Runs the first child for 100 ms, kills the program, and starts the second one at `nowMs`. */
async function upgraded(before, after, { events = [], nowMs = START_MS + 100 } = {}) {
  const journal = new MemoryJournal();
  await using first = await program(journal, [before], { clock: new VirtualClock(START_MS) });
  await first.clock.advance(0);
  for (const type of [...events, 'save']) await first.tree.sendDurably('root/a', { type });
  const clock = new VirtualClock(nowMs);
  const world = await program(afterCrash(journal), [after], { clock });
  const state = () =>
    world.tree.whichChildren('root')[0].suspended
      ? 'suspended'
      : world.tree.snapshotOf('root/a').value;
  return { clock, state, [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
}

it.each([
  ['longer', 5_000, START_MS + 100, 4_900],
  ['shorter', 500, START_MS + 100, 400],
  ['longer while the clock was set back', 5_000, 0, 5_000],
  ['shorter while the clock was set back', 500, 0, 500],
])(
  'a stored timer fires at the new time if its delay changes from 1 s to %s',
  async (_, ms, nowMs, leftMs) => {
    await using actor = await upgraded(durable(waiting(1_000)), durable(waiting(ms)), { nowMs });
    await actor.clock.advance(leftMs - 1);
    expect(actor.state()).toBe('waiting');
    await actor.clock.advance(1);
    expect(actor.state()).toBe('expired');
  },
);

it.each([
  [30_000, 60_000],
  [60_000, 30_000],
])(
  'a changed delay moves the wake time of a sleeping actor from %i to %i ms',
  async (before, after) => {
    await using world = clusterWorld();
    const wakeTimes = [];
    for (const ms of [before, after]) {
      const { tree } = await world.start('a', () => shopOf({ logic: waiting(ms) }));
      if (ms === before) tree.send('shop/order/1', { type: 'hello' });
      await world.run(500);
      void tree.cluster.list('shop/order').then(([{ wakeAtMs }]) => wakeTimes.push(wakeAtMs));
      await world.run(10);
      void tree.stop();
      await world.run(500);
    }
    expect(wakeTimes[1] - wakeTimes[0]).toBe(after - before);
  },
);

it('a stored state is not confused with another state whose ID has the same suffix', async () => {
  const release = (ms) =>
    machineOf({
      waiting: { after: { [ms]: 'expired' } },
      // The timer's ID is `xstate.after.1000.m.waiting`.
      expired: { id: '0.m.waiting' },
    });
  await using actor = await upgraded(durable(release(1_000)), durable(release(500)));
  await actor.clock.advance(400);
  expect(actor.state()).toBe('expired');
});

it('an actor is suspended if its history refers to a state that has moved to another parent', async () => {
  const release = (inside, outside) =>
    machineOf({
      open: {
        initial: 'a',
        on: { leave: 'away' },
        states: { a: { on: { next: '#b' } }, back: { type: 'history' }, ...inside },
      },
      away: {},
      ...outside,
    });
  const b = { b: { id: 'b' } };
  await using actor = await upgraded(durable(release(b, {})), durable(release({}, b)), {
    events: ['next', 'leave'],
  });
  expect(actor.state()).toBe('suspended');
});

it('an actor is suspended if its running invocation matches two new invocations', async () => {
  const release = (...ids) =>
    machineOf({ busy: { invoke: ids.map((id) => ({ id, src: 'call' })) } }).provide({
      actors: { call: never },
    });
  await using actor = await upgraded(durable(release('a')), durable(release('b', 'c')));
  expect(actor.state()).toBe('suspended');
});

it.each([
  ['value', { value: undefined }],
  ['context', { context: undefined }],
])('an actor is suspended if `migrate` loses its %s', async (_, lost) => {
  const resume = { from: 'snapshot', version: '2', migrate: (saved) => ({ ...saved, ...lost }) };
  await using actor = await upgraded(durable(orderOf()), durable(orderOf(), resume));
  expect(actor.state()).toBe('suspended');
});

it.each([
  ['1', ['1']],
  ['2', []],
  ['10', []],
])(
  '`migrate` runs for version 2 only if the stored version is older (stored: %s)',
  async (stored, expected) => {
    const from = [];
    const migrate = (saved, version) => (from.push(version), saved);
    await using _ = await upgraded(
      durable(orderOf(), { from: 'snapshot', version: stored }),
      durable(orderOf(), { from: 'snapshot', version: '2', migrate }),
    );
    expect(from).toEqual(expected);
  },
);

it.each([
  ['ids', 'resolved'],
  ['states', 'MESH_ERR_SUPERVISOR_SPEC_INVALID'],
])(
  'an unknown target in meta.renamed.%s of a spawning machine is accepted only for ids',
  async (section, code) => {
    const meta = { renamed: { [section]: { old: 'unknown' } } };
    const logic = machineOf({ idle: {} }, { meta }).provide({ actors: { spawned: never } });
    const start = async () => (await program(new MemoryJournal(), [durable(logic)])).tree.stop();
    expect(await outcomeOf(start())).toBe(code);
  },
);

it('each sleeping actor that `migrate` moves to a state with a timer gets that timer', async () => {
  await using world = clusterWorld();
  const states = { open: {}, waiting: { after: { 1000: 'expired' } }, expired: {} };
  const release = (version) =>
    machineOf(states, { version, context: ({ self }) => ({ id: self.id }) });
  const migrate = (snapshot) =>
    snapshot.context.id.endsWith('2') ? { ...snapshot, value: 'waiting' } : snapshot;

  const old = await world.start('a', () => shopOf({ logic: release('1') }));
  for (const key of [1, 2, 3]) old.tree.send(`shop/order/${key}`, { type: 'hello' });
  await world.run(500);
  void old.tree.stop();
  await world.run(500);

  const child = { resume: { from: 'snapshot', migrate } };
  const { tree } = await world.start('a', () => shopOf({ logic: release('2'), child }));
  await world.run(3000);
  const listed = tree.cluster.list('shop/order');
  await world.run(10);
  expect((await listed).map(({ state }) => state)).toEqual(['open', 'expired', 'open']);
});
