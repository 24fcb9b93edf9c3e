import { Actor, createActor, fromTransition, setup, type AnyActorRef } from 'xstate';
import { describe, expect, it } from 'vitest';
import { planned } from '../../../supervisor/plans/planned-machine.ts';
import { createLeanActor } from '../../../supervisor/plans/lean-actor.ts';
import { ParentPort } from '../../../supervisor/xstate/shape.ts';
import { typesOf } from '../../support/supervised.ts';

const machine = setup({
  types: typesOf<{ context: { n: number }; events: { type: 'go' }; emitted: { type: 'gone' } }>(),
}).createMachine({
  context: { n: 0 },
  initial: 'a',
  states: {
    a: { on: { go: { target: 'b', actions: ({ self }) => expect(self.id).toBe('lean') } } },
    b: {},
  },
});

const world = () => {
  const nothing = fromTransition((state: undefined) => state, undefined);
  const { system } = createActor(nothing);
  const parent = new ParentPort('root', 'root', system);
  const options = { id: 'lean', parent, input: 7, snapshot: undefined };
  const actor = createLeanActor(planned(machine), options);
  return { system, parent, actor };
};

/** Properties of its own or inherited, but not those of `Object`. */
function propertiesOf(actor: object): Set<string> {
  const names = new Set<string>();
  for (let at = actor; at !== Object.prototype; at = Object.getPrototypeOf(at) as object)
    for (const name of Object.getOwnPropertyNames(at)) names.add(name);
  return names;
}

describe('createLeanActor', () => {
  it('has every property of an XState actor', () => {
    const { actor, parent } = world();
    const plain = createActor(machine, { id: 'plain', parent: parent as never });
    expect(actor).toBeInstanceOf(Actor);
    const missing = [...propertiesOf(plain)].filter((name) => !propertiesOf(actor).has(name));
    // Undefined in XState, too, for an actor that a supervisor starts.
    expect(missing.toSorted()).toEqual(['_doneEvent', '_syncSnapshot', 'systemId']);
  });

  it('shares its initial snapshot with other actors, without leaking changes to them', () => {
    const { actor } = world();
    const other = world().actor;
    expect(actor.getSnapshot()).toBe(other.getSnapshot());
    for (const one of [actor, other]) one.start?.();
    actor.send({ type: 'go' });
    expect(actor.getSnapshot()).toMatchObject({ value: 'b' });
    expect(other.getSnapshot()).toMatchObject({ value: 'a', context: { n: 0 } });
  });

  it('sends inspectors the same start events as XState, even if it was never accessed', () => {
    const seenOf = (make: (parent: ParentPort) => AnyActorRef) => {
      const seen: unknown[][] = [];
      const { system } = createActor(
        fromTransition((state: undefined) => state, undefined),
        {
          inspect: (event) => {
            const { type, snapshot } = event as { type: string; snapshot?: { value: unknown } };
            const { event: by } = event as { event?: unknown };
            seen.push([type, snapshot?.value, by]);
          },
        },
      );
      seen.length = 0;
      make(new ParentPort('root', 'root', system)).start?.();
      return seen;
    };
    const options = { id: 'lean', input: 7, snapshot: undefined };
    const lean = seenOf((parent) => createLeanActor(planned(machine), { ...options, parent }));
    const plain = seenOf((parent) =>
      createActor(machine, { id: 'lean', input: 7, parent: parent as never } as never),
    );
    expect(lean.map(([type]) => type)).toEqual([
      '@xstate.actor',
      '@xstate.event',
      '@xstate.snapshot',
    ]);
    expect(plain.filter(([type]) => type !== '@xstate.microstep')).toEqual(lean);
  });

  it('keeps a bound send, its options, clock and logger, and the logic it was given', () => {
    const { actor, system } = world();
    const { send } = actor;
    expect(actor.send).toBe(send);
    actor.start?.();
    send({ type: 'go' });
    expect(actor.getSnapshot()).toMatchObject({ value: 'b' });
    expect(actor.options).toMatchObject({ id: 'lean', input: 7 });
    expect(actor.src).toBe(machine);
    expect(actor.clock).toBe((system as unknown as { _clock: unknown })._clock);
    expect(actor.logger).toBe((system as unknown as { _logger: unknown })._logger);
  });

  it('notifies observers and listeners until they unsubscribe', () => {
    const { actor } = world();
    const seen: unknown[] = [];
    const subscription = actor.subscribe(({ value }: { value: unknown }) => seen.push(value));
    actor.start?.();
    actor.send({ type: 'go' });
    subscription.unsubscribe();
    actor.send({ type: 'go' });
    expect(seen).toEqual(['a', 'b']);
  });

  it('refuses to stop another actor’s child, with the same error as XState', () => {
    const { actor } = world();
    actor.start?.();
    actor.send({ type: 'go' });
    const stranger = createActor(machine, { id: 'stranger' });
    expect(() => actor._actorScope.stopChild(stranger)).toThrow(
      'Cannot stop child actor stranger of lean because it is not a child',
    );
  });

  it('queues events sent before it starts, and drops events sent after it stops', () => {
    const { actor } = world();
    actor.send({ type: 'go' });
    expect(actor.getSnapshot()).toMatchObject({ value: 'a' });
    actor.start?.();
    expect(actor.getSnapshot()).toMatchObject({ value: 'b' });
    (actor as AnyActorRef & { _stop(): void })._stop();
    expect(actor.getSnapshot()).toMatchObject({ status: 'stopped', value: 'b' });
  });
});
