/** @module-tag slow */
import { assign, createMachine } from 'xstate';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { startTree } from '../../runtime/index.ts';
import { plainPage } from '../support/inspector/inspector-world.ts';
import { bearer, redeem, sessionOf } from '../support/inspector/session.ts';
import { eventually } from '../support/until.ts';
import { runScript } from '../support/script.ts';

/**
 * Runs a program in a Node of its own, because it is about errors that nobody catches, and a test
 * runner catches all. Its last line is the result.
 */
async function program(body: string) {
  const { code, stdout, stderr } = await runScript(`
    import { fromCallback, fromPromise, setup } from 'xstate';
    import { startTree } from 'mycelium-mesh';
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
  it('warns of durable children where there is no journal', async () => {
    const { err } = await program(`
      const logic = setup({}).createMachine({});
      const shop = { id: 'shop', type: 'supervisor', children: [{ id: 'order', logic, resume: 'snapshot' }] };
      const tree = await startTree({ id: 'root', type: 'supervisor', children: [shop] });
      await tree.stop();
      print(0);
    `);
    expect(err).toMatch(/SupervisorWarning.*`resume`.*`journal`/);
  });

  it('rejects a bad spec by code', async () => {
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
  ])('gives an error thrown later, in %s, to the supervisor of the actor', async (_, throws) => {
    const { out, code } = await program(`
      ${supervised(`fromCallback(({ receive }) => receive(() => { ${throws}; }))`)}
      tree.send('root/a', { type: 'go' });
      await until(() => starts === 2);
      await tree.stop();
      print([crashes, starts]);
    `);
    expect({ out, code }).toEqual({ out: [['late'], 2], code: 0 });
  });

  it('tells apart actors that take turns, each in the context of who sent the first event', async () => {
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

  it('gives an error of a machine’s own callback to that callback first', async () => {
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

  it('leaves an error without an owner to Node, which ends the process', async () => {
    const { code, err } = await program(`
      ${supervised('fromCallback(() => {})')}
      setTimeout(() => { throw new Error('nobody’s'); }, 1);
      await new Promise(() => setTimeout(() => {}, 10_000));
    `);
    expect(code).not.toBe(0);
    expect(err).toContain('nobody’s');
  });

  it('reports an error whose actor has ended, and lets the program live', async () => {
    const { out } = await program(`
      ${supervised('fromCallback(() => { setTimeout(() => { throw new Error("late"); }, 30); })')}
      const strays = [];
      tree.onReport((report) => report.type === 'stray_error' && strays.push(report.path));
      await tree.terminateChild('root', 'a');
      await until(() => strays.length > 0);
      await tree.stop();
      print([strays, crashes]);
    `);
    expect(out).toEqual([['root/a'], []]);
  });

  it('leaves the errors of listeners to the process, as XState does', async () => {
    const { out } = await program(`
      ${supervised('setup({}).createMachine({ on: { go: {} }, initial: "up", states: { up: {} } })')}
      const uncaught = [];
      process.on('uncaughtException', (error) => uncaught.push(error.message));
      process.on('unhandledRejection', (error) => uncaught.push(error.message));
      tree.subscribe('root/a', () => { throw new Error('at once'); });
      tree.subscribe('root/a', async () => { await null; throw new Error('later'); });
      tree.send('root/a', { type: 'go' });
      await until(() => uncaught.length > 1);
      print([uncaught.toSorted(), crashes, tree.whichChildren('root')[0].status]);
      await tree.stop();
    `);
    expect(out).toEqual([['at once', 'later'], [], 'running']);
  });

  it('never throws globally when the root gives up, and hooks nothing afterwards', async () => {
    const { out, code } = await program(`
      ${supervised('fromPromise(() => Promise.reject(new Error("always")))')}
      const reason = await tree.ended;
      print([
        reason.type,
        reason.cause.code,
        process.hasUncaughtExceptionCaptureCallback(),
        process.listenerCount('unhandledRejection'),
      ]);
    `);
    expect({ out, code }).toEqual({
      out: ['shutdown', 'MESH_ERR_SUPERVISOR_INTENSITY_REACHED', false, 0],
      code: 0,
    });
  });
});

const spec = {
  id: 'house',
  type: 'supervisor',
  children: [{ id: 'lamp', logic: createMachine({ id: 'lamp' }) }],
} as const;

describe('startTree with inspect', () => {
  it('shows the tree at an address that works once, until the tree ends', async () => {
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
    await eventually(() => expect(fetch(url)).rejects.toThrow());
  });

  it('has no inspector unless one is asked for', async () => {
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

  it('delivers mail beyond one slice of its queue, and waits by the faked clock', async () => {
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
