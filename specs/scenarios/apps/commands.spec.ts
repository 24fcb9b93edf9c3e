import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  constants,
  copyFileSync,
  existsSync,
  mkdirSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { text } from 'node:stream/consumers';
import { describe, expect, it, vi } from 'vitest';
import { homePaths } from '../../../runtime/system/home.ts';
import { appWorld } from '../../support/apps/app-world.ts';
import { MESH_MAIN, startMeshCommand } from '../../support/mesh/command.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { needs } from '../../support/needs.ts';
import { scratch } from '../../support/scratch.ts';
import { eventually, nextOutput } from '../../support/until.ts';

const manifest = (more: object = {}) =>
  JSON.stringify({
    runtime: { command: 'node', args: ['server.js'] },
    health: { path: '/', stableMs: 20 },
    ...more,
  });
const SERVER = `require('http').createServer((q, r) => r.end('ok')).listen(process.env.PORT, '127.0.0.1');`;

describe('a release command', () => {
  it('runs once before a new version, which is not deployed if it fails', async () => {
    await using world = await appWorld();
    const { put, run } = world;
    const release = ['node', 'migrate.js'];
    const migrate = `require('fs').appendFileSync(process.env.MESH_DATA_DIR + '/log', 'migrated to ' + process.env.TO);`;
    const show = SERVER.replace(
      `'ok'`,
      `require('fs').readFileSync(process.env.MESH_DATA_DIR + '/log')`,
    );
    put('shop', {
      'mesh.json': manifest({ release, data: true }),
      'server.js': show,
      'migrate.js': migrate,
    });
    expect(await run('run', 'shop', 'shop', '--env', 'TO=one')).toMatchObject({ exitCode: 0 });
    for (const [variable, found] of [
      ['9=1', '"9" is not the name of an environment variable.'],
      ['PORT=1', '"PORT" is set by the mesh itself.'],
    ] as const)
      expect((await run('run', 'shop', 'shop', '--env', variable)).stderr).toContain(found);
    expect(await run('restart', 'shop')).toMatchObject({ exitCode: 0 });
    expect(await world.ask('shop')).toBe('migrated to one');

    put('shop', { 'migrate.js': `console.log('no table users'); process.exit(4);` });
    const { exitCode, stderr } = await run('run', 'shop', 'shop');
    expect(exitCode).toBe(1);
    expect(stderr).toContain('no table users');
    expect(stderr).toContain('MESH_ERR_FABRIC_RELEASE');
    expect(await world.ask('shop')).toBe('migrated to one');
  });
});

describe('a folder', () => {
  it('is deployed with its current contents, even with the same or an older version', async () => {
    await using world = await appWorld();
    const { put, run } = world;
    const about = (version: string) => ({
      'mesh.json': manifest(),
      'package.json': JSON.stringify({ version }),
    });
    put('shop', { ...about('1.4.0'), 'server.js': SERVER });
    expect(await run('run', 'shop', 'shop')).toMatchObject({ exitCode: 0 });
    put('shop', { 'server.js': SERVER.replace('ok', 'changed') });
    // As files have it that were unpacked or copied with their times.
    utimesSync(world.file('shop/server.js'), 1, 1);
    utimesSync(world.file('shop/mesh.json'), 1, 1);
    utimesSync(world.file('shop/package.json'), 1, 1);
    expect(await run('run', 'shop', 'shop')).toMatchObject({ exitCode: 0 });
    expect(await world.ask('shop')).toBe('changed');
    put('shop', about('1.3.0'));
    expect(await run('run', 'shop', 'shop')).toMatchObject({ exitCode: 0 });
    const { stdout } = await run('history', 'shop', '--json');
    const versions = (JSON.parse(stdout) as { readonly version: string }[]).map(
      ({ version }) => version,
    );
    expect(versions).toEqual(['1.3.0', '1.4.0', '1.4.0']);
  });
});

describe('with a restrictive umask', () => {
  it('apps can still read their own files', needs('root'), async () => {
    using folder = scratch();
    const start = (...args: readonly string[]) =>
      spawn('sh', ['-c', 'umask 077; exec "$@"', 'sh', process.execPath, MESH_MAIN, ...args], {
        cwd: folder.path,
        stdio: ['ignore', 'pipe', 'ignore'],
      });
    const up = start('up', '--json', '--port', '0');
    await nextOutput(up.stdout);
    mkdirSync(folder.file('shop'));
    writeFileSync(folder.file('shop/server.js'), SERVER);
    const [exitCode] = (await once(start('run', 'shop', 'shop'), 'exit')) as [number];
    up.kill('SIGTERM');
    await once(up, 'exit');
    expect(exitCode).toBe(0);
  });
});

describe('mesh exec', () => {
  it("runs a command in an app's environment, and exits with the command's status", async () => {
    await using world = await appWorld();
    world.put('shop', { 'mesh.json': manifest(), 'server.js': SERVER });
    await world.run('env', 'set', 'shop', 'LOG=debug');
    await world.run('run', 'shop', 'shop');
    const script = 'console.log(process.env.LOG, fs.existsSync("server.js")); process.exit(7)';
    const done = await world.run('exec', 'shop', '--', 'node', '-e', script);
    expect(done).toEqual({ exitCode: 7, stdout: 'debug true\n', stderr: '' });
    expect((await world.run('exec', 'shop', '--', 'nope')).stderr).toContain(
      'program "nope" was not found',
    );

    const cat = startMeshCommand(['exec', 'shop', '--', 'cat'], {
      cwd: world.file('.'),
      stdin: 'pipe',
    });
    cat.stdin?.end('by hand');
    expect(await text(cat.stdout as NodeJS.ReadableStream)).toBe('by hand');
    const sleep = startMeshCommand(['exec', 'shop', '--', 'sh', '-c', 'echo $$; sleep 1000'], {
      cwd: world.file('.'),
    });
    const ended = once(sleep, 'exit');
    await nextOutput(sleep.stdout as NodeJS.ReadableStream);
    sleep.kill('SIGINT');
    expect(await ended).toEqual([130, null]);
  });

  it('gives the command a terminal when run from a terminal', needs('script'), async () => {
    await using world = await appWorld();
    await world.deploy('shop', { 'mesh.json': manifest(), 'server.js': SERVER });
    const typed = 'stty rows 33 cols 101; "$@"';
    const mesh = [process.execPath, MESH_MAIN, 'exec', 'shop', '--', 'sh', '-c', 'stty size; tty'];
    const line = `sh -c '${typed}' sh ${mesh.map((word) => `"${word}"`).join(' ')}`;
    const terminal = spawn('script', ['-qec', line, '/dev/null'], {
      cwd: world.file('.'),
      env: { ...process.env, TERM: 'xterm' },
    });
    const output = await text(terminal.stdout);
    expect(output).toMatch(/^33 101\r?\n\/dev\/pts\/\d+/m);
  });
});

describe('a TCP service', () => {
  it('is reachable at one address, whichever instance is serving', async () => {
    await using world = await appWorld();
    const service = `require('net').createServer((s) => s.end('one')).listen(process.env.PORT, '127.0.0.1');`;
    world.put('my-kv', { 'mesh.json': manifest({ type: 'tcp' }), 'server.js': service });
    const client = `const net = require('net');
      const port = Number(process.env.MESH_SERVICE_MY_KV.split(':')[1]);
      require('http').createServer((q, r) => net.connect(port, '127.0.0.1')
        .on('data', (d) => r.end(d)).on('error', () => { r.statusCode = 500; r.end(); }))
        .listen(process.env.PORT, '127.0.0.1');`;
    world.put('shop', { 'mesh.json': manifest(), 'server.js': client });
    const { stderr } = await world.run('run', 'my-kv', 'my-kv');
    await world.run('run', 'shop', 'shop');
    expect(await world.ask('shop')).toBe('one');

    process.kill(await world.pidOf('my-kv'), 'SIGKILL');
    await eventually(async () => expect(await world.ask('shop')).toBe('one'));
    await world.deploy('my-kv', { 'server.js': service.replace('one', 'two') });
    expect(await world.ask('shop')).toBe('two');

    const [, address] = /It answers at (\S+)/.exec(stderr);
    expect(
      (await world.run('exec', 'shop', '--', 'printenv', 'MESH_SERVICE_MY_KV')).stdout.trim(),
    ).toBe(address);
    expect((await world.run('status', 'my-kv')).stdout).toContain(`address: ${address}`);
    const { stdout } = await world.run('status', 'my-kv', '--json');
    expect(JSON.parse(stdout)).toMatchObject({ serviceAddress: address });
  });
});

describe('the variables of a .env file', () => {
  it('are set as secrets, because the file itself is not packed', async () => {
    await using world = await appWorld();
    const script = SERVER.replace(`'ok'`, `process.env.GREETING + require('fs').readdirSync('.')`);
    const files = {
      'mesh.json': manifest(),
      'server.js': script,
      '.env': 'GREETING="hi "\nPORT=1\n',
    };
    world.put('shop', files);
    const set = await world.run('secret', 'set', 'shop', '--env-file', 'shop/.env');
    expect(set.exitCode, set.stderr).toBe(0);
    expect((await world.run('run', 'shop', 'shop')).stderr).toContain('.env is not packed');
    expect(await world.ask('shop')).toBe('hi mesh.json,server.js');
    expect((await world.run('env', 'ls', 'shop')).stdout).not.toContain('hi');
    expect((await world.run('secret', 'set', 'shop')).exitCode).toBe(2);
  });

  it("may include NODE_OPTIONS, which are appended to the mesh's own", async () => {
    await using world = await appWorld();
    const script = SERVER.replace(`'ok'`, 'process.env.NODE_OPTIONS');
    world.put('shop', {
      'mesh.json': manifest(),
      'server.js': script,
      '.env': 'NODE_OPTIONS=--no-warnings\n',
    });
    await world.run('secret', 'set', 'shop', '--env-file', 'shop/.env');
    expect((await world.run('run', 'shop', 'shop')).stderr).toContain('--import < shop/.env');
    expect(await world.ask('shop')).toMatch(/^--require=.* --no-warnings$/);
  });
});

describe('an app that opens a port but responds to no request', () => {
  it('fails with an error that names that port and PORT', async () => {
    await using world = await appWorld();
    const script = `require('net').createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');`;
    const health = { path: '/', startTimeoutMs: 6_000 };
    world.put('shop', { 'mesh.json': manifest({ health }), 'server.js': script });
    const { exitCode, stderr } = await world.run('run', 'shop', 'shop');
    expect(exitCode).toBe(1);
    expect(stderr).toMatch(/port \d+.*PORT \D*\d+/);
  });
});

describe('a secret that is given as a file', () => {
  it('is readable only by the app, and is removed with the instance', async () => {
    await using world = await appWorld();
    const script = SERVER.replace(`'ok'`, `require('fs').readFileSync(process.env.KEY_FILE)`);
    world.put('shop', { 'mesh.json': manifest({ needs: ['KEY_FILE'] }), 'server.js': script });
    world.put('.', { key: 'one\ntwo\n' });
    await world.run('secret', 'set', 'shop', 'KEY_FILE', '--from-file', 'key', '--as-file');
    const { exitCode, stderr } = await world.run('run', 'shop', 'shop');
    expect(exitCode, stderr).toBe(0);
    expect(await world.ask('shop')).toBe('one\ntwo\n');
    await world.restart('SIGKILL');
    expect(await world.ask('shop')).toBe('one\ntwo\n');
    const { secretFiles } = homePaths(world.file('.mesh'));
    expect(existsSync(secretFiles)).toBe(true);
    await world.run('stop', 'shop');
    await eventually(() => expect(existsSync(secretFiles)).toBe(false));
  });
});

describe("a program in a user's home directory", () => {
  it(
    'starts an app whose user cannot enter that directory',
    needs('bwrap'),
    async ({ onTestFinished }) => {
      await using world = await appWorld();
      const tool = `#!/bin/sh\nexec "$(dirname "$0")/../lib/node" "$@"\n`;
      world.put('home', { 'kit/bin/run-it': tool, 'kit/lib/note': '', secret: '' });
      copyFileSync(process.execPath, world.file('home/kit/lib/node'), constants.COPYFILE_FICLONE);
      chmodSync(world.file('home/kit/bin/run-it'), 0o755);
      chmodSync(world.file('home'), 0o700);
      const PATH = `${world.file('home/kit/bin')}:/usr/bin:/bin`;
      // A directory on the PATH of the mesh itself is visible.
      onTestFinished(() => void vi.unstubAllEnvs());
      vi.stubEnv('PATH', `${PATH}:${process.env['PATH']}`);
      await world.restart('SIGTERM');
      const runtime = { command: 'run-it', args: ['server.js'], env: { PATH } };
      const script = SERVER.replace(
        `'ok'`,
        `require('fs').readdirSync('${world.file('home')}')+''`,
      );
      await world.deploy('shop', { 'mesh.json': manifest({ runtime }), 'server.js': script });
      expect(await world.ask('shop')).toBe('kit');
    },
  );
});

describe('the health check of an app', () => {
  it('is sent with custom headers, to a separate port', async () => {
    await using world = await appWorld();
    const port = await freePort();
    const health = { path: '/live', headers: { host: 'shop.example' }, port, stableMs: 20 };
    const probed = `require('http').createServer((q, r) => {
      r.statusCode = q.url === '/live' && q.headers.host === 'shop.example' ? 200 : 421; r.end();
    }).listen(${port}, '127.0.0.1');`;
    await world.deploy('shop', { 'mesh.json': manifest({ health }), 'server.js': SERVER + probed });
    expect(await world.ask('shop')).toBe('ok');
  });

  it('stops routing to an instance that is not ready, without restarting it', async () => {
    await using world = await appWorld();
    const health = { path: '/live', readyPath: '/ready', stableMs: 20, intervalMs: 50 };
    const script = `let isReady = true;
      require('http').createServer((q, r) => {
        if (q.url === '/pause') isReady = false;
        if (q.url === '/ready' && !isReady) r.statusCode = 503;
        r.end(process.env.MESH_INSTANCE);
      }).listen(process.env.PORT, '127.0.0.1');`;
    world.put('shop', { 'mesh.json': manifest({ health }), 'server.js': script });
    await world.run('run', 'shop', 'shop', '--min', '2');
    const before = (await world.mesh().control.ps()).map(({ pid }) => pid);
    const paused = await world.ask('shop', '/pause');
    await eventually(async () => {
      for (let times = 0; times < 10; times++) expect(await world.ask('shop')).not.toBe(paused);
    });
    const after = (await world.mesh().control.ps()).map(({ pid }) => pid);
    expect(after).toEqual(before);
  });
});

describe('mesh logs', () => {
  it('says why the mesh killed an instance', async () => {
    await using world = await appWorld();
    world.put('shop', {
      'mesh.json': manifest({ stopTimeoutMs: 200, nutrients: { memory_mb: 100 } }),
      'server.js': `${SERVER}
        process.on('SIGTERM', () => {});
        require('diagnostics_channel').subscribe('http.server.request.start', ({ request }) => {
          if (request.url === '/grow') setTimeout(() => (global.kept = Buffer.alloc(2e8, 1)), 100);
        });`,
    });
    const untilLogged = (pattern) =>
      eventually(async () => expect((await world.run('logs', 'shop')).stdout).toMatch(pattern));
    await world.run('run', 'shop', 'shop');

    await world.run('restart', 'shop');
    await untilLogged(/\[mesh\] .* still running 0.2 s after SIGTERM.*stopTimeoutMs/);

    await world.ask('shop', '/grow');
    await untilLogged(/\[mesh\] .* exceeding its memory limit/);
  });
});
