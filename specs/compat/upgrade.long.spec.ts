/**
 * A running mesh of an earlier release, whose app has keyed actors in PostgreSQL and is under load, upgrades to this one
 * without a manual step. Then the app moves to this release of the library. Three servers upgrade one at a time, under load
 * and during commands. The earlier release comes from Git history.
 */
import { once } from 'node:events';
import { chmodSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { build } from 'rolldown';
import { expect, it } from 'vitest';
import { PREVIOUS_RELEASE } from '../simulation/commands/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { joinServers, openLab } from '../support/mesh/lab.ts';
import { instancesOn, serversOn } from '../support/mesh/servers.ts';
import { steadyLoad } from '../support/mesh/steady-load.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';
import { put, scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';
import { RELEASES, ROOT, checkOut, tagsOfRelease } from './releases.ts';

/** Each request sends one event to an account, which passes it on to the ledger. */
const APP = `
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import { postgresJournal, reply, startTree } from 'mycelium-mesh';
import { assign, createMachine, sendTo } from 'xstate';

const note = assign({ ids: ({ context, event }) => [...context.ids, event.id] });
const passOn = sendTo(({ system }) => system.get('bank/ledger/all'), ({ event }) => event);
const list = { actions: reply(({ context }) => ({ type: 'listed', ids: context.ids })) };
const keyed = (id, ...actions) => ({
  id, type: 'supervisor', strategy: 'simple_one_for_one', keyed: {},
  children: [{ id, resume: 'snapshot', logic: createMachine({ id, context: { ids: [] }, on: { add: { actions }, list } }) }],
});
const tree = await startTree(
  { id: 'bank', type: 'supervisor', children: [keyed('account', note, passOn), keyed('ledger', note)] },
  { journal: postgresJournal({ url: process.env.DATABASE_URL, leaseMs: 60_000 }), stopOnSignals: true },
);
const patient = { timeoutMs: 120_000 };
const idsOf = async (path) => (await tree.ask('bank/' + path, { type: 'list' }, patient)).ids;
const accounts = [...'0123456789abcdef'].map((key) => 'account/' + key);
const routes = {
  '/library': async () => LIBRARY,
  '/ledger': () => idsOf('ledger/all'),
  '/accounts': async () => (await Promise.all(accounts.map(idsOf))).flat(),
  async '/add'(id = randomUUID()) {
    await tree.sendDurably('bank/account/' + id[0], { type: 'add', id }, patient);
    if (!(await idsOf('account/' + id[0])).includes(id)) throw new Error(id + ' was not applied');
  },
};
const server = createServer((request, response) =>
  Promise.resolve(routes[request.url]?.()).then(
    (value) => response.end(JSON.stringify(value)),
    (error) => response.writeHead(500).end(String(error)),
  ),
).listen(process.env.PORT, '127.0.0.1');
void tree.ended.then(() => server.close());`;

async function bundleApp(checkout: string, library: string, folder: string): Promise<void> {
  put(folder, {
    'app.mjs': APP.replace('LIBRARY', JSON.stringify(library)),
    'bank/package.json': JSON.stringify({ engines: { node: '>=24' } }),
    'bank/mesh.json': JSON.stringify({ health: { stableMs: 0, startTimeoutMs: 300_000 } }),
  });
  await build({
    input: join(folder, 'app.mjs'),
    platform: 'node',
    resolve: {
      alias: { 'mycelium-mesh': join(checkout, 'runtime/actors.ts') },
      modules: [join(ROOT, 'node_modules')],
    },
    output: { file: join(folder, 'bank/server.mjs'), codeSplitting: false },
    logLevel: 'silent',
  });
}

// Keyed actors exist since 495ea170. Each commit upgrades from the last release, and state.spec.ts opens the state of all.
for (const release of RELEASES.slice(repetitions(-1, RELEASES.indexOf('495ea170'))))
  it(
    `upgrades ${release} and its app without a failed request, or a lost or repeated event`,
    { ...needs('an earlier release', 'postgres'), ...tagsOfRelease(release) },
    async () => {
      await using stack = new AsyncDisposableStack();
      const folder = stack.use(scratch());
      chmodSync(folder.path, 0o711);
      const { url: database } = stack.use(await startPostgres());
      const earlier = checkOut(release, folder.file('earlier'));
      const env = { MESH_HOME: folder.file('home'), MESH_APPS_DIR: folder.file('apps') };
      const plain = (checkout, ...args) =>
        execa(process.execPath, [join(checkout, 'runtime/cli/main.ts'), ...args], {
          cwd: folder.path,
          env,
        });
      const mesh = (checkout, ...args) => plain(checkout, '--json', ...args);
      const json = async (...args) => JSON.parse((await mesh(ROOT, ...args)).stdout);
      const port = String(await freePort());
      const app = `http://127.0.0.1:${port}/bank`;
      const get = async (path) => (await fetch(app + path)).json();

      const up = mesh(earlier, 'up', '--port', port, '--nodes', '1');
      stack.defer(async () => void (up.kill('SIGTERM'), await up));
      await Promise.race([once(up.stdout, 'data'), up]);
      await bundleApp(earlier, release, folder.path);
      await mesh(earlier, 'env', 'set', 'bank', `DATABASE_URL=${database}`);
      await mesh(earlier, 'run', 'bank', 'bank', '--min', '2');
      await bundleApp(ROOT, 'today', folder.path);

      const load = steadyLoad(`${app}/add`, 5, {
        mayReconnect: true,
        maxSeconds: 1_800,
        timeoutMs: 300_000,
      });
      stack.defer(async () => void (await load.stop()));
      async function moreEvents() {
        const { length } = await get('/ledger');
        await until(async () => (await get('/ledger')).length >= length + 5, 'five more events');
      }
      await moreEvents();
      const pids = async () => (await json('ps')).map(({ pid }) => pid);
      const before = await pids();
      if (release === '0f76b489') {
        // Scripts read the servers from stdout, so the headings go to stderr.
        const { stdout, stderr } = await plain(ROOT, 'upgrade', '--plan');
        expect(stdout).toBe(hostname());
        expect(stderr).toMatch(/install\.md:\n(- .*\n)+Servers to upgrade:/);
      }
      // Without root, every app gets a step about the user's keys.
      const { steps = [] } = await json('upgrade');
      expect(steps.filter(({ step }) => !step.includes('.ssh'))).toEqual([]);
      await moreEvents();
      expect([await get('/library'), await pids()]).toEqual([release, before]);
      await mesh(ROOT, 'run', 'bank', 'bank');
      await moreEvents();
      expect(await get('/library')).toBe('today');

      const { sent, failures } = await load.stop();
      expect(failures).toEqual([]);
      const ids = (await get('/accounts')).toSorted();
      expect([ids.length, new Set(ids).size]).toEqual([sent, sent]);
      await eventually(async () => expect((await get('/ledger')).toSorted()).toEqual(ids));
      expect(await json('cluster', 'ls', database)).toMatchObject({
        supervisors: [{ unowned: 0 }, { unowned: 0 }],
        deadLetters: { count: 0 },
        held: { count: 0 },
      });
    },
  );

/** A version with a release command. Its stable time outlasts the upgrade of a server. */
function writeShop(folder: string, version: number): string {
  const health = { stableMs: version === 1 ? 20 : 5_000, startTimeoutMs: 300_000 };
  put(folder, {
    'server.mjs': `import { createServer } from 'node:http';
      createServer((_, response) => response.end('v${version}')).listen(process.env.PORT, '127.0.0.1');`,
    'mesh.json': JSON.stringify({ version: `${version}.0.0`, release: ['/bin/true'], health }),
  });
  return folder;
}

/** Sets one variable after the other until the result is called, which resolves to their names. */
function keepSetting(server, prefix: string) {
  const names: string[] = [];
  const stopped = new AbortController();
  async function setAll(): Promise<void> {
    while (!stopped.signal.aborted) {
      names.push(`${prefix}_${names.length}`);
      await server.start('env', 'set', 'later', `${names.at(-1)}=set`);
    }
  }
  const done = Promise.allSettled([setAll()]);
  return async () => {
    stopped.abort();
    expect(await done).toEqual([{ status: 'fulfilled' }]);
    return names;
  };
}

// Each commit upgrades from the last frozen release. The nightly proof repeats that from the last commit of 0.5.0.
for (const release of [RELEASES.at(-1), PREVIOUS_RELEASE])
  it(
    `upgrades three servers of ${release} one at a time without losing a request or a command`,
    {
      ...needs('an earlier release', 'root', 'ip', 'etcd', 'curl'),
      ...(release === PREVIOUS_RELEASE && NIGHTLY),
    },
    async () => {
      await using lab = openLab(3);
      const servers = lab.machines;
      const earlier = checkOut(release, join(lab.folder, 'earlier'));
      const shop = (version: number) => writeShop(join(lab.folder, `shop-${version}`), version);
      for (const server of servers) server.use(earlier);
      await joinServers(lab, ['alpha', 'beta', 'gamma']);
      await servers[0].start('run', 'shop', shop(1), '--min', '3');
      for (const server of servers) await eventually(() => expect(server.get('/shop/')).toBe('v1'));
      const loads = servers.map((server) => server.load('/shop/'));
      const history = (server) => JSON.parse(server.mesh('history', 'shop', '--json'));

      const names: string[] = [];
      for (const [at, server] of servers.entries()) {
        const version = at + 2;
        const stopSetting = keepSetting(servers[(at + 1) % servers.length], `ROUND_${at}`);
        // The server that is replaced has accepted this deployment, and the first is also the leader.
        const deployed = Promise.allSettled([server.start('run', 'shop', shop(version))]);
        await eventually(() => expect(history(server)[0].generation).toBe(version));
        server.use(ROOT);
        await server.start('upgrade');
        expect(await deployed).toMatchObject([{ status: 'fulfilled' }]);
        names.push(...(await stopSetting()));
        for (const one of servers)
          await eventually(() => expect(one.get('/shop/')).toBe(`v${version}`));
      }
      await servers[1].start('rollback', 'shop');

      for (const stop of loads) expect((await stop()).failures).toEqual([]);
      const { stdout: head } = await execa('git', ['-C', ROOT, 'rev-parse', 'HEAD']);
      for (const server of servers) {
        await eventually(() => {
          expect(history(server).map(({ version, outcome }) => `${version} ${outcome}`)).toEqual(
            [3, 4, 3, 2, 1].map((version) => `${version}.0.0 succeeded`),
          );
          expect(instancesOn(server).map(({ version }) => version)).toEqual(Array(3).fill('3.0.0'));
        });
        const { env } = JSON.parse(server.mesh('env', 'ls', 'later', '--json'));
        expect(Object.keys(env).toSorted()).toEqual(names.toSorted());
        expect(serversOn(server).map(({ commit }) => commit?.slice(0, 7))).toEqual(
          Array(3).fill(head.slice(0, 7)),
        );
      }
    },
  );
