/** Random changes to an app and its processes have the same results on etcd as on a single server. */
import { randomUUID } from 'node:crypto';
import { expect, it } from 'vitest';
import { ONLY_SERVER } from '../../machines/workload/plan.ts';
import { DIGEST_A, DIGEST_B } from '../../runtime/built-in-machines/models/workload-samples.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import { EtcdControlPlane } from '../../runtime/workload/fabric/control-plane.etcd.ts';
import { startEtcd } from '../support/etcd.ts';
import { inMemory, join, planRequest } from '../support/fabric-world.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { RUN_SEED } from '../support/run-seed.ts';
import { seededRandom } from '../support/supervised.ts';
import { eventually } from '../support/until.ts';

const STEPS = repetitions(300, 2_000);
const PROCESSES = ['hello-mails', 'hello-clock'];
const APPS = ['hello', ...PROCESSES, 'other'];
const REASON = { code: 'MESH_ERR_INSTANCE_EXITED', message: 'It exited.' };

/** Returns a function that makes the same change to any control plane. */
function randomChange({ fraction }) {
  const pick = (items) => items[Math.floor(fraction() * items.length)];
  const app = pick(APPS);
  const request = planRequest({
    digest: pick([DIGEST_A, DIGEST_B]),
    max: pick([1, 2]),
    restart: pick([true, false]),
    hosts: [{ host: pick(['a.example.com', 'b.example.com']), path: '/' }],
    takesHosts: pick([true, false]),
  });
  const names = PROCESSES.slice(pick([0, 0, 1]));
  const processes = names.map((name) => ({ app: name, min: 1, max: 1, strategy: 'stop_first' }));
  const settings = { env: { MODE: pick(['a', 'b']) }, secrets: {}, remove: [] };
  const keepsSettings = pick([true, false]);

  const end = (apps, outcome, reason) => async (fabric) => {
    for (const name of apps)
      await fabric.endDeployment(name, (await fabric.plan(name))?.generation ?? 1, outcome, reason);
  };
  const rareChange = pick([
    (fabric) => fabric.removeApp(app, keepsSettings),
    (fabric) => fabric.removeAgent('node-2'),
    (fabric) => join({ fabric }, 'node-2'),
  ]);
  return pick([
    (fabric) => fabric.publishPlan({ ...request, processes }),
    (fabric) => fabric.publishPlan({ ...request, app: 'other' }),
    (fabric) => fabric.configure(app, settings),
    (fabric) => fabric.stopApp(app),
    end(APPS, 'succeeded', null),
    end([app], 'succeeded', null),
    end(names, 'succeeded', null),
    end([app], 'reverted', REASON),
    rareChange,
  ]);
}

const stateOf = ({ fabric }) =>
  Promise.all(
    APPS.map(async (app) => ({
      plan: await fabric.plan(app),
      history: await fabric.history(app),
      settings: await fabric.configuration(app),
      slots: await fabric.assignments(app),
    })),
  );

it(`replicates what a single server would store (seed ${RUN_SEED})`, needs('etcd'), async () => {
  await using cluster = await startEtcd(1);
  const shared = { prefix: `/mesh/${randomUUID()}`, info: '{}', onContact: () => {} };
  const onEtcd = (server, agents) => {
    const etcd = new EtcdClient({ urls: cluster.urls });
    const controlPlane = new EtcdControlPlane({ ...shared, etcd, server, agents });
    return inMemory({ server, controlPlane });
  };
  await using single = inMemory();
  await using writer = onEtcd(ONLY_SERVER, ['node-1', 'node-2']);
  await using follower = onEtcd('beta', []);
  for (const world of [single, writer]) await join(world, 'node-1');

  const random = seededRandom(RUN_SEED);
  const outcomes = new Set();
  for (let step = 0; step < STEPS; step++) {
    const change = randomChange(random);
    const resultOn = ({ fabric }) => change(fabric).catch(({ message }) => message);
    expect(await resultOn(writer), `step ${step}`).toEqual(await resultOn(single));

    const expected = await stateOf(single);
    expect(await stateOf(writer), `step ${step}`).toEqual(expected);
    for (const { outcome } of expected[1].history) outcomes.add(outcome);
  }

  await eventually(async () => expect(await stateOf(follower)).toEqual(await stateOf(single)));
  expect([...outcomes]).toEqual(expect.arrayContaining(['succeeded', 'superseded', 'stopped']));
});
