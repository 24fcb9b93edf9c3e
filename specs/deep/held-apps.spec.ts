import { writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { createFabric } from '../../runtime/workload/fabric/fabric.sqlite.ts';
import { withHolds } from '../../runtime/mesh/apps/held-apps.ts';
import { signManifest } from '../../runtime/workload/spore/signing.ts';
import { createTrustStore } from '../../runtime/workload/spore/trust.fs.ts';
import { mesh as command } from '../support/mesh/command.ts';
import { startMeshProcess } from '../support/mesh/process.ts';
import { deploy, deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { BINARY, draftOf, keyOf, manifestFor, zipOf } from '../support/spore-kit.ts';

const ONE = { min: 1, max: 1 };

it('an app whose volume is written as SOURCE:TARGET does not start, and blocks an upgrade', async () => {
  await using world = await meshWorld();
  const key = keyOf(1);
  await createTrustStore(homePaths(world.home).trust).add(key.publicKey, { name: 'old' });
  // Only an earlier release packs this.
  const manifest = { ...manifestFor(BINARY, key), data: true, keep: ['uploads:/app/uploads'] };
  writeFileSync(world.file('old.spore'), zipOf(draftOf(signManifest(manifest, key))));
  const first = await world.start({ nodes: 1 });
  const { digest } = await first.publish(world.file('old.spore'));
  await first.stop();
  const fabric = createFabric({ path: homePaths(world.home).fabric, clock: systemClock });
  await fabric.registerAgent({ node: 'node-1', cpuMilli: 0, memoryMb: 0 });
  const nutrients = { cpuMilli: 0, memoryMb: 0 };
  const plan = { app: 'hello', digest, version: '1.0.0', strategy: 'blue_green', nutrients };
  await fabric.publishPlan({ ...plan, ...ONE });
  await fabric.close();

  await using mesh = await startMeshProcess(world.home, 1);
  const { deployment } = await deploymentOf(mesh.control, 'hello', 1);
  expect(deployment.reason.message).toMatch(/held back.*uploads:\/app\/uploads/);
  const upgrade = (...args) => command(['upgrade', '--home', world.home, ...args], { cwd: '/' });
  expect(await upgrade('--plan')).toMatchObject({
    exitCode: 0,
    stderr: expect.stringContaining('hello: Blocks'),
  });
  expect(JSON.parse((await upgrade('--json')).stdout).error).toMatchObject({
    code: 'MESH_ERR_CLI_UPGRADE',
    message: expect.stringContaining('uploads:/app/uploads'),
  });
});

it('an app that the first start holds back keeps its instance, and is free after a stop', async () => {
  await using world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  const digest = await world.spore({ version: '1.0.0' });
  const { deployment } = await deploy(mesh, digest, { ...ONE, strategy: 'stop_first' });
  const held = { hello: { why: 'Check its data.', startedAtMs: deployment.startedAtMs } };
  writeFileSync(`${world.home}/held.json`, JSON.stringify(held));
  const pids = async () => (await mesh.status('hello')).instances.map(({ pid }) => pid);
  const before = await pids();

  await expect(mesh.restart('hello')).rejects.toThrow('Check its data.');
  await expect(mesh.configure({ app: 'hello', env: { A: '1' } })).rejects.toThrow('held back');
  expect(await pids()).toEqual(before);

  await mesh.stopApp('hello');
  expect((await deploy(mesh, digest, ONE)).deployment.outcome).toBe('succeeded');
});

it.each([
  ['db-0123abcd-health', 'prepared'],
  ['db-0123abcd-renewal', 'prepared'],
  ['db-exec-0123abcd', 'prepared'],
  ['db-backup-0123abcd', 'prepared'],
  ['db-0123abcd', 'MESH_ERR_INSTANCE_FAILED'],
  ['db-release-0123abcd', 'MESH_ERR_INSTANCE_FAILED'],
])('the files of %s, whose app is held back, are %s', async (instance, outcome) => {
  const repo = { manifest: async () => ({ data: true, keep: ['uploads:/app/uploads'] }) };
  const files = withHolds({ prepare: async () => 'prepared' }, () => ({ repo }));
  expect(await files.prepare({ app: 'db', instance }).catch(({ code }) => code)).toBe(outcome);
});
