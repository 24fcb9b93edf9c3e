/** What runs after `apply`, a rollback or a shutdown is what was deployed. */
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { applyProject, deployFolder } from '../../runtime/index.ts';
import { deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { put } from '../support/scratch.ts';

/** Answers with its environment. On SIGTERM it first calls BACKEND, if that is set. */
const PROGRAM = `const { PORT, BACKEND } = process.env;
require('http').createServer((q, r) => r.end(JSON.stringify(process.env))).listen(PORT, '127.0.0.1');
if (BACKEND) process.on('SIGTERM', () => setTimeout(() => fetch(BACKEND)
  .then((r) => console.log('backend', r.status)).finally(() => process.exit()), 300));`;

async function startWorld() {
  const world = await meshWorld();
  const mesh = await world.start({ nodes: 1 });
  const write = (app, version = '1.0.0', more = {}) => {
    const runtime = { command: 'node', args: ['server.cjs'] };
    const health = { warmupMs: 20, stableMs: 20 };
    put(world.file(app), {
      'mesh.json': JSON.stringify({ name: app, version, runtime, health, ...more }),
      'server.cjs': PROGRAM,
    });
    return world.file(app);
  };
  const envOf = async (app) => (await fetch(`${mesh.edgeUrl}/${app}/`)).json();
  return { ...world, mesh, write, envOf };
}

describe('applyProject', () => {
  it('plans without storing, gives apps new addresses, and stops them in order', async () => {
    await using world = await startWorld();
    const { mesh, home, write, envOf } = world;
    for (const app of ['shop', 'api']) write(app);
    const file = world.file('apps.toml');
    const shop = '[apps.shop]\nsource = "shop"\nenv.BACKEND = "http://${MESH_SERVICE_API}/"\n';
    writeFileSync(file, `${shop}[apps.api]\nsource = "api"\n`);
    const stored = () => [
      readdirSync(home),
      readdirSync(join(home, 'repo')),
      readFileSync(join(home, 'trust.json')),
    ];
    const before = stored();
    expect((await applyProject(mesh, { file, dryRun: true })).apps).toMatchObject([
      { app: 'api' },
      { app: 'shop' },
    ]);
    expect(stored()).toEqual(before);

    await applyProject(mesh, { file });
    await mesh.remove('api');
    await applyProject(mesh, { file });
    const { BACKEND } = await envOf('shop');
    expect(await (await fetch(BACKEND)).json()).toMatchObject({ MESH_APP: 'api' });
    const { apps } = await applyProject(mesh, { file, dryRun: true });
    expect(apps.flatMap(({ changes }) => changes)).toEqual([]);

    const { MESH_INSTANCE } = await envOf('shop');
    await mesh.stop();
    const log = readFileSync(join(home, 'logs/shop', `${MESH_INSTANCE}.log`), 'utf8');
    expect(log).toContain('backend 200');
  });
});

describe('a rollback', () => {
  it("restores the version's --env values, except those that were set since", async () => {
    await using world = await startWorld();
    const { mesh, write, envOf } = world;
    const run = (version, env) =>
      deployFolder(mesh, { app: 'shop', folder: write('shop', version), env });
    await run('1.0.0', { KEPT: 'one', ROTATED: 'one' });
    await run('2.0.0', { LATER: 'two' });
    const changed = await mesh.configure({ app: 'shop', secrets: { ROTATED: 'new' } });
    await deploymentOf(mesh, 'shop', changed.generation);
    await deploymentOf(mesh, 'shop', (await mesh.rollback('shop')).generation);
    const env = await envOf('shop');
    expect(env).toMatchObject({ MESH_VERSION: '1.0.0', KEPT: 'one', ROTATED: 'new' });
    expect(env).not.toHaveProperty('LATER');
  });
});

describe('a release command', () => {
  it('has its output reported when it succeeds', async () => {
    await using world = await startWorld();
    const folder = world.write('shop', '1.0.0', { release: ['seq', '300'] });
    const events = [];
    const onProgress = (event) => events.push(event);
    await deployFolder(world.mesh, { app: 'shop', folder, min: 0, max: 0, onProgress });
    const { logTail } = events.find(({ type }) => type === 'release.succeeded');
    expect([logTail[0], logTail[1], logTail.at(-1)]).toEqual([
      expect.stringContaining('mesh logs shop'),
      '101',
      '300',
    ]);
  });
});
