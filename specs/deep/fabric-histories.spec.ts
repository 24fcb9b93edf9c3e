/**
 * Random histories on three machines, while members of etcd are killed and stand still. Whatever happened, there is
 * one order of plans, within budgets and capacities, and nothing that was acknowledged is missing.
 */
import { randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import type { Random } from '../../machines/kernel/random.ts';
import { startEtcd, type EtcdCluster } from '../support/etcd.ts';
import { openEtcdFabric } from '../support/etcd-fabric.ts';
import { planRequest } from '../support/fabric-world.ts';
import { needs } from '../support/needs.ts';
import { RUN_SEED } from '../support/run-seed.ts';
import { seededRandom } from '../support/supervised.ts';
import { eventually } from '../support/until.ts';

const SERVERS = ['alpha', 'beta', 'gamma'];
const APPS = ['a', 'b', 'c'];
const STEPS = 60;
/** An even number of times in all, so that every member is back at the end. */
const STEPS_UNDISTURBED = 9;
const CAPACITY = { cpuMilli: 1_000, memoryMb: 0 };
const EACH = { cpuMilli: 150, memoryMb: 0 };
/** What an honest store may answer: too much, or nobody knows. */
const REFUSALS = /MESH_ERR_FABRIC_(BUDGET_EXCEEDED|CAPACITY_EXCEEDED|UNAVAILABLE|UNKNOWN_APP)/;

interface Acknowledged {
  readonly app: string;
  readonly generation: number;
  readonly version: string;
}

const pick = <Item>(items: readonly Item[], { fraction }: Random): Item =>
  items[Math.floor(fraction() * items.length)] as Item;

async function step(fabric: Fabric, random: Random, done: Acknowledged[]): Promise<void> {
  const app = pick(APPS, random);
  const version = randomUUID();
  const min = 1 + Math.floor(random.fraction() * 8);
  const acts = [
    async () => {
      const request = planRequest({ app, version, min, max: min + 2, nutrients: EACH });
      const { generation } = await fabric.publishPlan(request);
      done.push({ app, generation, version });
    },
    () => fabric.setBudget({ app, maxInstances: 2 + (min % 5), cpuMilli: 0, memoryMb: 0 }),
    () => fabric.stopApp(app),
    () => fabric.drainServer(pick(SERVERS, random), random.fraction() < 0.3),
  ];
  const act = random.fraction() < 0.6 ? acts[0] : pick(acts, random);
  try {
    await act?.();
  } catch (error) {
    expect(codeOf(error)).toMatch(REFUSALS);
  }
}

/** Kills or stops one member, or brings the last one back. */
function disturbanceOf(cluster: EtcdCluster, random: Random): () => Promise<void> {
  let heal: (() => void) | undefined;
  return async () => {
    const last = heal;
    heal = undefined;
    if (last !== undefined) return last();
    const member = Math.floor(random.fraction() * SERVERS.length);
    if (random.fraction() < 0.5) {
      heal = () => cluster.start(member);
      await cluster.kill(member);
    } else {
      heal = () => cluster.signal(member, 'SIGCONT');
      cluster.signal(member, 'SIGSTOP');
    }
  };
}

describe('servers that share a control plane', needs('etcd'), () => {
  it('keep one consistent history within all limits under random operations and failures', async () => {
    const random = seededRandom(RUN_SEED);
    const note = `seed ${RUN_SEED}`;
    await using cluster = await startEtcd(SERVERS.length);
    const prefix = `/mesh/${randomUUID()}`;
    const fabrics = await Promise.all(
      SERVERS.map((name) => openEtcdFabric(cluster, prefix, name, CAPACITY)),
    );
    const done: Acknowledged[] = [];
    const disturb = disturbanceOf(cluster, random);
    let steps = 0;
    await Promise.all(
      fabrics.map(async (fabric) => {
        for (let count = 0; count < STEPS; count++) {
          await step(fabric, random, done);
          if (++steps % STEPS_UNDISTURBED === 0) await disturb();
        }
      }),
    );
    const stateOf = async (fabric: Fabric) =>
      Promise.all(
        APPS.map(async (app) => ({
          plan: await fabric.plan(app),
          budget: await fabric.budget(app),
          slots: await fabric.assignments(app),
          history: await fabric.history(app),
        })),
      );
    const [first] = fabrics;
    if (first === undefined) return;
    // With the next decision everybody has the same. During a deployment an app may have more instances than it wants.
    await eventually(async () => {
      for (const server of SERVERS) await first.drainServer(server, false);
      for (const app of APPS)
        for (const { generation, outcome } of await first.history(app))
          if (outcome === 'pending') await first.endDeployment(app, generation, 'succeeded', null);
      const [one, ...others] = await Promise.all(fabrics.map(stateOf));
      for (const other of others) expect(other, note).toEqual(one);
    });
    const state = await stateOf(first);
    expect(done.length, note).toBeGreaterThan(10);
    for (const [at, { plan, budget, slots, history }] of state.entries()) {
      const generations = history.map(({ generation }) => generation);
      expect(new Set(generations).size, note).toBe(generations.length);
      // A stop has the version that was stopped.
      const published = history.filter(({ changes }) => changes?.[0]?.kind !== 'stop');
      const versions = new Set(published.map(({ version }) => version));
      expect(versions.size, note).toBe(published.length);
      expect(slots.length, note).toBeLessThanOrEqual(plan?.max ?? 0);
      expect(slots.length, note).toBeLessThanOrEqual(budget?.maxInstances || Infinity);
      for (const { app, generation, version } of done)
        if (app === APPS[at])
          expect(history.find((one) => one.generation === generation)?.version, note).toBe(version);
    }
    for (const server of SERVERS) {
      const here = state.flatMap(({ slots }) => slots).filter(({ node }) => node === server);
      expect(here.length * EACH.cpuMilli, note).toBeLessThanOrEqual(CAPACITY.cpuMilli);
    }
    for (const fabric of fabrics) await fabric.close();
  });
});
