/** The fabric deploys an app and its processes together, and keeps those that share data on one machine. */
import { describe, expect, it } from 'vitest';
import { withParentChanges, manifestFor } from '../../../machines/workload/related-apps.ts';
import { inMemory, join } from '../../support/fabric-world.ts';
import { DIGEST_A, DIGEST_B } from '../../../runtime/built-in-machines/models/workload-samples.ts';

const ONE = { min: 1, max: 1, strategy: 'blue_green' };
const BROKEN = { code: 'MESH_ERR_INSTANCE_EXITED', message: 'It ended.' };

async function shopWorld() {
  const world = inMemory();
  const { fabric } = world;
  await join(world, 'node-1');
  const publish = (app, digest, more) =>
    fabric.publishPlan({
      app,
      digest,
      version: '1',
      nutrients: { cpuMilli: 0, memoryMb: 0 },
      ...ONE,
      ...more,
    });
  const end = async (app, outcome = 'succeeded') =>
    fabric.endDeployment(
      app,
      (await fabric.plan(app)).generation,
      outcome,
      outcome === 'succeeded' ? null : BROKEN,
    );
  const deploy = (digest, names, more) =>
    publish('shop', digest, {
      processes: names.map((name) => ({ app: `shop-${name}`, ...ONE })),
      ...more,
    });
  await deploy(DIGEST_A, ['mails', 'clock']);
  for (const app of await fabric.apps()) await end(app);
  /** The first letter of the digest of each, or `stop`. */
  const wanted = async () => {
    const plans = await Promise.all((await fabric.apps()).map(fabric.plan));
    return plans
      .map(({ app, digest, intent }) => `${app} ${intent === 'run' ? digest[0] : intent}`)
      .join(', ');
  };
  return { ...world, publish, deploy, end, wanted };
}

describe('an app with processes', () => {
  it('rolls back all processes if one fails, even if the others succeeded', async () => {
    await using shop = await shopWorld();
    const hosts = [{ host: 'shop.example.com', path: '/' }];
    await shop.deploy(DIGEST_B, ['mails', 'new'], { hosts });
    await shop.end('shop');
    await shop.end('shop-new');
    await shop.end('shop-mails', 'reverted');
    expect(await shop.wanted()).toBe('shop a, shop-clock a, shop-mails a, shop-new stop');
    expect((await shop.fabric.plan('shop')).hosts).toBeUndefined();
    const [newest] = await shop.fabric.history('shop');
    expect(newest).toMatchObject({
      outcome: 'reverted',
      reason: { message: 'shop-mails: It ended.' },
    });
  });

  it('applies its hosts and stops a removed process only after all processes have succeeded', async () => {
    await using shop = await shopWorld();
    const hosts = [{ host: 'shop.example.com', path: '/' }];
    await shop.deploy(DIGEST_B, ['mails'], { hosts });
    await shop.end('shop');
    expect(await shop.wanted()).toBe('shop b, shop-clock a, shop-mails b');
    await shop.end('shop-mails');
    expect(await shop.wanted()).toBe('shop b, shop-clock stop, shop-mails b');
    expect(await shop.fabric.plan('shop')).toMatchObject({ hosts });
  });

  it.each(['shop', 'shop-clock'])(
    'stays on one version when %s is scaled during a deployment',
    async (app) => {
      await using shop = await shopWorld();
      await shop.deploy(DIGEST_B, ['mails', 'clock']);
      await shop.end('shop');
      await shop.publish(app, DIGEST_B, { min: 2, max: 2 });
      await shop.end('shop');
      await shop.end('shop-mails', 'reverted');
      expect(await shop.wanted()).toBe('shop a, shop-clock a, shop-mails a');
    },
  );

  it('gives no process more than the app’s budget', async () => {
    await using shop = await shopWorld();
    const budget = { maxInstances: 1, cpuMilli: 0, memoryMb: 0 };
    const processes = [{ ...ONE, app: 'shop-mails', min: 2, max: 2 }];
    await expect(shop.publish('shop', DIGEST_B, { budget, processes })).rejects.toMatchObject({
      code: 'MESH_ERR_FABRIC_BUDGET_EXCEEDED',
    });
    expect(await shop.wanted()).toBe('shop a, shop-clock a, shop-mails a');
  });

  it('is unaffected when a change to one process fails', async () => {
    await using shop = await shopWorld();
    await shop.fabric.configure('shop-mails', { env: { A: '1' }, secrets: {}, remove: [] });
    await shop.end('shop-mails', 'reverted');
    expect(await shop.fabric.plan('shop')).toMatchObject({ generation: 1 });
    expect(await shop.fabric.plan('shop-mails')).toMatchObject({ ties: { partOf: 'shop' } });
  });

  it('applies its variables to all processes, even stopped ones, and stops them all with the app', async () => {
    await using shop = await shopWorld();
    const change = { env: { A: '1' }, secrets: { B: 'sealed' }, remove: [] };
    await shop.fabric.stopApp('shop-clock');
    await shop.fabric.configure('shop', change);
    for (const app of ['shop-mails', 'shop-clock'])
      expect(await shop.fabric.configuration(app)).toEqual({
        env: change.env,
        secrets: change.secrets,
      });
    expect(await shop.wanted()).toBe('shop a, shop-clock stop, shop-mails a');
    await shop.fabric.stopApp('shop');
    expect(await shop.wanted()).toBe('shop stop, shop-clock stop, shop-mails stop');
  });
});

describe('apps that share data', () => {
  it('run only on the server with the data, and not while the data is being moved', async () => {
    await using shop = await shopWorld();
    const { fabric } = shop;
    const shared = { dataOn: 'local', ties: { dataName: 'files' } };
    for (const app of ['one', 'two']) await shop.publish(app, DIGEST_A, shared);
    const [home, ...others] = await fabric.dataHomes();
    expect([home, others]).toEqual([{ app: 'files', machine: 'local', next: null }, []]);
    expect(await fabric.assignments('two')).toHaveLength(1);
    await fabric.putDataHome(home, { ...home, next: 'beta' });
    expect([await fabric.assignments('one'), await fabric.assignments('two')]).toEqual([[], []]);
  });
});

describe('withParentChanges', () => {
  it('keeps a variable set for the process, unless the app changes the same variable', () => {
    const before = { env: { GONE: '1', SAME: '1', HIDDEN: '1' }, secrets: {} };
    const after = { env: { SAME: '1', BOTH: 'app' }, secrets: { HIDDEN: 'sealed' } };
    const own = { env: { ...before.env, SAME: 'own', BOTH: 'own', OWN: '1' }, secrets: {} };
    expect(withParentChanges(own, before, after)).toEqual({
      env: { SAME: 'own', BOTH: 'app', OWN: '1' },
      secrets: { HIDDEN: 'sealed' },
    });
  });
});

describe('manifestFor', () => {
  it('gives a process its own command and the volume, but none of the web settings', () => {
    const shared = { data: true, keep: ['media/'] };
    const mails = { command: 'mails' };
    const web = {
      ...shared,
      port: 80,
      release: ['x'],
      health: { command: ['x'] },
      processes: { mails },
    };
    expect(manifestFor('shop-mails', web, { partOf: 'shop', dataName: 'shop' })).toEqual({
      ...shared,
      type: 'worker',
      runtime: mails,
      health: {},
      dataName: 'shop',
    });
  });
});

describe('manifestFor, for a process that has become an app', () => {
  it.each([
    [{}, { dataName: 'shop', keep: ['db'] }, { data: true, dataName: 'shop', keep: ['db'] }],
    [{}, { dataName: 'shop', keep: [] }, { data: true, dataName: 'shop' }],
    [{}, { dataName: 'shop' }, {}],
    [{}, { keep: ['db'] }, {}],
    [{ data: false }, { dataName: 'shop', keep: ['db'] }, { data: false }],
  ])(
    'derives the volume settings from the manifest %j and the links %j',
    (manifest, ties, expected) => {
      expect(manifestFor('mails', manifest, ties)).toStrictEqual(expected);
    },
  );
});
