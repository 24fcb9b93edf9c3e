import { describe, expect, it, beforeEach } from 'vitest';
import { LEASE_MS, ONLY_SERVER, type Plan } from '../../machines/workload/plan.ts';
import {
  DIGEST_A,
  DIGEST_B,
  instanceRecord,
} from '../../runtime/built-in-machines/models/workload-samples.ts';
import {
  join,
  planRequest,
  serve,
  slotReport,
  endpointOf,
  sweepFor,
  type FabricWorld,
  type MakeFabricWorld,
} from '../support/fabric-world.ts';
import { expectRefusal } from '../support/thrown-code.ts';

const REASON = {
  code: 'MESH_ERR_INSTANCE_EXITED',
  message: 'It ended.',
  exitCode: 1,
  logTail: ['boom'],
};

const permissions = async ({ fabric }: FabricWorld): Promise<string[]> =>
  (await fabric.assignments('hello')).map(({ permission }) => permission);

const outcomes = async ({ fabric }: FabricWorld): Promise<string[]> =>
  (await fabric.history('hello')).map(({ generation, outcome }) => `${generation} ${outcome}`);

const places = async ({ fabric }: FabricWorld): Promise<string[]> =>
  (await fabric.assignments('hello')).map(({ node, ordinal }) => `${node} ${ordinal}`);

const urlsOf = async ({ fabric }: FabricWorld): Promise<string[]> =>
  (await fabric.endpoints('hello')).map(({ instance }) => instance);

const rolesOf = async ({ fabric }: FabricWorld): Promise<Record<string, string>> =>
  Object.fromEntries((await fabric.instances()).map(({ instance, role }) => [instance, role]));

/** Every sentence of the port `Fabric`, for any implementation of it. */
export function fabricSuite(name: string, make: MakeFabricWorld): void {
  describe(name, () => specify(make));
}

function specify(make: MakeFabricWorld): void {
  let world, fabric, clock;
  beforeEach(() => {
    world = make();
    ({ fabric, clock } = world);
    return () => world[Symbol.asyncDispose]();
  });

  const publish = (over = {}) => fabric.publishPlan(planRequest(over));
  /** Publishes a plan whose deployment succeeds. */
  async function deploy(over = {}) {
    const { app, generation } = await publish(over);
    await fabric.endDeployment(app, generation, 'succeeded', null);
  }

  describe('publishPlan', () => {
    it('gives the first plan generation 1 and records a pending deployment', async () => {
      await join(world, 'node-1', 'node-2');
      const plan = await publish();
      expect(plan).toEqual({
        ...planRequest(),
        generation: 1,
        restart: 0,
        intent: 'run',
        revertOf: null,
        publishedAtMs: clock.now(),
      });
      expect(await fabric.plan('hello')).toEqual(plan);
      expect(await fabric.apps()).toEqual(['hello']);
      const { nutrients: _nutrients, ...row } = planRequest();
      expect(await fabric.history('hello')).toEqual([
        {
          ...row,
          generation: 1,
          restart: 0,
          outcome: 'pending',
          reason: null,
          startedAtMs: clock.now(),
          endedAtMs: null,
          changes: [{ kind: 'version', from: null }],
        },
      ]);
    });

    it('creates the next generation and supersedes a pending deployment', async () => {
      await join(world, 'node-1');
      await publish();
      const plan = await publish({ digest: DIGEST_B });
      expect(plan).toMatchObject({ generation: 2, digest: DIGEST_B });
      expect(await outcomes(world)).toEqual(['2 pending', '1 superseded']);
    });

    it.each([
      ['blue_green', 'launch'],
      ['stop_first', 'hold'],
    ] as const)('gives the slots of a %s plan the permission %s', async (strategy, permission) => {
      await join(world, 'node-1', 'node-2');
      await publish({ strategy });
      expect(await permissions(world)).toEqual([permission, permission]);
      await fabric.endDeployment('hello', 1, 'succeeded', null);
      await publish({ strategy });
      expect(await permissions(world)).toEqual([permission, permission]);
    });

    it('keeps the revision when scaling, and forces a new one on restart', async () => {
      await join(world, 'node-1', 'node-2');
      await publish({ max: 1 });
      expect(await publish({ max: 2 })).toMatchObject({ restart: 0 });
      expect(await fabric.assignments('hello')).toHaveLength(2);
      const restarted = await publish({ restart: true });
      expect(restarted).toMatchObject({ generation: 3, restart: 1, digest: DIGEST_A });
      expect(restarted).not.toHaveProperty('restartsIssued');
      expect(await publish()).toMatchObject({ restart: 1 });
    });

    it('does not reuse the restart count of a reverted deployment', async () => {
      await join(world, 'node-1');
      await deploy();
      await publish({ restart: true });
      await fabric.endDeployment('hello', 2, 'reverted', REASON);
      expect(await fabric.plan('hello')).toMatchObject({ generation: 3, restart: 0 });
      expect(await publish()).toMatchObject({ restart: 0 });
      const again = await publish({ restart: true });
      expect(again).toMatchObject({ generation: 5, restart: 2 });
    });

    it('refuses a plan that exceeds the budget, and changes nothing', async () => {
      await join(world, 'node-1', 'node-2');
      await fabric.setBudget({ app: 'hello', maxInstances: 0, cpuMilli: 150, memoryMb: 0 });
      await publish();
      await expect(publish({ min: 2 })).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_BUDGET_EXCEEDED',
        details: { limit: { source: 'budget', field: 'cpuMilli', fits: 1 } },
      });
      expect(await fabric.plan('hello')).toMatchObject({ generation: 1, min: 1 });
      expect(await outcomes(world)).toEqual(['1 pending']);
      expect(await fabric.assignments('hello')).toHaveLength(1);
    });

    it('sets a plan and its budget atomically', async () => {
      await join(world, 'node-1', 'node-2');
      const budget = { maxInstances: 2, cpuMilli: 0, memoryMb: 0 };
      await publish({ min: 2, budget });
      const smaller = { ...budget, maxInstances: 1 };
      await expect(publish({ min: 2, budget: smaller })).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_BUDGET_EXCEEDED',
      });
      expect(await fabric.budget('hello')).toEqual({ app: 'hello', ...budget });
    });

    it('reserves a host and path for one app until a plan releases them', async () => {
      await join(world, 'node-1');
      const hosts = [{ host: 'shop.example', path: '/' }];
      await publish({ app: 'shop', hosts });
      const taken = publish({ app: 'other', hosts });
      await expect(taken).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_HOST_TAKEN',
        details: { other: 'shop' },
      });
      expect(await fabric.apps()).toEqual(['shop']);
      expect(await publish({ app: 'shop' })).toMatchObject({ hosts });
      expect(await fabric.plan('shop')).toMatchObject({ hosts });
      await publish({ app: 'shop', hosts: [] });
      expect(await fabric.plan('shop')).not.toHaveProperty('hosts');
      await publish({ app: 'other', hosts });
      for (const host of ['shop', 'a b.example', '10.0.0.1', 'x.localhost', 'a.*.example'])
        await expectRefusal(publish({ hosts: [{ host, path: '/' }] }), 'MESH_ERR_FABRIC_INVALID');
    });

    it('changes the hosts of a serving app only after the deployment with new hosts succeeds', async () => {
      await join(world, 'node-1');
      const old = [{ host: 'old.example', path: '/' }];
      const hosts = [{ host: 'new.example', path: '/' }];
      await deploy({ app: 'shop', hosts: old });
      expect(await publish({ app: 'shop', hosts })).toMatchObject({
        hosts: old,
      });
      for (const taken of [old, hosts])
        await expect(publish({ app: 'other', hosts: taken })).rejects.toMatchObject({
          code: 'MESH_ERR_FABRIC_HOST_TAKEN',
          details: { other: 'shop' },
        });
      await fabric.endDeployment('shop', 2, 'reverted', REASON);
      expect(await fabric.plan('shop')).toMatchObject({ generation: 3, hosts: old });
      await publish({ app: 'shop', hosts });
      // Somebody deploys again before that one has ended.
      await deploy({ app: 'shop' });
      expect(await fabric.plan('shop')).toMatchObject({ generation: 5, hosts });
      await publish({ app: 'other', hosts: old });
      await deploy({ app: 'shop', hosts: [] });
      expect(await fabric.plan('shop')).not.toHaveProperty('hosts');
    });

    it('moves a host to another app once that app’s deployment has succeeded', async () => {
      await join(world, 'node-1');
      const [moving, staying] = ['shop.example', 'old.example'].map((host) => ({
        host,
        path: '/',
      }));
      const hosts = async () =>
        [await fabric.plan('old'), await fabric.plan('new')].map((plan) => plan?.hosts ?? []);
      await deploy({ app: 'old', hosts: [moving, staying] });
      await publish({ app: 'new', hosts: [moving], takesHosts: true });
      await fabric.endDeployment('new', 1, 'reverted', REASON);
      expect(await hosts()).toEqual([[moving, staying], []]);
      await publish({ app: 'new', hosts: [moving], takesHosts: true });
      expect(await hosts()).toEqual([[moving, staying], []]);
      // Somebody deploys again before that one has ended.
      await deploy({ app: 'new' });
      expect(await hosts()).toEqual([[staying], [moving]]);
    });

    it('refuses a plan that exceeds the capacity left by other apps', async () => {
      await fabric.registerAgent({ node: 'node-1', cpuMilli: 250, memoryMb: 0 });
      await publish({ app: 'other', min: 2, max: 2 });
      await expect(publish()).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_CAPACITY_EXCEEDED',
        details: { limit: { source: 'capacity', field: 'cpuMilli', fits: 0 } },
      });
      expect(await fabric.plan('hello')).toBeNull();
      expect(await fabric.apps()).toEqual(['other']);
    });

    it('accepts only plans with zero instances while no agent is registered', async () => {
      await expect(publish()).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_CAPACITY_EXCEEDED',
        details: { limit: { field: 'nodes' } },
      });
      const none = await publish({ min: 0, max: 0 });
      expect(none).toMatchObject({ generation: 1, intent: 'run' });
      expect(await fabric.assignments('hello')).toEqual([]);
    });

    it.each([
      ['app', { app: 'Not A Name' }],
      ['digest', { digest: 'abc' as never }],
      ['min', { min: -1 }],
      ['max', { max: 1.5 }],
      ['nutrients.cpuMilli', { nutrients: { cpuMilli: Number.NaN, memoryMb: 0 } }],
      ['', { min: 4, max: 3 }],
      ['', { surprise: true }],
    ])('refuses a malformed %j', async (field, over) => {
      const given = { ...planRequest(), ...over };
      await expect(fabric.publishPlan(given)).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_INVALID',
        details: { field },
      });
    });
  });

  describe('endDeployment', () => {
    it('lets all slots serve after success', async () => {
      await join(world, 'node-1', 'node-2');
      await publish();
      await clock.advance(5);
      const ended = await fabric.endDeployment('hello', 1, 'succeeded', null);
      expect(ended).toMatchObject({ outcome: 'succeeded', endedAtMs: clock.now() });
      expect(await permissions(world)).toEqual(['serve', 'serve']);
    });

    it('rebalances an app onto a new agent, and removes old slots only after success', async () => {
      const nodes = async (): Promise<string[]> =>
        (await fabric.assignments('hello')).map(({ node }) => node).toSorted();
      await join(world, 'a', 'b');
      await deploy({ min: 3 });
      const before = await nodes();
      await join(world, 'c');
      expect(await nodes()).toEqual(before);
      await publish({ min: 3, restart: true });
      await join(world, 'c');
      expect(await nodes()).toEqual([...before, 'c']);
      await fabric.endDeployment('hello', 2, 'succeeded', null);
      expect(await nodes()).toEqual(['a', 'b', 'c']);
    });

    it('republishes the last successful plan when a later one is reverted', async () => {
      await join(world, 'node-1', 'node-2');
      await deploy({ max: 1 });
      await publish({ digest: DIGEST_B, version: '2.0.0', max: 2 });
      const ended = await fabric.endDeployment('hello', 2, 'reverted', REASON);
      expect(ended).toMatchObject({ generation: 2, outcome: 'reverted', reason: REASON });
      const wanted = { generation: 3, revertOf: 2, digest: DIGEST_A, version: '1.0.0', max: 1 };
      expect(await fabric.plan('hello')).toMatchObject({ ...wanted, intent: 'run' });
      expect(await fabric.assignments('hello')).toMatchObject([
        { generation: 3, digest: DIGEST_A, permission: 'serve' },
      ]);
      expect(await outcomes(world)).toEqual(['2 reverted', '1 succeeded']);
    });

    it('skips superseded and reverted plans when rolling back', async () => {
      await join(world, 'node-1');
      await deploy();
      await publish({ digest: DIGEST_B });
      await publish({ digest: DIGEST_B, max: 2 });
      await fabric.endDeployment('hello', 3, 'reverted', null);
      expect(await fabric.plan('hello')).toMatchObject({ generation: 4, digest: DIGEST_A });
      await publish({ digest: DIGEST_B });
      await fabric.endDeployment('hello', 5, 'reverted', null);
      expect(await fabric.plan('hello')).toMatchObject({
        generation: 6,
        digest: DIGEST_A,
        revertOf: 5,
      });
    });

    it('stops the app and records a failure if no deployment ever succeeded', async () => {
      await join(world, 'node-1');
      await publish();
      const ended = await fabric.endDeployment('hello', 1, 'reverted', REASON);
      expect(ended).toMatchObject({ outcome: 'failed', reason: REASON });
      expect(await fabric.plan('hello')).toMatchObject({ generation: 2, intent: 'stop' });
      expect(await fabric.assignments('hello')).toEqual([]);
    });

    describe('of a stopped app', () => {
      beforeEach(async () => {
        await join(world, 'node-1');
        await deploy();
        await fabric.stopApp('hello');
      });

      async function fail(request = {}) {
        const { generation } = await publish(request);
        return fabric.endDeployment('hello', generation, 'reverted', REASON);
      }

      it('leaves the app stopped, even after a superseded attempt', async () => {
        await publish({ digest: DIGEST_B, max: 2 });
        expect(await fail({ digest: DIGEST_B })).toMatchObject({ outcome: 'failed' });
        expect(await fabric.plan('hello')).toMatchObject({ digest: DIGEST_A, intent: 'stop' });
        expect(await fabric.assignments('hello')).toEqual([]);
      });

      it.each([
        ['another version', { digest: DIGEST_B }],
        ['a restart', { restart: true }],
        ['other settings', { configuration: { env: {}, secrets: {} } }],
      ])('keeps the settings that were saved before each attempt with %s', async (_, request) => {
        for (const value of ['first', 'second']) {
          const saved = { env: { MODE: value }, secrets: { KEY: value } };
          await fabric.configure('hello', { ...saved, remove: [] });
          await publish(request);
          await fail(request);

          const { intent, restart } = await fabric.plan('hello');
          expect(intent).toBe('stop');
          expect(await fabric.configuration('hello', restart)).toEqual(saved);
        }
      });

      it('does not start the app with the settings that the deployment replaced', async () => {
        await fail({ configuration: { env: { MODE: 'new' }, secrets: {} } });
        expect(await fabric.plan('hello')).toMatchObject({ intent: 'stop', restart: 0 });
      });

      it.each([
        ['hello', 'hello-worker'],
        ['hello-worker', 'hello'],
      ])('leaves all processes stopped if %s fails after %s has started', async (bad, good) => {
        const processes = [{ app: 'hello-worker', min: 1, max: 1, strategy: 'blue_green' }];
        const end = async (app, outcome, reason = null) =>
          fabric.endDeployment(app, (await fabric.plan(app)).generation, outcome, reason);
        const saved = { env: { MODE: 'new' }, secrets: { KEY: 'new' } };
        await publish({ processes });
        for (const app of [good, bad]) await end(app, 'succeeded');
        await fabric.stopApp('hello');
        await fabric.configure('hello', { ...saved, remove: [] });

        await publish({ digest: DIGEST_B, processes });
        await end(good, 'succeeded');
        await end(bad, 'reverted', REASON);

        for (const app of [good, bad]) {
          const plan = await fabric.plan(app);
          expect(plan).toMatchObject({ digest: DIGEST_A, intent: 'stop' });
          expect(await fabric.configuration(app, plan.restart)).toMatchObject(saved);
          expect(await fabric.assignments(app)).toEqual([]);
        }
      });

      it('keeps trying after a plain start, and no longer treats the app as stopped', async () => {
        expect(await fail({ restart: true })).toMatchObject({ outcome: 'reverted' });
        expect(await fail({ digest: DIGEST_B })).toMatchObject({ outcome: 'reverted' });
        expect(await fabric.plan('hello')).toMatchObject({ digest: DIGEST_A, intent: 'run' });
      });
    });

    it('is ignored for a deployment that is no longer pending', async () => {
      await join(world, 'node-1');
      await publish();
      await publish({ digest: DIGEST_B });
      expect(await fabric.endDeployment('hello', 1, 'reverted', null)).toBeNull();
      expect(await fabric.endDeployment('hello', 3, 'succeeded', null)).toBeNull();
      expect(await fabric.endDeployment('absent', 1, 'succeeded', null)).toBeNull();
      await fabric.endDeployment('hello', 2, 'succeeded', null);
      expect(await fabric.endDeployment('hello', 2, 'reverted', null)).toBeNull();
      expect(await fabric.plan('hello')).toMatchObject({ generation: 2, digest: DIGEST_B });
    });

    it('rolls back to fewer instances if capacity has shrunk meanwhile', async () => {
      await join(world, 'node-1', 'node-2');
      await deploy({ min: 2 });
      await publish({ digest: DIGEST_B });
      await fabric.setBudget({ app: 'hello', maxInstances: 1, cpuMilli: 0, memoryMb: 0 });
      await fabric.endDeployment('hello', 2, 'reverted', null);
      expect(await fabric.assignments('hello')).toHaveLength(1);
    });
  });

  describe('the deployment history', () => {
    beforeEach(() => join(world, 'node-1'));

    const changesIn = async ({ fabric }: FabricWorld) =>
      (await fabric.history('hello')).map(({ origin, changes }) => [origin?.by, changes]);

    it('records the requester and the changes, without variable values, and who stopped the app', async () => {
      const by = (name: string) => ({ origin: { by: name } });
      await deploy({ max: 1, ...by('alice') });
      const settings = { env: { MODE: 'a' }, secrets: { KEY: 'sealed' }, remove: [] };
      await fabric.configure('hello', { ...settings, ...by('bob') });
      await fabric.endDeployment('hello', 2, 'succeeded', null);
      await publish({ max: 2, ...by('carol') });
      await publish({ max: 2, restart: true });
      await fabric.stopApp('hello', { by: 'dave' });
      expect(await changesIn(world)).toEqual([
        ['dave', [{ kind: 'stop' }]],
        [undefined, [{ kind: 'restart' }]],
        ['carol', [{ kind: 'scale', min: 1, max: 2 }]],
        [
          'bob',
          [
            { kind: 'variables', set: ['MODE'], removed: [] },
            { kind: 'secrets', set: ['KEY'], removed: [] },
          ],
        ],
        ['alice', [{ kind: 'version', from: null }]],
      ]);
    });

    it('remembers the commit of a redeployed digest, and truncates long texts', async () => {
      const subject = '\u001b]0;x\u0007 \0\ud800 "é" '.padEnd(300, '💥');
      const origin = { by: 'alice', commit: 'c0ffee', subject, isChanged: true };
      await publish({ origin });
      await publish({ digest: DIGEST_B, origin: { by: 'bob' } });
      await publish({ origin: { by: 'carol' } });
      const [third, second, first] = await fabric.history('hello');
      const kept = Array.from(subject).slice(0, 200).join('');
      expect(first?.origin).toEqual({ ...origin, subject: kept });
      expect(second?.origin).toEqual({ by: 'bob' });
      expect(third?.origin).toEqual({ ...first?.origin, by: 'carol' });
    });

    it('lists the variables that a rollback leaves unchanged', async () => {
      await deploy();
      await deploy({ digest: DIGEST_B });
      await fabric.configure('hello', { env: { MODE: 'bad' }, secrets: {}, remove: [] });
      await fabric.endDeployment('hello', 3, 'succeeded', null);
      await publish({ rollbackTo: 1 });
      const [newest] = await fabric.history('hello');
      expect(newest?.changes).toEqual([{ kind: 'rollback', generation: 1, kept: ['MODE'] }]);
    });

    it('records who moved the data of an app, once the move is complete', async () => {
      await deploy({ dataOn: 'local' });
      const [home] = await fabric.dataHomes();
      if (home === undefined) throw new Error('It keeps no data.');
      const moving = { ...home, next: 'other', origin: { by: 'alice' } };
      await fabric.putDataHome(home, moving);
      expect(await fabric.dataHomes()).toEqual([moving]);
      expect(await fabric.history('hello')).toHaveLength(1);
      await fabric.putDataHome(moving, { app: 'hello', machine: 'other', next: null });
      expect(await fabric.plan('hello')).toMatchObject({ generation: 2, intent: 'run' });
      const [newest] = await fabric.history('hello');
      expect(newest).toMatchObject({
        generation: 2,
        outcome: 'succeeded',
        origin: { by: 'alice' },
        changes: [{ kind: 'move', machine: 'other' }],
      });
    });
  });

  describe('stopApp and removeApp', () => {
    it('requests zero instances, closes a pending deployment, and keeps the app registered', async () => {
      await join(world, 'node-1');
      await publish();
      const plan = await fabric.stopApp('hello');
      expect(plan).toMatchObject({ generation: 2, intent: 'stop', digest: DIGEST_A });
      expect(await outcomes(world)).toEqual(['2 stopped', '1 stopped']);
      expect(await fabric.assignments('hello')).toEqual([]);
      expect(await fabric.apps()).toEqual(['hello']);
      expect(await fabric.stopApp('hello')).toEqual(plan);
    });

    it.each(['stopApp', 'removeApp'] as const)(
      'frees capacity for other apps with %s',
      async (end) => {
        await fabric.registerAgent({ node: 'node-1', cpuMilli: 200, memoryMb: 0 });
        await fabric.registerAgent({ node: 'node-2', cpuMilli: 100, memoryMb: 0 });
        await publish({ app: 'other', min: 2, max: 2 });
        await publish({ max: 2 });
        expect(await fabric.assignments('hello')).toHaveLength(1);
        await fabric[end]('other');
        expect(await fabric.assignments('hello')).toHaveLength(2);
      },
    );

    it('refuses to stop an unknown app', async () => {
      const refusal = { code: 'MESH_ERR_FABRIC_UNKNOWN_APP' };
      await expect(fabric.stopApp('absent')).rejects.toMatchObject(refusal);
    });

    it('removes an app only when it has no recorded instance', async () => {
      await join(world, 'node-1');
      await fabric.setBudget({ app: 'hello', maxInstances: 3, cpuMilli: 0, memoryMb: 0 });
      await publish();
      await serve(world, 'hello-1');
      await fabric.reportSlot(slotReport());
      await fabric.stopApp('hello');
      await expect(fabric.removeApp('hello')).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_APP_RUNNING',
        details: { instances: ['hello-1'] },
      });
      await fabric.forgetInstance('hello-1');
      await fabric.removeApp('hello');
      await fabric.removeApp('hello');
      expect(await fabric.apps()).toEqual([]);
      expect(await fabric.plan('hello')).toBeNull();
      expect(await fabric.budget('hello')).toBeNull();
      expect(await fabric.history('hello')).toEqual([]);
      expect(await fabric.slotReports('hello')).toEqual([]);
    });
  });

  describe('history', () => {
    it('keeps 100 deployments per app, and always the newest successful one', async () => {
      await join(world, 'node-1');
      await deploy();
      for (let round = 0; round < 120; round++) await publish({ digest: DIGEST_B });
      const generations = (await fabric.history('hello')).map(({ generation }) => generation);
      expect(generations).toHaveLength(100);
      expect(generations.slice(0, 2)).toEqual([121, 120]);
      expect(generations.slice(-2)).toEqual([23, 1]);
      await fabric.endDeployment('hello', 121, 'reverted', null);
      expect(await fabric.plan('hello')).toMatchObject({ digest: DIGEST_A, revertOf: 121 });
    });
  });

  describe('permit', () => {
    it('changes only the specified slots of the current generation', async () => {
      await join(world, 'node-1', 'node-2');
      await publish({ strategy: 'stop_first' });
      const [first] = await fabric.assignments('hello');
      if (!first) throw new Error('Two slots were placed.');
      await fabric.permit('hello', 1, [first], 'serve');
      expect(await permissions(world)).toEqual(['serve', 'hold']);
      await fabric.permit('hello', 2, [first], 'launch');
      await fabric.permit('hello', 1, [{ app: 'hello', node: 'absent', ordinal: 0 }], 'launch');
      expect(await permissions(world)).toEqual(['serve', 'hold']);
      const foreign = [{ app: 'other', node: 'node-1', ordinal: 0 }];
      await expectRefusal(fabric.permit('hello', 1, foreign, 'serve'), 'MESH_ERR_FABRIC_INVALID');
    });
  });

  describe('agents', () => {
    it('upserts, lists and removes', async () => {
      const record = { node: 'node-1', cpuMilli: 500, memoryMb: 0 };
      await fabric.registerAgent({ ...record, cpuMilli: 100 });
      await fabric.registerAgent(record);
      expect(await fabric.agents()).toEqual([{ ...record, machine: ONLY_SERVER }]);
      await fabric.removeAgent('node-1');
      await fabric.removeAgent('node-1');
      expect(await fabric.agents()).toEqual([]);
    });

    it('gives a newly joined agent the slots that did not fit before', async () => {
      await join(world, 'node-1');
      await deploy();
      await join(world, 'node-2');
      expect(await places(world)).toEqual(['node-1 0', 'node-2 0']);
      const permissions = (await fabric.assignments('hello')).map((one) => one.permission);
      expect(permissions).toEqual(['serve', 'serve']);
      expect(await fabric.plan('hello')).toMatchObject({ generation: 1 });
    });

    it('places apps that are below their min before apps that could scale further', async () => {
      const register = (node: string, cpuMilli: number) =>
        fabric.registerAgent({ node, cpuMilli, memoryMb: 0 });
      await register('lost', 100);
      await publish({ app: 'zeta', max: 1 });
      await register('node-1', 200);
      await publish({ min: 2 });
      await fabric.removeAgent('lost');
      for (const small of ['small-1', 'small-2']) await register(small, 1);
      expect(await fabric.assignments('zeta')).toEqual([]);
      await register('node-2', 100);
      expect(await fabric.assignments('zeta')).toMatchObject([{ node: 'node-2' }]);
      expect(await places(world)).toEqual(['node-1 0', 'node-1 1']);
    });

    it.each([
      ['blue_green', 'launch'],
      ['stop_first', 'hold'],
    ] as const)(
      'gives a slot added during a %s deployment the permission %s',
      async (strategy, permission) => {
        await join(world, 'node-1');
        await publish({ strategy });
        await join(world, 'node-2');
        const added = (await fabric.assignments('hello')).at(-1);
        expect(added).toMatchObject({ node: 'node-2', permission });
      },
    );

    it('moves the slots of a removed agent without moving the others', async () => {
      await join(world, 'node-1', 'node-2', 'node-3');
      await publish({ min: 3 });
      await fabric.removeAgent('node-2');
      const left = await places(world);
      expect(left).toHaveLength(3);
      expect(left).toEqual(expect.arrayContaining(['node-1 0', 'node-3 0']));
    });
  });

  describe('sweep', () => {
    it('removes agents without heartbeats, and places their slots elsewhere', async () => {
      await join(world, 'node-1', 'node-2');
      await publish({ min: 2, max: 2 });
      const record = instanceRecord({ instance: 'hello-2', node: 'node-2', role: 'active' });
      await fabric.recordInstance(record);
      await fabric.switchEndpoints([endpointOf(record)], []);
      await serve(world, 'hello-1');
      expect(await sweepFor(world, LEASE_MS, ['node-1'])).toEqual([]);
      expect(await sweepFor(world, 1_000, ['node-1'])).toEqual(['node-2']);
      expect((await fabric.agents()).map(({ node }) => node)).toEqual(['node-1']);
      expect(await urlsOf(world)).toEqual(['hello-1']);
      expect(await places(world)).toEqual(['node-1 0', 'node-1 1']);
    });

    it('removes no agent after a pause during which heartbeats could not be observed', async () => {
      await join(world, 'node-1', 'node-2');
      await sweepFor(world, 5_000);
      await clock.advance(3_600_000);
      expect(await sweepFor(world, LEASE_MS, ['node-1'])).toEqual([]);
      expect(await sweepFor(world, 2_000, ['node-1'])).toEqual(['node-2']);
    });

    it('keeps plans when the last agent is lost, for when an agent returns', async () => {
      await join(world, 'node-1');
      await publish();
      await sweepFor(world, LEASE_MS + 1_000);
      expect(await places(world)).toEqual([]);
      await join(world, 'node-1');
      expect(await places(world)).toEqual(['node-1 0']);
      expect(await fabric.plan('hello')).toMatchObject({ generation: 1 });
    });
  });

  describe('renew', () => {
    it('asks an agent whose lease has expired to register again', async () => {
      const beat = fabric.renew('node-1');
      await expectRefusal(beat, 'MESH_ERR_FABRIC_UNKNOWN_NODE');
    });

    it('does not notify endpoint watchers', async () => {
      await join(world, 'node-1');
      await serve(world, 'hello-1');
      let calls = 0;
      fabric.watchEndpoints(() => calls++);
      await fabric.renew('node-1');
      expect(calls).toBe(1);
    });
  });

  describe('switchEndpoints', () => {
    it('adds and removes endpoints atomically', async () => {
      await serve(world, 'old');
      const record = instanceRecord({ instance: 'new' });
      await fabric.recordInstance(record);
      const seen: string[][] = [];
      fabric.watchEndpoints((all) => seen.push(all.map(({ instance }) => instance)));
      await fabric.switchEndpoints([endpointOf(record)], ['old', 'absent']);
      expect(seen).toEqual([['old'], ['new']]);
      expect(await fabric.endpoints('hello')).toEqual([endpointOf(record)]);
      expect(await fabric.endpoints('other')).toEqual([]);
    });

    it('changes nothing if an instance has exited meanwhile', async () => {
      await serve(world, 'old');
      const gone = endpointOf(instanceRecord({ instance: 'gone' }));
      await expectRefusal(
        fabric.switchEndpoints([gone], ['old']),
        'MESH_ERR_FABRIC_UNKNOWN_INSTANCE',
      );
      expect(await urlsOf(world)).toEqual(['old']);
    });

    it('refuses to add and remove the same instance', async () => {
      await serve(world, 'old');
      const old = endpointOf(instanceRecord({ instance: 'old' }));
      await expectRefusal(fabric.switchEndpoints([old], ['old']), 'MESH_ERR_FABRIC_INVALID');
    });

    it('drops an endpoint together with its instance', async () => {
      await serve(world, 'hello-1');
      await fabric.forgetInstance('hello-1');
      expect(await urlsOf(world)).toEqual([]);
    });
  });

  describe('promote', () => {
    it('activates an instance and retires its predecessor atomically', async () => {
      await serve(world, 'old');
      const record = instanceRecord({ instance: 'new' });
      await fabric.recordInstance(record);
      const seen: string[][] = [];
      fabric.watchEndpoints((all) => seen.push(all.map(({ instance }) => instance)));
      for (const _ of ['once', 'again']) await fabric.promote(endpointOf(record), 'old');
      expect(seen).toEqual([['old'], ['new']]);
      expect(await rolesOf(world)).toEqual({ old: 'retired', new: 'active' });
    });

    it('adds the first instance of a slot', async () => {
      const record = instanceRecord({ instance: 'new' });
      await fabric.recordInstance(record);
      await fabric.promote(endpointOf(record), null);
      expect(await urlsOf(world)).toEqual(['new']);
      expect(await rolesOf(world)).toEqual({ new: 'active' });
    });

    it('changes nothing if the instance has exited meanwhile', async () => {
      await serve(world, 'old');
      const gone = endpointOf(instanceRecord({ instance: 'gone' }));
      await expectRefusal(fabric.promote(gone, 'old'), 'MESH_ERR_FABRIC_UNKNOWN_INSTANCE');
      expect(await urlsOf(world)).toEqual(['old']);
      expect(await rolesOf(world)).toEqual({ old: 'active' });
    });

    it('refuses to replace an instance with itself', async () => {
      await serve(world, 'old');
      const old = endpointOf(instanceRecord({ instance: 'old' }));
      await expectRefusal(fabric.promote(old, 'old'), 'MESH_ERR_FABRIC_INVALID');
    });
  });

  describe('restoreEndpoints', () => {
    it('restores endpoints lost to a lease expiry, but only for active instances', async () => {
      await serve(world, 'kept', 'lapsed');
      await fabric.switchEndpoints([], ['lapsed']);
      const ids = ['kept', 'lapsed', 'candidate', 'gone'];
      const records = ids.map((instance) => instanceRecord({ instance }));
      await fabric.recordInstance(instanceRecord({ instance: 'candidate' }));
      const all = records.map((record) => endpointOf(record));
      await fabric.restoreEndpoints(all);
      expect(await fabric.endpoints('hello')).toEqual(all.slice(0, 2));
    });
  });

  describe('reportSlot', () => {
    beforeEach(() => join(world, 'node-1'));

    it('keeps the last report of each slot', async () => {
      await publish();
      const reason = { code: 'MESH_ERR_INSTANCE_EXITED', message: 'It ended.', signal: null };
      await fabric.reportSlot(slotReport({ state: 'launching' }));
      await fabric.reportSlot(slotReport({ state: 'backing_off', reason, restarts: 2 }));
      expect(await fabric.slotReports('hello')).toEqual([
        slotReport({ state: 'backing_off', reason, restarts: 2 }),
      ]);
    });

    it('ignores a report of an older generation, of a later one, and of an unknown app', async () => {
      await publish();
      await publish();
      const newest = slotReport({ generation: 2 });
      await fabric.reportSlot(newest);
      await fabric.reportSlot(slotReport({ generation: 1, state: 'failed' }));
      await fabric.reportSlot(slotReport({ generation: 3, state: 'failed' }));
      await fabric.reportSlot(slotReport({ app: 'absent' }));
      expect(await fabric.slotReports('hello')).toEqual([newest]);
      expect(await fabric.slotReports('absent')).toEqual([]);
    });

    it('keeps the report of a draining slot until it has stopped', async () => {
      await publish();
      await fabric.reportSlot(slotReport());
      await fabric.stopApp('hello');
      expect(await fabric.slotReports('hello')).toEqual([slotReport()]);
      await fabric.reportSlot(slotReport({ state: 'draining' }));
      expect(await fabric.slotReports('hello')).toEqual([slotReport({ state: 'draining' })]);
      await fabric.reportSlot(slotReport({ state: 'stopped' }));
      expect(await fabric.slotReports('hello')).toEqual([]);
    });

    it('drops a stopped report with its slot, and an agent’s reports with the agent', async () => {
      await join(world, 'node-2');
      await publish();
      await fabric.reportSlot(slotReport({ state: 'stopped' }));
      await fabric.reportSlot(slotReport({ node: 'node-2' }));
      expect(await fabric.slotReports('hello')).toHaveLength(2);
      await fabric.stopApp('hello');
      expect(await fabric.slotReports('hello')).toEqual([slotReport({ node: 'node-2' })]);
      await fabric.removeAgent('node-2');
      expect(await fabric.slotReports('hello')).toEqual([]);
      await fabric.reportSlot(slotReport({ node: 'node-2', state: 'draining' }));
      expect(await fabric.slotReports('hello')).toEqual([]);
    });

    it('drops the stale reports of a killed agent when it rejoins', async () => {
      await publish();
      await serve(world, 'hello-1');
      await fabric.reportSlot(slotReport());
      await fabric.stopApp('hello');
      await join(world, 'node-1');
      expect(await fabric.slotReports('hello')).toHaveLength(1);
      await fabric.forgetInstance('hello-1');
      await join(world, 'node-1');
      expect(await fabric.slotReports('hello')).toEqual([]);
    });

    it('truncates program output to a size limit', async () => {
      await publish();
      const logTail = Array.from({ length: 30 }, (_, line) => `${line} `.padEnd(2_000, 'x'));
      const reason = { code: 'X', message: 'm'.repeat(20_000), logTail };
      await fabric.reportSlot(slotReport({ state: 'failed', reason }));
      const [kept] = await fabric.slotReports('hello');
      expect(kept?.reason?.message).toHaveLength(10_000);
      expect(kept?.reason?.logTail).toEqual(logTail.slice(10).map((line) => line.slice(0, 1_000)));
    });
  });

  describe('recordInstance', () => {
    it('keeps the newest record, lists records by app and agent, and deletes them', async () => {
      const first = instanceRecord({ instance: 'hello-1', createdAtMs: 1 });
      const process = { pid: 7, startTicks: 9, bootId: 'boot', token: first.token };
      const other = instanceRecord({
        instance: 'other-1',
        app: 'other',
        node: 'node-2',
        createdAtMs: 2,
      });
      await fabric.recordInstance(first);
      await fabric.recordInstance(other);
      await fabric.recordInstance({ ...first, process, port: 4001 });
      const wanted = { ...first, process, port: 4001 };
      expect(await fabric.instances()).toEqual([wanted, other]);
      expect(await fabric.instances({ app: 'hello' })).toEqual([wanted]);
      expect(await fabric.instances({ node: 'node-2' })).toEqual([other]);
      expect(await fabric.instances({ app: 'hello', node: 'node-2' })).toEqual([]);
      await fabric.forgetInstance('hello-1');
      await fabric.forgetInstance('hello-1');
      expect(await fabric.instances()).toEqual([other]);
    });
  });

  describe('watches', () => {
    it('deliver the current state immediately, and then each acknowledged change', async () => {
      await join(world, 'node-1');
      const seen: number[][] = [];
      const listener = (plans: readonly Plan[]): void =>
        void seen.push(plans.map(({ generation }) => generation));
      const unsubscribe = fabric.watchPlans(listener);
      expect(seen).toEqual([[]]);
      await publish();
      expect(seen).toEqual([[], [1]]);
      await publish({ digest: DIGEST_B });
      await publish({ app: 'other' });
      expect(seen).toEqual([[], [1], [2], [2, 1]]);
      unsubscribe();
      unsubscribe();
      await fabric.stopApp('other');
      expect(seen).toHaveLength(4);
    });

    it('notify an agent only about its own slots, including removed ones', async () => {
      await join(world, 'node-1', 'node-2');
      const seen: string[] = [];
      fabric.watchAssignments('node-1', (all) =>
        seen.push(all.map((one) => `${one.app} ${one.generation} ${one.permission}`).join()),
      );
      await publish();
      await fabric.permit('hello', 1, [{ app: 'hello', node: 'node-2', ordinal: 0 }], 'serve');
      await fabric.endDeployment('hello', 1, 'succeeded', null);
      await fabric.stopApp('hello');
      expect(seen).toEqual(['', 'hello 1 launch', 'hello 1 serve', '']);
    });

    it('deliver the full state of one app, or null while the app is unknown', async () => {
      await join(world, 'node-1');
      const seen: (string | null)[] = [];
      fabric.watchApp('hello', (view) =>
        seen.push(
          view &&
            [
              view.plan.intent,
              view.deployments[0]?.outcome,
              view.assignments[0]?.permission,
              view.reports[0]?.state,
            ].join(' '),
        ),
      );
      await publish({ app: 'other' });
      await publish();
      await fabric.reportSlot(slotReport());
      await fabric.endDeployment('hello', 1, 'succeeded', null);
      await fabric.stopApp('hello');
      await fabric.reportSlot(slotReport({ state: 'stopped' }));
      await fabric.removeApp('hello');
      expect(seen).toEqual([
        null,
        'run pending launch ',
        'run pending launch serving',
        'run succeeded serve serving',
        'stop stopped  serving',
        'stop stopped  ',
        null,
      ]);
    });

    it('do not fire if nothing that they watch has changed', async () => {
      await join(world, 'node-1');
      await publish();
      await fabric.reportSlot(slotReport());
      const calls: string[] = [];
      fabric.watchPlans(() => calls.push('plans'));
      fabric.watchApp('hello', () => calls.push('app'));
      fabric.watchEndpoints(() => calls.push('endpoints'));
      await fabric.reportSlot(slotReport());
      await fabric.permit('hello', 7, [], 'serve');
      await fabric.switchEndpoints([], ['absent']);
      expect(calls).toEqual(['plans', 'app', 'endpoints']);
    });

    it('do not fire for a refused write', async () => {
      let calls = 0;
      fabric.watchPlans(() => calls++);
      await expect(publish()).rejects.toThrow('refused');
      expect(calls).toBe(1);
    });

    it('report a listener that throws, and keep notifying it and the others', async () => {
      await join(world, 'node-1');
      const seen: string[] = [];
      const failure = new Error('listener');
      fabric.watchPlans(() => {
        seen.push('first');
        throw failure;
      });
      fabric.watchPlans(() => seen.push('second'));
      await publish();
      expect(seen).toEqual(['first', 'second', 'first', 'second']);
      expect(world.reported).toEqual([failure, failure]);
    });

    it('give each listener its own copy of the state', async () => {
      await serve(world, 'hello-1');
      fabric.watchEndpoints((all) => {
        (all as unknown[]).length = 0;
      });
      let count = 0;
      fabric.watchEndpoints((all) => {
        count = all.length;
      });
      expect(count).toBe(1);
    });

    it('give a listener that writes the newest state, without calling it re-entrantly', async () => {
      await join(world, 'node-1');
      const seen: number[] = [];
      const writes: Promise<unknown>[] = [];
      let depth = 0;
      let depthMax = 0;
      fabric.watchPlans(([plan]) => {
        depthMax = Math.max(depthMax, ++depth);
        if (plan && plan.generation < 5) writes.push(publish());
        depth--;
      });
      fabric.watchPlans(([plan]) => seen.push(plan?.generation ?? 0));
      await publish();
      // Each write may have led to another one.
      for (const write of writes) await write;
      expect(depthMax).toBe(1);
      expect(seen[0]).toBe(0);
      expect(seen.at(-1)).toBe(5);
      expect(seen).toEqual([...new Set(seen)].toSorted((a, b) => a - b));
    });

    it('stop two listeners that undo each other from blocking the event loop', async () => {
      await join(world, 'node-1');
      await publish();
      let calls = 0;
      const unsubscribe = fabric.watchPlans(() => {
        calls++;
        void publish();
      });
      expect(calls).toBeLessThan(300);
      unsubscribe();
      await clock.advance(1_000);
      const settled = calls;
      await publish();
      expect(calls).toBe(settled);
    });

    it('can be cancelled and created from within a listener', async () => {
      await join(world, 'node-1');
      const seen: string[] = [];
      const ends: (() => void)[] = [];
      fabric.watchPlans((plans) => {
        seen.push(`a${plans.length}`);
        for (const end of ends) end();
        if (plans.length === 1) fabric.watchPlans((now) => seen.push(`c${now.length}`));
      });
      ends.push(fabric.watchPlans((plans) => seen.push(`b${plans.length}`)));
      await publish();
      expect(seen).toEqual(['a0', 'b0', 'a1', 'c1']);
    });
  });

  describe('close', () => {
    it('cancels watches, refuses later calls and is idempotent', async () => {
      let calls = 0;
      fabric.watchPlans(() => calls++);
      await fabric.close();
      await fabric.close();
      const refusal = { code: 'MESH_ERR_FABRIC_UNAVAILABLE' };
      await expect(fabric.apps()).rejects.toMatchObject(refusal);
      await expect(fabric.stopApp('hello')).rejects.toMatchObject(refusal);
      expect(() => fabric.watchPlans(() => calls++)).toThrow(expect.objectContaining(refusal));
      expect(clock.pending).toBe(0);
      expect(calls).toBe(1);
    });
  });
}
