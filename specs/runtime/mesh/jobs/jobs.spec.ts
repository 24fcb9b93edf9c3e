import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { describe, expect, it, vi } from 'vitest';
import { withLastRun } from '../../../../runtime/mesh/apps/mesh-view.ts';
import { failureOf, wasInterrupted } from '../../../../runtime/mesh/jobs/job-history.ts';
import { JOBS, jobsWorld } from '../../../support/jobs-world.ts';
import { until } from '../../../support/until.ts';
import { settle } from '../../../support/virtual-clock.ts';
import { DIGEST_B } from '../../../../runtime/built-in-machines/models/workload-samples.ts';

const STARTED = { startedAt: expect.any(String) };
const childrenOf = ({ tree }) => tree.whichChildren(JOBS).map(({ id }) => id);

/** Restarts everything below the root. */
async function crashTree(world) {
  world.tree.send('mesh/first', { type: 'crash' });
  await until(() => world.tree.whichChildren('mesh')[1].incarnation > 1);
  await world.scheduled(world);
}

describe('a scheduled job', () => {
  it('runs on schedule, skips the next run while it is active, and records its exit', async () => {
    await using world = await jobsWorld();
    const [{ due, startedAt }] = await world.nextMinute();
    expect(world.host.running).toMatchObject([{ spec: { env: { MESH_JOB_DUE: due } } }]);
    expect(await world.nextMinute()).toMatchObject([
      { startedAt: null, missed: 1, isBlocked: true },
    ]);
    const status = () =>
      withLastRun({ app: 'hello', state: 'scheduled' }, (app) => world.jobs.view(app));
    expect(await status()).toMatchObject({ state: 'failed' });
    expect(world.tree.snapshotOf(`${JOBS}/hello`).context.lastRunAtMs).toBe(Date.parse(startedAt));
    await world.exit(3);
    expect(world.history()[0]).toMatchObject({ due, exitCode: 3 });
    expect(await world.nextMinute()).toMatchObject([STARTED]);
    await world.exit(0);
    expect(await status()).toMatchObject({ state: 'scheduled' });
  });

  it('has a child actor only while it is deployed with a schedule', async () => {
    await using world = await jobsWorld();
    await world.fabric.stopApp('hello');
    await until(() => childrenOf(world).length === 1);
    const { manifest } = world.repo;
    world.repo.manifest = async (digest) => (digest === DIGEST_B ? {} : manifest(digest));
    await world.deploy({ app: 'idle', digest: DIGEST_B });
    await world.deploy();
    await world.scheduled(world);
    expect(childrenOf(world)).toEqual(['@watcher', 'hello']);
    // Null would tell `mesh doctor` that the actor has not recovered from a crash.
    expect(world.tree.snapshotOf(`${JOBS}/hello`).context.lastRunAtMs).toBeUndefined();
  });

  it('keeps running through a restart of the tree, and does not repeat the scheduled run', async () => {
    await using world = await jobsWorld({ manifest: { overlap: true } });
    await world.nextMinute();
    await crashTree(world);
    expect(world.history()).toMatchObject([{ endedAt: null }]);
    await world.exit(0);
    expect(world.history()).toMatchObject([{ exitCode: 0, failure: null }]);
    expect(await world.nextMinute()).toMatchObject([STARTED]);
  });

  it.each([1, 100])(
    'does not repeat a scheduled run after %i manual runs and a restart',
    async (count) => {
      await using world = await jobsWorld({ manifest: { overlap: true } });
      const [run] = await world.nextMinute();
      await world.stop();
      const manual = Array.from({ length: count }, () => ({ ...world.history()[0], due: null }));
      const runs = [...manual, run].slice(0, 100);
      writeFileSync(world.folder.file('a/hello.json'), JSON.stringify(runs));
      const restarted = await world.start('a');
      expect(restarted.runs.rows()).toEqual([]);
    },
  );

  it('closes the record of a run that a killed mesh left open', async () => {
    await using world = await jobsWorld();
    const open = await world.nextMinute();
    await world.stop();
    writeFileSync(world.folder.file('a/hello.json'), JSON.stringify(open));
    await world.start('a');
    const lost = { endedAt: expect.any(String), failure: expect.any(String), isInterrupted: true };
    expect(world.history()).toMatchObject([lost]);
  });

  it.each(['package is lost', 'package never arrives', 'schedule is bad', 'history is damaged'])(
    "runs although another job's %s",
    async (fault) => {
      await using world = await jobsWorld();
      const { manifest } = world.repo;
      const arrival = Promise.withResolvers();
      world.repo.manifest = async (digest) => {
        if (digest !== DIGEST_B) return manifest(digest);
        if (fault === 'package is lost') throw new Error('lost');
        if (fault === 'package never arrives') await arrival.promise;
        return { schedule: fault === 'schedule is bad' ? 'never' : '* * * * *' };
      };
      const file = world.folder.file('a/bad.json');
      mkdirSync(world.folder.file('a'));
      if (fault === 'history is damaged') writeFileSync(file, '[null]');
      await world.deploy({ app: 'bad', digest: DIGEST_B });
      await world.deploy({ app: 'new' });
      await world.finish(world.scheduled(world, 'new'), 500);
      expect(await world.nextMinute('new')).toMatchObject([STARTED]);
      expect(world.runs.rows('bad')).toEqual([]);
      world.repo.manifest = manifest;
      arrival.resolve();
      rmSync(file, { force: true });
      await world.finish(
        until(() => world.runs.rows('bad').length > 0),
        1_000,
      );
    },
  );
});

describe('a job run', () => {
  it('is listed as a process, and is stopped with its app', async () => {
    await using world = await jobsWorld({ manifest: { stopSignal: 'SIGQUIT' } });
    const [{ instance }] = await world.nextMinute();
    const [{ pid }] = world.host.running.map(({ identity }) => identity);
    expect(world.runs.rows()).toMatchObject([{ instance, pid, kind: 'job', state: 'running' }]);
    const signal = vi.spyOn(world.processes, 'signal');
    await world.fabric.stopApp('hello');
    await world.finish(until(() => world.runs.rows().length === 0));
    expect(world.host.running).toEqual([]);
    expect(signal.mock.calls[0][1]).toBe('SIGQUIT');
    expect(world.history()).toMatchObject([{ isInterrupted: true }]);
  });

  it('logs no warning if it is stopped before its process starts', async () => {
    await using world = await jobsWorld();
    const log = Promise.withResolvers();
    const prepare = vi.spyOn(world.ports.logs, 'prepare').mockReturnValue(log.promise);
    await world.toNextMinute();
    await until(() => prepare.mock.calls.length > 0);
    const ended = world.runs.end('hello');
    log.resolve('/log');
    await ended;
    await settle();
    expect(world.history()).toMatchObject([{ isInterrupted: true, exitCode: null }]);
    expect(world.ports.warn).not.toHaveBeenCalled();
  });

  it('is killed before its app is forgotten, if it ignores SIGTERM', async () => {
    await using world = await jobsWorld({ mode: 'no_listen,ignore_sigterm' });
    world.ports.warn.mockReturnValueOnce(undefined);
    await world.nextMinute();
    const forgotten = world.runs.forget('hello');
    await settle();
    expect(world.runs.rows()).toMatchObject([{ state: 'stopping' }]);
    await world.clock.advance(10_000);
    await world.finish(forgotten);
    expect([world.host.running, world.history()]).toEqual([[], []]);
    expect(world.ports.warn.mock.lastCall[1]).toContain('10 s after SIGTERM');
  });

  it('is stopped at its timeout, and counts as failed', async () => {
    await using world = await jobsWorld({ manifest: { jobTimeoutMs: 5_000 } });
    const { steps } = await world.runByHand();
    await world.clock.advance(4_999);
    expect(world.runs.rows()).toMatchObject([{ state: 'running' }]);
    await expect(world.finish(steps)).rejects.toMatchObject({
      code: 'MESH_ERR_FABRIC_JOB_TIMED_OUT',
    });
    const [run] = world.history();
    expect(world.host.running).toEqual([]);
    expect([wasInterrupted(run), failureOf(run)]).toEqual([false, expect.any(String)]);
  });

  it('cannot be started manually while another run is active', async () => {
    await using world = await jobsWorld();
    const both = await Promise.allSettled([0, 1].map(() => world.jobs.run('hello').next()));
    expect(both).toMatchObject([
      { status: 'fulfilled' },
      { reason: { code: 'MESH_ERR_FABRIC_JOB_RUNNING' } },
    ]);
    expect(world.history()).toHaveLength(1);
  });

  it('can be started manually during another run if the manifest allows overlap', async () => {
    await using world = await jobsWorld({ manifest: { overlap: true } });
    await world.nextMinute();
    await world.runByHand();
    expect(world.host.running).toHaveLength(2);
  });
});
