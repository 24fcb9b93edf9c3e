/** `mesh tree` and `mesh inspect` beside services that run without a mesh. */
import { expect, it } from 'vitest';
import { asUser } from '../../../runtime/mesh/access/current-user.ts';
import { redeem } from '../../support/inspector/session.ts';
import { end, mesh, startMeshCommand } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';
import { nextOutput } from '../../support/until.ts';

it('shows a standalone Coordinator, peer and relay', async () => {
  using folder = scratch();
  await using stack = new AsyncDisposableStack();
  const cwd = folder.path;
  const start = async (...args: string[]) => {
    const child = startMeshCommand([...args, '--json'], { cwd });
    stack.defer(
      async () => void (child.signalCode ?? child.exitCode ?? (await end(child, 'SIGTERM'))),
    );
    child.stderr.resume();
    const [line] = await nextOutput(child.stdout);
    return { child, ...JSON.parse(String(line)) };
  };
  const json = async (...args: string[]) => {
    const { stdout, stderr } = await mesh([...args, '--json'], { cwd });
    return JSON.parse(stdout || stderr);
  };
  const logsIn = async () => (await redeem((await json('inspect')).url)).ok;

  const relay = await start('relay', 'start', '--port', '0');
  const peer = await start('peer', 'start', '--relay', relay.url);
  expect(await json('tree')).toMatchObject({ id: 'peer' });
  expect(await json('tree', '--of', 'relay')).toMatchObject({ id: 'relay' });
  expect(await logsIn()).toBe(true);

  await mesh(['coordinator', 'init', '--listen', '127.0.0.1:0'], { cwd });
  const coordinator = await start('coordinator', 'start');
  const tree = await mesh(['tree'], { cwd });
  expect([tree.stdout, tree.stderr]).toEqual([
    expect.stringContaining('stateguard'),
    expect.stringContaining('--of peer'),
  ]);
  expect(await logsIn()).toBe(true);
  const env = asUser({ name: 'alice', apps: null, may: 'deploy' });
  expect((await mesh(['tree', '--of', 'peer'], { cwd, env })).stderr).toContain(
    'MESH_ERR_ACCESS_REFUSED',
  );

  // A killed service leaves its socket behind.
  await end(coordinator.child, 'SIGKILL');
  expect(await json('tree', '--of', 'coordinator')).toMatchObject({
    error: { code: 'MESH_ERR_CONTROL_UNREACHABLE' },
  });
  expect(await json('inspect', 'record', '--for', '1s')).toMatchObject({
    lines: expect.any(Number),
  });
  expect(await end(peer.child, 'SIGTERM')).toBe(0);
});
