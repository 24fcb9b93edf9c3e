/** `inspect listen` and a Node program that reports to it, as real processes. */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { execa } from 'execa';
import { describe, expect, it, onTestFinished } from 'vitest';
import { bearer, sessionOf } from '../../support/inspector/session.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { minimalEnv } from '../../support/run-folder.ts';
import { put, scratch } from '../../support/scratch.ts';
import { eventually } from '../../support/until.ts';

const source = (path: string): URL => new URL(`../../../runtime/${path}`, import.meta.url);

function spawned(args: string[]) {
  const child = execa(process.execPath, args, { reject: false, killSignal: 'SIGKILL' });
  onTestFinished(() => void child.kill());
  return child;
}

async function listen(port: number) {
  const command = ['inspect', 'listen', '--json', '--port', String(port)];
  const child = spawned([source('cli/main.ts').pathname, ...command]);
  let printed = '';
  for await (const line of createInterface({ input: child.stdout }))
    if ((printed += line).endsWith('}')) break;
  const { url, appsUrl } = JSON.parse(printed);
  const headers = bearer(await sessionOf(url));
  const read = async (path: string) => (await fetch(new URL(path, url), { headers })).json();
  return { pid: child.pid, appsUrl, read };
}

/** Each line of its input is a number of events to send. Its actor is still active at the end. */
const program = (port: number) =>
  spawned([
    '--input-type=module',
    '--eval',
    `import { createInterface } from 'node:readline';
    import { connectInspector } from '${source('library/live/client.ts')}';
    import { assign, createActor, createMachine } from '${import.meta.resolve('xstate')}';
    const inspect = connectInspector({ url: 'ws://127.0.0.1:${port}', name: 'script' });
    const add = { actions: assign({ count: ({ context }) => context.count + 1 }) };
    const context = { count: 0, notes: Array(8).fill('x'.repeat(500)) };
    const actor = createActor(createMachine({ id: 'counter', context, on: { add } }), { inspect }).start();
    for await (const line of createInterface({ input: process.stdin })) {
      for (let left = Number(line); left > 0; left--) actor.send({ type: 'add' });
      console.log(actor.getSnapshot().context.count);
    }`,
  ]);

async function add(app, count: number): Promise<void> {
  app.stdin.write(`${count}\n`);
  await once(app.stdout, 'data');
}

const hasCount = ({ read }, count: number) =>
  eventually(async () =>
    expect((await read('/api/actors/script/counter')).context?.count).toBe(count),
  );

describe('inspect listen', () => {
  it('shows a program that started first, catches up after a flood, and lets it exit', async () => {
    const port = await freePort();
    const app = program(port);
    await add(app, 2);
    const inspector = await listen(port);
    expect(inspector.appsUrl).toBe(`ws://127.0.0.1:${port}`);
    await hasCount(inspector, 2);

    // The program does not yield, so these 20 MB are more than it may buffer.
    await add(app, 5_000);
    await hasCount(inspector, 5_002);
    expect((await inspector.read('/api/actors/script/counter')).steps).toEqual([]);

    app.stdin.end();
    expect(await app).toMatchObject({ exitCode: 0, stderr: '' });
  });

  it('shows the actors of a Vitest file that ends at once, on a fake clock', async () => {
    const inspector = await listen(await freePort());
    using folder = scratch();
    put(folder.path, {
      'door.test.js': `import { connectInspector } from '${source('library/live/client.ts').pathname}';
      import { createActor, createMachine } from '${import.meta.resolve('xstate')}';
      it('closes', () => {
        vi.useFakeTimers();
        const door = createMachine({ id: 'door', initial: 'open', states: { open: { after: { 5000: 'shut' } }, shut: {} } });
        createActor(door, { inspect: connectInspector({ url: '${inspector.appsUrl}' }) }).start();
        vi.runAllTimers();
      });`,
    });
    const vitest = new URL('../../../node_modules/vitest/vitest.mjs', import.meta.url).pathname;
    await execa(process.execPath, [vitest, 'run', '--globals'], {
      cwd: folder.path,
      env: minimalEnv(),
      extendEnv: false,
    });
    await eventually(async () =>
      expect((await inspector.read('/api/actors/app/door')).active).toEqual(['shut']),
    );
  });

  it('lets the actors that a program drops be collected while no inspector runs', async () => {
    const script = `import { setTimeout } from 'node:timers/promises';
      import { connectInspector } from '${source('library/live/client.ts')}';
      import { createActor, createMachine } from '${import.meta.resolve('xstate')}';
      const inspect = connectInspector({ url: 'ws://127.0.0.1:${await freePort()}' });
      const dropped = new WeakRef(createActor(createMachine({}), { inspect }).start());
      for (let tries = 0; tries < 300 && dropped.deref(); tries++) await setTimeout(100), gc();
      console.log(dropped.deref() === undefined);`;
    const { stdout } = await spawned(['--expose-gc', '--input-type=module', '--eval', script]);
    expect(stdout).toBe('true');
  });

  it('does not hold up a program while it is suspended', async () => {
    const port = await freePort();
    const inspector = await listen(port);
    const writing = program(port);
    await hasCount(inspector, 0);

    process.kill(inspector.pid, 'SIGSTOP');
    const connecting = program(port);
    await Promise.all([add(writing, 1_800), add(connecting, 1)]);
    for (const app of [writing, connecting]) app.stdin.end();
    for (const app of [writing, connecting])
      expect(await app).toMatchObject({ exitCode: 0, stderr: '' });
  });
});
