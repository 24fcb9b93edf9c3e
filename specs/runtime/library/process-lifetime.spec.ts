import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { plainPage } from '../../support/inspector/inspector-world.ts';
import { scratch } from '../../support/scratch.ts';

const program = (body: string) =>
  execa({ reject: false, stripFinalNewline: false })(process.execPath, [
    '--eval',
    `
    import { startTree } from 'mycelium-mesh';
    import { createMachine } from 'xstate';
    const child = (id, closed = 'closed') => ({ id, shutdown: 'infinity', logic: createMachine({
      initial: 'open',
      states: {
        open: { on: { 'mesh.stop': 'closing' } },
        closing: { after: { 1: closed } },
        stuck: {},
        closed: { type: 'final', entry: () => console.log(id) },
      },
    }) });
    const start = (children, options = { stopOnSignals: true }) =>
      startTree({ id: 'app', type: 'supervisor', children }, options);
    // Happens only in a process that something else keeps alive.
    const later = (act) => setTimeout(act, 50).unref();
    ${body}`,
  ]);

describe.concurrent('a process that runs a tree', { tags: ['slow'] }, () => {
  it.each(['SIGINT', 'SIGTERM'])(
    'stops the tree in order on %s, and continues the program',
    async (signal) => {
      const end = await program(`
      const tree = await start([child('first'), child('second')]);
      later(() => process.kill(process.pid, '${signal}'));
      console.log((await tree.ended).type);`);
      expect(end).toMatchObject({ exitCode: 0, stdout: 'second\nfirst\nshutdown\n', stderr: '' });
    },
  );

  it('is terminated by the signal if it keeps running after all its trees have stopped', async () => {
    const end = await program(`
      import { mock } from 'node:test';
      const trees = [await start([child('a')]), await start([child('a')])];
      mock.timers.enable({ apis: ['setTimeout'] });
      setInterval(() => mock.timers.tick(1000), 1);
      process.kill(process.pid, 'SIGTERM');`);
    expect(end).toMatchObject({ signal: 'SIGTERM', stdout: 'a\na\n' });
  });

  it('is terminated by a second signal if the tree does not stop', async () => {
    const end = await program(`
      const tree = await start([child('first', 'stuck'), child('second')]);
      process.kill(process.pid, 'SIGINT');
      tree.monitor('app/second', () => setInterval(() => process.kill(process.pid, 'SIGINT'), 50));
      await tree.ended;`);
    expect(end).toMatchObject({ signal: 'SIGINT', stdout: 'second\n' });
  });

  it("removes a stopped tree's signal listeners, and exits if nothing awaits the tree", async () => {
    const end = await program(`
      await (await start([])).stop();
      await start([{}]).catch(() => {});
      console.log(process.listenerCount('SIGINT'));
      await start([child('idle')]);`);
    expect(end).toMatchObject({ exitCode: 0, stdout: '0\n' });
  });

  it('keeps running while the tree is inspected', async () => {
    await using page = await plainPage();
    const end = await program(`
      const tree = await start([child('a')], { inspect: { pageDir: '${page.folder}' } });
      later(() => tree.stop());`);
    expect(end).toMatchObject({ exitCode: 0, stdout: 'a\n' });
  });
});

describe.concurrent('a process whose tree has the default options', { tags: ['slow'] }, () => {
  /** The interval stands for a server. */
  const serving = (body: string) =>
    program(`
      const signal = (name = 'SIGTERM') => process.kill(process.pid, name);
      const server = setInterval(() => {}, 1000);
      ${body}`);

  it.each(['SIGINT', 'SIGTERM'])('stops every tree, and then ends by %s', async (signal) => {
    const end = await serving(`
      await start([child('a')], {});
      await start([child('a')], {});
      await start([child('ignored')], { stopOnSignals: false });
      signal('${signal}');`);
    expect(end).toMatchObject({ signal, stdout: 'a\na\n', stderr: '' });
  });

  it('stores the events that it has accepted', async () => {
    using folder = scratch();
    const counting = (body: string) =>
      serving(`
        import { keyed, reply } from 'mycelium-mesh';
        import { assign } from 'xstate';
        const logic = createMachine({ context: { count: 0 }, on: {
          add: { actions: assign({ count: ({ context }) => context.count + 1 }) },
          get: { actions: reply(({ context }) => ({ type: 'count', ...context })) },
        } });
        const tree = await start([keyed({ id: 'sum', logic })], { journal: '${folder.file('a.sqlite')}' });
        ${body}
        signal();`);
    await counting(
      `for (let sent = 0; sent < 20; sent++) tree.send('app/sum/1', { type: 'add' });`,
    );
    const end = await counting(
      `console.log(String((await tree.ask('app/sum/1', { type: 'get' })).count));`,
    );
    expect(end).toMatchObject({ signal: 'SIGTERM', stdout: '20\n' });
  });

  it('lets a program that awaits the tree finish', async () => {
    const end = await program(`
      const tree = await start([child('a')], {});
      later(() => process.kill(process.pid, 'SIGTERM'));
      await tree.ended;
      setTimeout(() => console.log('finished'), 20);`);
    expect(end).toMatchObject({ exitCode: 0, stdout: 'a\nfinished\n' });
  });

  it('stops a tree that is still starting', async () => {
    const end = await serving(`
      const logic = createMachine({ entry: () => signal(), initial: 'a', states: { a: { after: { 50: 'b' } }, b: {} } });
      await start([child('first'), { id: 'slow', logic, ready: ({ value }) => value === 'b' }], {});`);
    expect(end).toMatchObject({ signal: 'SIGTERM', stdout: 'first\n' });
  });

  describe.each(['on', 'once', 'prependListener', 'prependOnceListener'])('with %s', (method) => {
    it.each(['before', 'after'])(
      'leaves the signal to a listener from %s the start',
      async (when) => {
        const end = await serving(`
        const listen = () => process.${method}('SIGTERM', () => {
          const count = process.listenerCount('SIGTERM');
          setTimeout(() => (console.log(count + ' ' + tree.snapshotOf('app/a').value), clearInterval(server)), 50);
        });
        if (${when === 'before'}) listen();
        const tree = await start([child('a')], {});
        if (${when === 'after'}) listen();
        signal();`);
        expect(end).toMatchObject({
          exitCode: 0,
          stdout: `${/once/i.test(method) ? 0 : 1} open\n`,
        });
      },
    );
  });

  it('stops beside a listener of the program only with `stopOnSignals: true`', async () => {
    const end = await serving(`
      process.on('SIGTERM', () => {});
      await start([child('default')], {});
      const tree = await start([child('always')]);
      signal();
      await tree.ended;
      later(() => clearInterval(server));`);
    expect(end).toMatchObject({ exitCode: 0, stdout: 'always\n' });
  });

  it('stops at the next signal, which the program no longer handles', async () => {
    const end = await serving(`
      await start([child('a')], {});
      process.once('SIGTERM', () => later(signal));
      signal();`);
    expect(end).toMatchObject({ signal: 'SIGTERM', stdout: 'a\n' });
  });

  it.each([
    ['the tree', ''],
    ['the program', `process.once('SIGTERM', () => tree.stop());`],
  ])('ends at a second signal if %s has begun a stop that hangs', async (_, listen) => {
    const end = await serving(`
      const tree = await start([child('first', 'stuck'), child('second')], {});
      ${listen}
      tree.monitor('app/second', () => setInterval(signal, 50));
      signal();`);
    expect(end).toMatchObject({ signal: 'SIGTERM', stdout: 'second\n' });
  });

  it.each(['before', 'after'])(
    'stops first if signal-exit listens from %s the start',
    async (when) => {
      const end = await serving(`
      import { onExit } from '${import.meta.resolve('signal-exit')}';
      const listen = () => onExit((code, name) => console.log(name));
      if (${when === 'before'}) listen();
      await start([child('a')], {});
      if (${when === 'after'}) listen();
      signal();`);
      expect(end).toMatchObject({ signal: 'SIGTERM', stdout: 'a\nSIGTERM\n' });
    },
  );

  it('waits for a second copy of the library', async () => {
    const end = await serving(`
      const copy = await import('${new URL('../../../runtime/library/signals.ts?copy', import.meta.url)}');
      const unwatch = copy.watchSignals((name, isFatal) => {
        if (!isFatal) return undefined;
        later(() => (console.log('copy'), unwatch(), copy.raise(name)));
        return 'holds';
      });
      await start([child('a')], {});
      signal();`);
    expect(end).toMatchObject({ signal: 'SIGTERM', stdout: 'copy\na\n' });
  });

  it('ends while its event loop is blocked, with `stopOnSignals: false`', async () => {
    const end = await serving(`
      await start([child('a')], { stopOnSignals: false });
      signal();
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60_000);
      console.log('survived');`);
    expect(end).toMatchObject({ signal: 'SIGTERM', stdout: '' });
  });
});

describe.concurrent('a process whose root gives up', { tags: ['slow'] }, () => {
  const GAVE_UP = 'MESH_ERR_SUPERVISOR_INTENSITY_REACHED';
  const givingUp = (body: string, starts = 'startTree(spec, { logger: false })') =>
    program(`
      import { expose, keyed } from 'mycelium-mesh';
      import { startTestTree } from 'mycelium-mesh/testing';
      const rooms = keyed({ id: 'room', logic: createMachine({}) });
      const spec = { id: 'app', intensity: 0, children: [{ id: 'a', logic: createMachine({}) }] };
      const tree = await ${starts};
      ${body}
      await tree.kill('app/a');`);

  it('throws the reason, although a server keeps it alive', async () => {
    const end = await givingUp(`setTimeout(() => console.log('alive'), 60_000);`);
    expect(end).toMatchObject({
      exitCode: 1,
      stdout: '',
      stderr: expect.stringContaining(GAVE_UP),
    });
  });

  it('throws the reason beside live keyed actors', async () => {
    const end = await givingUp(
      `const options = { user: () => 'ann', events: {}, view: () => ({}), presence: true };
      await expose(tree, 'app/room', options).handle(new Request('http://localhost/', { method: 'PUT' }), { key: '1' });`,
      `startTree({ ...spec, children: [...spec.children, rooms] }, { journal: ':memory:', logger: false })`,
    );
    expect(end).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(GAVE_UP) });
  });

  it('closes its inspector first', async () => {
    await using page = await plainPage();
    const end = await givingUp(
      `process.on('uncaughtException', ({ code }) =>
        fetch(tree.inspector.url).catch(() => console.log(code)));`,
      `startTree(spec, { logger: false, inspect: { pageDir: '${page.folder}' } })`,
    );
    expect(end).toMatchObject({ exitCode: 1, stdout: `${GAVE_UP}\n` });
  });

  it.each([
    [1, ''],
    [0, 'process.exitCode = 0;'],
  ])('exits with %i if it reads `ended` and runs %j', async (exitCode, then) => {
    const end = await givingUp(
      `tree.ended.then(({ cause }) => { console.log(cause.code); ${then} });`,
    );
    expect(end).toMatchObject({ exitCode, stdout: `${GAVE_UP}\n`, stderr: '' });
  });

  it('is not affected by a test tree', async () => {
    const end = await givingUp('', 'startTestTree(spec, { logger() {} })');
    expect(end).toMatchObject({ exitCode: 0, stderr: '' });
  });
});
