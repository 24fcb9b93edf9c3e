import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { followTrial, untilSuccessorTakesOver, withTrial } from '../../../actors/workload/trial.ts';
import { DEFAULT_SETTINGS } from '../../../machines/workload/instance-rules.ts';
import {
  DIGEST_A,
  instanceRecord,
} from '../../../runtime/built-in-machines/models/workload-samples.ts';
import { createActorFiles } from '../../../runtime/workload/actor-files.fs.ts';
import { inMemory, join, planRequest } from '../../support/fabric-world.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';

const DIGEST_B = 'b'.repeat(64);
const WORKER = { app: 'hello-worker', min: 1, max: 1, strategy: 'blue_green' };

/** An app with a worker, whose first release serves on node-2 alone. */
async function trialWorld() {
  const [world, folder, ending] = [inMemory(), scratch(), new AbortController()];
  onTestFinished(async () => {
    ending.abort();
    await world[Symbol.asyncDispose]();
    folder[Symbol.dispose]();
  });
  const { fabric, clock } = world;
  const trials = createActorFiles({ instances: folder.path });
  let reviews = 0;
  const counted = { ...trials, report: (instance) => (reviews++, trials.report(instance)) };
  const ports = {
    fabric,
    clock,
    tree: { snapshotOf: () => (reviews++, { status: 'active' }) },
    files: {},
    actorFiles: counted,
    warn: (_, error) => expect.fail(String(error)),
  };
  await join(world, 'node-1', 'node-2');
  await fabric.publishPlan(planRequest({ processes: [WORKER] }));
  for (const app of ['hello', WORKER.app]) await fabric.endDeployment(app, 1, 'succeeded', null);
  const old = { app: 'hello', instance: 'hello-old', node: 'node-2', generation: 1 };
  await fabric.recordInstance(instanceRecord({ ...old, digest: DIGEST_A }));
  await fabric.promote({ ...old, url: 'http://127.0.0.1:9' }, null);
  await fabric.publishPlan(planRequest({ digest: DIGEST_B, processes: [WORKER] }));
  return {
    fabric,
    trials,
    ports,
    /** Does what an app with keyed actors does at its start. */
    async announce(app) {
      const { env } = await trials.offer(app, { env: {} });
      writeFileSync(env['MESH_ACTORS_FILE'], JSON.stringify({ digest: DIGEST_A }));
    },
    /** Starts an instance of the second release, and returns its trial file. */
    async start(instance, { type = 'web', ...more } = {}) {
      const record = instanceRecord({ instance, digest: DIGEST_B, generation: 2, ...more });
      await fabric.recordInstance(record);
      const files = { env: {}, settings: { ...DEFAULT_SETTINGS, type } };
      const { env } = await withTrial(ports, record, files);
      void followTrial(ports, record, async () => {}, ending.signal);
      return env['MESH_TRIAL_FILE'];
    },
    /** Lets the instances review their trial until `isDone`, by default several times. */
    async review(
      isDone = (
        (from) => () =>
          reviews > from + 6
      )(reviews),
    ) {
      await until(async () => (await clock.advance(200), isDone()), 'the review');
    },
  };
}

describe('withTrial', () => {
  it('promises a standby only to a web or keyed instance whose predecessor serves on some server', async () => {
    const { fabric, start, announce } = await trialWorld();
    const kindOf = async (...given) => readFileSync(await start(...given), 'utf8');
    expect(await kindOf('hello-1')).toBe('standby');
    expect(await kindOf('hello-worker-1', { app: WORKER.app, type: 'worker' })).toBe('alone');
    await announce(WORKER.app);
    expect(await kindOf('hello-worker-2', { app: WORKER.app, type: 'worker' })).toBe('standby');
    expect(await start('hello-2', { digest: DIGEST_A })).toBeUndefined();
    await fabric.forgetInstance('hello-old');
    expect(await kindOf('hello-3')).toBe('alone');
  });
});

describe('followTrial', () => {
  it.each(['succeeded', 'reverted'])(
    'waits for the outcome of the last process (%s)',
    async (last) => {
      const { fabric, start, review } = await trialWorld();
      const first = await start('hello-1');
      await fabric.endDeployment('hello', 2, 'succeeded', null);
      const files = [first, await start('hello-2')];
      await review();
      expect(files.map(existsSync)).toEqual([true, true]);
      await fabric.endDeployment(WORKER.app, 2, last, null);
      await review(last === 'succeeded' ? () => !files.some(existsSync) : undefined);
      expect(files.map(existsSync)).toEqual(files.map(() => last === 'reverted'));
    },
  );
});

describe('untilSuccessorTakesOver', () => {
  it.each([
    ['all processes have succeeded', (f) => f.endDeployment(WORKER.app, 2, 'succeeded', null)],
    ['its successor is gone', (fabric) => fabric.forgetInstance('hello-1')],
  ])('keeps the accepted instance of a keyed app until %s', async (_, end) => {
    const { fabric, ports, start, review, announce } = await trialWorld();
    const slot = { app: 'hello', node: 'node-2', ordinal: 0 };
    await start('hello-1', slot);
    const endpoint = { app: 'hello', node: 'node-2', instance: 'hello-1', generation: 2 };
    await fabric.promote({ ...endpoint, url: 'http://127.0.0.1:9' }, 'hello-old');
    await untilSuccessorTakesOver(ports, slot, 'hello-old');

    await announce('hello');
    let isRelieved = false;
    void untilSuccessorTakesOver(ports, slot, 'hello-old').then(() => (isRelieved = true));
    await fabric.endDeployment('hello', 2, 'succeeded', null);
    await review();
    await review();
    expect(isRelieved).toBe(false);
    await end(fabric);
    await review(() => isRelieved);
  });
});

describe('the report of a trial', () => {
  it.each([
    ['stranded', 'stranded'],
    ['data_missing', undefined],
  ])('passes on the finding %s as %s', async (finding, expected) => {
    const { trials, start } = await trialWorld();
    const file = await start('hello-1');
    writeFileSync(`${file}.report`, JSON.stringify({ state: 'refused', message: 'No.', finding }));
    expect(await trials.report('hello-1')).toEqual({ refusal: 'No.', finding: expected });
  });

  it('is ignored if it is malformed, too long, a symlink or a pipe', async () => {
    const { trials, start } = await trialWorld();
    const file = await start('hello-1');
    const refusal = (message) => JSON.stringify({ state: 'refused', message });
    const reportAfter = (change) => {
      rmSync(`${file}.report`);
      change(`${file}.report`);
      return trials.report('hello-1');
    };
    for (const text of ['null', '{', refusal('x'.repeat(9_000))])
      expect(await reportAfter((path) => writeFileSync(path, text))).toEqual({ isChecking: false });
    writeFileSync(`${file}.other`, refusal('No.'));
    expect(await reportAfter((path) => symlinkSync(`${file}.other`, path))).toEqual({
      isChecking: false,
    });
    expect(await reportAfter((path) => execFileSync('mkfifo', [path]))).toEqual({
      isChecking: false,
    });
    expect(await reportAfter((path) => writeFileSync(path, refusal('No.')))).toEqual({
      refusal: 'No.',
    });
  });
});
