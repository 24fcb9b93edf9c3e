import { assign, createActor, createMachine, fromPromise, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { fromPlainJson, toPlainJson } from '../../../supervisor/durable/plain-json.ts';
import { Storing } from '../../../supervisor/durable/stored-refs.ts';
import { afterCrash, contextOf, durable, outcomeOf, program } from '../../support/durable-world.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { typesOf } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const CODE = 'MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE';

function cyclic(): object {
  const cycle: { self?: object } = {};
  cycle.self = cycle;
  return cycle;
}

class Money {
  readonly cents = 1;
}

const CASES: readonly (readonly [string, () => unknown, string])[] = [
  ['a function', () => () => 1, 'snapshot.context.value'],
  ['a class of Map', () => new (class Prices extends Map {})(), 'snapshot.context.value'],
  ['a function in a Map', () => new Map([['a', () => 1]]), 'snapshot.context.value[0][1]'],
  ['a symbol', () => Symbol('s'), 'snapshot.context.value'],
  ['NaN', () => Number.NaN, 'snapshot.context.value'],
  ['an instance of a class', () => [{ price: new Money() }], 'snapshot.context.value[0].price'],
  ['bytes', () => new Uint8Array(2), 'snapshot.context.value'],
  [
    'an empty slot in an array',
    () => Object.assign([], { length: 1 }),
    'snapshot.context.value[0]',
  ],
  ['a cycle', cyclic, 'context'],
];

const holding = (initial: unknown, later: unknown = initial) =>
  createMachine({
    id: 'holding',
    context: { value: initial, count: 0 },
    on: {
      spoil: { actions: assign({ value: () => later }) },
      count: { actions: assign({ count: ({ context }) => context.count + 1 }) },
    },
  });

describe('a durable snapshot', () => {
  it.each(CASES)('fails the start if it contains %s', async (_, make, at) => {
    await using world = await program(new MemoryJournal(), []);
    const started = await world.tree.startChild('root', durable(holding(make())));
    expect(started).toMatchObject({
      ok: false,
      reason: 'start_error',
      cause: { code: CODE, details: { path: 'root/a', at } },
    });
  });

  it.each(CASES)('rejects the event after which it contains %s', async (_, make) => {
    const journal = new MemoryJournal();
    await using world = await program(journal, [durable(holding(0, make()))]);
    await world.tree.sendDurably('root/a', { type: 'count' });
    const spoilt = outcomeOf(world.tree.sendDurably('root/a', { type: 'spoil' }));
    expect(await spoilt).toBe(CODE);
    await settle();
    expect(world.reports.find(({ type }) => type === 'rejection')).toMatchObject({
      cause: { code: CODE },
    });
    expect(contextOf(world)).toEqual({ value: 0, count: 1 });
  });

  it('is refused if it has a child spawned from inline logic', async () => {
    const spawning = createMachine({
      id: 'spawning',
      context: {},
      entry: assign(({ spawn }) => ({ child: spawn(fromPromise(() => new Promise(() => {}))) })),
    });
    await using world = await program(new MemoryJournal(), []);
    const started = await world.tree.startChild('root', durable(spawning));
    const hint = expect.stringContaining('setup({ actors') as string;
    expect(started).toMatchObject({ reason: 'start_error', cause: { code: CODE, hint } });
  });

  it('is refused if it refers to an actor outside its tree', async () => {
    const foreign = createMachine({
      id: 'foreign',
      context: () => ({ friend: createActor(createMachine({})) }),
    });
    await using world = await program(new MemoryJournal(), []);
    const started = await world.tree.startChild('root', durable(foreign));
    expect(started).toMatchObject({
      cause: { code: CODE, details: { at: 'snapshot.context.friend' } },
    });
  });

  it('is refused if it exceeds eight million characters', async () => {
    await using world = await program(new MemoryJournal(), []);
    const huge = holding('x'.repeat(9_000_000));
    expect(await world.tree.startChild('root', durable(huge))).toMatchObject({
      cause: { code: 'MESH_ERR_JOURNAL_SNAPSHOT_TOO_LARGE' },
    });
  });

  it('preserves dates, maps, sets and bigints', async () => {
    const value = {
      dates: [new Date(7), new Date(Number.NaN)],
      stock: new Map<unknown, unknown>([
        ['apples', { count: 10n ** 30n }],
        [1, new Set(['a', 2])],
      ]),
      // A user's own object that looks like a mark.
      $type: { $type: 'Date', value: 1 },
    };
    const journal = new MemoryJournal();
    const first = await program(journal, [durable(holding(value))]);
    await first.tree.sendDurably('root/a', { type: 'count' });
    const disk = afterCrash(journal);
    await first[Symbol.asyncDispose]();
    await using world = await program(disk, [durable(holding(0))]);
    expect(contextOf(world)).toStrictEqual({ value, count: 1 });
  });

  it('may contain the error of an invoked actor', async () => {
    const buying = setup({
      types: typesOf<{ context: { error: unknown } }>(),
      actors: {
        charge: fromPromise(async () => {
          const cause = new RangeError('no such port');
          const request = { cancel: () => {} };
          throw Object.assign(new TypeError('no answer', { cause }), { code: 'ECARD', request });
        }),
      },
    }).createMachine({
      id: 'buying',
      context: { error: undefined },
      initial: 'charging',
      states: {
        charging: {
          invoke: {
            src: 'charge',
            onError: { target: 'failed', actions: assign({ error: ({ event }) => event.error }) },
          },
        },
        failed: {},
      },
    });
    const journal = new MemoryJournal();
    const first = await program(journal, [durable(buying)]);
    await first[Symbol.asyncDispose]();
    await using world = await program(afterCrash(journal), [durable(buying)]);
    expect(world.children()).toEqual(['a:1']);
    const { error } = contextOf(world) as { error: Error };
    expect([error, error.cause]).toEqual([expect.any(TypeError), expect.any(RangeError)]);
    expect(error).toMatchObject({ message: 'no answer', code: 'ECARD' });
    expect(error).not.toHaveProperty('request');
  });

  it('may contain undefined properties', async () => {
    await using world = await program(new MemoryJournal(), [durable(holding({ a: undefined }))]);
    expect(world.children()).toEqual(['a:1']);
  });
});

it('stores what it can of an unread error event, whatever the child has thrown', () => {
  const actor = createActor(createMachine({}));
  const event = { type: 'xstate.error.actor.load', error: { status: 503, retry: () => {} } };
  const text = toPlainJson('a', new Storing(actor, actor).unreadEvent(event));

  expect(fromPlainJson(text)).toEqual({ ...event, error: { status: 503 } });
});
