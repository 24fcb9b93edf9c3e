/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import type { ProcessExit } from '../../../../machines/workload/instance-record.ts';
import type { MeshParts } from '../../../../runtime/mesh/compose.ts';
import { Jobs } from '../../../../runtime/mesh/jobs/jobs.ts';
import { inMemory, planRequest } from '../../../support/fabric-world.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

const MINUTE_MS = 60_000;

/** Jobs of one app that is due each hour; its processes end when they are told to. `take`: as one of several machines. */
async function world(take?: () => Promise<boolean>, manifest = {}) {
  const dir = scratch();
  const { fabric, clock, ...rest } = inMemory();
  const running: ((exit: ProcessExit) => void)[] = [];
  const times: string[] = [];
  let count = 0;
  const done = async () => undefined;
  const ports = {
    clock,
    ports: {},
    random: { hex: () => String(++count) },
    files: {
      prepare: async () => ({ command: 'job', args: [], env: {}, settings: {} }),
      discard: done,
    },
    logs: { prepare: async () => '/log', limit: () => () => undefined },
    variables: { of: async () => ({}) },
    processes: {
      spawn: async ({ env }) => void times.push(env.MESH_JOB_DUE),
      watchExit: (_: unknown, listener: (exit: ProcessExit) => void) => running.push(listener),
      signal: async () => false,
      reap: async () => 0,
    },
    warn: (_: string, error: unknown) => {
      throw error;
    },
  };
  const repo = { manifest: async () => ({ schedule: '0 * * * *', ...manifest }) };
  const paths = { jobs: dir.file('jobs') };
  const claims = { last: () => undefined, take };
  const machines = take && { claims, route: done, hasFullDisk: () => false, others: () => [] };
  const parts = { fabric, clock, ports, repo, paths, machines, nodes: ['node-1'] };
  const jobs = new Jobs(parts as unknown as MeshParts);
  await fabric.publishPlan(planRequest({ app: 'clean', min: 0, max: 0 }));
  jobs.start();
  const isKnown = () => {
    try {
      return jobs.view('clean').next !== null;
    } catch {
      return false;
    }
  };
  await until(isKnown);
  return {
    clock,
    running,
    times,
    runs: () => jobs.view('clean').runs,
    [Symbol.asyncDispose]: async () => {
      await jobs.stop();
      await rest[Symbol.asyncDispose]();
      dir[Symbol.dispose]();
    },
  };
}

describe('Jobs', () => {
  it('tells a run the time that it is for', async () => {
    await using at = await world();
    await at.clock.advance(60 * MINUTE_MS);
    await until(() => at.times.length === 1);
    expect(at.times).toEqual([at.runs()[0].due]);
    expect(at.times[0]).toMatch(/:00:00\.000Z$/);
    at.running[0]({ exitCode: 0, signal: null });
  });

  it('runs at its time, leaves out the next while it runs, and keeps how it ended', async () => {
    await using at = await world();
    await at.clock.advance(60 * MINUTE_MS);
    await until(() => at.running.length === 1);
    await at.clock.advance(60 * MINUTE_MS);
    await until(() => at.runs().length === 2);
    expect(at.running).toHaveLength(1);
    at.running[0]?.({ exitCode: 3, signal: null });
    await until(() => at.runs().some(({ exitCode }) => exitCode === 3));
    expect(at.runs()[1]).toMatchObject({ startedAt: null, missed: 1 });
    await at.clock.advance(60 * MINUTE_MS);
    await until(() => at.running.length === 2);
  });

  it('starts on several machines only the times that it has claimed', async () => {
    const answers = [false, 'no majority', true];
    await using at = await world(async () => {
      const answer = answers.shift();
      if (typeof answer === 'string') throw new Error(answer);
      return answer;
    });
    for (const left of [2, 1]) {
      await at.clock.advance(60 * MINUTE_MS - (at.clock.now() % (60 * MINUTE_MS)));
      await until(() => answers.length === left);
    }
    expect(at.runs()).toEqual([]);
    await until(async () => {
      if (answers.length > 0) await at.clock.advance(100);
      return at.running.length === 1;
    });
    expect(at.runs()).toHaveLength(1);
  });

  it('starts without a majority where its app chose so', async () => {
    const take = () => Promise.reject(new Error('no majority'));
    await using at = await world(take, { withoutMajority: 'run' });
    await at.clock.advance(60 * MINUTE_MS);
    await until(() => at.running.length === 1);
    expect(at.runs()).toHaveLength(1);
  });
});
