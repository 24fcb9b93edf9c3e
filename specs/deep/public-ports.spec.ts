/** The proxy is the only way in. 127.0.0.2 stands for a public address: only a server for all addresses answers there. */
import { hash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { freePort } from '../support/mesh/free-port.ts';
import { deploy, deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { eventually } from '../support/until.ts';

/** Listens on HOST at the port in the variable OPEN, and on loopback at its others. It answers with that port. */
const PROGRAM = `const { env } = process;
for (const name of ['OTHER', 'PORT_ADMIN', 'PORT'].filter((one) => env[one]))
  process.getBuiltinModule('http').createServer((_, response) => response.end(env[env.OPEN]))
    .listen(env[name], name === env.OPEN ? env.HOST : '127.0.0.1');`;

const GATE = { edge: { basicAuth: [`ann:{SHA}${hash('sha1', 'swordfish', 'base64')}`] } };
const ADMIN = { ports: { admin: 'auto' } };
const ONE = { min: 1, max: 1 };

const isOpen = (port) =>
  fetch(`http://127.0.0.2:${port}/`).then(
    () => true,
    () => false,
  );

async function start({ hasPasst }) {
  const world = await meshWorld();
  onTestFinished(async () => (await world[Symbol.asyncDispose](), void vi.unstubAllEnvs()));
  if (!hasPasst) {
    writeFileSync(world.file('pasta'), '#!/bin/sh\nexit 1', { mode: 0o755 });
    vi.stubEnv('PATH', `${world.file('')}:${process.env['PATH']}`);
  }
  const mesh = await world.start({ nodes: 1 });
  const binary = world.file('open.mjs');
  writeFileSync(binary, PROGRAM);

  /** Without the preloaded file, the program is like one in any other language. */
  async function run(app, { isNode = false, env = {}, ...fields } = {}) {
    const args = [...(isNode ? [] : ['-u', 'NODE_OPTIONS']), process.execPath, '{binary}'];
    const runtime = { command: 'env', args, env: { OPEN: 'PORT', HOST: '0.0.0.0', ...env } };
    const manifest = { runtime, ...fields };
    const digest = await world.spore({ name: app, version: '1.0.0', binary, manifest });
    const { deployment } = await deploy(mesh, digest, { app, ...ONE });
    return deployment.reason?.code ?? deployment.outcome;
  }
  async function portOf(app) {
    const { instances } = await mesh.status(app);
    const { port } = instances.find(({ role }) => role === 'active');
    return (await fetch(`http://127.0.0.1:${port}/`)).text();
  }
  return { mesh, run, portOf };
}

describe('an app that listens on all addresses', () => {
  it('starts again in its own network namespace', needs('root', 'pasta'), async () => {
    const { mesh, run, portOf } = await start({ hasPasst: true });
    const healthPort = await freePort();
    const apps = {
      web: {},
      tcp: { type: 'tcp' },
      named: { ...ADMIN, env: { OPEN: 'PORT_ADMIN' } },
      side: { env: { OPEN: 'OTHER', OTHER: `${await freePort()}` } },
      checked: { env: { OTHER: `${healthPort}` }, health: { port: healthPort, stableMs: 0 } },
      gated: { ...GATE, port: await freePort() },
    };
    const results = await Promise.all(
      Object.entries(apps).map(async ([app, fields]) => [
        app,
        await run(app, fields),
        await isOpen(await portOf(app)),
      ]),
    );
    expect(results).toEqual(Object.keys(apps).map((app) => [app, 'succeeded', false]));

    await deploymentOf(mesh, 'web', (await mesh.restart('web')).generation);
    expect(await isOpen(await portOf('web'))).toBe(false);
    expect(await (await fetch(`${mesh.edgeUrl}/web/`)).text()).toBe(await portOf('web'));
  });

  it('is refused without passt, unless it is a Node app or has a fixed port', async () => {
    const { run, portOf } = await start({ hasPasst: false });
    const refused = [
      run('web'),
      run('named', { ...ADMIN, env: { OPEN: 'PORT_ADMIN' } }),
      run('gated', { ...GATE, port: await freePort() }),
    ];
    const served = [
      run('node', { isNode: true }),
      run('fixed', { isNode: true, port: await freePort() }),
    ];
    expect(await Promise.all(refused)).toEqual(Array(3).fill('MESH_ERR_INSTANCE_PORT_EXPOSED'));
    expect(await Promise.all(served)).toEqual(['succeeded', 'succeeded']);
    expect(await isOpen(await portOf('node'))).toBe(false);
    expect(await isOpen(await portOf('fixed'))).toBe(true);
  });

  it('restarts without passt, and has an incident, if its version has served before', async () => {
    const { mesh, run, portOf } = await start({ hasPasst: false });
    const port = await freePort();
    const loopback = { env: { HOST: '127.0.0.1' } };
    await Promise.all([
      run('web', loopback),
      run('gated', { ...GATE, ...loopback }),
      run('fixed', { port }),
    ]);
    const outcomeOf = async (app) => {
      const { generation } = await mesh.configure({ app, env: { HOST: '0.0.0.0' } });
      return (await deploymentOf(mesh, app, generation)).deployment.outcome;
    };
    expect(await Promise.all(['web', 'gated'].map(outcomeOf))).toEqual(['succeeded', 'reverted']);

    const text = expect.stringContaining(`port ${await portOf('web')}`);
    await eventually(async () => {
      const { troubles } = await mesh.notices();
      expect(troubles.filter(({ app }) => app !== 'gated')).toMatchObject([{ app: 'web', text }]);
    });
  });
});
