import { homePaths } from '../../runtime/system/home.ts';
import { createServer } from 'node:http';
import { statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { deploy, meshWorld, type SampleSpore } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';

const PYTHON = fileURLToPath(
  new URL('../support/sample-services/http-service.py', import.meta.url),
);
const ONE = { min: 1, max: 1 };

describe('a launch', () => {
  it('runs a Python script', needs('python3'), async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const runtime = { command: 'python3', args: ['-u', '{binary}'] };
    const digest = await world.spore({ version: '1.0.0', binary: PYTHON, manifest: { runtime } });
    const { deployment } = await deploy(mesh, digest, ONE);
    expect(deployment).toMatchObject({ outcome: 'succeeded', reason: null });
    const answer = await fetch(`${mesh.edgeUrl}/hello/hello`);
    expect(await answer.text()).toContain('hello from Python 1.0.0');
  });

  it('runs a compiled binary of over 100 MB: the pinned node itself', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    expect(statSync(process.execPath).size).toBeGreaterThan(100e6);
    const script =
      'require("node:http").createServer((_, r) => r.end(process.execPath)).listen(process.env.PORT, "127.0.0.1")';
    const digest = await world.spore({
      version: '1.0.0',
      binary: process.execPath,
      manifest: { runtime: { args: ['-e', script] } },
    });
    const { deployment } = await deploy(mesh, digest, ONE);
    expect(deployment).toMatchObject({ outcome: 'succeeded', reason: null });
    const answer = await fetch(`${mesh.edgeUrl}/hello/`);
    // What runs is the verified copy in the instance's own folder.
    expect(await answer.text()).toContain(homePaths(world.home).instances);
  });

  it('runs a CommonJS script below a project of ES modules', async () => {
    await using world = await meshWorld();
    writeFileSync(world.file('package.json'), '{ "type": "module" }');
    const script = world.file('server.js');
    writeFileSync(
      script,
      "require('node:http').createServer((_, r) => r.end('ok')).listen(process.env.PORT, '127.0.0.1');",
    );
    const mesh = await world.start({ nodes: 1 });
    const { deployment } = await deploy(
      mesh,
      await world.spore({ version: '1.0.0', binary: script }),
      ONE,
    );
    expect(deployment).toMatchObject({ outcome: 'succeeded', reason: null });
  });

  const failures: [string, Partial<SampleSpore>, string, RegExp][] = [
    [
      'a program that is not on PATH',
      { manifest: { runtime: { command: 'no-such-program', args: ['{binary}'] } } },
      'MESH_ERR_PROCESS_PROGRAM_MISSING',
      /no-such-program/,
    ],
    ['one that exits at once', { mode: 'exit:3' }, 'MESH_ERR_INSTANCE_EXITED', /code 3/],
    [
      'one that is never healthy',
      { mode: 'never_healthy', manifest: { health: { startTimeoutMs: 400 } } },
      'MESH_ERR_INSTANCE_NOT_HEALTHY',
      /no health check/,
    ],
    [
      'one that never listens',
      { mode: 'no_listen', manifest: { health: { startTimeoutMs: 400 } } },
      'MESH_ERR_INSTANCE_NOT_HEALTHY',
      /no health check/,
    ],
  ];
  it.each(failures)('reports %s', async (_, sample, code, message) => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const digest = await world.spore({ version: '1.0.0', ...sample });
    const { deployment } = await deploy(mesh, digest, ONE);
    expect(deployment.outcome).toBe('failed');
    expect(deployment.reason?.code).toBe(code);
    expect(deployment.reason?.message).toMatch(message);
    expect((await mesh.status('hello')).state).toBe('failed');
    expect(deployment.reason?.logTail).toBeDefined();
  });

  it('does not mistake a response from another process on its port for its own', async () => {
    await using world = await meshWorld();
    // The service starts a thief of its own port: without its group, its environment and its mark.
    const script = `
      const { createServer } = require("node:http");
      const { spawn } = require("node:child_process");
      const thief = "require('node:http').createServer((_, r) => r.end('ok')).listen(" +
        process.env.PORT + ", '127.0.0.1'); setTimeout(process.exit, 8000)";
      const unmarked = ["--locks=1", process.execPath, "-e", thief];
      const options = { detached: true, stdio: "ignore", env: {} };
      spawn("/usr/bin/prlimit", unmarked, options).unref();
      setInterval(() => {}, 1000);`;
    const mesh = await world.start({ nodes: 1 });
    const digest = await world.spore({
      version: '1.0.0',
      manifest: {
        runtime: {
          command: 'node',
          args: ['-e', script, '{binary}'],
          env: { PATH: dirname(process.execPath) },
        },
        health: { startTimeoutMs: 5_000 },
      },
    });
    const { deployment } = await deploy(mesh, digest, ONE);
    expect(deployment.outcome).toBe('failed');
    expect(deployment.reason?.code).toBe('MESH_ERR_INSTANCE_PORT_HIJACKED');
  });

  it('gives a workload a clean environment, and its own folder and port', async () => {
    process.env['HOST_SECRET'] = 'must not be seen';
    try {
      await using world = await meshWorld();
      const mesh = await world.start({ nodes: 1 });
      await deploy(mesh, await world.spore({ version: '1.0.0' }), ONE);
      const answer = await fetch(`${mesh.edgeUrl}/hello/environment`);
      const seen = (await answer.json()) as Record<string, string>;
      // Where apps run in a sandbox, bubblewrap sets PWD.
      const names = Object.keys(seen).filter((name) => name !== 'PWD');
      expect(names.toSorted()).toEqual([
        'HOME',
        'LANG',
        'MESH_ACTORS_FILE',
        'MESH_APP',
        'MESH_DIGEST',
        'MESH_HOME_ID',
        'MESH_INSTANCE',
        'MESH_NODE',
        'MESH_SERVICE_HELLO',
        'MESH_SLOT',
        'MESH_TOKEN',
        'MESH_TRIAL_FILE',
        'MESH_VERSION',
        'NODE_OPTIONS',
        'PATH',
        'PORT',
        'PYTHONUNBUFFERED',
        'SAMPLE_VERSION',
        'TMPDIR',
      ]);
      expect(seen['MESH_SLOT']).toBe('hello/node-1/0');
    } finally {
      delete process.env['HOST_SECRET'];
    }
  });

  it('names the port that is in use when the edge cannot listen', async () => {
    await using world = await meshWorld();
    const holder = createServer();
    await new Promise<void>((resolve) => {
      holder.listen(0, '127.0.0.1', resolve);
    });
    const { port } = holder.address() as { port: number };
    const error = await world.start({ port }).then(
      () => undefined,
      (thrown: unknown) => thrown,
    );
    holder.close();
    expect(JSON.stringify(error)).toContain('MESH_ERR_EDGE_LISTEN');
    expect(JSON.stringify(error)).toContain(String(port));
  });
});
