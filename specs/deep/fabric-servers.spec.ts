/** Several machines with one control plane on etcd: what they agree on, and what each goes on with alone. */
import { randomBytes, randomUUID } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import { EtcdControlPlane } from '../../runtime/workload/fabric/control-plane.etcd.ts';
import { createFabric } from '../../runtime/workload/fabric/fabric.sqlite.ts';
import { startEtcd, type EtcdCluster } from '../support/etcd.ts';
import { endpointOf, planRequest, slotReport } from '../support/fabric-world.ts';
import { needs } from '../support/needs.ts';
import { errorWith } from '../support/thrown-code.ts';
import { eventually } from '../support/until.ts';
import { instanceRecord } from '../../runtime/built-in-machines/models/workload-samples.ts';

interface Server extends AsyncDisposable {
  readonly name: string;
  readonly fabric: Fabric;
  readonly agreement: EtcdControlPlane;
  readonly contacts: string[];
  /** Keys that somebody else has changed. */
  readonly foreign: string[];
}

async function serverOf(
  { urls }: EtcdCluster,
  prefix: string,
  name: string,
  { path = ':memory:', key }: { readonly path?: string; readonly key?: Uint8Array } = {},
): Promise<Server> {
  const contacts: string[] = [];
  const foreign: string[] = [];
  const agreement = new EtcdControlPlane({
    etcd: new EtcdClient({ urls, ...(key && { key }) }),
    prefix,
    server: name,
    agents: [name],
    info: '{}',
    onContact: (error) => void contacts.push(error === undefined ? 'back' : 'lost'),
    onForeign: (name) => void foreign.push(name),
  });
  const fabric = createFabric({ path, clock: systemClock, server: name, controlPlane: agreement });
  await agreement.contact;
  await fabric.registerAgent({ node: name, cpuMilli: 0, memoryMb: 0 });
  return {
    name,
    fabric,
    agreement,
    contacts,
    foreign,
    [Symbol.asyncDispose]: () => fabric.close(),
  };
}

async function serve({ name, fabric }: Server, instance: string): Promise<void> {
  const record = instanceRecord({ instance, node: name, role: 'active' });
  await fabric.recordInstance(record);
  await fabric.promote(endpointOf(record), null);
}

const served = async ({ fabric }: Server): Promise<string[]> =>
  (await fabric.endpoints('hello')).map(({ instance }) => instance);

const names = ['alpha', 'beta', 'gamma'];
const prefixOf = (): string => `/mesh/${randomUUID()}`;

describe('servers that share a control plane', needs('etcd'), () => {
  it("still resolve an agent's server after closing, because connections are still forwarded", async () => {
    await using cluster = await startEtcd(1);
    const prefix = prefixOf();
    await using alpha = await serverOf(cluster, prefix, 'alpha');
    await using beta = await serverOf(cluster, prefix, 'beta');
    await beta.fabric.registerAgent({ node: 'beta-2', cpuMilli: 0, memoryMb: 0 });
    await eventually(() => expect(alpha.agreement.serverOf('beta-2')).toBe('beta'));
    await alpha.fabric.close();
    expect(alpha.agreement.serverOf('beta-2')).toBe('beta');
  });

  it("see the same plans and each other's endpoints", async () => {
    await using cluster = await startEtcd(1);
    const prefix = prefixOf();
    await using alpha = await serverOf(cluster, prefix, 'alpha');
    await using beta = await serverOf(cluster, prefix, 'beta');
    await alpha.fabric.publishPlan(planRequest({ min: 2 }));
    await eventually(async () => {
      expect(await beta.fabric.plan('hello')).toEqual(await alpha.fabric.plan('hello'));
      expect((await beta.fabric.assignments('hello')).map(({ node }) => node)).toEqual([
        'alpha',
        'beta',
      ]);
    });
    await serve(alpha, 'hello-a');
    await serve(beta, 'hello-b');
    for (const server of [alpha, beta])
      await eventually(async () => expect(await served(server)).toEqual(['hello-a', 'hello-b']));
    expect(await beta.fabric.instances()).toMatchObject([{ instance: 'hello-b' }]);
    await alpha.fabric.forgetInstance('hello-a');
    await eventually(async () => expect(await served(beta)).toEqual(['hello-b']));
  });

  it('give each plan a unique generation, even while an etcd member dies', async () => {
    await using cluster = await startEtcd(3);
    const prefix = prefixOf();
    const servers = await Promise.all(names.map((name) => serverOf(cluster, prefix, name)));
    await servers[0]?.fabric.setBudget({
      app: 'hello',
      maxInstances: 3,
      cpuMilli: 0,
      memoryMb: 0,
    });
    const acknowledged: { generation: number; version: string }[] = [];
    const publishAll = servers.map(async ({ name, fabric }) => {
      for (let round = 0; round < 20; round++) {
        const version = `${name}-${round}`;
        const min = 1 + (round % 4);
        await fabric.publishPlan(planRequest({ version, min, max: Math.max(3, min) })).then(
          ({ generation }) => acknowledged.push({ generation, version }),
          // Whether it was done is not known where an election took too long.
          ({ code }: { code?: string }) =>
            expect(code).toMatch(min > 3 ? /BUDGET_EXCEEDED|UNAVAILABLE/ : /UNAVAILABLE/),
        );
        if (name === 'alpha' && round === 5) await cluster.kill(0);
        if (name === 'alpha' && round === 12) cluster.start(0);
      }
    });
    await Promise.all(publishAll);
    expect(acknowledged.length).toBeGreaterThan(20);
    await eventually(async () => {
      const [first, ...others] = await Promise.all(
        servers.map(({ fabric }) => fabric.history('hello')),
      );
      for (const other of others) expect(other).toEqual(first);
    });
    const history = (await servers[1]?.fabric.history('hello')) ?? [];
    const generations = history.map(({ generation }) => generation);
    // None is missing, none is there twice, and all that were acknowledged are among them.
    expect(generations).toEqual(generations.map((_, index) => generations.length - index));
    const versions = history.map(({ version }) => version);
    expect(new Set(versions).size).toBe(versions.length);
    for (const { generation, version } of acknowledged)
      expect(history.find((one) => one.generation === generation)?.version).toBe(version);
    for (const { fabric } of servers) {
      await eventually(async () =>
        expect((await fabric.plan('hello'))?.generation).toBe(Math.max(...generations)),
      );
      expect((await fabric.assignments('hello')).length).toBeLessThanOrEqual(3);
      await fabric.close();
    }
  });

  it('keep running without etcd, and publish their changes afterwards', async () => {
    await using cluster = await startEtcd(1);
    const prefix = prefixOf();
    await using alpha = await serverOf(cluster, prefix, 'alpha');
    await using beta = await serverOf(cluster, prefix, 'beta');
    await alpha.fabric.publishPlan(planRequest({ min: 2 }));
    await serve(alpha, 'hello-a');
    await eventually(async () => expect(await served(beta)).toEqual(['hello-a']));
    await cluster.kill(0);
    // An instance dies, and another one takes its place.
    await alpha.fabric.forgetInstance('hello-a');
    await serve(alpha, 'hello-a2');
    expect(await served(alpha)).toEqual(['hello-a2']);
    await expect(alpha.fabric.stopApp('hello')).rejects.toMatchObject({
      code: 'MESH_ERR_FABRIC_UNAVAILABLE',
    });
    expect(await served(beta)).toEqual(['hello-a']);
    cluster.start(0);
    await eventually(async () => expect(await served(beta)).toEqual(['hello-a2']));
    expect((await beta.fabric.assignments('hello')).map(({ node }) => node)).toEqual([
      'alpha',
      'beta',
    ]);
    await eventually(() => expect(alpha.contacts.slice(-2)).toEqual(['lost', 'back']));
  });

  it('replace the instances of a lost server, except singletons', async () => {
    await using cluster = await startEtcd(1);
    const prefix = prefixOf();
    await using alpha = await serverOf(cluster, prefix, 'alpha');
    await using beta = await serverOf(cluster, prefix, 'beta');
    const gamma = await serverOf(cluster, prefix, 'gamma');
    await alpha.fabric.publishPlan(planRequest({ min: 3 }));
    const once = planRequest({ app: 'once', min: 3, strategy: 'stop_first' });
    await alpha.fabric.publishPlan(once);
    await serve(gamma, 'hello-c');
    await eventually(async () => expect(await served(alpha)).toEqual(['hello-c']));
    await gamma.fabric.close();
    const lost: string[] = [];
    await eventually(async () => {
      for (const { name, fabric } of [alpha, beta]) {
        await fabric.renew(name);
        lost.push(...(await fabric.sweep()));
      }
      expect(lost).toEqual(['gamma']);
    });
    await eventually(async () => expect(await served(alpha)).toEqual([]));
    const places = async (): Promise<string[]> =>
      (await beta.fabric.assignments('hello')).map(({ node }) => node);
    await eventually(async () => {
      expect(await places()).toHaveLength(3);
      expect(await places()).not.toContain('gamma');
    });
    // It may still run there: nobody knows before somebody says so.
    const singletons = async (): Promise<string[]> =>
      (await beta.fabric.assignments('once')).map(({ node }) => node);
    expect(await singletons()).toEqual(['alpha', 'beta', 'gamma']);
    await beta.fabric.removeServer('gamma');
    expect(await singletons()).toHaveLength(3);
    expect(await singletons()).not.toContain('gamma');
  });

  it('move instances off a drained server, starting replacements first except for singletons', async () => {
    await using cluster = await startEtcd(1);
    const prefix = prefixOf();
    await using alpha = await serverOf(cluster, prefix, 'alpha');
    await alpha.fabric.publishPlan(planRequest());
    const once = planRequest({ app: 'once', max: 1, strategy: 'stop_first' });
    await alpha.fabric.publishPlan(once);
    await alpha.fabric.publishPlan(planRequest({ app: 'shop', dataOn: 'alpha' }));
    for (const app of ['hello', 'once', 'shop'])
      await alpha.fabric.reportSlot(slotReport({ app, node: 'alpha' }));
    await using beta = await serverOf(cluster, prefix, 'beta');
    const nodesOf = async (app: string): Promise<string[]> => {
      for (const { name, fabric } of [alpha, beta]) {
        await fabric.renew(name);
        await fabric.sweep();
      }
      return (await beta.fabric.assignments(app)).map(({ node }) => node);
    };
    await eventually(async () => expect(await beta.fabric.slotReports('once')).toHaveLength(1));
    await beta.fabric.drainServer('alpha', true);
    expect(await nodesOf('hello')).toEqual(['alpha', 'beta']);
    expect(await nodesOf('once')).toEqual([]);
    await beta.fabric.reportSlot(slotReport({ node: 'beta' }));
    await eventually(async () => expect(await nodesOf('hello')).toEqual(['beta']));
    expect(await nodesOf('once')).toEqual([]);
    await alpha.fabric.reportSlot(slotReport({ app: 'once', node: 'alpha', state: 'stopped' }));
    await eventually(async () => expect(await nodesOf('once')).toEqual(['beta']));
    // Its data is there.
    expect(await nodesOf('shop')).toEqual(['alpha']);
    const [home] = await beta.fabric.dataHomes();
    expect(home).toEqual({ app: 'shop', machine: 'alpha', next: null });
    if (home === undefined) return;
    const moving = { ...home, next: 'beta' };
    await beta.fabric.putDataHome(home, moving);
    expect(await nodesOf('shop')).toEqual([]);
    await expect(
      beta.fabric.publishPlan(planRequest({ app: 'shop', dataOn: 'beta' })),
    ).rejects.toThrow(errorWith('MESH_ERR_FABRIC_CAPACITY_EXCEEDED', /alpha.*beta/));
    await beta.fabric.putDataHome(moving, { ...home, machine: 'beta' });
    expect(await nodesOf('shop')).toEqual(['beta']);
    // Somebody else was first.
    await beta.fabric.putDataHome(moving, home);
    expect(await nodesOf('shop')).toEqual(['beta']);
  });

  it('preserve fields that a newer version added to a row, and ignore unknown tables', async () => {
    await using cluster = await startEtcd(1);
    const prefix = prefixOf();
    await using alpha = await serverOf(cluster, prefix, 'alpha');
    await alpha.fabric.publishPlan(planRequest());
    const etcd = new EtcdClient(cluster);
    const key = `${prefix}/wanted/plans/hello`;
    const planIn = async (): Promise<Record<string, unknown>> => {
      const [record] = (await etcd.read(key)).records;
      return JSON.parse(record?.value ?? '') as Record<string, unknown>;
    };
    const value = JSON.stringify({ ...(await planIn()), flavour: 'mint' });
    const fence = { key: `${prefix}/wanted/fence`, value: 'newer' };
    const write = [{ key, value }, { key: `${prefix}/wanted/flavours/mint`, value: '{}' }, fence];
    await etcd.transact({ unchanged: {}, write });
    await alpha.fabric.stopApp('hello');
    expect(await planIn()).toMatchObject({ intent: 'stop', flavour: 'mint' });
    expect((await etcd.read(`${prefix}/wanted/flavours/`)).records).toHaveLength(1);
  });

  it('keep their own decisions when an outsider tampers with etcd', async () => {
    await using cluster = await startEtcd(1);
    const prefix = prefixOf();
    const key = randomBytes(32);
    await using alpha = await serverOf(cluster, prefix, 'alpha', { key });
    await using beta = await serverOf(cluster, prefix, 'beta', { key });
    await alpha.fabric.publishPlan(planRequest({ min: 2 }));
    await serve(alpha, 'hello-a');
    const thief = new EtcdClient(cluster);
    const write = (name: string, value: string | null) =>
      thief.transact({ unchanged: {}, write: [{ key: `${prefix}/${name}`, value }] });
    const read = async (name: string): Promise<string> =>
      (await thief.read(`${prefix}/${name}`)).records[0]?.value ?? '';
    const plan = await read('wanted/plans/hello');
    const isUntouched = async (): Promise<void> => {
      // Also on a machine that knows only what is in etcd.
      await using gamma = await serverOf(cluster, prefix, 'gamma', { key });
      for (const server of [alpha, beta, gamma]) {
        expect(await server.fabric.apps()).toEqual(['hello']);
        expect(await server.fabric.plan('hello')).toMatchObject({ version: '1.0.0', min: 2 });
        expect(await served(server)).toEqual(['hello-a']);
      }
      await gamma.fabric.removeAgent('gamma');
    };
    for (const [name, value] of [
      ['wanted/plans/hello', plan.replace('1.0.0', '6.6.6')],
      // A true value at another key.
      ['wanted/plans/shop', plan],
      ['wanted/slots/hello', null],
      ['wanted/fence', 'mallory'],
      ['wanted/fence', null],
      ['here/alpha', null],
      ['reported/alpha/endpoints/hello-a', null],
    ] as const) {
      await write(name, value);
      if (name.startsWith('wanted/'))
        await eventually(() => expect(beta.foreign).toContain(`${prefix}/${name}`));
      await eventually(isUntouched);
    }
    // What was true once is so no more.
    await alpha.fabric.publishPlan(planRequest({ version: '2.0.0' }));
    await eventually(async () => expect((await beta.fabric.plan('hello'))?.version).toBe('2.0.0'));
    await write('wanted/plans/hello', plan);
    await eventually(async () => expect(await read('wanted/plans/hello')).toContain('2.0.0'));
    expect((await beta.fabric.plan('hello'))?.version).toBe('2.0.0');
  });
});
