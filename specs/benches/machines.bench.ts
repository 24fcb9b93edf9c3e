/**
 * How fast machines agree: a hundred simulated agents, each with a replica of its own and all in this process, on
 * three members of etcd. Instances are imagined, so that only the control plane is measured.
 */
import { randomUUID } from 'node:crypto';
import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import type { SlotState } from '../../machines/workload/plan.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { createFabric } from '../../runtime/workload/fabric/fabric.sqlite.ts';
import { startEtcd, type EtcdCluster } from '../support/etcd.ts';
import { openEtcdFabric } from '../support/etcd-fabric.ts';
import { planRequest } from '../support/fabric-world.ts';
import { programOnPath, secondsOf, type Bench, type BenchRow } from './harness.ts';

/** The targets are for 100; fewer show on a busy machine whether all is well. */
const SERVERS = Number(process.env['MESH_MACHINES'] ?? 100);
const APPS = 20;
const PLANS = 400;
/** Machines that publish plans at the same time. */
const PUBLISHERS = 4;

/** Reports at once what it is told to bring about. */
function imagineInstances(fabric: Fabric, node: string): void {
  const states = { hold: 'pending', launch: 'candidate_ready', serve: 'serving' } as const;
  const reported = new Set<string>();
  fabric.watchAssignments(node, (all) => {
    for (const { app, ordinal, generation, permission } of all) {
      const step = `${app} ${ordinal} ${generation} ${permission}`;
      if (reported.has(step)) continue;
      reported.add(step);
      const report = { app, node, ordinal, generation, state: states[permission] };
      void fabric.reportSlot({ ...report, reason: null, restarts: 0, updatedAtMs: 0 });
    }
  });
}

/** Resolves when all instances of that generation are in that state. */
function allAre(fabric: Fabric, generation: number, state: SlotState): Promise<void> {
  return new Promise((resolve) => {
    const stop = fabric.watchApp('hello', (view) => {
      const found = view?.reports.filter((one) => one.generation === generation);
      if (found?.filter((one) => one.state === state).length !== SERVERS) return;
      resolve();
      setImmediate(() => stop());
    });
  });
}

async function deploy(
  fabric: Fabric,
): Promise<{ readonly readyS: number; readonly servingS: number }> {
  const startedMs = performance.now();
  const digest = randomUUID().replaceAll('-', '').repeat(2) as Digest;
  const request = planRequest({ digest, min: SERVERS, max: SERVERS });
  const { generation } = await fabric.publishPlan(request);
  await allAre(fabric, generation, 'candidate_ready');
  const readyS = (performance.now() - startedMs) / 1_000;
  await fabric.permit('hello', generation, await fabric.assignments('hello'), 'serve');
  await allAre(fabric, generation, 'serving');
  await fabric.endDeployment('hello', generation, 'succeeded', null);
  return { readyS, servingS: (performance.now() - startedMs) / 1_000 };
}

/** Resolves when so many instances of an app serve, none of them on a machine that is lost. */
function serving(fabric: Fabric, app: string, count: number, lost = ''): Promise<void> {
  return new Promise((resolve) => {
    const stop = fabric.watchApp(app, (view) => {
      const places = (view?.assignments ?? []).filter(({ node }) => node !== lost);
      const isServing = places.every(({ node, ordinal }) =>
        view?.reports.some(
          (one) => one.node === node && one.ordinal === ordinal && one.state === 'serving',
        ),
      );
      if (places.length < count || !isServing) return;
      resolve();
      setImmediate(() => stop());
    });
  });
}

const LATE = 'machine-late';
const nameOf = (at: number): string => `machine-${at}`;

/** From its first contact to its first instance, of an app that runs on every machine. */
async function secondsToJoin(cluster: EtcdCluster, prefix: string, fabrics: Fabric[]) {
  const [first] = fabrics as [Fabric];
  const { generation } = await first.publishPlan(planRequest({ app: 'each', max: SERVERS + 1 }));
  await first.endDeployment('each', generation, 'succeeded', null);
  await serving(first, 'each', SERVERS);
  return secondsOf(async () => {
    const fabric = await openEtcdFabric(cluster, prefix, LATE, { cpuMilli: 0, memoryMb: 0 });
    fabrics.push(fabric);
    imagineInstances(fabric, LATE);
    await serving(first, 'each', SERVERS + 1);
  });
}

/** From the last word of that machine until others serve in its place. */
async function secondsToReplace(fabrics: Fabric[]): Promise<number> {
  const [first] = fabrics as [Fabric];
  const count = SERVERS + 1;
  const { generation } = await first.publishPlan(
    planRequest({ app: 'all', min: count, max: count }),
  );
  await first.endDeployment('all', generation, 'succeeded', null);
  await serving(first, 'all', count);
  const timer = setInterval(() => {
    for (const [at, fabric] of fabrics.entries()) {
      void fabric.renew(nameOf(at));
      void fabric.sweep();
    }
  }, 1_000);
  const seconds = await secondsOf(async () => {
    await fabrics.pop()?.close();
    await serving(first, 'all', count, LATE);
  });
  clearInterval(timer);
  return seconds;
}

/** A machine comes, and dies. */
function rowsOfOne(cluster: EtcdCluster, prefix: string, fabrics: Fabric[]): readonly BenchRow[] {
  let replaced = Number.NaN;
  return [
    {
      metric: 'a machine that joins, until it serves',
      unit: 's',
      better: 'less',
      isLong: true,
      ours: async () => {
        const joined = await secondsToJoin(cluster, prefix, fabrics);
        replaced = await secondsToReplace(fabrics);
        return joined;
      },
      peers: {},
    },
    {
      metric: 'a machine that dies, until others serve in its place',
      unit: 's',
      better: 'less',
      isLong: true,
      ours: () => replaced,
      peers: {},
    },
  ];
}

/** Each of these fabrics publishes for apps of its own, all at once. */
async function plansPerSecond(fabrics: readonly Fabric[]): Promise<number> {
  const publish = async (fabric: Fabric, at: number): Promise<void> => {
    for (let count = at; count < PLANS; count += fabrics.length)
      await fabric.publishPlan(planRequest({ app: `app-${count % APPS}` }));
  };
  return PLANS / (await secondsOf(() => Promise.all(fabrics.map(publish))));
}

/** As plans are made from a few machines: each replica of more would take its time from this process. */
async function plansPerSecondOf(cluster: EtcdCluster): Promise<number> {
  const prefix = `/mesh/${randomUUID()}`;
  const fabrics: Fabric[] = [];
  for (let at = 0; at < PUBLISHERS; at++) {
    const name = `publisher-${at}`;
    const nodes = Array.from({ length: SERVERS / PUBLISHERS }, (_, node) => `${name}-${node}`);
    const capacity = { cpuMilli: 0, memoryMb: 0 };
    fabrics.push(await openEtcdFabric(cluster, prefix, name, capacity, nodes));
  }
  const figure = await plansPerSecond(fabrics);
  await Promise.all(fabrics.map((fabric) => fabric.close()));
  return figure;
}

/** From the death of a member to the next plan that is accepted; the longest of three, one of which leads. */
async function pauseOf(cluster: EtcdCluster, fabric: Fabric): Promise<number> {
  let longest = 0;
  for (const member of cluster.urls.keys()) {
    await cluster.kill(member);
    const seconds = await secondsOf(() => fabric.publishPlan(planRequest({ app: 'app-1' })));
    longest = Math.max(longest, seconds);
    cluster.start(member);
    await new Promise((resolve) => void setTimeout(resolve, 3_000));
  }
  return longest;
}

export const bench: Bench = async () => {
  if (programOnPath('etcd') === undefined)
    throw new Error('This bench needs etcd (Debian: apt-get install etcd-server).');
  const cluster = await startEtcd(3);
  const prefix = `/mesh/${randomUUID()}`;
  const fabrics: Fabric[] = [];
  for (let at = 0; at < SERVERS; at++) {
    const name = nameOf(at);
    const fabric = await openEtcdFabric(cluster, prefix, name, { cpuMilli: 0, memoryMb: 0 });
    imagineInstances(fabric, name);
    fabrics.push(fabric);
  }
  const alone = createFabric({ path: ':memory:', clock: systemClock });
  await alone.registerAgent({ node: 'node-1', cpuMilli: 0, memoryMb: 0 });
  const [first = alone] = fabrics;
  let deployed = { readyS: Number.NaN, servingS: Number.NaN };
  return {
    rows: [
      {
        metric: `a plan, until ${SERVERS} machines have a candidate that is ready`,
        unit: 's',
        better: 'less',
        isLong: true,
        ours: async () => {
          await deploy(first);
          deployed = await deploy(first);
          return deployed.readyS;
        },
        peers: {},
      },
      {
        metric: `a plan, until ${SERVERS} machines serve it`,
        unit: 's',
        better: 'less',
        isLong: true,
        ours: () => deployed.servingS,
        peers: {},
      },
      ...rowsOfOne(cluster, prefix, fabrics),
      {
        metric: `plans for ${APPS} apps on ${SERVERS} nodes, from ${PUBLISHERS} machines`,
        unit: 'plans/s',
        better: 'more',
        isLong: true,
        ours: () => plansPerSecondOf(cluster),
        peers: { 'one machine, without etcd': () => plansPerSecond([alone]) },
      },
      {
        metric: 'longest pause of plans when a member of etcd is killed',
        unit: 's',
        better: 'less',
        isLong: true,
        ours: () => pauseOf(cluster, first),
        peers: {},
      },
    ],
    dispose: async () => {
      await Promise.all([...fabrics, alone].map((fabric) => fabric.close()));
      await cluster[Symbol.asyncDispose]();
    },
  };
};
