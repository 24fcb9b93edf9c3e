/** @module-tag slow */
import { assign, createMachine, forwardTo, raise, setup, type AnyStateMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { MICROSTEPS_MAX } from '../../../supervisor/xstate/microstep-limit.ts';
import { shopOf } from '../../support/keyed/shop.ts';
import { clusterWorld } from '../../support/keyed/world.ts';
import { contextOf, durable, outcomeOf, program } from '../../support/durable-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { SupervisedWorld, child } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const UNSETTLED = 'MESH_ERR_SUPERVISOR_STEP_UNSETTLED';

/** Takes `left` eventless transitions. The number is finite, so that a missing limit cannot hang the spec. */
const countdown = (more: object = {}): AnyStateMachine =>
  createMachine({
    id: 'countdown',
    context: ({ input }) => ({ left: Number(input?.left ?? 0) }),
    on: { count: { actions: assign({ left: ({ event }) => event.left }) } },
    always: {
      guard: ({ context }) => context.left > 0,
      actions: assign({ left: ({ context }) => context.left - 1 }),
    },
    ...more,
  });
const tooMany = { type: 'count', left: MICROSTEPS_MAX + 10 };

const crashesOf = ({ reports }: SupervisedWorld) =>
  reports.flatMap((report) => (report.type === 'crash' ? [report.reason.cause] : []));

async function afterEvents(logic: AnyStateMachine, events: object[], options = {}) {
  const world = await SupervisedWorld.up([child('a', { logic }), child('b')], {}, options);
  for (const event of events) world.tree.send('root/a', event as never);
  await settle();
  return world;
}

describe('a step that never settles', () => {
  it.each([true, false])(
    'crashes only its actor, and the event becomes a dead letter (plans: %s)',
    async (plans) => {
      await using world = await afterEvents(countdown(), [tooMany], { plans });
      expect(crashesOf(world)).toMatchObject([{ code: UNSETTLED, details: { event: 'count' } }]);
      expect(world.children()).toEqual(['a:2', 'b:1']);
      expect(world.tree.deadLetters.recent()).toMatchObject([
        { path: 'root/a', event: tooMany, reason: 'unhandled' },
      ]);
    },
  );

  it('counts raised events', async () => {
    let left = MICROSTEPS_MAX + 10;
    const again = { guard: () => left-- > 0, actions: raise({ type: 'again' }) };
    await using world = await afterEvents(createMachine({ on: { again } }), [{ type: 'again' }]);
    expect(crashesOf(world)).toMatchObject([{ code: UNSETTLED }]);
  });

  it.each([
    ['with plans', { inspect: () => {} }],
    ['without plans', { plans: false }],
  ])('counts each step separately %s', async (_, options) => {
    const half = { type: 'count', left: MICROSTEPS_MAX / 2 + 1 };
    await using world = await afterEvents(countdown(), [half, half], options);
    expect(world.children()).toEqual(['a:1', 'b:1']);
  });

  it('fails the start', async () => {
    await using world = new SupervisedWorld([child('a', { logic: countdown(), input: tooMany })]);
    await expect(world.tree.start()).rejects.toMatchObject({ cause: { code: UNSETTLED } });
  });

  it("reaches the parent's onError from a child machine", async () => {
    const onError = { actions: assign({ code: ({ event }) => event.error.code }) };
    const parent = setup({ actors: { inner: countdown() } }).createMachine({
      invoke: { src: 'inner', input: tooMany, onError },
    });
    await using world = await afterEvents(parent, []);
    expect(contextOf(world)).toEqual({ code: UNSETTLED });
  });

  it('rejects sendDurably, and the restored actor keeps its state and its limit', async () => {
    await using world = await program(new MemoryJournal(), [durable(countdown())]);
    for (let round = 0; round < 2; round++)
      expect(await outcomeOf(world.tree.sendDurably('root/a', tooMany))).toBe(UNSETTLED);
    await settle();
    expect(contextOf(world)).toEqual({ left: 0 });
  });

  describe('in a child machine whose parent has no onError', () => {
    const parent = setup({
      actors: { inner: countdown({ options: { maxIterations: 5 } }) },
    }).createMachine({
      context: { handled: [] },
      invoke: { id: 'inner', src: 'inner' },
      on: {
        count: {
          actions: [
            assign({ handled: ({ context, event }) => [...context.handled, event.left] }),
            forwardTo('inner'),
          ],
        },
      },
    });
    const count = (left: number) => ({ type: 'count', left });

    it('rejects sendDurably, and the actor continues from its previous state', async () => {
      await using world = await program(new MemoryJournal(), [durable(parent)]);
      const outcomes = [];
      for (const left of [1, 9, 2])
        outcomes.push(await outcomeOf(world.tree.sendDurably('root/a', count(left))));
      await settle();
      expect(outcomes[1]).toBe('MESH_ERR_SUPERVISOR_CHILD_CRASHED');
      expect([contextOf(world), world.children()]).toEqual([{ handled: [1, 2] }, ['a:1']]);
    });

    it("makes only that event of a keyed actor's batch a dead letter", async () => {
      await using world = clusterWorld();
      const { tree } = await world.start('a', () => shopOf({ logic: parent }));
      for (const left of [1, 2, 9, 3]) tree.send('shop/order/1', count(left));
      await world.run(2000);
      const { dead } = await world.store.overview();
      expect(dead.map(({ event }) => JSON.parse(event))).toEqual([count(9)]);
      expect(tree.snapshotOf('shop/order/1').context).toEqual({ handled: [1, 2, 3] });
    });
  });

  it("obeys the machine's own limit, whether higher or lower", async () => {
    const limited = (maxIterations: number) => countdown({ options: { maxIterations } });
    for (const max of [Infinity, 2 * MICROSTEPS_MAX]) {
      await using world = await afterEvents(limited(max), [tooMany]);
      expect(crashesOf(world)).toEqual([]);
    }
    await using world = await afterEvents(limited(5), [{ type: 'count', left: 9 }]);
    expect(crashesOf(world)).toMatchObject([{ code: 'MESH_ERR_SUPERVISOR_CHILD_CRASHED' }]);
  });
});
