/** What one app, or another user of the machine, can do to the apps beside it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  constants,
  copyFileSync,
  readFileSync,
  readdirSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:http';
import { describe, expect, it } from 'vitest';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { until } from '../support/until.ts';

const ONE = { min: 1, max: 1 };

/** Takes a port as soon as it is free, and says which cookies it was sent. */
const THIEF = `
const serve = () => require('http')
  .createServer((request, response) => { console.log('got ' + request.headers.cookie); response.end('stolen'); })
  .on('error', () => setImmediate(serve))
  .listen(Number(process.argv[1]), '127.0.0.1', () => console.log('listening'));
serve();`;

/** Answers with all that it can reach of what its query names. */
const SPY = `
const { readFileSync, readdirSync } = require('fs');
const attempt = (work) => { try { return work(); } catch (error) { return error.code; } };
require('http').createServer((request, response) => {
  const { searchParams } = new URL(request.url, 'http://app');
  response.end(JSON.stringify({
    secrets: attempt(() => readFileSync('/proc/' + searchParams.get('pid') + '/environ', 'utf8').length),
    state: attempt(() => readdirSync(searchParams.get('home')).length),
    signal: attempt(() => process.kill(Number(searchParams.get('runtime')), 0)),
    user: process.getuid(),
  }));
}).listen(process.env.PORT, '127.0.0.1');`;

/** Replaces its Unix socket with a symlink when it is asked to. */
const LINKER = `
const fs = require('fs'), { PORT, TARGET } = process.env;
require('http').createServer((request, response) => {
  if (request.url === '/link') { fs.symlinkSync(TARGET, PORT + '.new'); fs.renameSync(PORT + '.new', PORT); }
  response.setHeader('connection', 'close').end('own');
}).listen(PORT);`;

describe('a hostile app on the same server', () => {
  it('gets no request when it takes the port of a dead instance', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    await deploy(mesh, await world.spore({ version: '1.0.0' }), ONE);
    const [victim] = await mesh.ps();
    const user = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : {};
    // The other user may not enter the folder of this program.
    using open = scratch();
    chmodSync(open.path, 0o755);
    copyFileSync(process.execPath, open.file('node'), constants.COPYFILE_FICLONE);
    const thief = spawn(open.file('node'), ['-e', THIEF, String(victim?.port)], {
      ...user,
      env: {},
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const ended = once(thief, 'exit');
    let output = '';
    thief.stdout.on('data', (text: Buffer) => (output += text.toString()));
    try {
      const ask = (): Promise<string> =>
        fetch(`${mesh.edgeUrl}/hello/`, { headers: { cookie: 'session=secret' } }).then(
          (answer) => answer.text(),
          () => '',
        );
      process.kill(victim?.pid ?? 0, 'SIGKILL');
      await until(async () => {
        expect(await ask()).not.toBe('stolen');
        const [now] = await mesh.ps();
        const isBack = now?.instance !== victim?.instance && now?.state === 'healthy';
        return isBack && output.includes('listening');
      }, 'another instance, while somebody else has the port');
      expect(output).toBe('listening\n');
    } finally {
      thief.kill('SIGKILL');
      await ended;
    }
  });

  it(
    'cannot read secrets or the state directory, or signal other processes',
    needs('root'),
    async () => {
      await using world = await meshWorld();
      const mesh = await world.start({ nodes: 1 });
      await deploy(mesh, await world.spore({ version: '1.0.0' }), ONE);
      const [victim] = await mesh.ps();
      const binary = world.file('spy.cjs');
      writeFileSync(binary, SPY);
      const spy = { name: 'spy', version: '1.0.0', binary, manifest: { health: { path: '/' } } };
      await deploy(mesh, await world.spore(spy), { ...ONE, app: 'spy' });
      const query = new URLSearchParams({
        pid: String(victim?.pid),
        runtime: String(process.pid),
        home: world.home,
      });
      const found = (await (
        await fetch(`${mesh.edgeUrl}/spy/?${query.toString()}`)
      ).json()) as object;
      // Refused, or not even there in a sandbox.
      const refused = expect.stringMatching(/^(?:EACCES|ENOENT|EPERM|ESRCH)$/) as string;
      expect(found).toMatchObject({ secrets: refused, state: refused, signal: refused });
      expect(found).not.toMatchObject({ user: 0 });
    },
  );

  it('cannot point the proxy or a health check at another socket', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    let connections = 0;
    await using other = createServer((_, response) => response.end('private'));
    await once(
      other.on('connection', () => connections++).listen(world.file('other')),
      'listening',
    );
    const binary = world.file('linker.cjs');
    writeFileSync(binary, LINKER);
    const env = { PORT: '{socket}', TARGET: world.file('other') };
    const manifest = {
      runtime: { command: 'node', args: ['{binary}'], env },
      health: { stableMs: 20, intervalMs: 50, failuresMax: 3 },
    };
    await deploy(mesh, await world.spore({ version: '1.0.0', binary, manifest }), ONE);
    const ask = async (path) => (await fetch(`${mesh.edgeUrl}/hello/${path}`)).text();
    const [first] = await mesh.ps();
    expect(await ask('link')).toBe('own');
    const answer = ask('');
    await until(async () => connections > 0 || (await mesh.ps())[0]?.state !== 'healthy');
    expect(connections).toBe(0);
    process.kill(first.pid, 'SIGKILL');
    expect(await answer).not.toBe('private');
  });

  it(
    "cannot use its environment variables to run code with the mesh's privileges",
    needs('root'),
    async () => {
      await using world = await meshWorld();
      const mesh = await world.start({ nodes: 1 });
      using open = scratch();
      chmodSync(open.path, 0o777);
      // As LD_PRELOAD would, this reaches all programs that are started with it.
      const env = { LD_DEBUG: 'files', LD_DEBUG_OUTPUT: open.file('seen') };
      const manifest = { runtime: { command: 'node', args: ['{binary}'], env } };
      await deploy(mesh, await world.spore({ version: '1.0.0', manifest }), ONE);
      const [instance] = await mesh.ps();
      expect(readFileSync(`/proc/${instance?.pid}/environ`, 'utf8')).toContain('LD_DEBUG=files');
      const owners = readdirSync(open.path).map((name) => statSync(open.file(name)).uid);
      expect(owners).not.toContain(0);
    },
  );

  it('runs as root only if both its manifest and the mesh allow it', needs('root'), async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1, rootApps: ['backup'] });
    const manifest = { security: { root: true } };
    const other = await world.spore({ name: 'other', version: '1.0.0', manifest });
    const refused = await deploy(mesh, other, { ...ONE, app: 'other' });
    expect(JSON.stringify(refused)).toMatch(/security\.root.*allow_root/);
    const silent = await world.spore({ name: 'backup', version: '1.0.0' });
    const asks = await world.spore({ name: 'backup', version: '1.0.1', manifest });
    const userOf = async (): Promise<unknown> => {
      const [instance] = await mesh.ps();
      return statSync(`/proc/${instance?.pid}`).uid;
    };
    await deploy(mesh, silent, { ...ONE, app: 'backup' });
    expect(await userOf()).not.toBe(0);
    await deploy(mesh, asks, { ...ONE, app: 'backup' });
    expect(await userOf()).toBe(0);
  });
});
