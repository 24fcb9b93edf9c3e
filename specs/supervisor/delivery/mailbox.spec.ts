import { assign, createMachine, fromCallback, sendTo, setup } from 'xstate';
import { describe, expect, it } from 'vitest';
import { DEAD_LETTERS_KEPT_MAX, DeadLetters } from '../../../supervisor/delivery/dead-letters.ts';
import { RESTART_QUEUE_MAX } from '../../../supervisor/delivery/mailbox.ts';
import { SupervisedWorld, child, deafMachine, isUp, typesOf } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const backoff = { minMs: 1000, maxMs: 1000, factor: 1, jitter: 0, resetAfterMs: 1000 };
const countOf = (world: SupervisedWorld, id = 'a'): number =>
  (world.tree.snapshotOf(`root/${id}`) as unknown as { context: { count: number } }).context.count;
const letters = (world: SupervisedWorld) =>
  world.tree.deadLetters
    .recent()
    .map(({ path, event, reason }) => `${reason} ${path} ${event.type}`);

describe('send', () => {
  it('delivers to the child at the path, and never runs it on the caller’s stack', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    expect(world.tree.send('root/a', { type: 'count' })).toBe(true);
    expect(countOf(world)).toBe(0);
    await settle();
    expect(countOf(world)).toBe(1);
  });

  it('accepts xstate.route, and keeps the event across a restart', async () => {
    const logic = createMachine({
      initial: 'home',
      states: {
        home: { on: { leave: 'left' } },
        help: { id: 'help', route: {} },
        left: { type: 'final' },
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic, restart: 'permanent' })]);
    for (const event of [{ type: 'leave' }, { type: 'xstate.route', to: '#help' }])
      world.tree.send('root/a', event);
    await settle();
    expect([world.children(), world.tree.snapshotOf('root/a')]).toMatchObject([
      ['a:2'],
      { value: 'help' },
    ]);
  });

  it.each([
    { entry: sendTo(({ system }) => system.get('root/a'), { type: 'greet' }) },
    { invoke: { src: fromCallback(({ system }) => system.get('root/a').send({ type: 'greet' })) } },
  ])('lets a starting machine send to its own path (%#)', async (start) => {
    const logic = createMachine({
      ...start,
      initial: 'new',
      states: { new: { on: { greet: 'greeted' } }, greeted: {} },
    });
    await using world = await SupervisedWorld.up([child('a', { logic })]);
    await settle();
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'greeted' });
  });

  it('returns false and counts a dead letter if no child is running at the path', async () => {
    const sub = { id: 'sub', type: 'supervisor' as const };
    await using world = await SupervisedWorld.up([child('a'), sub]);
    await world.tree.terminateChild('root', 'a');
    for (const path of ['root/a', 'root/none', 'root/a/b', 'other', 'root', 'root/sub'])
      expect(world.tree.send(path, { type: 'x' })).toBe(false);
    expect(letters(world)).toEqual([
      'not_running root/a x',
      'not_found root/none x',
      'not_found root/a/b x',
      'not_found other x',
      'supervisor root x',
      'supervisor root/sub x',
    ]);
  });
});

describe('mailbox', () => {
  it.each([
    ['keep', 2, []],
    ['drop', 0, []],
    ['dead_letter', 0, ['unhandled root/a count', 'unhandled root/a count']],
  ] as const)(
    'applies the policy %s to events queued behind the one that crashed the child',
    async (mailbox, count, dead) => {
      await using world = await SupervisedWorld.up([child('a', { mailbox })]);
      for (const type of ['crash', 'count', 'count']) world.tree.send('root/a', { type });
      await settle();
      expect(world.children()).toEqual(['a:2']);
      expect(countOf(world)).toBe(count);
      expect(letters(world)).toEqual(dead);
    },
  );

  it('queues events while the child waits to restart, with the keep policy', async () => {
    await using world = await SupervisedWorld.up([child('a', { backoff })]);
    await world.crash('a');
    expect(world.tree.send('root/a', { type: 'count' })).toBe(true);
    await world.clock.advance(1000);
    expect(countOf(world)).toBe(1);
  });

  it('limits the events that the keep policy queues during a restart', async () => {
    await using world = await SupervisedWorld.up([child('a', { backoff })]);
    await world.crash('a');
    for (let sent = 0; sent < RESTART_QUEUE_MAX; sent++)
      world.tree.send('root/a', { type: 'count' });
    expect(world.tree.send('root/a', { type: 'count' })).toBe(false);
    expect(letters(world)).toEqual(['mailbox_full root/a count']);
    await world.clock.advance(1000);
    expect(countOf(world)).toBe(RESTART_QUEUE_MAX);
  });

  it('preserves events across a group restart, with the keep policy', async () => {
    const children = [child('a'), child('b', { logic: deafMachine, shutdown: 100 })];
    await using world = await SupervisedWorld.up(children, { strategy: 'one_for_all' });
    await world.crash('a');
    world.tree.send('root/a', { type: 'count' });
    await world.clock.advance(100);
    world.tree.send('root/b', { type: 'count' });
    await settle();
    expect([countOf(world, 'a'), countOf(world, 'b')]).toEqual([1, 1]);
  });

  it('turns its events into dead letters if the child is not restarted', async () => {
    await using world = await SupervisedWorld.up([child('a', { restart: 'transient' })]);
    for (const type of ['finish', 'count']) world.tree.send('root/a', { type });
    await settle();
    expect(letters(world)).toEqual(['unhandled root/a count']);
  });

  it('turns its events into dead letters when the supervisor exits', async () => {
    await using world = await SupervisedWorld.up([child('a', { backoff })]);
    await world.crash('a');
    world.tree.send('root/a', { type: 'count' });
    await world.tree.stop();
    expect(letters(world)).toEqual(['unhandled root/a count']);
  });
});

describe('a stale event', () => {
  it('from a timer of a dead incarnation never reaches the next incarnation', async () => {
    const ticking = setup({
      types: typesOf<{ context: { ticks: number }; events: { type: 'crash' | 'tick' } }>(),
      actions: {
        crash: () => {
          throw new Error('x');
        },
      },
      delays: { tick: 100 },
    }).createMachine({
      context: { ticks: 0 },
      initial: 'waiting',
      on: { crash: { actions: 'crash' } },
      states: {
        waiting: {
          after: { tick: { actions: assign({ ticks: ({ context }) => context.ticks + 1 }) } },
        },
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic: ticking })]);
    await world.clock.advance(50);
    await world.crash('a');
    await world.clock.advance(50);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ context: { ticks: 0 } });
    await world.clock.advance(50);
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ context: { ticks: 1 } });
  });

  it('that an actor sent to itself just before crashing is discarded', async () => {
    const selfSending = setup({
      types: typesOf<{ context: { told: number }; events: { type: 'crash' | 'told' } }>(),
    }).createMachine({
      context: { told: 0 },
      on: {
        told: { actions: assign({ told: ({ context }) => context.told + 1 }) },
        crash: {
          actions: ({ self }) => {
            (self as unknown as { system: { _relay(...args: unknown[]): void } }).system._relay(
              self,
              self,
              { type: 'told' },
            );
            throw new Error('x');
          },
        },
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic: selfSending })]);
    await world.crash('a');
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ context: { told: 0 } });
    expect(world.tree.deadLetters.count).toBe(0);
  });
});

describe('DeadLetters', () => {
  it('counts every dead letter and retains the newest, listed oldest first', () => {
    const dead = new DeadLetters();
    const total = DEAD_LETTERS_KEPT_MAX * 2 + 3;
    for (let at = 0; at < total; at++)
      dead.add({ path: `p${at}`, event: { type: 'x' }, reason: 'not_found', atMs: at });
    expect(dead.count).toBe(total);
    expect(dead.recent().map(({ atMs }) => atMs)).toEqual(
      Array.from({ length: DEAD_LETTERS_KEPT_MAX }, (_, at) => total - DEAD_LETTERS_KEPT_MAX + at),
    );
  });
});

/** Notes the events that it handles, in order, once its time to open is over. */
const noting = (noted: string[], openingMs = 0) =>
  setup({
    types: typesOf<{ events: { type: string } }>(),
    actions: {
      note: ({ event }) => noted.push(event.type),
      crash: () => {
        throw new Error('on request');
      },
    },
    guards: { isOpen: () => openingMs === 0 },
    delays: { opening: openingMs },
  }).createMachine({
    initial: 'opening',
    states: {
      opening: { always: { guard: 'isOpen', target: 'up' }, after: { opening: 'up' } },
      up: { on: { crash: { actions: 'crash' }, 'mesh.stop': 'stopped', '*': { actions: 'note' } } },
      stopped: { type: 'final' },
    },
  });

const mailboxOf = (world: SupervisedWorld, id = 'a') =>
  world.tree.describe().children.find((node) => node.id === id)?.mailbox;

const numbered = (world: SupervisedWorld, from: number, to: number): boolean[] =>
  Array.from({ length: to - from + 1 }, (_, at) =>
    world.tree.send('root/a', { type: `n${from + at}` }),
  );

describe('a bounded mailbox', () => {
  const full = async (mailbox) => {
    const noted: string[] = [];
    const world = await SupervisedWorld.up([child('a', { logic: noting(noted), mailbox })]);
    return { world, noted };
  };

  it('keeps the oldest events with drop_newest, and counts the dropped ones', async () => {
    const { world, noted } = await full({ capacity: 3, overflow: 'drop_newest' });
    await using _ = world;
    expect(numbered(world, 1, 5)).toEqual([true, true, true, false, false]);
    expect(mailboxOf(world)).toEqual({ waiting: 3, capacity: 3, dropped: 2, refused: 0 });
    await settle();
    expect(noted).toEqual(['n1', 'n2', 'n3']);
    expect(mailboxOf(world)).toMatchObject({ waiting: 0, dropped: 2 });
    expect(world.tree.deadLetters.count).toBe(0);
  });

  it('keeps the newest events with drop_oldest, and counts the dropped ones', async () => {
    const { world, noted } = await full({ capacity: 3, overflow: 'drop_oldest' });
    await using _ = world;
    expect(numbered(world, 1, 5)).toEqual([true, true, true, true, true]);
    expect(mailboxOf(world)).toEqual({ waiting: 3, capacity: 3, dropped: 2, refused: 0 });
    await settle();
    expect(noted).toEqual(['n3', 'n4', 'n5']);
  });

  it('turns excess events into dead letters with refuse, and counts them', async () => {
    const { world, noted } = await full({ capacity: 3 });
    await using _ = world;
    expect(numbered(world, 1, 5)).toEqual([true, true, true, false, false]);
    expect(mailboxOf(world)).toEqual({ waiting: 3, capacity: 3, dropped: 0, refused: 2 });
    expect(world.tree.deadLetters.recent()).toMatchObject([
      { reason: 'mailbox_full', path: 'root/a', event: { type: 'n4' } },
      { reason: 'mailbox_full', event: { type: 'n5' } },
    ]);
    await settle();
    expect(noted).toEqual(['n1', 'n2', 'n3']);
    expect(numbered(world, 6, 6)).toEqual([true]);
  });

  it('always has room for the stop command', async () => {
    const { world } = await full({ capacity: 1, overflow: 'drop_newest' });
    numbered(world, 1, 3);
    await world.tree.stop();
    expect(world.told()).toEqual(['shutdown a']);
  });

  it('limits events from other actors, but not those that an actor sends to itself', async () => {
    const noted: string[] = [];
    const talking = setup({ types: typesOf<{ events: { type: 'go' } }>() }).createMachine({
      on: {
        go: {
          actions: [1, 2, 3].map((at) =>
            sendTo(({ system }) => system.get('root/a'), { type: `m${at}` }),
          ),
        },
      },
    });
    const mailbox = { capacity: 2, overflow: 'drop_newest' } as const;
    await using world = await SupervisedWorld.up([
      child('a', { logic: noting(noted), mailbox }),
      child('b', { logic: talking }),
    ]);
    await world.notify('b', 'go');
    expect(noted).toEqual(['m1', 'm2']);
    expect(mailboxOf(world)).toMatchObject({ dropped: 1 });
  });

  it('applies the same limit to events that wait for a restart, across incarnations', async () => {
    const noted: string[] = [];
    const mailbox = { capacity: 2, overflow: 'drop_oldest' } as const;
    const spec = child('a', { logic: noting(noted), mailbox, backoff });
    await using world = await SupervisedWorld.up([spec], { intensity: 9 });
    await world.crash('a');
    expect(numbered(world, 1, 5)).toEqual([true, true, true, true, true]);
    expect(mailboxOf(world)).toEqual({ waiting: 2, capacity: 2, dropped: 3, refused: 0 });
    await world.clock.advance(1000);
    expect(noted).toEqual(['n4', 'n5']);
    await world.crash('a');
    numbered(world, 6, 8);
    expect(mailboxOf(world)).toMatchObject({ dropped: 4 });
  });

  it.each([
    ['keep', ['n1']],
    ['drop', []],
    ['dead_letter', []],
  ] as const)('applies onRestart: %s at a restart', async (onRestart, expected) => {
    const { world, noted } = await full({ capacity: 5, onRestart });
    await using _ = world;
    world.tree.send('root/a', { type: 'crash' });
    numbered(world, 1, 1);
    await settle();
    expect(noted).toEqual(expected);
    expect(world.tree.deadLetters.count).toBe(onRestart === 'dead_letter' ? 1 : 0);
  });

  it('is not reported for a child that does not configure one', async () => {
    await using world = await SupervisedWorld.up([child('a')]);
    expect(mailboxOf(world)).toBeUndefined();
  });

  it('rejects an ask immediately when full, with refuse', async () => {
    const { world } = await full({ capacity: 1 });
    await using _ = world;
    numbered(world, 1, 1);
    await expect(world.tree.ask('root/a', { type: 'q' })).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_UNREACHABLE',
    });
  });

  it('rejects the ask whose request it drops, with drop_oldest', async () => {
    const { world } = await full({ capacity: 1, overflow: 'drop_oldest' });
    await using _ = world;
    const answer = world.tree.ask('root/a', { type: 'q' });
    const rejected = expect(answer).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_ASK_UNREACHABLE',
    });
    numbered(world, 1, 1);
    await rejected;
  });
});

describe('a stash', () => {
  const mailbox = { whileStarting: 'stash' } as const;
  const slow = child('a', { mailbox, ready: isUp, input: { onStart: () => 'wait' } });
  it('defers events until the child is ready, and then delivers them in order', async () => {
    const noted: string[] = [];
    const spec = child('a', { logic: noting(noted, 100), mailbox, ready: isUp });
    await using world = new SupervisedWorld([spec], { intensity: 9 });
    await world.begin();
    numbered(world, 1, 3);
    await settle();
    expect(noted).toEqual([]);
    expect(mailboxOf(world)).toMatchObject({ waiting: 3 });
    await world.clock.advance(100);
    numbered(world, 4, 4);
    await settle();
    expect(noted).toEqual(['n1', 'n2', 'n3', 'n4']);
    await world.crash('a');
    numbered(world, 5, 6);
    await world.clock.advance(99);
    expect(noted).toHaveLength(4);
    await world.clock.advance(1);
    expect(noted).toEqual(['n1', 'n2', 'n3', 'n4', 'n5', 'n6']);
  });

  it('turns its events into dead letters if the child never becomes ready', async () => {
    await using world = new SupervisedWorld([slow]);
    const { started } = await world.begin();
    const rejected = expect(started).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_START_FAILED',
    });
    numbered(world, 1, 1);
    await world.clock.advance(30_000);
    await rejected;
    expect(world.tree.deadLetters.recent()).toMatchObject([{ reason: 'unhandled' }]);
  });

  it('is off by default, so a child can receive the event that makes it ready', async () => {
    const plain = child('a', { ready: isUp, input: { onStart: () => 'wait' } });
    await using world = new SupervisedWorld([plain]);
    const { started } = await world.begin();
    await world.notify('a', 'ready');
    await started;
  });
});

describe('a flooded actor', () => {
  it('yields to another actor after a quantum, and to the event loop after a slice', async () => {
    const turns: string[] = [];
    const note = (name: string) =>
      setup({
        types: typesOf<{ events: { type: 'x' } }>(),
        actions: { note: () => turns.push(name) },
      }).createMachine({ on: { x: { actions: 'note' } } });
    await using world = await SupervisedWorld.up(
      [child('a', { logic: note('a') }), child('b', { logic: note('b') })],
      {},
      { defer: (slice) => setImmediate(slice) },
    );
    for (let at = 0; at < 10_000; at++) world.tree.send('root/a', { type: 'x' });
    world.tree.send('root/b', { type: 'x' });
    let atFirstTurnOfTheLoop = 0;
    setImmediate(() => (atFirstTurnOfTheLoop = turns.length));
    await settle(20);
    expect(turns).toHaveLength(10_001);
    expect(turns.indexOf('b')).toBe(64);
    expect(atFirstTurnOfTheLoop).toBeLessThanOrEqual(1024 + 64);
  });
});
