import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import {
  createActor,
  createMachine,
  emit,
  fromPromise,
  sendTo,
  fromTransition,
  setup,
  toPromise,
  waitFor,
  type AnyActor,
  type AnyMachineSnapshot,
} from 'xstate';
import { describe, expect, it } from 'vitest';
import { RESULTS_MAX, RESULTS_MIN, RESULT_MS } from '../../../supervisor/xstate/tree-actor.ts';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { SupervisedWorld, child, typesOf } from '../../support/supervised.ts';
import { settle } from '../../support/virtual-clock.ts';

const door = setup({
  types: typesOf<{
    events: { type: 'open' | 'close' | 'crash' | 'remove' };
    emitted: { type: 'creaked' };
  }>(),
  actions: {
    crash: () => {
      throw new Error('off its hinges');
    },
  },
}).createMachine({
  initial: 'closed',
  on: { crash: { actions: 'crash' }, remove: '.removed' },
  states: {
    closed: { on: { open: { target: 'open', actions: emit({ type: 'creaked' }) } } },
    open: { on: { close: 'closed' } },
    removed: { type: 'final' },
  },
});

/** What an observer of the child `a` is told. */
function observed(world: SupervisedWorld) {
  const told: unknown[] = [];
  const subscription = world.tree.actor('root/a').subscribe({
    next: ({ value }: AnyMachineSnapshot) => told.push(value),
    error: (error) => told.push(String(error)),
    complete: () => told.push('complete'),
  });
  return { told, subscription };
}

const worldWith = (restart: 'permanent' | 'transient' | 'temporary') =>
  SupervisedWorld.up([child('a', { logic: door, restart })], { intensity: 9 });

describe('tree.actor', () => {
  it('supports send, getSnapshot, select and waitFor', async () => {
    await using world = await worldWith('permanent');
    const ref = world.tree.actor('root/a');
    const values: unknown[] = [];
    ref.select(({ value }: AnyMachineSnapshot) => value).subscribe((value) => values.push(value));
    const isOpen = waitFor(ref, (snapshot: AnyMachineSnapshot) => snapshot.matches('open'));
    ref.send({ type: 'open' });
    await expect(isOpen).resolves.toMatchObject({ value: 'open' });
    expect(ref.getSnapshot()).toMatchObject({ value: 'open' });
    expect(values).toEqual(['open']);
  });

  it('shows the result of an event synchronously, including a restart or another actor’s reply', async () => {
    const echo = fromTransition((count: number, _: { type: 'knock' }, { system }) => {
      system.get('root/a').send({ type: 'open' });
      return count + 1;
    }, 0);
    await using world = await SupervisedWorld.up(
      [child('a', { logic: door }), child('b', { logic: echo })],
      { intensity: 9 },
    );
    const [a, b] = [world.tree.actor('root/a'), world.tree.actor('root/b')];
    // More than a slice of the run queue holds.
    for (let sent = 0; sent < 2_000; sent++) b.send({ type: 'knock' });
    expect(b.getSnapshot()).toMatchObject({ context: 2_000 });
    expect(a.getSnapshot()).toMatchObject({ value: 'open' });
    a.send({ type: 'crash' });
    expect(a.getSnapshot()).toMatchObject({ value: 'closed' });
  });

  it('delivers the first snapshot once to a subscriber that precedes `start`', async () => {
    await using world = await worldWith('permanent');
    const ref = world.tree.actor('root/a');
    const values: unknown[] = [];
    const hear = ({ value }: AnyMachineSnapshot): void => void values.push(value);
    ref.subscribe(hear);
    ref.subscribe(hear).unsubscribe();
    ref.start();
    ref.start();
    ref.subscribe(hear);
    expect(values).toEqual(['closed']);
  });

  it('stops the child without restarting it', async () => {
    await using world = await worldWith('permanent');
    const { told } = observed(world);
    const ref = world.tree.actor('root/a') as AnyActor;
    ref.stop();
    expect(ref.getSnapshot()).toMatchObject({ status: 'stopped', value: 'closed' });
    await settle();
    expect(told).toEqual(['complete']);
    expect(world.tree.countChildren('root')).toMatchObject({ specs: 1, active: 0 });
    (world.tree.actor('root') as AnyActor).stop();
    await world.tree.ended;
  });

  it('receives events that the machine emits while starting and restarting', async () => {
    const greeting = setup({
      types: typesOf<{ events: { type: 'crash' }; emitted: { type: 'hello' } }>(),
      actions: {
        crash: () => {
          throw new Error('off its hinges');
        },
      },
    }).createMachine({ entry: emit({ type: 'hello' }), on: { crash: { actions: 'crash' } } });
    await using world = await SupervisedWorld.up([]);
    const heard: string[] = [];
    const subscription = world.tree.actor('root/a').on('*', ({ type }) => heard.push(type));
    await world.tree.startChild('root', child('a', { logic: greeting }));
    await world.crash('a');
    expect(heard).toEqual(['hello', 'hello']);
    subscription.unsubscribe();
    await world.crash('a');
    expect(heard).toEqual(['hello', 'hello']);
  });

  it('has shorthand forms for listeners, which can be unsubscribed', async () => {
    await using world = await worldWith('permanent');
    const told: unknown[] = [];
    const stopHearing = world.tree.on('root/a', 'creaked', ({ type }) => told.push(type));
    const stopSeeing = world.tree.subscribe('root/a', (snapshot) => {
      told.push((snapshot as AnyMachineSnapshot).value);
    });
    await world.notify('a', 'open');
    stopHearing();
    await world.notify('a', 'close');
    await world.notify('a', 'open');
    stopSeeing();
    await world.notify('a', 'close');
    expect(told).toEqual(['creaked', 'open', 'closed', 'open']);
  });

  it('follows the next incarnation after a restart', async () => {
    await using world = await worldWith('permanent');
    const { told, subscription } = observed(world);
    await world.notify('a', 'open');
    await world.crash('a');
    await world.notify('a', 'open');
    subscription.unsubscribe();
    await world.notify('a', 'close');
    expect(told).toEqual(['open', 'closed', 'open']);
  });

  it('shows the state before the crash while the child waits for its restart', async () => {
    const backoff = { minMs: 100, maxMs: 100, factor: 1, jitter: 0, resetAfterMs: 1 };
    await using world = await SupervisedWorld.up([child('a', { logic: door, backoff })]);
    await world.notify('a', 'open');
    await world.crash('a');
    const ref = world.tree.actor('root/a');
    const shown = ref.getSnapshot() as AnyMachineSnapshot;
    expect([shown.status, shown.value, shown.matches('open')]).toEqual(['active', 'open', true]);
    // React renders for ever where it is another one each time.
    expect(ref.getSnapshot()).toBe(shown);
    const isBack = waitFor(ref, (snapshot: AnyMachineSnapshot) => snapshot.matches('closed'));
    await world.clock.advance(100);
    await expect(isBack).resolves.toMatchObject({ value: 'closed' });
  });

  it('reports the error of a child that is not restarted', async () => {
    await using world = await worldWith('temporary');
    const { told } = observed(world);
    const ref = world.tree.actor('root/a');
    ref.subscribe({ error: () => {} });
    await world.crash('a');
    expect(told).toEqual(['Error: off its hinges']);
    expect(ref.getSnapshot()).toMatchObject({ status: 'error', value: 'closed' });
    // Whoever comes later is told, too.
    await expect(toPromise(ref)).rejects.toThrow('off its hinges');
  });

  it('completes when the child is done, and immediately for later subscribers', async () => {
    await using world = await worldWith('transient');
    const { told } = observed(world);
    await world.notify('a', 'remove');
    expect(told).toEqual(['removed', 'complete']);
    expect(observed(world).told).toEqual(['complete']);
  });

  it('completes when the tree stops', async () => {
    await using world = await worldWith('permanent');
    const { told } = observed(world);
    await world.tree.stop();
    await settle();
    expect(told).toEqual(['complete']);
  });

  it('can be created before the child, and passed to another actor as an address', async () => {
    await using world = await worldWith('permanent');
    const ref = world.tree.actor('root/later');
    expect(ref.getSnapshot()).toMatchObject({ status: 'stopped' });
    const values: unknown[] = [];
    ref.subscribe(({ value }: AnyMachineSnapshot) => values.push(value));
    await world.tree.startChild('root', child('later', { logic: door }));
    ref.send({ type: 'open' });
    await settle();
    expect(values).toEqual(['closed', 'open']);
  });
});

describe('the ref of a child that has exited', () => {
  const job = fromPromise(async ({ input }) => {
    if (input instanceof Error) throw input;
    return input;
  });
  const pool = () =>
    SupervisedWorld.up([child('job', { logic: job, restart: 'temporary' })], {
      strategy: 'simple_one_for_one',
    });
  const run = async ({ tree }: SupervisedWorld, id: string, input: unknown) => {
    await tree.startChild('root', { id, input });
    await settle();
  };
  const error = new RangeError('no paper');
  const fail = () => {
    throw error;
  };

  it('returns the output or the error, even after the tree has stopped', async () => {
    await using world = await pool();
    const { tree } = world;
    await run(world, 'a', 42);
    await run(world, 'b', error);
    for (let round = 0; round < 2; round++) {
      await expect(toPromise(tree.actor('root/a'))).resolves.toBe(42);
      await expect(
        waitFor(tree.actor('root/a'), ({ output }) => output === 42),
      ).resolves.toMatchObject({ status: 'done' });
      await expect(waitFor(tree.actor('root/a'), () => false)).rejects.toThrow('terminated');
      await expect(toPromise(tree.actor('root/b'))).rejects.toBe(error);
      await tree.stop();
    }
  });

  it('follows a new child with the same id if that child starts immediately', async () => {
    await using world = await pool();
    await run(world, 'a', 1);
    const result = toPromise(world.tree.actor('root/a'));
    await run(world, 'a', 2);
    await expect(result).resolves.toBe(2);
  });

  it('keeps its result, while the tree keeps only the newest', { tags: ['slow'] }, async () => {
    await using world = await pool();
    const { tree } = world;
    const early = tree.actor('root/0');
    const outputOf = (id: number) => tree.actor(`root/${id}`).getSnapshot().output;
    const size = RESULTS_MAX + 2;
    for (let at = 0; at < size; at++) await tree.startChild('root', { id: `${at}`, input: at });
    await until(() => tree.countChildren('root').active === 0, 'all jobs to end');
    expect([outputOf(1), outputOf(2)]).toEqual([undefined, 2]);
    await world.clock.advance(RESULT_MS);
    await run(world, 'last', 0);
    const oldest = size + 1 - RESULTS_MIN;
    expect([outputOf(oldest - 1), outputOf(oldest)]).toEqual([undefined, oldest]);
    await expect(toPromise(early)).resolves.toBe(0);
  });

  it.each([
    ['entry', { logic: createMachine({ entry: fail }) }],
    ['context', { logic: createMachine({ context: fail }) }],
    ['input', { input: fail }],
  ])('has the error that its %s threw at the start', async (_, spec) => {
    await using world = await SupervisedWorld.up([]);
    const told = toPromise(world.tree.actor('root/a')).catch((thrown) => thrown);
    for (const id of ['a', 'b']) await world.tree.startChild('root', child(id, spec));
    expect(await told).toBe(error);
    expect(world.tree.actor('root/b').getSnapshot()).toMatchObject({ status: 'error', error });
  });

  it('completes when an ancestor supervisor exits, unless the child is restarted with it', async () => {
    const sub = { id: 'sub', type: 'supervisor', intensity: 0, children: [child('a')] } as const;
    await using world = await SupervisedWorld.up([sub]);
    await world.tree.startChild('root/sub', child('added'));
    const ended: string[] = [];
    for (const id of ['a', 'added'])
      world.tree.actor(`root/sub/${id}`).subscribe({ complete: () => ended.push(id) });
    await world.crash('sub/a');
    expect(ended).toEqual(['added']);
    await world.tree.terminateChild('root', 'sub');
    await settle();
    expect(ended).toEqual(['added', 'a']);
  });

  it(
    'releases listeners that were added before or after the exit',
    { tags: ['slow'] },
    async () => {
      await using world = await pool();
      const listen = () => {
        const listener = () => {};
        world.tree.actor('root/a').subscribe(listener);
        world.tree.actor('root/a').on('*', listener);
        return new WeakRef(listener);
      };
      const early = listen();
      await run(world, 'a', 1);
      const late = listen();
      setFlagsFromString('--expose-gc');
      await until(() => {
        runInNewContext('gc()');
        return !early.deref() && !late.deref();
      }, 'the listeners to be collected');
    },
  );

  it('receives the events that a durable child emitted in its last step', async () => {
    using folder = scratch();
    const gone = { type: 'final', entry: emit({ type: 'bye' }) } as const;
    const logic = createMachine({
      initial: 'here',
      states: { here: { on: { go: 'gone' } }, gone },
    });
    const children = [{ id: 'a', logic, resume: 'snapshot' }] as const;
    const tree = await startTree(
      { id: 'root', type: 'supervisor', strategy: 'simple_one_for_one', children },
      { journal: folder.file('journal') },
    );
    await tree.startChild('root', { id: 'a' });
    const heard: string[] = [];
    tree.actor('root/a').on('*', ({ type }) => heard.push(type));
    await tree.sendDurably('root/a', { type: 'go' });
    await tree.stop();
    expect(heard).toEqual(['bye']);
  });
});

describe('the ref of an actor in another tree', () => {
  const opener = createMachine({
    on: { go: { actions: sendTo(({ event }) => event['to'], { type: 'open' }) } },
  });

  it.each([
    ['tree.actor', (ref: AnyActor) => ref],
    ['system.get', (ref: AnyActor) => ref.system.get('root/a')],
  ])(
    'from %s reaches that actor, and not a local actor with the same name',
    async (_, addressOf) => {
      await using there = await worldWith('permanent');
      await using here = await SupervisedWorld.up([
        child('a', { logic: door }),
        child('b', { logic: opener }),
      ]);
      for (const sender of [here.tree.actor('root/b'), createActor(opener).start()]) {
        sender.send({ type: 'go', to: addressOf(there.tree.actor('root/a')) });
        await settle();
        expect([there, here].map(({ tree }) => tree.snapshotOf('root/a'))).toMatchObject([
          { value: 'open' },
          { value: 'closed' },
        ]);
        await there.notify('a', 'close');
      }
    },
  );
});
