/**
 * Each day brings a cut, a pulled plug, a reboot, a full disk, an upgrade or a deployment. Thirty of them:
 *
 *     MESH_WEEK_DAYS=30 MESH_WEEK_SEED=7 node_modules/.bin/vitest run specs/scenarios/random-week.spec.ts
 *
 * `MESH_WEEK_KEEP` names a folder for the state folders and logs of the machines.
 */
import { afterAll, describe, expect, it, type TestContext } from 'vitest';
import { openWeek } from '../support/mesh/week.ts';
import { needs } from '../support/needs.ts';

const { MESH_WEEK_DAYS, MESH_WEEK_SEED = '112', MESH_WEEK_KEEP } = process.env;
const DAYS = Number(MESH_WEEK_DAYS ?? 2);
const TRUTH_MS = 10_000;

describe(
  'three servers under random faults',
  // For each commit, the month and `server-failures` have the same faults and rules.
  { ...needs('root', 'ip', 'etcd', 'curl', 'mount', 'restic'), tags: ['nightly'] },
  () => {
    let week;
    let hasFailed = false;

    /** Each day is a spec, since a run ends in which none has ended for minutes. */
    const step = (work: () => Promise<void>) => async (context: TestContext) => {
      context.skip(hasFailed, 'an earlier day has failed');
      try {
        await work();
      } catch (cause) {
        hasFailed = true;
        throw new Error(`${cause.message}\n${await week?.explain()}`, { cause });
      }
    };

    afterAll(async () => {
      if (MESH_WEEK_KEEP !== undefined) week?.keep(MESH_WEEK_KEEP);
      await week?.[Symbol.asyncDispose]();
    });

    it(
      'start with a shop, its site, a job and a worker',
      step(async () => {
        week = await openWeek(Number(MESH_WEEK_SEED));
        await week.begin();
      }),
    );

    for (let day = 1; day <= DAYS; day++)
      it(
        `are healthy again after day ${day}`,
        step(() => week.day(day, day === DAYS)),
      );

    it(
      'lose no order, run nothing twice, and fail no GET',
      step(async () => {
        const { faults, counts, slowest } = await week.end();
        const figures = JSON.stringify({ ...counts, slowest });
        expect(faults, figures).toEqual({
          lostOrders: [],
          notInBackup: [],
          jobsTwice: [],
          workersTwice: [],
          failedGets: [],
        });
        expect(Math.min(counts.answers, counts.orders, counts.workers)).toBeGreaterThan(0);
        // A time holds on a quiet machine only, which who asks for the long run sees to.
        if (MESH_WEEK_DAYS === undefined) return;
        process.stdout.write(`${week.diary.join('\n')}\n${figures}\n`);
        expect(slowest?.ms ?? 0).toBeLessThan(TRUTH_MS);
      }),
    );
  },
);
