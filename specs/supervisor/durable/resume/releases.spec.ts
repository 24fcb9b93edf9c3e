/** Durable actors whose machine changes from one run of the program to the next. */
import { existsSync } from 'node:fs';
import {
  assign,
  createMachine,
  fromPromise,
  sendTo,
  type AnyMachineSnapshot,
  type AnyStateMachine,
} from 'xstate';
import { describe, expect, it } from 'vitest';
import { startTree } from '../../../../runtime/actors.ts';
import { afterCrash, contextOf, durable, program } from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import { plan } from '../../../support/plan-releases.ts';
import { scratch } from '../../../support/scratch.ts';
import { never } from '../../../support/supervised.ts';
import { VirtualClock, settle } from '../../../support/virtual-clock.ts';

/** An order that waits for its payment, in one release or another. */
const order = (waiting: object, context: unknown = {}): AnyStateMachine =>
  createMachine({
    id: 'order',
    context,
    initial: 'open',
    states: {
      open: { on: { pay: 'waiting' } },
      waiting: { on: { forget: { actions: assign({ note: undefined }) } }, ...waiting },
      expired: {},
      checked: {},
    },
  } as never);

/** Lets one release come into its state `waiting`, and the next one go on from there. */
async function upgraded(before: AnyStateMachine, after: AnyStateMachine, events = ['pay']) {
  const journal = new MemoryJournal();
  const first = await program(journal, [durable(before)]);
  for (const type of events) await first.tree.sendDurably('root/a', { type });
  const disk = afterCrash(journal);
  await first[Symbol.asyncDispose]();
  const world = await program(disk, [durable(after)]);
  const state = () => (world.tree.snapshotOf('root/a') as unknown as { value: unknown }).value;
  return { world, state, [Symbol.asyncDispose]: () => world[Symbol.asyncDispose]() };
}

describe('a new release of a durable actor', () => {
  it('initializes new context fields, and keeps the existing ones', async () => {
    const context = ({ input }: { input: object }) => ({ cents: 1, currency: 'EUR', input });
    await using same = await upgraded(order({}, { cents: 5 }), order({}, { cents: 1, tax: 7 }));
    expect(contextOf(same.world)).toEqual({ cents: 5, tax: 7 });
    await using made = await upgraded(order({}, { cents: 5 }), order({}, context));
    expect(contextOf(made.world)).toMatchObject({ cents: 5, currency: 'EUR' });
  });

  it('does not reinitialize a context field that was set to undefined', async () => {
    const [before, after] = [{ note: 'gift' }, { note: 'gift', tax: 7 }];
    await using it = await upgraded(order({}, before), order({}, after), ['pay', 'forget']);
    expect(contextOf(it.world)).toEqual({ note: undefined, tax: 7 });
  });

  it('starts a delayed transition that was added to the current state', async () => {
    await using it = await upgraded(order({}), order({ after: { 1000: 'expired' } }));
    await it.world.clock.advance(999);
    expect(it.state()).toBe('waiting');
    await it.world.clock.advance(1);
    expect(it.state()).toBe('expired');
  });

  it('starts an invocation that was added to the current state, and receives its result', async () => {
    let invoked = 0;
    const check = fromPromise(async () => void invoked++);
    await using it = await upgraded(
      order({}),
      order({ invoke: { src: check, onDone: 'checked' } }),
    );
    await settle();
    expect([invoked, it.state()]).toEqual([1, 'checked']);
  });

  it('does not repeat what the current state had already started', async () => {
    let reminded = 0;
    const after = { 1000: { actions: () => void reminded++ } };
    const journal = new MemoryJournal();
    const first = await program(journal, [durable(order({ after }))]);
    await first.tree.sendDurably('root/a', { type: 'pay' });
    await first.clock.advance(1000);
    const disk = afterCrash(journal);
    await first[Symbol.asyncDispose]();
    const next = order({ after: { ...after, 5000: 'expired' } });
    await using world = await program(disk, [durable(next)]);
    await world.clock.advance(4000);
    expect(reminded).toBe(1);
    await world.clock.advance(1000);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'expired' });
  });

  it('also starts additions in an invoked child machine', async () => {
    const outer = (inner: AnyStateMachine) =>
      createMachine({ id: 'outer', invoke: { id: 'order', src: 'order' } }).provide({
        actors: { order: inner },
      });
    const inner = (waiting: object) =>
      createMachine({ id: 'order', initial: 'waiting', states: { waiting, expired: {} } } as never);
    // The outer machine is another release, too, as its own states tell.
    const after = outer(inner({ after: { 1000: 'expired' } }));
    await using it = await upgraded(outer(inner({})), after, []);
    await it.world.clock.advance(1000);
    const { children } = it.world.tree.snapshotOf('root/a') as unknown as {
      children: Record<string, { getSnapshot(): { value: unknown } }>;
    };
    expect(children['order']?.getSnapshot().value).toBe('expired');
  });

  it('keeps a child machine that higher-order logic wraps, and its timer', async () => {
    const states = { waiting: { after: { 1000: 'expired' } }, expired: {} };
    const src = Object.assign({}, createMachine({ initial: 'waiting', states }));
    const outer = (context: object) =>
      createMachine({ id: 'outer', context, invoke: { id: 'order', src } });

    await using it = await upgraded(outer({}), outer({ tax: 7 }), []);
    await it.world.clock.advance(1000);

    const { children } = it.world.tree.snapshotOf('root/a') as AnyMachineSnapshot;
    expect(children['order'].getSnapshot().value).toBe('expired');
  });
});

describe('a stored actor whose timers or children change', () => {
  const isHeld = ({ world }: Awaited<ReturnType<typeof upgraded>>) =>
    world.told('set_aside').length > 0;
  const withRenames = (machine: AnyStateMachine, renamed: object) =>
    createMachine(
      { ...machine.config, meta: { renamed } } as never,
      machine.implementations as never,
    );

  it('is suspended if a wrapped child machine has lost its state', async () => {
    const outer = (state: string) => {
      const src = Object.assign({}, createMachine({ initial: state, states: { [state]: {} } }));
      return createMachine({ id: 'outer', context: { [state]: 1 }, invoke: { id: 'order', src } });
    };
    await using it = await upgraded(outer('old'), outer('new'), []);
    expect(isHeld(it)).toBe(true);
  });

  it('counts a changed delay from the start of the old timer, and commits a new timer at once', async () => {
    let disk = new MemoryJournal();
    const states = [];
    let nowMs = 0;
    for (const waiting of [
      {},
      { after: { 1000: 'expired' } },
      { after: { 1500: 'expired' } },
      { after: { 1500: 'expired' } },
    ]) {
      const clock = new VirtualClock(nowMs);
      const { tree } = await program(disk, [durable(order(waiting))], { clock });
      if (nowMs === 0) await tree.sendDurably('root/a', { type: 'pay' });
      await clock.advance(500);
      states.push(tree.describe().children[0]?.state);
      [disk, nowMs] = [afterCrash(disk), clock.now()];
    }
    expect(states).toEqual(['waiting', 'waiting', 'waiting', 'expired']);
  });

  it('is suspended if a timer is replaced, unless meta.renamed declares the old one removed', async () => {
    const before = order({ after: { check: 'checked' } }).provide({ delays: { check: 1000 } });
    const after = order({ after: { grace: 'expired' } }).provide({ delays: { grace: 5000 } });
    await using undeclared = await upgraded(before, after);
    await using ended = await upgraded(
      before,
      withRenames(after, { ids: { 'xstate.after.check.order.waiting': null } }),
    );
    await ended.world.clock.advance(4999);
    expect([isHeld(undeclared), ended.state()]).toEqual([true, 'waiting']);
    await ended.world.clock.advance(1);
    expect(ended.state()).toBe('expired');
  });

  it('evaluates a new `always`, without an event that `*` would match', async () => {
    await using it = await upgraded(
      order({}),
      order({ always: 'checked', on: { '*': 'expired' } }),
    );
    expect(it.state()).toBe('checked');
  });

  it('runs each invocation once when a new one is inserted before it', async () => {
    const calls: string[] = [];
    const called = (name: string) => fromPromise(() => new Promise(() => calls.push(name)));
    const release = (...names: string[]) =>
      order({ invoke: names.map((src) => ({ src })) }).provide({
        actors: { a: called('a'), b: called('b') },
      });
    await using _ = await upgraded(release('a'), release('b', 'a'));
    expect(calls.slice(1).sort()).toEqual(['a', 'b']);
  });

  it('restarts an invocation whose child `migrate` has removed', async () => {
    const release = (check: unknown) =>
      order({ invoke: { src: 'check', onDone: 'checked' } }).provide({
        actors: { check },
      } as never);
    const journal = new MemoryJournal();
    await (
      await program(journal, [durable(release(never))])
    ).tree.sendDurably('root/a', { type: 'pay' });
    const migrate = (saved: unknown) => ({ ...(saved as object), children: {} });
    const logic = release(fromPromise(async () => {}));
    await using world = await program(afterCrash(journal), [
      durable(logic, { from: 'snapshot', version: '2', migrate }),
    ]);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'checked' });
  });

  it('is suspended if `migrate` is asynchronous and rejects', async () => {
    const journal = new MemoryJournal();
    await program(journal, [durable(order({}))]);
    const migrate = () => Promise.reject(new Error('too old'));
    await using world = await program(afterCrash(journal), [
      durable(order({}), { from: 'snapshot', version: '2', migrate }),
    ]);
    expect(world.told('set_aside')).toEqual(['set_aside a']);
  });

  it('updates the context ref of a renamed spawned machine, and initializes its new fields', async () => {
    const release = (id: string, more: object) =>
      createMachine({
        id: 'outer',
        context: ({ spawn }) => ({ ref: spawn('inner', { id, input: { count: 1 } }) }),
        on: { add: { actions: sendTo(({ context }) => context['ref'] as never, { type: 'add' }) } },
      }).provide({
        actors: {
          inner: createMachine({
            context: ({ input }) => ({ count: (input as { count: number }).count, ...more }),
            on: { add: { actions: assign({ count: ({ context }) => context['count'] + 1 }) } },
          }),
        },
      });
    await using it = await upgraded(
      release('old', {}),
      withRenames(release('new', { tax: 7 }), { ids: { old: 'new' } }),
      ['add'],
    );
    await it.world.notify('a', 'add');
    const { ref } = contextOf(it.world) as { ref: { id: string; getSnapshot(): object } };
    expect([ref.id, ref.getSnapshot()]).toMatchObject(['new', { context: { count: 3, tax: 7 } }]);
  });

  it('shows its result after its final state was renamed', async () => {
    const release = (end: string) =>
      createMachine({
        id: 'order',
        initial: 'open',
        states: { open: { on: { pay: end } }, [end]: { type: 'final' } },
      });
    await using it = await upgraded(
      release('paid'),
      withRenames(release('settled'), { states: { paid: 'settled' } }),
    );
    expect(it.state()).toBe('settled');
  });

  it('skips migration if its machine has not changed', async () => {
    let computed = 0;
    // Only a made-up actor has no id.
    const context = ({ self }) => ({ computed: self.id && ++computed });
    await using _ = await upgraded(order({}, context), order({}, context));
    expect(computed).toBe(1);
  });
});

describe('an invalid meta.renamed', () => {
  it.each([
    [{ states: { trial: 'active' } }, '.states["trial"]'],
    [{ states: { old: 'nowhere' } }, '.states["old"]'],
    [{ states: { old: null } }, '.states["old"]'],
    [{ actors: { charge: 'dunning' } }, '.actors["charge"]'],
    [{ actors: { old: 'nobody' } }, '.actors["old"]'],
    [{ delays: { old: 'never' } }, '.delays["old"]'],
    [{ ids: { '0.plan.charging': null } }, '.ids["0.plan.charging"]'],
    [{ ids: { old: 'nobody' } }, '.ids["old"]'],
    [{ states: ['trial'] }, '.states'],
    [{ state: {} }, ''],
  ])('fails the start and names the entry, also in a child machine: %j', async (renamed, entry) => {
    using dir = scratch();
    const journal = dir.file('journal.sqlite');
    const logic = createMachine({ invoke: { src: plan({ renamed: renamed as never }) } });
    await expect(
      startTree({ id: 'root', type: 'supervisor', children: [durable(logic)] }, { journal }),
    ).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { path: 'root/a', field: `meta.renamed${entry} of machine plan` },
    });
    expect(existsSync(journal)).toBe(false);
  });
});
