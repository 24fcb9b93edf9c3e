/** @module-tag slow */
import { assign, createMachine, fromPromise } from 'xstate';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { startTree } from '../../../runtime/index.ts';
import { plainPage } from '../../support/inspector/inspector-world.ts';
import { bearer, redeem, sessionOf } from '../../support/inspector/session.ts';
import { eventually } from '../../support/until.ts';
import { runScript } from '../../support/script.ts';

/**
 * Runs a program in a Node of its own, because it is about errors that nobody catches, and a test
 * runner catches all. Its last line is the result.
 */
async function program(body: string) {
  const { code, stdout, stderr } = await runScript(`
    import { emit, fromCallback, fromPromise, setup } from 'xstate';
    import { keyed, startTree } from 'mycelium-mesh';
    const until = async (holds) => {
      for (let turn = 0; turn < 2000 && !holds(); turn++) await new Promise((r) => setTimeout(r, 1));
    };
    const print = (value) => console.log(JSON.stringify(value));
    ${body}`);
  return { code, out: JSON.parse(stdout.trim().split('\n').at(-1) || 'null'), err: stderr };
}

const supervised = (logic: string, root = '') => `
  const logic = ${logic};
  const crashes = [];
  let starts = 0;
  const tree = await startTree({
    id: 'root', type: 'supervisor', ${root}
    children: [{ id: 'a', logic, input: () => (starts++, {}) }],
  });
  tree.onReport((report) => report.type === 'crash' && crashes.push(report.reason.cause.cause.message));
`;

describe('startTree', () => {
  it('rejects an invalid spec with a coded error', async () => {
    const { out } = await program(`
      const error = await startTree({ id: '', type: 'supervisor' }).catch((error) => error);
      print(error.code);
    `);
    expect(out).toBe('MESH_ERR_SUPERVISOR_SPEC_INVALID');
  });

  it.each([
    ['a timer', 'setTimeout(() => { throw new Error("late"); }, 1)'],
    ['a microtask', 'queueMicrotask(() => { throw new Error("late"); })'],
    ['a promise', 'Promise.reject(new Error("late"))'],
    ['an async function', '(async () => { await null; throw new Error("late"); })()'],
  ])("routes an error thrown later in %s to the actor's supervisor", async (_, throws) => {
    const { out, code } = await program(`
      ${supervised(`fromCallback(({ receive }) => receive(() => { ${throws}; }))`)}
      tree.send('root/a', { type: 'go' });
      await until(() => starts === 2);
      await tree.stop();
      print([crashes, starts]);
    `);
    expect({ out, code }).toEqual({ out: [['late'], 2], code: 0 });
  });

  it.each(['before', 'after'])('routes errors if node:domain loads %s the start', async (when) => {
    const { out, code } = await program(`
      if (${when === 'before'}) await import('node:domain');
      ${supervised('fromCallback(({ receive }) => receive(() => throwLater("owned")))')}
      await import('node:domain');
      const throwLater = (message) => setTimeout(() => { throw new Error(message); });
      const uncaught = [];
      process.on('uncaughtException', ({ message }) => uncaught.push(message));
      tree.send('root/a', { type: 'go' });
      await until(() => starts === 2);
      throwLater('other');
      await until(() => uncaught.length > 0);
      await tree.stop();
      print([crashes, uncaught]);
    `);
    expect({ out, code }).toEqual({ out: [['owned'], ['other']], code: 0 });
  });

  it("attributes errors correctly when actors alternate, and preserves the first sender's context", async () => {
    const { out } = await program(`
      import { AsyncLocalStorage } from 'node:async_hooks';
      const request = new AsyncLocalStorage();
      const seen = [];
      const player = (self, other) => ({ id: self, logic: setup({}).createMachine({
        on: { hit: { actions: ({ event, system }) => {
          seen.push(self + request.getStore());
          if (event.left === 1) setTimeout(() => { throw new Error('late'); });
          if (event.left > 0) system.get('root/' + other).send({ type: 'hit', left: event.left - 1 });
        } } },
      }) });
      const children = [player('a', 'b'), player('b', 'a')];
      const tree = await startTree({ id: 'root', type: 'supervisor', children });
      const crashed = [];
      tree.onReport((report) => report.type === 'crash' && crashed.push(report.path));
      request.run(1, () => tree.actor('root/a').send({ type: 'hit', left: 4 }));
      request.run(2, () => tree.actor('root/b').send({ type: 'hit', left: 0 }));
      await until(() => crashed.length > 0);
      await tree.stop();
      print([seen, crashed]);
    `);
    expect(out).toEqual([['a1', 'b1', 'a1', 'b1', 'a1', 'b2'], ['root/b']]);
  });

  it('routes a late error of an invoked callback to its `onError` first', async () => {
    const { out } = await program(`
      ${supervised(`setup({
        actors: { late: fromCallback(() => { setTimeout(() => { throw new Error('late'); }, 1); }) },
      }).createMachine({
        initial: 'up',
        states: { up: { invoke: { src: 'late', onError: 'handled' } }, handled: {} },
      })`)}
      await until(() => tree.describe().children[0].state === 'handled');
      print([tree.describe().children[0].state, crashes, starts]);
      await tree.stop();
    `);
    expect(out).toEqual(['handled', [], 1]);
  });

  it('leaves an error without an owner to Node, which exits the process', async () => {
    const { code, err } = await program(`
      ${supervised('fromCallback(() => {})')}
      setTimeout(() => { throw new Error('nobody’s'); }, 1);
      await new Promise(() => setTimeout(() => {}, 10_000));
    `);
    expect(code).not.toBe(0);
    expect(err).toContain('nobody’s');
  });

  it('reports a late error of a stopped actor without exiting the process', async () => {
    const { out } = await program(`
      const stopped = Promise.withResolvers();
      const throwLater = () => stopped.promise.then(() => setTimeout(() => { throw new Error('late'); }));
      ${supervised('fromCallback(() => void throwLater())')}
      const strays = [];
      tree.onReport((report) => report.type === 'stray_error' && strays.push(report.path));
      await tree.terminateChild('root', 'a');
      stopped.resolve();
      await until(() => strays.length > 0);
      await tree.stop();
      print([strays, crashes]);
    `);
    expect(out).toEqual([['root/a'], []]);
  });

  it('logs the errors of every kind of listener, and keeps the actor running', async () => {
    const { out, code } = await program(`
      const logged = new Set();
      const logger = ({ details }) => logged.add(details?.message ?? details?.cause?.cause?.message);
      const failing = (name) => [
        () => { throw new Error(name + ' throws'); },
        async () => { await null; throw new Error(name + ' rejects'); },
      ];
      const logic = setup({}).createMachine({
        initial: 'a', states: { a: { on: { go: { target: 'b', actions: emit({ type: 'went' }) } } }, b: {} },
      });
      const spec = { id: 'root', type: 'supervisor', children: [{ id: 'a', logic }] };
      const statuses = [];
      for (const at of [0, 1]) {
        const bad = (name) => failing(name)[at];
        const tree = await startTree(spec, { logger, inspect: bad('option'), onReport: bad('onReport') });
        tree.subscribe('root/a', bad('subscribe'));
        tree.on('root/a', 'went', bad('on'));
        tree.actor('root/a').on('went', bad('ref.on'));
        tree.actor('root/a').subscribe({ complete: bad('complete') });
        tree.actor('root/a').select(({ value }) => value).subscribe(bad('select'));
        tree.watch('root/a', bad('watch'));
        tree.monitor('root/a', bad('monitor'));
        tree.inspect(bad('inspect'));
        tree.send('root/a', { type: 'go' });
        await until(() => logged.has('inspect ' + ['throws', 'rejects'][at]));
        statuses.push(tree.snapshotOf('root/a').value);
        await tree.stop();
      }
      await until(() => logged.size === 20);
      print([[...logged].toSorted(), statuses]);
    `);
    const names = 'complete inspect monitor on onReport option ref.on select subscribe watch';
    const errors = names.split(' ').flatMap((name) => [`${name} rejects`, `${name} throws`]);
    expect({ out, code }).toEqual({ out: [errors, ['b', 'b']], code: 0 });
  });

  it('restarts an actor although the logger fails, and prints the lost warnings', async () => {
    const { out, code, err } = await program(`
      const logic = setup({}).createMachine({ on: { go: { actions: () => { throw new Error('hinge'); } } } });
      const restarts = [];
      const closed = () => { throw new Error('log closed'); };
      for (const logger of [closed, async () => closed(), console]) {
        const tree = await startTree({ id: 'root', type: 'supervisor', children: [{ id: 'a', logic }] }, { logger });
        tree.send('root/a', { type: 'go' });
        await until(() => tree.whichChildren('root')[0].restarts === 1);
        restarts.push(tree.whichChildren('root')[0].restarts);
        await tree.stop();
      }
      print(restarts);
    `);
    expect({ out, code }).toEqual({ out: [1, 1, 1], code: 0 });
    expect(err.match(/logger of root failed: log closed/g)).toHaveLength(2);
    expect(err.match(/root\/a crashed and will be restarted/g)).toHaveLength(3);
  });

  it('refuses a logger that it cannot call', async () => {
    await expect(startTree(spec, { logger: {} })).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { field: 'logger' },
    });
  });

  it('removes its process hooks when the root gives up', async () => {
    const { out, code } = await program(`
      ${supervised('fromPromise(() => Promise.reject(new Error("always")))')}
      const reason = await tree.ended;
      print([
        reason.type,
        reason.cause.code,
        process.listenerCount('uncaughtExceptionMonitor') > 0,
        process.listenerCount('unhandledRejection'),
      ]);
    `);
    expect({ out, code }).toEqual({
      out: ['shutdown', 'MESH_ERR_SUPERVISOR_INTENSITY_REACHED', false, 0],
      code: 1,
    });
  });
});

const spec = {
  id: 'house',
  type: 'supervisor',
  children: [{ id: 'lamp', logic: createMachine({ id: 'lamp' }) }],
} as const;

describe('startTree with inspect', () => {
  it('serves the inspector with a single-use link until the tree stops', async () => {
    await using page = await plainPage();
    const tree = await startTree(spec, { inspect: { pageDir: page.folder, title: 'mine' } });
    const { url, port } = tree.inspector;
    const headers = bearer(await sessionOf(url));
    const rows = await fetch(`http://127.0.0.1:${port}/api/tree`, { headers });
    expect(await rows.json()).toMatchObject([{ path: 'house' }, { path: 'house/lamp' }]);
    expect((await redeem(url)).status).toBe(401);
    expect((await redeem(tree.inspector.invite())).status).toBe(204);
    const other = startTree(spec, { inspect: { pageDir: page.folder, port } });
    await expect(other).rejects.toMatchObject({ code: 'MESH_ERR_INSPECT_PORT' });
    await tree.stop();
    await eventually(() =>
      expect(fetch(url)).rejects.toMatchObject({ cause: { code: 'ECONNREFUSED' } }),
    );
  });

  it('starts no inspector by default', async () => {
    const tree = await startTree(spec);
    expect(tree).not.toHaveProperty('inspector');
    await tree.stop();
  });
});

const counter = createMachine({
  id: 'counter',
  context: { count: 0 },
  initial: 'on',
  on: { add: { actions: assign({ count: ({ context }) => context.count + 1 }) } },
  states: { on: { after: { 60_000: 'off' } }, off: {} },
});

describe('a tree under fake timers', () => {
  afterEach(() => {
    vi.useRealTimers();
  });

  it('finishes a chain of durable steps before the fake clock moves on', async () => {
    const logic = createMachine({
      context: { pages: 0 },
      initial: 'loading',
      states: {
        loading: {
          entry: assign({ pages: ({ context }) => context.pages + 1 }),
          invoke: {
            src: fromPromise(async () => {}),
            onDone: [
              { guard: ({ context }) => context.pages === 8, target: 'fresh' },
              { target: 'loading', reenter: true },
            ],
          },
        },
        fresh: { after: { 100: 'stale' } },
        stale: {},
      },
    });
    vi.useFakeTimers();
    const tree = await startTree(
      { id: 'top', children: [{ id: 'a', logic, resume: 'snapshot' }] },
      { journal: ':memory:' },
    );

    await vi.advanceTimersByTimeAsync(100);

    expect(tree.snapshotOf('top/a')?.value).toBe('stale');
    await tree.stop();
  });

  it('counts fake time toward the restart period', async () => {
    vi.useFakeTimers();
    const tree = await startTree(
      { id: 'top', periodMs: 600_000, children: [{ id: 'a', logic: counter }] },
      { logger: false },
    );

    for (let crashes = 0; crashes < 2; crashes++) {
      await tree.kill('top/a');
      await vi.advanceTimersByTimeAsync(600_001);
    }

    expect(tree.snapshotOf('top/a')?.status).toBe('active');
    await tree.stop();
  });

  it('delivers more events than fit in one queue slice, and uses the fake clock for delays', async () => {
    vi.useFakeTimers();
    const tree = await startTree({
      id: 'top',
      type: 'supervisor',
      children: [{ id: 'a', logic: counter }],
    });
    const done = new Promise<void>((resolve) => {
      tree.subscribe('top/a', ({ context }) => {
        if (context.count === 5_000) resolve();
      });
    });
    for (let event = 0; event < 5_000; event++) tree.send('top/a', { type: 'add' });
    await done;
    await vi.advanceTimersByTimeAsync(60_000);
    expect(tree.snapshotOf('top/a')).toMatchObject({ value: 'off', context: { count: 5_000 } });
    await tree.stop();
  });
});
