/** @module-tag slow */
import {
  assign,
  createActor,
  createMachine,
  fromCallback,
  fromPromise,
  fromTransition,
  sendTo,
  setup,
} from 'xstate';
import { describe, expect, it } from 'vitest';
import { createOwnSystem, internals, stopCommandOf } from '../../../supervisor/xstate/shape.ts';
import {
  SupervisedWorld,
  child,
  deafMachine,
  never,
  obedientMachine,
  typesOf,
} from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const boom = () => {
  throw new Error('boom');
};

/** A machine whose child, and that child's child, note when they are cleaned up. */
function nestedMachine(gone: string[], systemId?: string) {
  const leaf = fromCallback(() => () => gone.push('leaf'));
  const middle = setup({ actors: { leaf } }).createMachine({
    id: 'middle',
    invoke: { src: 'leaf', ...(systemId === undefined ? {} : { systemId }) },
  });
  const spawned = fromCallback(() => () => gone.push('spawned'));
  return setup({
    types: typesOf<{ context: { ref?: unknown }; events: { type: 'crash' | 'finish' } }>(),
    actors: { middle, spawned },
    actions: { boom },
  }).createMachine({
    context: ({ spawn }) => ({ ref: spawn('spawned') }),
    invoke: { src: 'middle' },
    initial: 'up',
    on: { crash: { actions: 'boom' }, finish: '.done' },
    states: { up: {}, done: { type: 'final' } },
  });
}

describe('createOwnSystem', () => {
  it('shares the members of its own tree, and keeps an assignment to itself', () => {
    const trees = [1, 2].map(() => internals(createActor(deafMachine)).system);
    for (const tree of trees) {
      const own = createOwnSystem(tree);
      const different = Object.keys(tree).filter((key) => own[key] !== tree[key]);
      expect(different.toSorted()).toEqual(['_set', '_unregister', 'get', 'getAll']);
      own.inspect = boom;
      expect(own.inspect).toBe(boom);
      expect(createOwnSystem(tree).inspect).not.toBe(boom);
    }
  });
});

describe('the pinned XState', () => {
  it('has every internal that the adapter replaces or calls', () => {
    const actor = createActor(fromTransition((state: number) => state, 0));
    const system = actor.system as unknown as Record<string, unknown>;
    for (const name of ['_relay', '_unregister', '_sendInspectionEvent', '_register', '_bookId'])
      expect(system[name]).toBeTypeOf('function');
    expect(Object.keys(system['scheduler'] as object)).toEqual(['schedule', 'cancel', 'cancelAll']);
    const parts = actor as unknown as Record<string, unknown>;
    for (const name of ['_stop', '_send', '_error', 'start', 'update'])
      expect(parts[name]).toBeTypeOf('function');
    expect(parts['observers']).toEqual(new Set());
    expect(parts['eventListeners']).toEqual(new Map());
    expect(parts['_processingStatus']).toBe(0);
    expect(parts['mailbox']).toHaveProperty('_current', null);
    actor.start();
    expect(parts['_processingStatus']).toBe(1);
    actor.stop();
    expect(parts['_processingStatus']).toBe(2);
  });

  it('leaves children running after a crash when used without the adapter', () => {
    const gone: string[] = [];
    const actor = createActor(nestedMachine(gone));
    actor.subscribe({ error: () => {} });
    actor.start();
    actor.send({ type: 'crash' });
    expect(gone).toEqual([]);
  });
});

describe('stopCommandOf', () => {
  it('returns a command only for machines that handle mesh.stop', () => {
    const any = setup({}).createMachine({ on: { '*': { actions: () => {} } } });
    const none = setup({}).createMachine({});
    const logics = [obedientMachine, deafMachine, any, none, never];
    expect(logics.map((logic) => stopCommandOf(logic)?.type)).toEqual([
      'mesh.stop',
      'mesh.stop',
      undefined,
      undefined,
      undefined,
    ]);
  });
});

describe('actor termination', () => {
  it.each(['crash', 'finish'])('by %s stops everything that the actor owned', async (event) => {
    const gone: string[] = [];
    const logic = nestedMachine(gone);
    await using world = await SupervisedWorld.up([child('a', { logic, restart: 'temporary' })]);
    await world.notify('a', event);
    expect(gone.toSorted()).toEqual(['leaf', 'spawned']);
  });

  it('by a graceful stop stops everything that the actor owned', async () => {
    const gone: string[] = [];
    await using world = await SupervisedWorld.up([child('a', { logic: nestedMachine(gone) })]);
    await world.tree.stop();
    expect(gone.toSorted()).toEqual(['leaf', 'spawned']);
  });

  it('frees system ids before the next incarnation starts', async () => {
    const gone: string[] = [];
    const logic = nestedMachine(gone, 'the-leaf');
    await using world = await SupervisedWorld.up([child('a', { logic })]);
    await world.crash('a');
    expect(world.children()).toEqual(['a:2']);
  });

  it('reports why a system id could not be registered', async () => {
    const twin = { src: fromCallback(() => {}), systemId: 'twin' };
    const logic = createMachine({
      initial: 'one',
      states: { one: { on: { count: 'two' } }, two: { invoke: [twin, twin] } },
    });
    await using world = await SupervisedWorld.up([child('a', { logic, restart: 'temporary' })]);
    await world.notify('a', 'count');
    const message = "root/a crashed with Error: Actor with system ID 'twin' already exists.";
    expect(world.reports).toMatchObject([{ type: 'crash', reason: { cause: { message } } }]);
  });

  it('lets a machine and its own actors find it by the system id of its spec', async () => {
    const asked: unknown[] = [];
    const inner = createMachine({
      entry: sendTo(({ system }) => system.get('boss'), { type: 'hello' }),
    });
    const logic = createMachine({
      invoke: { src: inner },
      on: { hello: { actions: ({ system, self }) => asked.push(system.get('boss') === self) } },
    });
    const specs = ['a', 'b'].map((id) => child(id, { logic, systemId: 'boss' }));
    await using world = await SupervisedWorld.up(specs);
    await settle();
    expect([asked, world.told('crash')]).toEqual([[true, true], []]);
  });

  it('reports an unhandled error once if a callback throws at its start', async () => {
    const src = fromCallback(() => boom());
    const handled = createMachine({ invoke: { src, onError: {} } });
    await using world = new SupervisedWorld([
      child('a', { logic: handled }),
      child('b', { logic: createMachine({ invoke: { src } }), restart: 'temporary' }),
    ]);
    await world.tree.start();
    await settle();
    expect(world.told('crash', 'stray_error')).toEqual(['crash b']);
  });

  it('cleans up a callback that fails', async () => {
    let cleaned = 0;
    const logic = fromCallback(({ receive }) => {
      receive(boom);
      return () => cleaned++;
    });
    await using world = await SupervisedWorld.up([child('a', { logic })]);
    await world.crash('a');
    expect([cleaned, world.children()]).toEqual([1, ['a:2']]);
  });

  it('aborts a promise whose start timeout has expired', async () => {
    let aborted = 0;
    const logic = fromPromise(({ signal }) => {
      signal.addEventListener('abort', () => aborted++);
      return new Promise<never>(() => {});
    });
    await using world = new SupervisedWorld([
      child('a', { logic, ready: () => false, startTimeoutMs: 10 }),
    ]);
    const { started } = await world.begin();
    await world.clock.advance(10);
    await expect(started).rejects.toMatchObject({ code: 'MESH_ERR_SUPERVISOR_START_FAILED' });
    expect(aborted).toBe(1);
  });

  it('cancels its timers, and only its own', async () => {
    const timed = setup({ actions: { boom } }).createMachine({
      on: { crash: { actions: 'boom' } },
      after: { 5000: { actions: 'boom' } },
    });
    const spec = { logic: timed, restart: 'temporary' } as const;
    await using world = await SupervisedWorld.up([child('a', spec), child('b', spec)]);
    expect(world.clock.pending).toBe(2);
    await world.crash('a');
    expect(world.clock.pending).toBe(1);
  });
});

describe('system ids', () => {
  const named = setup({
    types: typesOf<{ context: { found: unknown[] }; events: { type: 'look' } }>(),
    actors: { log: fromCallback(() => {}), timer: never },
  }).createMachine({
    context: { found: [] },
    invoke: [
      { src: 'log', id: 'log', systemId: 'logger' },
      { src: 'timer', systemId: 'timer' },
    ],
    on: {
      look: {
        actions: assign({
          found: ({ system, self }) => [
            system.get('logger') === self.getSnapshot().children['log'],
            ...Object.keys(system.getAll()),
            system.get('root/b').id,
            system.get('nobody'),
          ],
        }),
      },
    },
  });

  it.each([[true], [false]])('belong to one child of the tree (plans: %s)', async (plans) => {
    const twins = ['a', 'b'].map((id) => child(id, { logic: named }));
    await using world = await SupervisedWorld.up(twins, {}, { plans });
    for (const id of ['a', 'b']) {
      await world.notify(id, 'look');
      const found = [true, 'logger', 'timer', 'root/b', undefined];
      expect(world.tree.snapshotOf(`root/${id}`)).toMatchObject({ context: { found } });
    }
  });

  it('are released when their actor exits', async () => {
    const machine = setup({ actors: { idle: never } }).createMachine({
      initial: 'on',
      states: {
        on: { invoke: { src: 'idle', systemId: 'the-one' }, on: { go: 'off' } },
        off: { on: { go: 'on' } },
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic: machine })]);
    for (let turn = 0; turn < 4; turn++) await world.notify('a', 'go');
    expect(world.told()).toEqual([]);
  });
});

describe('a delayed transition', () => {
  it('is not taken once its state was left, even if its timer had fired before', async () => {
    const timers: (() => void)[] = [];
    const clock = {
      now: () => 0,
      monotonicNow: () => 0,
      setTimeout: (fire: () => void) => timers.push(fire),
      clearTimeout: (id: unknown) => void timers.splice(Number(id) - 1, 1, () => {}),
    };
    const patient = setup({}).createMachine({
      initial: 'waiting',
      states: {
        waiting: { after: { 1000: 'tired' }, on: { again: { target: 'waiting', reenter: true } } },
        tired: {},
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic: patient })], {}, { clock });
    world.tree.send('root/a', { type: 'again' });
    timers[0]?.();
    await settle();
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'waiting' });
    for (const fire of timers.slice(1)) fire();
    await settle();
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ value: 'tired' });
  });
});

describe('the failure of a machine’s child actor', () => {
  const parentOf = (on: object) =>
    setup({
      actors: { failing: fromPromise(() => Promise.reject(new Error('inner'))) },
    }).createMachine({
      context: {},
      invoke: { id: 'inner', src: 'failing', ...on },
    });

  it('can be handled by the owning machine', async () => {
    await using world = await SupervisedWorld.up([
      child('a', { logic: parentOf({ onError: {} }) }),
    ]);
    await settle();
    expect(world.told()).toEqual([]);
  });

  it('reaches the supervisor when the owner does not handle it', async () => {
    const spec = child('a', { logic: parentOf({}), restart: 'temporary' });
    await using world = new SupervisedWorld([spec]);
    await world.tree.start();
    await settle();
    expect(world.told('crash')).toEqual(['crash a']);
  });

  it('is not caught by a `*` transition, and neither is its done event', async () => {
    const seen: string[] = [];
    const done = fromPromise(() => Promise.resolve(1));
    const failing = fromPromise(() => Promise.reject(new Error('inner')));
    const greedy = (src: typeof done) =>
      setup({ actors: { src } }).createMachine({
        invoke: { src: 'src' },
        on: { '*': { actions: ({ event }) => seen.push(event.type) } },
      });
    await using world = new SupervisedWorld([
      child('a', { logic: greedy(done), restart: 'temporary' }),
      child('b', { logic: greedy(failing as typeof done), restart: 'temporary' }),
    ]);
    await world.tree.start();
    await world.notify('a', 'hello');
    expect(seen).toEqual(['hello']);
    expect(world.told('crash')).toEqual(['crash b']);
  });
});

describe('delivery', () => {
  it('passes an event through 20,000 actors without overflowing the stack', async () => {
    const length = 20_000;
    const refs: { send(event: { type: 'pass' }): void }[] = [];
    let arrived = 0;
    const link = fromCallback<{ type: 'pass' }, { at: number }>(({ self, input, receive }) => {
      refs[input.at] = self;
      receive((event) => {
        const next = refs[input.at + 1];
        if (next) next.send(event);
        else arrived++;
      });
    });
    const template = child('link', { logic: link });
    await using world = await SupervisedWorld.up([template], { strategy: 'simple_one_for_one' });
    const starts = Array.from({ length }, (_, at) =>
      world.tree.startChild('root', { id: `n${at}`, input: { at } }),
    );
    await Promise.all(starts);
    world.tree.send('root/n0', { type: 'pass' });
    await settle(100);
    expect(arrived).toBe(1);
  });

  it('delivers a machine’s last event to its child before stopping the child', async () => {
    const got: string[] = [];
    const listener = fromCallback(({ receive }) => receive(({ type }) => got.push(type)));
    const machine = setup({ actors: { listener } }).createMachine({
      initial: 'up',
      states: {
        up: {
          invoke: { id: 'listener', src: 'listener' },
          exit: sendTo('listener', { type: 'bye' }),
          on: { leave: 'left' },
        },
        left: {},
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic: machine })]);
    await world.notify('a', 'leave');
    expect(got).toEqual(['bye']);
  });

  it('delivers a child’s reply to its parent machine in a separate turn', async () => {
    const echo = fromCallback(({ sendBack, receive }) => {
      receive(() => {
        sendBack({ type: 'echo' });
        sendBack({ type: 'echo' });
      });
    });
    const machine = setup({
      types: typesOf<{ context: { echoes: number }; events: { type: 'ask' | 'echo' } }>(),
      actors: { echo },
    }).createMachine({
      context: { echoes: 0 },
      invoke: { id: 'echo', src: 'echo' },
      on: {
        ask: { actions: sendTo('echo', { type: 'ask' }) },
        echo: { actions: assign({ echoes: ({ context }) => context.echoes + 1 }) },
      },
    });
    await using world = await SupervisedWorld.up([child('a', { logic: machine })]);
    await world.notify('a', 'ask');
    expect(world.tree.snapshotOf('root/a')).toMatchObject({ context: { echoes: 2 } });
  });

  it('counts events sent to a supervisor or a stopped actor as dead letters', async () => {
    const noisy = fromCallback(({ sendBack }) => sendBack({ type: 'hello' }));
    await using world = await SupervisedWorld.up([child('a', { logic: noisy })]);
    await settle();
    expect(world.tree.deadLetters.recent()).toMatchObject([
      { path: 'root', event: { type: 'hello' }, reason: 'supervisor' },
    ]);
  });
});
