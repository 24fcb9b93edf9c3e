/** What `specs/simulation/commands` does not generate: gates, interrupted commands, and one version twice. */
import { expect, it } from 'vitest';
import { carrierOf } from '../../../../machines/workload/unfinished.ts';
import { inMemory, join, planRequest } from '../../../support/fabric-world.ts';

const [V1, V2] = [planRequest(), planRequest({ digest: 'b'.repeat(64), version: '2.0.0' })];
const GATE = { allowFrom: ['10.9.9.9'] };
const CANCELLED = { code: 'MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN', message: 'It was cancelled.' };
const FAILED = { code: 'MESH_ERR_FABRIC_RELEASE', message: 'It failed.' };

const open = (fabric, id, kind, more = {}) =>
  fabric.openRequest(['hello'], { id, kind, server: 'local', sinceMs: 0, ...more });

function claim(fabric, id, { digest, version, min, max, strategy, nutrients }, more = {}) {
  const wanted = { digest, version, min, max, strategy, nutrients, sinceMs: 0, ...more };
  return fabric.admit('hello', { id }, wanted);
}

async function deployed(request = V1) {
  const world = inMemory();
  await join(world, 'node-1');
  await world.fabric.publishPlan(request);
  await world.fabric.endDeployment('hello', 1, 'succeeded', null);
  return world;
}

it('a stop takes back the variables and the open gate of a deployment of the same package', async () => {
  await using world = await deployed({ ...V1, gate: GATE });
  const { fabric } = world;
  await open(fabric, 'apply', 'deployment');
  const configuration = { env: { A: '1' }, secrets: {} };
  await fabric.publishIf({ ...V1, gate: {}, configuration }, { id: 'apply' });
  await fabric.configure('hello', { env: { B: '2' }, secrets: {}, remove: [] });

  await fabric.stopApp('hello');
  expect(await fabric.gate('hello')).toEqual(GATE);
  expect((await fabric.configuration('hello')).env).toEqual({ B: '2' });
});

it('an app whose first release command fails keeps its gate for a restart', async () => {
  await using world = inMemory();
  const { fabric } = world;
  await open(fabric, 'run', 'deployment');
  await claim(fabric, 'run', V1, { gate: GATE });
  await fabric.closeRequest('hello', 'run', FAILED);

  expect(await fabric.history('hello')).toMatchObject([{ outcome: 'failed', reason: FAILED }]);
  expect(await fabric.gate('hello')).toEqual(GATE);
});

it("a project's step does not repeat the release command of the deployment that it cancelled", async () => {
  await using world = await deployed();
  const { fabric } = world;
  await open(fabric, 'first', 'deployment');
  await claim(fabric, 'first', V2);
  await open(fabric, 'second', 'project');
  await open(fabric, 'step', 'deployment', { stepOf: 'second' });
  expect(await claim(fabric, 'step', V2)).toBe('queued');

  await fabric.closeRequest('hello', 'first', CANCELLED);
  expect(await claim(fabric, 'step', V2)).toBe('stale');
  expect((await fabric.requests('hello')).at(-1)).toMatchObject({ released: V2.digest });
});

it('an interrupted command stops waiting, and the migration that it cancelled is in the history', async () => {
  await using world = await deployed();
  const { fabric } = world;
  await open(fabric, 'first', 'deployment');
  await claim(fabric, 'first', V2);
  await open(fabric, 'second', 'project');
  await open(fabric, 'step', 'deployment', { stepOf: 'second' });

  await fabric.closeRequest('hello', 'second');
  expect(await claim(fabric, 'step', V2)).toBe('cancelled');
  await fabric.closeRequest('hello', 'step');
  await fabric.closeRequest('hello', 'first', CANCELLED);
  expect((await fabric.history('hello'))[0]).toMatchObject({
    version: '2.0.0',
    outcome: 'superseded',
  });
  expect(await fabric.plan('hello')).toMatchObject({ digest: V1.digest, intent: 'run' });
});

it.each([
  [{ A: '2' }, 3],
  [{ A: '2', B: '2' }, 2],
])(
  'after a change to %o, generation %i decides the outcome of A and B',
  async (env, generation) => {
    await using world = await deployed();
    const { fabric } = world;
    for (const values of [{ A: '1', B: '1' }, env])
      await fabric.configure('hello', { env: values, secrets: {}, remove: [] });
    expect(carrierOf(await fabric.history('hello'), 2)).toMatchObject({ generation });
  },
);
