import { rmSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { checkAll } from '../../../runtime/cli/commands/help/doctor-checks.ts';
import { Recorder } from '../../../runtime/library/inspector/recorder/recorder.ts';
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { startMesh } from '../../../runtime/mesh/mesh.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';
import { until } from '../../support/until.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

const dir = scratchPerSpec();

it('a failing background task is isolated, and shown in the tree, the inspector and the doctor', async () => {
  const clock = new VirtualClock();
  await using stack = new AsyncDisposableStack();
  const mesh = await startMesh({ home: dir.path, port: 0, nodes: 1, clock });
  stack.defer(() => mesh.stop());
  stack.adopt(await serveControl(mesh, { home: dir.path }), (control) => control.close());
  const recorder = stack.adopt(new Recorder(mesh.tree), (one) => one.close());
  const tasks = async () => {
    const { children } = (await mesh.describe()).children.find(({ id }) => id === 'background');
    return Object.fromEntries(children.map((node) => [node.id, node]));
  };
  const passUntil = (condition) =>
    until(async () => (await clock.advance(2_000), condition(await tasks())));
  const findings = async () =>
    (
      await checkAll({
        home: dir.path,
        port: 0,
        nodes: 1,
        sources: {},
        projectFile: null,
        edge: {},
      })
    ).filter(({ check }) => check === 'supervision');

  writeFileSync(dir.file('backup.json'), '{');
  await passUntil(({ backups, usage }) => backups.isCrashLooping && usage.lastRunAtMs !== null);
  const { backups, usage } = await tasks();
  expect(backups.lastError.message).toContain('JSON');
  expect(usage.restarts).toBe(0);
  expect(mesh.tree.whichChildren('mesh').filter(({ incarnation }) => incarnation > 1)).toEqual([]);
  expect(recorder.detailsOf(backups.path).lastError.message).toContain('JSON');
  expect(recorder.detailsOf(usage.path).lastRunAtMs).toBeGreaterThanOrEqual(usage.lastRunAtMs);
  expect(await findings()).toMatchObject([
    { verdict: 'failed', found: expect.stringContaining(backups.path) },
  ]);

  rmSync(dir.file('backup.json'));
  await passUntil(({ backups }) => !backups.isCrashLooping);
  expect((await tasks()).backups.lastRunAtMs).toBeGreaterThan(backups.lastError.atMs);
  expect(await findings()).toMatchObject([{ verdict: 'ok' }]);
});

it('mesh.stop closes everything else if one step of the shutdown fails', async () => {
  const mesh = await startMesh({ home: dir.path, port: 0, nodes: 1 });
  const failure = new Error('The first step failed.');
  mesh.tree.terminateChild = () => Promise.reject(failure);
  await expect(mesh.stop()).rejects.toBe(failure);
  expect(await mesh.ended).toMatchObject({ type: 'shutdown' });
  // The port and the lock are free again.
  const next = await startMesh({ home: dir.path, port: Number(new URL(mesh.edgeUrl).port) });
  await next.stop();
});

it('mesh.stop completes even if the root never finishes a restart', async () => {
  const clock = new VirtualClock();
  const mesh = await startMesh({ home: dir.path, port: 0, nodes: 1, clock });
  await mesh.tree.changeChild('mesh', 'deployment-controller', {
    ready: () => false,
    backoff: undefined,
  });
  await mesh.tree.kill('mesh/deployment-controller');
  let isStopped = false;
  const stopped = mesh.stop().finally(() => (isStopped = true));
  await until(async () => (await clock.advance(5_000), isStopped));
  await stopped;
});
