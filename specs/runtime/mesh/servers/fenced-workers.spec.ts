import { readFileSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { fenceWorkers } from '../../../../runtime/mesh/servers/fenced-workers.ts';
import { LeaseStatus } from '../../../../runtime/system/etcd/lease-status.ts';
import { inMemory, planRequest } from '../../../support/fabric-world.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

const APPS = {
  web: [{}, {}],
  worker: [{ type: 'worker' }, {}],
  bold: [{ type: 'worker', withoutMajority: 'run' }, {}],
  single: [{ type: 'worker' }, { strategy: 'stop_first' }],
  keeper: [{ type: 'worker' }, { dataOn: 'local' }],
};

it('fenceWorkers stops the workers of a server without a quorum if other servers would start them', async () => {
  await using world = inMemory();
  const { fabric } = world;
  await fabric.registerAgent({ node: 'a', cpuMilli: 0, memoryMb: 0 });
  const manifests = new Map();
  for (const [app, [manifest, plan]] of Object.entries(APPS)) {
    const digest = String(manifests.size).repeat(64);
    manifests.set(digest, manifest);
    await fabric.publishPlan(planRequest({ app, digest, min: 1, max: 1, ...plan }));
  }
  const lease = new LeaseStatus();
  const repo = { manifest: async (digest: string) => manifests.get(digest) };
  const fence = fenceWorkers({ fabric, warn: () => undefined }, repo, lease, '/absent');
  const fenced = fence.ports.fabric;
  let apps = [];
  const unwatch = fenced.watchAssignments('a', (all) => (apps = all.map(({ app }) => app)));
  const others = ['bold', 'keeper', 'single', 'web'];
  await until(() => apps.length > 0);
  expect(apps.toSorted()).toEqual(others);
  lease.renew(performance.now() + 1);
  expect(apps).toContain('worker');
  await until(() => !apps.includes('worker'));
  expect(apps.toSorted()).toEqual(others);
  unwatch();
  fence.close(true);
});

it(
  'fenceWorkers watches and fences a worker while its next package is downloading',
  { tags: ['slow'] },
  async () => {
    await using world = inMemory();
    using folder = scratch();
    const { fabric } = world;
    await fabric.registerAgent({ node: 'a', cpuMilli: 0, memoryMb: 0 });
    const { app } = await fabric.publishPlan(planRequest({ min: 1, max: 1 }));
    const instances = async () => [
      { app, node: 'a', digest: 'old', restart: 0, process: { pid: 4711 } },
      { app, node: 'a', digest: 'new', restart: 0, process: null },
    ];
    const manifest = async (digest) =>
      digest === 'old' ? { type: 'worker' } : new Promise(() => {});
    // A regular file records what the watchdog would receive.
    const pipe = folder.file('watchdog');
    writeFileSync(pipe, '');
    const lease = new LeaseStatus();
    lease.renew(performance.now() + 600_000);
    const ports = { fabric: { ...fabric, instances }, warn: () => undefined };
    const fence = fenceWorkers(ports, { manifest }, lease, pipe);
    let assigned;
    const unwatch = fence.ports.fabric.watchAssignments('a', (all) => (assigned = all));
    await until(() => readFileSync(pipe, 'utf8').includes(' 4711\n'));
    expect(assigned).toHaveLength(1);
    lease.renew(performance.now() + 1);
    await until(() => assigned.length === 0);
    unwatch();
    fence.close(true);
  },
);
