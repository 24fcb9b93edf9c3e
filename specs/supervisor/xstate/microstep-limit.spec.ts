/** @module-tag slow */
import { assign, createMachine, raise, setup, type AnyStateMachine } from 'xstate';
import { describe, expect, it } from 'vitest';
import { MICROSTEPS_MAX } from '../../../supervisor/xstate/microstep-limit.ts';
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
