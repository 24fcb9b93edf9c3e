/** A real mesh in which one app is broken, or has a job run that does not end by itself. */
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { inspectorSource } from '../../runtime/mesh/inspector-source.ts';
import { workloadsView } from '../../runtime/dashboard/views/workloads-view.ts';
import { Restic } from '../../runtime/mesh/data/restic.ts';
import { findBackup } from '../../runtime/mesh/data/restore.ts';
import { homeIdOf } from '../../runtime/system/home.ts';
import { processesOf } from '../support/mesh/processes-of.ts';
import { deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { expectRefusal } from '../support/thrown-code.ts';
import { eventually, until } from '../support/until.ts';

/** Deploys jobs that keep data, are never due, and run until they are ended. */
async function deployJobs(world, mesh, apps) {
  const digests = {};
  for (const app of apps) {
    const manifest = { schedule: '0 0 29 2 *', data: true };
    digests[app] = await world.spore({ name: app, version: '1.0.0', mode: 'no_listen', manifest });
    await deploymentOf(mesh, app, (await mesh.run({ app, digest: digests[app] })).generation);
  }
  return digests;
}

describe('a mesh with jobs', () => {
  it('lists a job run, keeps it through crashes, and replaces or removes nothing that it uses', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    await deployJobs(world, mesh, ['mails']);
    const steps = Array.fromAsync(mesh.runJob('mails'));
    await until(async () => (await mesh.ps())[0]?.state === 'running');
    const [run] = await mesh.ps();
    expect(run).toMatchObject({ app: 'mails', kind: 'job' });
    expect((await mesh.instanceUsage()).answers[0].answer.instances).toHaveProperty(run.instance);

    const child = 'mesh/background/jobs/mails';
    const { startedAt } = (await mesh.job('mails')).runs[0];
    for (const path of [child, 'mesh/background/jobs', 'mesh/worker-pool']) {
      const down = new Promise((resolve) => mesh.tree.monitor(child, resolve));
      await mesh.tree.kill(path);
      await down;
      await until(() => mesh.tree.snapshotOf(child)?.context.lastRunAtMs === Date.parse(startedAt));
    }
    expect(await mesh.ps()).toEqual([run]);

    const swap = { app: 'mails', id: '0'.repeat(16), step: 'swap' };
    await expectRefusal(mesh.importData(swap), 'MESH_ERR_FABRIC_APP_RUNNING');
    await mesh.remove('mails', true);
    expect(processesOf(homeIdOf(world.home))).toEqual([]);
    expect(existsSync(join(world.home, 'jobs/mails.json'))).toBe(false);
    expect(await steps).toHaveLength(2);
  });

  it('starts a run from the dashboard, refuses a second one, and lists the first', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    await deployJobs(world, mesh, ['mails']);
    const source = inspectorSource({ paths: {}, ports: { warn: () => {} } }, {}, () => mesh);
    const instance = await source.startJob('mails');
    await expectRefusal(source.startJob('mails'), 'MESH_ERR_FABRIC_JOB_RUNNING');
    expect(await source.jobLine('mails')).toMatchObject({
      timeZone: 'UTC',
      runs: [{ instance, isManual: true, tookMs: null, outcome: 'running' }],
    });
  });

  it('lists all apps if one has lost its package, one its history, and one is stopped', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const { lost } = await deployJobs(world, mesh, ['damaged', 'good', 'lost', 'stopped']);
    await deploymentOf(mesh, 'stopped', (await mesh.stopApp('stopped')).generation);
    rmSync(join(world.home, 'repo', `${lost}.spore`));
    mkdirSync(join(world.home, 'jobs'), { recursive: true });
    writeFileSync(join(world.home, 'jobs/damaged.json'), '{');

    const expected = [
      { app: 'damaged', state: 'failed', why: expect.stringContaining('damaged.json') },
      { app: 'good', state: 'scheduled' },
      { app: 'lost', state: 'failed', why: expect.stringContaining(lost) },
      { app: 'stopped', state: 'stopped' },
    ];
    expect(await mesh.apps()).toMatchObject(expected);
    const { jobLine } = inspectorSource({ paths: {}, ports: {} }, {}, () => mesh);
    const source = { ...mesh, jobLine, manifest: async () => ({ kind: 'job' }), usage: undefined };
    expect((await workloadsView(source)).apps).toMatchObject(expected);
    mesh.tree.send('mesh/background/jobs/lost', { type: 'run' });
    await eventually(async () =>
      expect(JSON.stringify(await mesh.describe())).toContain('MESH_ERR_REPO_UNKNOWN'),
    );
  });

  it("backs up the other apps if one app's data is missing", needs('restic'), async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    await deployJobs(world, mesh, ['bad', 'good']);
    const access = { target: world.file('vault'), variables: { RESTIC_PASSWORD: 'words' } };
    const { lastGood } = await mesh.backup(access);
    rmSync(join(world.home, 'data/bad'), { recursive: true });
    writeFileSync(join(world.home, 'data/good/new'), '');

    await expectRefusal(mesh.backup({}), 'MESH_ERR_DATA_MISSING');
    expect(await mesh.backupStatus()).toMatchObject({ lastGood, failure: expect.any(Object) });
    const restic = new Restic(access.target, access.variables);
    const backups = await restic.list();
    expect(backups.map(({ isPartial }) => isPartial)).toEqual([true, undefined]);
    await expectRefusal(findBackup(access), 'MESH_ERR_BACKUP_REFUSED');
    expect((await findBackup(access, undefined, 'bad')).id).toBe(lastGood.id);
    expect((await findBackup(access, undefined, 'good')).lacks).toEqual(['bad']);
    await restic.restore(backups[0].id, world.file('restored'));
    expect(existsSync(world.file('restored/data/good/new'))).toBe(true);
  });
});
