import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { plainPage } from '../../support/inspector/inspector-world.ts';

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
