import { hash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { exportProject, formatExport } from '../../../runtime/deploy/export.ts';
import { deployCall } from '../../../runtime/deploy/deploy-call.ts';
import { applyProject, deployFolder } from '../../../runtime/index.ts';
import { deploymentOf, meshWorld } from '../../support/mesh/world.ts';
import { put } from '../../support/scratch.ts';
import { expectRefusal } from '../../support/thrown-code.ts';
import { until } from '../../support/until.ts';

const login = (user: string) => `${user}:{SHA}${hash('sha1', 'swordfish', 'base64')}`;
const gateFor = (...users: string[]) => `edge.basicAuth = ${JSON.stringify(users.map(login))}`;
const table = (app: string, lines = '') => `[apps.${app}]\nsource = "./code"\n${lines}\n`;

async function sharedRepository() {
  const world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  const folder = world.file('code');
  const write = (version: string, edge?) =>
    put(folder, {
      'mesh.json': JSON.stringify({ health: { stableMs: 0, warmupMs: 0 }, edge }),
      Procfile: 'web: node server.js',
      'server.js': `require('http').createServer((_, r) => r.end('${version}')).listen(process.env.PORT, '127.0.0.1');`,
    });
  write('v1');

  return {
    mesh,
    write,
    folder,
    apply: (text: string, control = mesh) =>
      applyProject(control, { text, file: world.file('apps.toml') }),
    run: (app: string, options = {}) => deployFolder(mesh, { app, folder, ...options }),
    settled: async (published) => {
      const { app, generation } = await published;
      return (await deploymentOf(mesh, app, generation)).deployment.outcome;
    },
    digestOf: async (app: string) => (await mesh.status(app)).plan.digest,
    /** What a visitor, ann and bob get. */
    answers: (app: string) =>
      Promise.all(
        ['', 'ann', 'bob'].map(async (user) => {
          const headers = user ? { authorization: `Basic ${btoa(`${user}:swordfish`)}` } : {};
          const response = await fetch(`${mesh.edgeUrl}/${app}/`, { headers });
          return response.ok ? response.text() : response.status;
        }),
      ),
    [Symbol.asyncDispose]: () => world[Symbol.asyncDispose](),
  };
}

it('keeps the gate of a project file with its app, whichever package runs', async () => {
  await using world = await sharedRepository();
  const { mesh, apply, answers, digestOf, settled } = world;
  await apply(table('shop') + table('staging', gateFor('ann')));
  expect((await mesh.status('staging')).gate).toEqual(['basicAuth']);

  world.write('v2');
  await apply(table('staging', gateFor('ann')));
  const digest = await digestOf('staging');
  await settled(mesh.run({ app: 'shop', digest, anyName: true }));
  expect(await answers('shop')).toEqual(['v2', 'v2', 'v2']);

  // A new password replaces the instances, but not the package.
  expect((await apply(table('staging', gateFor('bob')))).apps).toEqual([
    { app: 'staging', changes: ['set edge.basicAuth'] },
  ]);
  expect(await digestOf('staging')).toBe(digest);
  expect(await answers('staging')).toEqual([401, 401, 'v2']);

  world.write('v3');
  await world.run('staging');
  expect(await answers('staging')).toEqual([401, 401, 'v3']);
  await settled(mesh.rollback('staging', 1, true));
  expect(await answers('staging')).toEqual([401, 401, 'v1']);

  await mesh.stopApp('staging');
  await mesh.configure({ app: 'staging', env: { A: '1' } });
  await settled(mesh.restart('staging'));
  expect(await answers('staging')).toEqual([401, 401, 'v1']);
  expect(JSON.stringify(await mesh.apps())).not.toContain('{SHA}');

  const exported = await deployCall(mesh, {}, (context) => exportProject(mesh, context));
  expect(exported.apps[1].fields.edge.basicAuth).toHaveLength(1);
  expect(formatExport(exported)).not.toContain('{SHA}');
  expect((await apply(formatExport(exported))).apps.flatMap((one) => one.changes)).toEqual([]);
});

it('deploys a named folder as the app that a project file has made of it, and as no other', async () => {
  await using world = await sharedRepository();
  const { mesh, apply, answers, settled } = world;
  const name = (text: string) => {
    const path = `${world.folder}/mesh.json`;
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), name: text }));
  };
  name('shop');
  await apply(table('staging'));
  await settled(mesh.restart('staging'));

  world.write('v2');
  name('shop');
  await world.run('staging');
  expect(await answers('staging')).toEqual(['v2', 'v2', 'v2']);
  name('blog');
  await expectRefusal(world.run('staging'), 'MESH_ERR_FABRIC_NAME_MISMATCH');
});

it('opens an app only for a project file that says so and succeeds', async () => {
  await using world = await sharedRepository();
  const { apply, answers } = world;
  const failing = table('broken', 'release = ["false"]');
  await apply(table('staging', gateFor('ann')));

  await expect(apply(table('staging'))).rejects.toMatchObject({
    cause: { code: 'MESH_ERR_FABRIC_INVALID' },
  });
  await expect(apply(table('staging', 'edge.basicAuth = ["ann"]'))).rejects.toThrow('USER:HASH');
  await expect(apply(table('staging', 'edge.basicAuth = false') + failing)).rejects.toThrow(
    'All apps are in their previous state.',
  );
  expect(await answers('staging')).toEqual([401, 'v1', 401]);
  await expect(apply(table('staging', gateFor('bob')) + failing)).rejects.toThrow(
    'staging was not rolled back',
  );
  expect(await answers('staging')).toEqual([401, 401, 'v1']);

  await apply(table('staging', 'edge.basicAuth = false'));
  expect(await answers('staging')).toEqual(['v1', 'v1', 'v1']);
  world.write('v2', { basicAuth: [login('ann')] });
  await world.run('staging');
  expect(await answers('staging')).toEqual([401, 'v2', 401]);
});

it('applies the old gate until an instance with the new one serves', async () => {
  await using world = await sharedRepository();
  const { mesh, answers, settled } = world;
  const command = `command = '[ -z "$HANG" ] || exec sleep 60; exec node server.js'`;
  await world.apply(
    table('staging', `${command}\n${gateFor('ann')}\nhealth.startTimeoutMs = 4000`),
  );

  const digest = await world.digestOf('staging');
  const request = { app: 'staging', digest, variables: { HANG: '1' }, gate: { basicAuth: false } };
  const plan = await mesh.run(request);
  await until(async () => (await mesh.status('staging')).instances.length === 2);
  expect(await answers('staging')).toEqual([401, 'v1', 401]);
  expect(await settled(plan)).toBe('reverted');
  expect(await answers('staging')).toEqual([401, 'v1', 401]);
});

it("does not promote a package's gate to a running app", async () => {
  await using world = await sharedRepository();
  const { mesh, apply, answers, settled } = world;
  await apply(table('shop'));
  world.write('v1', { basicAuth: [login('ann')] });
  await apply(table('staging'));
  world.write('v1');
  expect((await mesh.settings('staging')).gate).toBeUndefined();
  expect(await answers('staging')).toEqual([401, 'v1', 401]);

  const promotion = { digest: await world.digestOf('staging'), anyName: true };
  await expectRefusal(mesh.run({ app: 'shop', ...promotion }), 'MESH_ERR_FABRIC_INVALID');
  await settled(mesh.run({ app: 'preview', ...promotion }));
  expect(await answers('preview')).toEqual([401, 'v1', 401]);

  await apply(table('shop', gateFor('bob')));
  const plan = await mesh.run({ app: 'shop', ...promotion });
  expect(plan.warnings).toEqual([expect.stringContaining('shop keeps the edge.basicAuth')]);
  await settled(plan);
  expect(await answers('shop')).toEqual([401, 401, 'v1']);
});

it("stores a project's gate for an app with additional ports and a gate in its package", async () => {
  await using world = await sharedRepository();
  world.write('v1', { basicAuth: [login('ann')] });
  await world.apply(table('shop', `ports.admin = "auto"\n${gateFor('bob')}`));
  expect((await world.mesh.settings('shop')).gate).toEqual({ basicAuth: [login('bob')] });
  expect(await world.answers('shop')).toEqual([401, 401, 'v1']);
});

it('leaves a stopped app stopped if its first start with a gate fails', async () => {
  await using world = await sharedRepository();
  const { mesh } = world;
  // The app starts only once.
  const command = `command = 'mkdir $MESH_DATA_DIR/started && exec node server.js'\ndata = true`;
  await world.apply(table('staging', command));
  await mesh.stopApp('staging');

  const [digest, gate] = [await world.digestOf('staging'), { basicAuth: [login('ann')] }];
  expect(await world.settled(mesh.run({ app: 'staging', digest, gate }))).toBe('failed');
  expect((await mesh.status('staging')).plan.intent).toBe('stop');
});
