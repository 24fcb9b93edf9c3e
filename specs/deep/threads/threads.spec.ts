/** Children in real threads: what they share with all others, and what only a thread can do. */
import { describe, expect, it } from 'vitest';
import { setup, toPromise, type Snapshot } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/test-tree.ts';
import { createThreads } from '../../../runtime/library/threads/threads.node.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import {
  threadLogic,
  type ChildSpec,
  type TreeInspection,
  type TreeOptions,
} from '../../../supervisor/index.ts';
import { TEMPORALS, detailsOf } from '../../support/durable/temporal.ts';
import { scratch } from '../../support/scratch.ts';
import { World, module, placed, threadsOf } from '../../support/threads/thread-world.ts';
import { errorWith } from '../../support/thrown-code.ts';
import { until } from '../../support/until.ts';

describe('a child in a thread', () => {
  it('has a path, a state, events and snapshots like any other child', async () => {
    await using world = await World.of([
      placed({ input: { start: 5 }, ready: (snapshot) => 'value' in snapshot }),
    ]);
    expect(world.tree.describe().children[0]).toMatchObject({ path: 'r/a', state: 'up' });
    world.send({ type: 'count' });
    world.send({ type: 'count', by: 10 });
    await until(() => world.count() === 16);
    const snapshot = world.tree.snapshotOf('r/a') as Snapshot<unknown> & {
      matches(state: string): boolean;
      hasTag(tag: string): boolean;
    };
    expect([snapshot.matches('up'), snapshot.matches('finished')]).toEqual([true, false]);
    expect([snapshot.hasTag('open'), snapshot.hasTag('closed')]).toEqual([true, false]);
  });

  it('runs in a test tree', async () => {
    await using tree = await startTestTree({ id: 'r', children: [placed()] });
    expect(tree.describe().children[0]).toMatchObject({ path: 'r/a', state: 'up' });
  });

  it('fails with an error that keeps its simple fields', async () => {
    await using world = await World.of([]);
    const job = placed({ restart: 'temporary' }, { export: 'refusingPromise' });
    await world.tree.startChild('r', job);
    await expect(toPromise(world.tree.actor('r/a'))).rejects.toMatchObject({ status: 422 });
  });

  it('takes input that is computed at its start, and returns its output when it finishes', async () => {
    await using world = await World.of([
      placed({ restart: 'transient', input: () => ({ start: 41 }) }),
    ]);
    const gone = new Promise((resolve) => world.tree.watch('r/a', resolve));
    world.send({ type: 'count' });
    world.send({ type: 'finish' });
    expect(await gone).toMatchObject({ type: 'down', reason: { type: 'normal' } });
    expect(world.tree.whichChildren('r')).toMatchObject([{ status: 'stopped' }]);
  });

  it('keeps Temporal values in its input, events, snapshots and output', async () => {
    const keeper = {
      module: new URL('../../support/threads/keeper.machine.ts', import.meta.url),
      export: 'default',
    };
    await using world = await World.of([
      placed({ restart: 'temporary', input: TEMPORALS }, keeper),
    ]);
    const output = toPromise(world.tree.actor('r/a'));
    world.send({ type: 'keep', data: new Set(TEMPORALS) });
    await until(() => world.tree.snapshotOf('r/a').value === 'kept');
    const { context } = world.tree.snapshotOf('r/a');
    world.send({ type: 'finish' });

    for (const values of [context.input, context.data, (await output).data])
      expect(detailsOf(values)).toEqual(detailsOf(TEMPORALS));
  });

  it('crashes on a step that never settles, and the event becomes a dead letter', async () => {
    await using world = await World.of([placed({}, { export: 'endlessMachine' })]);
    world.send({ type: 'spin' });
    await until(() => world.incarnation === 2);
    expect(world.crash.code).toBe('MESH_ERR_SUPERVISOR_STEP_UNSETTLED');
    expect(world.tree.deadLetters.recent()).toMatchObject([{ path: 'r/a', reason: 'unhandled' }]);
  });

  it('may be any logic, such as a promise', async () => {
    const options = { export: 'doublePromise' };
    await using world = await World.of([placed({ input: 21, restart: 'transient' }, options)]);
    await until(() => world.tree.whichChildren('r')[0]?.status === 'stopped');
    expect(world.tree.deadLetters.count).toBe(0);
  });

  it('sends to paths in the tree, and receives events at its own path', async () => {
    const echo = setup({}).createMachine({
      id: 'echo',
      on: {
        ping: { actions: ({ system }) => system.get('r/a')?.send({ type: 'count' }) },
      },
    });
    await using world = await World.of([placed(), { id: 'echo', logic: echo }]);
    world.send({ type: 'forward', path: 'r/echo', event: { type: 'ping' } });
    await until(() => world.count() === 1);
    world.send({ type: 'forward', path: 'r/nobody', event: { type: 'ping' } });
    await until(() => world.tree.deadLetters.count === 1);
    expect(world.tree.deadLetters.recent()).toMatchObject([
      { path: 'r/nobody', reason: 'not_found', event: { type: 'ping' } },
    ]);
  });

  it('shuts down gracefully when asked to stop', async () => {
    const world = await World.of([placed(), placed({ id: 'b' }, { export: 'plainMachine' })]);
    await world.tree.stop();
    expect(world.reports.map(({ type, path }) => `${type} ${path}`)).toEqual([
      'shutdown r/b',
      'shutdown r/a',
    ]);
  });

  it('leaves no thread behind', async () => {
    const before = threadsOf();
    const world = await World.of([placed(), placed({ id: 'b' }), placed({ id: 'c' })]);
    expect(threadsOf()).toBeGreaterThan(before);
    await world.tree.stop();
    expect(threadsOf()).toBe(before);
  });
});

describe('a fault in a thread', () => {
  it.each([
    [
      'a throw',
      'crash',
      { code: 'MESH_ERR_SUPERVISOR_CHILD_CRASHED', message: expect.stringMatching(/^crashed/) },
    ],
    [
      'a rejection',
      'reject',
      { code: 'MESH_ERR_SUPERVISOR_CHILD_CRASHED', message: expect.stringMatching(/^rejected/) },
    ],
    [
      'process.exit',
      'exit',
      { code: 'MESH_ERR_SUPERVISOR_THREAD_EXITED', message: expect.stringMatching(/code 3/) },
    ],
    ['a snapshot that cannot be cloned', 'hide', { code: 'MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE' }],
  ])('stops only its own child, with an error: %s', async (_, type, expected) => {
    await using world = await World.of([placed(), placed({ id: 'b' })]);
    world.send({ type: 'count' }, 'r/b');
    world.send({ type });
    await until(() => world.incarnation === 2 && world.count() === 0);
    expect(world.crash).toMatchObject(expected);
    await until(() => world.count('r/b') === 1);
  });

  it('is reported when the thread runs out of memory', async () => {
    const resourceLimits = { maxOldGenerationSizeMb: 32 };
    await using world = await World.of([placed({}, { resourceLimits }), placed({ id: 'b' })]);
    world.send({ type: 'hoard' });
    await until(() => world.incarnation === 2 && world.count() === 0);
    expect(world.crash.code).toBe('MESH_ERR_SUPERVISOR_THREAD_OUT_OF_MEMORY');
    expect(world.tree.whichChildren('r')[1]).toMatchObject({ incarnation: 1, status: 'running' });
  });

  it('is reported when the thread blocks beyond the heartbeat limit, and stops the computation', async () => {
    await using world = await World.of([placed({}, { heartbeatTimeoutMs: 3_000 })]);
    world.send({ type: 'block' });
    await until(() => world.incarnation === 2 && world.count() === 0);
    expect(world.crash).toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_THREAD_BLOCKED',
      message: expect.stringContaining('3000 ms'),
    });
  });

  it('loses only the event that caused it', async () => {
    await using world = await World.of([placed()]);
    for (const type of ['crash', 'exit'])
      for (const event of [{ type }, { type: 'count' }, { type: 'count' }]) world.send(event);
    await until(() => world.incarnation === 3 && world.count() === 2);
  });
});

describe('killing a child in a thread', () => {
  it('happens at the shutdown deadline if the child does not stop', async () => {
    const deaf = placed({ shutdown: 50 }, { export: 'deafProbeMachine' });
    const world = await World.of([deaf]);
    await world.tree.stop();
    expect(world.reports).toMatchObject([{ type: 'shutdown_error', reason: { type: 'killed' } }]);
  });

  it.each(['brutal_kill', 20] as const)('interrupts running code: %s', async (shutdown) => {
    const before = threadsOf();
    const blocked = placed({ shutdown }, { heartbeatTimeoutMs: Infinity });
    const world = await World.of([blocked]);
    world.send({ type: 'block' });
    await world.tree.stop();
    expect(world.reports).toMatchObject([{ reason: { type: 'killed' } }]);
    expect(threadsOf()).toBe(before);
  });

  it('works while the child is starting', async () => {
    const before = threadsOf();
    const world = await World.of([], {});
    const started = world.tree.startChild('r', placed({ shutdown: 'brutal_kill' }));
    expect(await world.tree.terminateChild('r', 'a')).toEqual({ ok: true });
    expect(await started).toMatchObject({ ok: false, reason: 'start_error' });
    await world.tree.stop();
    expect(threadsOf()).toBe(before);
  });
});

describe('invalid use of threads', () => {
  const start = async (child: ChildSpec, options?: Partial<TreeOptions>): Promise<unknown> => {
    const world = await World.of([child], {}, options).catch((cause: unknown) => cause);
    if (!(world instanceof World)) return world;
    await world.tree.stop();
    throw new Error('It started.');
  };
  const inner = (thrown: unknown): unknown => (thrown as { cause?: unknown }).cause;

  it.each([
    [
      'inline logic',
      placed({ logic: setup({}).createMachine({}) }),
      'MESH_ERR_SUPERVISOR_THREAD_LOGIC_INLINE',
    ],
    [
      'input with a function',
      placed({ input: { start: () => 1 } }),
      'MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE',
    ],
    ['a relative module', placed({}, { module: './a.ts' }), 'MESH_ERR_SUPERVISOR_SPEC_INVALID'],
    ['an empty export', placed({}, { export: '' }), 'MESH_ERR_SUPERVISOR_SPEC_INVALID'],
    ['no heartbeat', placed({}, { heartbeatTimeoutMs: 0 }), 'MESH_ERR_SUPERVISOR_SPEC_INVALID'],
    [
      'no memory',
      placed({}, { resourceLimits: { stackSizeMb: -1 } }),
      'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    ],
    [
      'an unknown place',
      placed({ placement: 'elsewhere' as never }),
      'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    ],
    [
      'a thread’s logic elsewhere',
      placed({ placement: 'local' }),
      'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    ],
  ])('is refused before anything starts: %s', async (_, spec, code) => {
    expect(codeOf(await start(spec))).toBe(code);
  });

  it.each([
    [
      'a missing module',
      { module: new URL('absent.ts', module) },
      'MESH_ERR_SUPERVISOR_THREAD_MODULE_FAILED',
    ],
    ['a missing export', { export: 'absentMachine' }, 'MESH_ERR_SUPERVISOR_THREAD_EXPORT_MISSING'],
    [
      'an export that is not actor logic',
      { export: 'notLogic' },
      'MESH_ERR_SUPERVISOR_THREAD_EXPORT_MISSING',
    ],
  ])('is refused at the start: %s', async (_, options, code) => {
    const error = await start(placed({}, options));
    expect(codeOf(error)).toBe('MESH_ERR_SUPERVISOR_START_FAILED');
    expect(codeOf(inner(error))).toBe(code);
  });

  it('is refused at the start: computed input that cannot be cloned', async () => {
    const error = await start(placed({ input: () => ({ start: Symbol('one') }) }));
    expect(codeOf(inner(error))).toBe('MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE');
    expect((inner(error) as Error).message).toMatch(/start.*symbol/);
  });

  it('is refused at the start: a tree without threads, or with none left', async () => {
    const without = await start(placed(), { threads: undefined as never });
    expect(codeOf(inner(without))).toBe('MESH_ERR_SUPERVISOR_THREADS_MISSING');
    const none = await start(placed(), { threads: createThreads({ threadsMax: 0 }) });
    expect(codeOf(inner(none))).toBe('MESH_ERR_SUPERVISOR_THREADS_EXHAUSTED');
  });

  it('is refused on send: an event that cannot be cloned', async () => {
    await using world = await World.of([placed()]);
    const send = (by: unknown) => () => world.send({ type: 'count', by });
    const refused = (term: RegExp) => errorWith('MESH_ERR_SUPERVISOR_THREAD_UNCLONABLE', term);
    expect(send(() => 1)).toThrow(refused(/\bby .*function/));
    expect(send({ deep: [Promise.resolve()] })).toThrow(refused(/\bby\.deep\.0 /));
    expect(send(new Map([[1, () => 1]]))).toThrow(refused(/\bby .*clone/));
    expect(send(world.tree.actor('r/a'))).toThrow(refused(/\bby is an actor ref/));
    expect(send(new Map([[1, new Date(0)]]))()).toBe(true);
  });

  it('is refused when XState runs threadLogic directly', () => {
    const logic = threadLogic({ module });
    const scope = undefined as never;
    expect(() => logic.getInitialSnapshot(scope, undefined)).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_SUPERVISOR_THREAD_UNPLACED' }),
    );
  });
});

describe('a tree with a child in a thread', () => {
  it('sends the child a request, and rejects if the child exits without replying', async () => {
    await using world = await World.of([placed({ input: { start: 7 } })]);
    expect(await world.tree.ask('r/a', { type: 'ask' })).toMatchObject({
      type: 'count.told',
      count: 7,
    });
    const asked = world.tree.ask('r/a', { type: 'crash' });
    await expect(asked).rejects.toMatchObject({ code: 'MESH_ERR_SUPERVISOR_ASK_UNANSWERED' });
  });

  it('notifies a monitor when the child exits', async () => {
    await using world = await World.of([placed()]);
    const down = new Promise((resolve) => world.tree.monitor('r/a', resolve));
    world.send({ type: 'exit' });
    expect(await down).toMatchObject({
      reason: { type: 'error', cause: { code: 'MESH_ERR_SUPERVISOR_THREAD_EXITED' } },
    });
  });

  it("limits the child's mailbox, including events queued in the thread", async () => {
    const mailbox = { capacity: 3, overflow: 'refuse' } as const;
    await using world = await World.of([placed({ mailbox }, { heartbeatTimeoutMs: 1000 })]);
    world.send({ type: 'block' });
    await until(() => !world.send({ type: 'count' }));
    const { count } = world.tree.deadLetters;
    const reasons = world.tree.deadLetters.recent().map(({ reason }) => reason);
    expect([...new Set(reasons)]).toEqual(['mailbox_full']);
    expect(count).toBeGreaterThan(0);
    await until(() => world.incarnation === 2 && (world.count() ?? 0) > 0);
    expect(world.count()).toBeLessThanOrEqual(3);
  });

  it('restores the child from its journal', async () => {
    using folder = scratch();
    const journal = folder.file('journal.db');
    const resume = { from: 'snapshot', durability: { everyMs: 5, everyEvents: 1 } } as const;
    const first = await World.of([placed({ resume })], {}, { journal });
    first.send({ type: 'count', by: 41 });
    await until(() => first.count() === 41);
    first.send({ type: 'crash' });
    first.send({ type: 'count' });
    await until(() => first.incarnation === 2 && first.count() === 42);
    await first.tree.stop();
    expect(first.reports.filter(({ type }) => type === 'crash')).toHaveLength(1);
  });

  it('suspends the child in an incompatible release, and restores it after a declared rename', async () => {
    using folder = scratch();
    const journal = folder.file('journal.db');
    const resume = { from: 'snapshot', durability: { everyMs: 5, everyEvents: 1 } } as const;
    const outcomes = [];
    for (const [state, states, onMisfit] of [
      ['old', {}],
      ['new', {}],
      ['new', { old: 'new' }],
      ['other', {}, 'fresh'],
    ] as const) {
      const config = {
        initial: state,
        states: { [state]: {} },
        meta: { renamed: { states } },
        context: { born: state },
      };
      const source = `import { createMachine } from '${import.meta.resolve('xstate')}';
        export default createMachine(${JSON.stringify(config)});`;
      const logic = threadLogic({ module: `data:text/javascript,${encodeURIComponent(source)}` });
      await using world = await World.of(
        [placed({ logic, resume: { ...resume, onMisfit } })],
        {},
        { journal },
      );
      const [{ path, state: shown, suspended }] = world.tree.describe().children;
      outcomes.push([shown, world.tree.snapshotOf(path)?.context?.born, suspended?.cause.code]);
    }
    expect(outcomes).toEqual([
      ['old', 'old', undefined],
      [undefined, undefined, 'MESH_ERR_JOURNAL_SNAPSHOT_HELD'],
      ['new', 'old', undefined],
      ['other', 'other', undefined],
    ]);
  });

  it('inspects the child', async () => {
    await using world = await World.of([placed()]);
    const seen: TreeInspection[] = [];
    world.tree.inspect((one) => seen.push(one));
    world.send({ type: 'count' });
    await until(() => world.count() === 1);
    world.send({ type: 'crash' });
    await until(() => world.incarnation === 2 && world.count() === 0);
    await until(() => seen.at(-1)?.type === 'transition.taken');
    const reported = seen.slice(1).map((one) => {
      if (one.type === 'event.delivered') return `event ${one.event.type}`;
      if (one.type !== 'transition.taken') return one.type;
      const { context } = one.snapshot as { context?: { count: number } };
      return `${one.state} ${context?.count}`;
    });
    expect(reported.filter((line) => line !== 'active undefined')).toEqual([
      'event count',
      'up 1',
      'event crash',
      'up 1',
      'actor.stopped',
      'actor.restarted',
      'up 0',
    ]);
  });
});
