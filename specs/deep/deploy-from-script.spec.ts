/** The exported functions, used as a script would use them. */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { applyProject, connectMesh, deployFolder } from '../../runtime/index.ts';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import { homePaths } from '../../runtime/system/home.ts';
import { deploymentOf, meshWorld } from '../support/mesh/world.ts';

const serverOf = (text: string): string =>
  `require('http').createServer((q, s) => s.end('${text}')).listen(process.env.PORT, '127.0.0.1');`;

function writeApp(folder: string, app: string, program: string): string {
  const runtime = { command: 'node', args: ['server.cjs'] };
  const manifest = { name: app, version: '1.0.0', runtime, health: { warmupMs: 20, stableMs: 20 } };
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, 'mesh.json'), JSON.stringify(manifest));
  writeFileSync(join(folder, 'server.cjs'), program);
  return folder;
}

const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'resolved',
    ({ code }) => code,
  );

describe('deployFolder', () => {
  it('deploys over the control socket, reports its progress, and rejects when a version is reverted', async () => {
    await using world = await meshWorld();
    expect(await codeOf(connectMesh({ home: world.home }))).toBe('MESH_ERR_CONTROL_UNREACHABLE');
    const running = await world.start({ nodes: 1 });
    await using stack = new AsyncDisposableStack();
    stack.adopt(await serveControl(running, { home: world.home }), (socket) => socket.close());
    const mesh = await connectMesh({ home: world.home });
    const folder = writeApp(world.file('shop'), 'shop', serverOf('one'));
    const types = new Set();
    const onProgress = ({ type }) => types.add(type);

    const origin = { commit: 'abc1234' };
    expect(await deployFolder(mesh, { app: 'shop', folder, origin, onProgress })).toMatchObject({
      deployment: { app: 'shop', generation: 1, outcome: 'succeeded', origin },
      serving: 1,
    });
    expect([...types]).toEqual([
      'note',
      'packing.ended',
      'deployment.started',
      'deployment.progressed',
      'deployment.ended',
    ]);

    writeApp(folder, 'shop', 'process.exit(9)');
    await expect(deployFolder(mesh, { app: 'shop', folder })).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_DEPLOYMENT_REVERTED',
      details: { reason: { exitCode: 9 } },
    });
    expect(await (await fetch(`${running.edgeUrl}/shop/`)).text()).toBe('one');
  });

  it('changes nothing for bad input or an early abort, and leaves a started deployment running', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const folder = writeApp(world.file('shop'), 'shop', serverOf('one'));
    const deploy = (options) =>
      codeOf(deployFolder(mesh, { app: 'shop', folder, min: 0, max: 0, ...options }));
    const abortedAt = (type: string) => {
      const aborter = new AbortController();
      return {
        signal: aborter.signal,
        onProgress: (event) => event.type === type && aborter.abort(),
      };
    };

    expect(await deploy({ app: '../shop' })).toBe('MESH_ERR_CLI_USAGE');
    expect(await deploy({ timeoutMs: Infinity })).toBe('MESH_ERR_CLI_USAGE');
    expect(await deploy({ folder: world.file('missing') })).toBe('MESH_ERR_CLI_INPUT');
    expect(await deploy({ signal: AbortSignal.abort() })).toBe('MESH_ERR_DEPLOY_CANCELLED');
    expect(await deploy(abortedAt('note'))).toBe('MESH_ERR_DEPLOY_CANCELLED');
    expect(readdirSync(homePaths(world.home).repo)).toEqual([]);
    expect(await deploy(abortedAt('packing.ended'))).toBe('MESH_ERR_DEPLOY_CANCELLED');
    expect(await mesh.apps()).toEqual([]);

    expect(await deploy(abortedAt('deployment.started'))).toBe('MESH_ERR_CLI_DETACHED');
    expect((await deploymentOf(mesh, 'shop', 1)).deployment.outcome).toBe('succeeded');

    // In a running mesh, even the smallest tasks go through its worker pool.
    expect((await mesh.metrics()).split('\n')).toEqual(
      expect.arrayContaining([
        'mesh_pool_tasks_total{kind="small-folder-pack",outcome="succeeded"} 2',
        'mesh_pool_queue_seconds_count{kind="small-folder-pack"} 2',
        expect.stringMatching(
          /^mesh_pool_tasks_total\{kind="manifest-verify",outcome="succeeded"\} [1-9]/,
        ),
      ]),
    );
  });
});

describe('applyProject', () => {
  it('previews a project, rolls back when it is aborted, and then deploys only what differs', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    for (const app of ['shop', 'db']) writeApp(world.file(app), app, serverOf(app));
    const file = world.file('apps.toml');
    const project = (env: string) =>
      `[apps.shop]\nsource = "shop"\nafter = ["db"]\ninstances = 0\nenv = { ${env} }\n[apps.db]\nsource = "db"\ninstances = 0\n`;
    writeFileSync(file, project(''));
    const generations = async () =>
      (await mesh.apps()).map(({ app, plan }) => `${app} ${plan.generation}`).toSorted();

    expect(await applyProject(mesh, { file, dryRun: true })).toEqual({
      apps: [
        { app: 'db', changes: ['new'] },
        { app: 'shop', changes: ['new'] },
      ],
      others: [],
      applied: false,
    });
    expect(await generations()).toEqual([]);

    const aborter = new AbortController();
    const onProgress = (event) => event.plan?.app === 'shop' && aborter.abort();
    await expect(
      applyProject(mesh, { file, onProgress, signal: aborter.signal }),
    ).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_PROJECT_FAILED',
      details: { app: 'shop', left: [] },
    });
    expect(await generations()).toEqual([]);

    await applyProject(mesh, { file });
    await applyProject(mesh, { file, text: project('LOG = "debug"') });
    expect(await generations()).toEqual(['db 1', 'shop 2']);
    expect(await codeOf(applyProject(mesh, { text: '[apps.a]' }))).toBe(
      'MESH_ERR_CLI_PROJECT_INVALID',
    );
  });
});
