import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { homeIdOf } from '../../runtime/system/home.ts';
import { systemRandom } from '../../runtime/system/random.system.ts';
import { createProcesses } from '../../runtime/workload/process/processes.execa.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { errorWith } from '../support/thrown-code.ts';
import { eventually } from '../support/until.ts';

/** As `db…` it answers when its client has ended; else it says by HTTP who it is, or what it finds. */
const PROGRAM = `const { MESH_APP, MESH_VERSION, PORT, PORT_ADMIN } = process.env, me = MESH_APP + ' ' + MESH_VERSION;
const serve = (port, said) => require('http').createServer((q, r) => {
  if (q.url === '/env') return r.end(JSON.stringify(process.env));
  if (q.url.endsWith('.localhost')) return require('dns').lookup(q.url.slice(1), 4, (e, found) => r.end(found));
  r.end(said);
}).listen(port, '127.0.0.1');
if (PORT_ADMIN) serve(PORT_ADMIN, 'admin of ' + me);
if (!MESH_APP.startsWith('db')) serve(PORT, me);
else require('net').createServer({ allowHalfOpen: true }, function (c) {
  c.on('error', () => {}).on('data', () => MESH_APP === 'db-leaving' && this.close()).on('end', () => c.end(me));
}).listen(PORT, '127.0.0.1');
setInterval(() => {}, 60_000);`;

const http = async (address, host = address, path = '/') =>
  text(
    (
      await once(get(`http://${address}${path}`, { headers: { host }, agent: false }), 'response')
    )[0],
  );
const tcp = (address) => text(connect(address.split(':')[1], '127.0.0.1').end('hello'));

async function servicesWorld(options = {}) {
  const world = await meshWorld();
  const binary = world.file('program.cjs');
  writeFileSync(binary, PROGRAM);
  let mesh = await world.start({ nodes: 1, ...options });
  const edge = () => new URL(mesh.edgeUrl).host;
  const run = async (app, manifest = {}, { version = '1.0.0', ...more } = {}) => {
    const digest = await world.spore({ name: app, version, binary, manifest });
    const { generation } = await mesh.run({ app, digest, ...more });
    expect((await deploymentOf(mesh, app, generation)).deployment.outcome).toBe('succeeded');
  };
  return {
    ...world,
    mesh: () => mesh,
    edge,
    run,
    /** What an app that starts now is given. */
    async found() {
      await run('shop', {}, { env: { NOW: String(Math.random()) } });
      return JSON.parse(await http(edge(), 'shop.localhost', '/env'));
    },
    async restart(meanwhile) {
      await mesh.detach();
      await meanwhile?.();
      mesh = await world.start({ nodes: 1, ...options });
    },
  };
}

describe('MESH_SERVICE_NAME', { tags: ['slow'] }, () => {
  it('points to each kind of app, even after a new version and a restart of the mesh', async () => {
    await using world = await servicesWorld({ directServices: ['db'] });
    const tcpAt = async () => ({ type: 'tcp', port: await freePort() });
    await world.run('my-web');
    await world.run('db', { type: 'tcp' });
    await world.run('db-fixed', await tcpAt());
    await world.run('db-many', { type: 'tcp' }, { min: 2 });
    await world.run('idle', { type: 'worker' });
    const env = await world.found();
    const answers = () =>
      Promise.all([
        http(env.MESH_SERVICE_MY_WEB, 'shop.localhost'),
        ...['DB', 'DB_FIXED', 'DB_MANY'].map((name) => tcp(env[`MESH_SERVICE_${name}`])),
      ]);
    expect(await answers()).toEqual([
      'my-web 1.0.0',
      'db 1.0.0',
      'db-fixed 1.0.0',
      'db-many 1.0.0',
    ]);
    expect(env).not.toHaveProperty('MESH_SERVICE_IDLE');

    const next = { version: '2.0.0' };
    await world.run('my-web', {}, next);
    await world.run('db', { type: 'tcp' }, next);
    await world.run('db-fixed', await tcpAt(), next);
    await world.run('db-many', { type: 'tcp' }, { ...next, min: 1, max: 1 });
    await world.restart(async () => expect(await tcp(env.MESH_SERVICE_DB)).toBe('db 2.0.0'));
    expect(await answers()).toEqual([
      'my-web 2.0.0',
      'db 2.0.0',
      'db-fixed 2.0.0',
      'db-many 2.0.0',
    ]);

    await world.mesh().stopApp('db-fixed');
    await eventually(() =>
      expect(tcp(env.MESH_SERVICE_DB_FIXED)).rejects.toThrow(/ECONNRE(?:SET|FUSED)|EPIPE/),
    );
  });

  it('stays reserved for a TCP service while its instance is replaced', async () => {
    await using world = await servicesWorld();
    await world.run('db', { type: 'tcp' });
    const { MESH_SERVICE_DB: address } = await world.found();
    await world.mesh().stopApp('db');
    await eventually(async () => expect((await world.mesh().status('db')).instances).toEqual([]));
    const other = createServer().listen(Number(address.split(':')[1]), '127.0.0.1');
    await expect(once(other, 'listening').finally(() => other.close())).rejects.toMatchObject({
      code: 'EADDRINUSE',
    });
    await world.run('db', { type: 'tcp' }, { version: '2.0.0' });
    expect(await tcp(address)).toBe('db 2.0.0');
  });

  it('stays reserved for a removed app until the instances that use it have exited', async () => {
    await using world = await servicesWorld();
    await world.run('older');
    await world.run('db', { type: 'tcp' });
    const { MESH_SERVICE_DB: address } = await world.found();
    const isHeld = () => {
      const other = createServer().listen(Number(address.split(':')[1]), '127.0.0.1');
      return once(other, 'listening').then(
        () => !other.close(),
        () => true,
      );
    };
    await world.mesh().remove('db');
    expect(await isHeld()).toBe(true);
    await world.restart();
    expect(await isHeld()).toBe(true);
    await world.run('db', { type: 'tcp' }, { version: '2.0.0' });
    expect(await tcp(address)).toBe('db 2.0.0');
    await world.mesh().remove('db');
    await world.mesh().remove('shop');
    expect(await isHeld()).toBe(false);
  });

  it("never points to another process that listens on an instance's port", async () => {
    await using world = await servicesWorld();
    await world.run('db-leaving', { type: 'tcp', health: { stableMs: 20, intervalMs: 60_000 } });
    const { MESH_SERVICE_DB_LEAVING: address } = await world.found();
    const [{ port }] = (await world.mesh().status('db-leaving')).instances;
    expect(await tcp(address)).toBe('db-leaving 1.0.0');
    await using other = createServer((one) =>
      one
        .on('error', () => {})
        .resume()
        .end('other'),
    );
    await once(other.listen(port, '127.0.0.1'), 'listening');
    const answer = tcp(address).catch(() => 'nobody');
    await once(other, 'connection');
    await world.mesh().stopApp('db-leaving');
    expect(await answer).toBe('nobody');
  });

  it('changes if another process has taken its port', async () => {
    await using world = await servicesWorld();
    const { MESH_SERVICE_SHOP: before } = await world.found();
    await using stranger = createServer();
    const place = { host: '127.0.0.1', port: Number(before.split(':')[1]), reusePort: true };
    await world.restart(() => once(stranger.listen(place), 'listening'));
    const { MESH_SERVICE_SHOP: after } = await world.found();
    expect([after === before, await http(after)]).toEqual([false, 'shop 1.0.0']);
  });
});

describe('a mesh that finds a leftover job', { tags: ['slow'] }, () => {
  it('serves at once, starts nothing until the job has exited, and can be stopped', async () => {
    await using world = await servicesWorld();
    await world.run('shop');
    const homeId = homeIdOf(world.home);
    const processes = createProcesses({ clock: systemClock });
    const [logPath, done] = [world.file('job.log'), world.file('done')];
    let job;
    await world.restart(async () => {
      job = await processes.spawn({
        instance: 'job',
        command: '/bin/sh',
        args: ['-c', `trap '' TERM; echo ready; until [ -e ${done} ]; do sleep 0.05; done`],
        env: { MESH_HOME_ID: homeId },
        cwd: '/',
        token: systemRandom.hex(16),
        logPath,
        onRuntimeDeath: 'keep',
      });
      await eventually(() => expect(readFileSync(logPath, 'utf8')).toBe('ready\n'));
    });
    expect(await http(world.edge(), 'shop.localhost')).toBe('shop 1.0.0');
    await world.mesh().restart('shop');
    const candidates = async () =>
      (await world.mesh().ps()).filter(({ role }) => role === 'candidate');
    await eventually(async () => expect(await candidates()).toHaveLength(1));
    // Running another Node program takes as long as the candidate would need to start.
    await promisify(execFile)(process.execPath, ['-e', 'setTimeout(() => {}, 300)']);
    expect(await candidates()).toMatchObject([{ state: 'preparing', pid: null }]);
    expect(await processes.isAlive(job)).toBe(true);
    const stopped = world.mesh().stop();
    writeFileSync(done, '');
    await stopped;
    expect(await processes.strays(homeId, new Set())).toEqual([]);
  });
});

describe('an additional port', { tags: ['slow'] }, () => {
  it('has a host, a name and an address of its own', async () => {
    await using world = await servicesWorld();
    const ports = { ports: { admin: 'auto' } };
    const hosts = [
      { host: 'files.example.com', path: '/' },
      { host: 'admin.example.com', path: '/', port: 'admin' },
    ];
    await world.run('files', ports, { hosts, min: 2 });
    const env = await world.found();
    await world.run('files', ports, { version: '2.0.0' });
    await world.restart();
    await world.found();
    expect(await http(world.edge(), 'files.example.com')).toBe('files 2.0.0');
    for (const host of ['admin.example.com', 'files-admin.localhost'])
      expect(await http(world.edge(), host)).toBe('admin of files 2.0.0');
    expect(await http(env.MESH_SERVICE_FILES_ADMIN)).toBe('admin of files 2.0.0');
    await expect(world.run('files-admin')).rejects.toThrow(
      errorWith('MESH_ERR_FABRIC_INVALID', /files-admin.*port.* files\b/),
    );
    await expect(world.run('files')).rejects.toThrow(
      errorWith('MESH_ERR_FABRIC_INVALID', /admin\.example\.com.* admin\b/),
    );
  });
});

describe('NAME.localhost', { tags: ['slow'] }, () => {
  it('resolves in an app that started before the named app', needs('bwrap'), async () => {
    await using world = await servicesWorld();
    await world.run('shop');
    await world.run('later');
    expect(await http(world.edge(), 'shop.localhost', '/later.localhost')).toBe('127.0.0.1');
  });
});
