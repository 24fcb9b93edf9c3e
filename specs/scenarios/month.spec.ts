/**
 * Three servers with the Debian package, twelve apps, a laptop and a pipeline, under traffic. Mistakes and outages happen
 * in an order that a seed decides. With a seed of your own, it adds the days that repeat other specs, ordinary deployments
 * and the death of a second server, and checks the rules that hold only on an idle computer:
 *
 *     MESH_MONTH_SEED=7 node_modules/.bin/vitest run specs/scenarios/month.spec.ts
 *
 * `MESH_MONTH_DAYS='link|drained'` keeps only the days that match this pattern.
 */
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { builtPackage, builtReleases } from '../support/built-package.ts';
import { MISHAPS, MISTAKES, monthOf, shuffled } from '../support/month/month.ts';
import { openOffice } from '../support/month/office.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';

const { MESH_MONTH_SEED, MESH_MONTH_DAYS = '' } = process.env;
const SEED = Number(MESH_MONTH_SEED ?? 1);
/** The short month has no repeats. Most of its mishaps include a deployment. */
const IS_LONG = MESH_MONTH_SEED !== undefined || repetitions(0, 1) === 1;
const REPEATS = [...Array(24).fill('a deployment'), 'a server dies and is removed'];
/** The short month leaves these days to the spec that is named beside each. */
const COVERED_ELSEWHERE = [
  'a server dies and is replaced', // lost-server, servers-data
  'an error in an app with data', // apps/stray-databases
  'all servers lose power', // server-failures
  'a link breaks', // servers-resilience
  'a server is drained', // servers
  'actors crash', // chaos
  'a release renames states', // apps/actors
  'an image is deployed', // apps/images
  'one server loses power', // servers
  'a user leaves', // users-on-servers
  'the package is upgraded', // package-debian, versions
  'certificates expire', // certificates/by-default, servers
  'a syntax error', // serving
  'an app that never listens', // launches
  'a worker that exits', // apps/processes
  'the second of two apps', // project
];
const isSelected = (day: string): boolean =>
  MESH_MONTH_DAYS
    ? new RegExp(MESH_MONTH_DAYS).test(day)
    : IS_LONG || !COVERED_ELSEWHERE.includes(day);
const DAYS = [...(IS_LONG ? REPEATS : ['a deployment']), ...MISTAKES, ...MISHAPS];
const TRUTH_MS = 10_000;

const here = needs(
  'root',
  'ip',
  'mount',
  'curl',
  'openssl',
  'pebble',
  'debootstrap',
  'systemd-nspawn',
);

describe('a month in an office', here, () => {
  const stack = new AsyncDisposableStack();
  const typed: string[] = [];
  let office;
  let month;
  let isBroken = false;
  afterAll(() => stack.disposeAsync());

  /** Each builds on those before it. */
  const step = (title: string, work: () => Promise<unknown>): void =>
    it(title, async ({ skip }) => {
      skip(isBroken, 'an earlier day of the month has failed');
      await work().catch(async (cause) => {
        isBroken = true;
        const details = ['Typed last:', ...typed.slice(-10), await office?.logs()].join('\n');
        throw new Error(`${cause.message}\n${details}`, { cause });
      });
    });

  let packages;
  step('has the packages', async () => {
    const { folder, debian } = await builtReleases();
    packages = [join(folder, debian), (await builtPackage()).actors];
  });
  step('installs the packages', async () => {
    office = stack.use(openOffice(...packages, (line) => typed.push(line)));
    await office.unpack();
  });
  step('opens the state of 2dbe2e91, and joins two more servers', () => office.upgradeAndJoin());
  step('deploys twelve apps from one file', () => office.apply());
  step('adds users, and makes backups', async () => {
    month = stack.use(monthOf(office, SEED));
    await office.addPeople();
    await month.begin();
  });
  for (const [at, day] of shuffled(DAYS, SEED).filter(isSelected).entries())
    step(`keeps working after event ${at + 1}: ${day}`, () => month.day(day));

  step('has lost nothing, done nothing twice, and failed no GET', async () => {
    const { faults, ofQuiet, counts, more } = await month.close();
    const story = `${JSON.stringify({ ...counts, ...more })}\n`;
    expect(faults, story).toEqual({
      lost: [],
      twice: [],
      mailsWithOldSecret: 0,
      jobsTwice: [],
      clocksTwice: [],
      failedGets: [],
    });
    expect(Math.min(...Object.values(counts)), story).toBeGreaterThan(0);
    if (MESH_MONTH_SEED === undefined) return;
    process.stdout.write(story);
    expect.soft(ofQuiet).toEqual({ mailsTwice: [], lateGets: [] });
    expect.soft(more.untruth.ms, more.untruth.said).toBeLessThan(TRUTH_MS);
  });
  step('is restored on an empty server', () => month.restore());
});
