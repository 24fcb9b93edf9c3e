/**
 * A running mesh of the previous release, whose app has keyed actors in PostgreSQL and is under load, upgrades to this one
 * without a manual step. Then the app moves to this release of the library. Three servers upgrade one at a time, under load
 * and during commands. A server that is too old is refused. The other releases come from the Git history.
 */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { build } from 'rolldown';
import { expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { joinServers, openLab } from '../support/mesh/lab.ts';
import { instancesOn, serversOn } from '../support/mesh/servers.ts';
import { steadyLoad } from '../support/mesh/steady-load.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { NIGHTLY } from '../support/repetitions.ts';
import { put, scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';
import { PREVIOUS_RELEASE, ROOT, sharedCheckOut } from './releases.ts';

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

it(
  'upgrades a mesh and its app without a failed request, or a lost or repeated event',
  needs('an earlier release', 'postgres'),
  async () => {
    await using stack = new AsyncDisposableStack();
    const folder = stack.use(scratch());
    chmodSync(folder.path, 0o711);
    const { url: database } = stack.use(await startPostgres());
    const earlier = sharedCheckOut(PREVIOUS_RELEASE);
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
    await bundleApp(earlier, 'previous', folder.path);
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
    // Scripts read the servers from stdout.
    expect((await plain(ROOT, 'upgrade', '--plan')).stdout).toBe(hostname());
    await mesh(ROOT, 'upgrade');
    await moreEvents();
    expect([await get('/library'), await pids()]).toEqual(['previous', before]);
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
      suspended: { count: 0 },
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

const login = (user: string) => `${user}:{SHA}${hash('sha1', 'swordfish', 'base64')}`;

/**
 * Writes a project whose gates admit only ann. The package of `team` has a gate of its own, which also admits bob.
 * Both apps respond with `text` and their secret.
 */
function writeProject(folder: string, text: string, more = ''): string {
  const health = { stableMs: 20, startTimeoutMs: 300_000 };
  const code = `import { createServer } from 'node:http';
    createServer((_, response) => response.end('${text} ' + process.env.TOKEN)).listen(process.env.PORT, '127.0.0.1');`;
  const table = (app: string) =>
    `[apps.${app}]\nsource = "./${app}"\nedge.basicAuth = ["${login('ann')}"]\n`;
  put(folder, {
    'wiki/server.mjs': code,
    'wiki/mesh.json': JSON.stringify({ health }),
    'team/server.mjs': code,
    'team/mesh.json': JSON.stringify({ health, edge: { basicAuth: ['ann', 'bob'].map(login) } }),
    'tick/server.mjs': `console.log('ticked');`,
    'apps.toml': table('wiki') + table('team') + more,
  });
  return join(folder, 'apps.toml');
}

/** What a visitor, bob and ann get from a server's proxy: the body, or else the status, which is 0 without a response. */
const answersOf = (server, app: string) =>
  ['', '-u bob:swordfish', '-u ann:swordfish'].map((user) => {
    const curl = `curl -s -m 2 -w '|%{http_code}' ${user} http://127.0.0.1:8080/${app}/ || true`;
    const [body, status] = server.run('sh', '-c', curl).split('|');
    return status === '200' ? body : Number(status);
  });

const NEEDS_SERVERS = needs('an earlier release', 'root', 'ip', 'etcd', 'curl');
const TICK = '[apps.tick]\nsource = "./tick"\nschedule = "* * * * *"\n';

// scenarios/versions.spec.ts also upgrades servers one at a time, and deep/commands/ mixes both releases.
it(
  'upgrades three servers one at a time without losing a request, a command or a setting',
  { ...NEEDS_SERVERS, ...NIGHTLY },
  async () => {
    await using lab = openLab(3);
    const servers = lab.machines;
    const earlier = sharedCheckOut(PREVIOUS_RELEASE);
    const shop = (version: number) => writeShop(join(lab.folder, `shop-${version}`), version);
    const project = (text: string) => writeProject(join(lab.folder, 'project'), text, TICK);
    const json = (server, ...args) => JSON.parse(server.mesh(...args, '--json'));
    const history = (server) => json(server, 'history', 'shop');
    async function expectGated(text: string): Promise<void> {
      for (const server of servers)
        for (const app of ['wiki', 'team'])
          await eventually(() =>
            expect(answersOf(server, app)).toEqual([401, 401, `${text} ${app}`]),
          );
    }

    for (const server of servers) server.use(earlier);
    await joinServers(lab, ['alpha', 'beta', 'gamma']);
    await servers[0].start('run', 'shop', shop(1), '--min', '3');
    for (const app of ['wiki', 'team']) await servers[0].feed(app, 'secret', 'set', app, 'TOKEN');
    await servers[0].start('apply', project('first'));
    for (const server of servers) await eventually(() => expect(server.get('/shop/')).toBe('v1'));
    const loads = servers.map((server) => server.load('/shop/'));

    const names: string[] = [];
    async function upgrade(at: number): Promise<void> {
      const [server, version] = [servers[at], at + 2];
      const stopSetting = keepSetting(servers[(at + 1) % servers.length], `ROUND_${at}`);
      // The server that is replaced has accepted this deployment, and the first is also the leader.
      const deployed = Promise.allSettled([server.start('run', 'shop', shop(version))]);
      await eventually(() => expect(history(server)[0].generation).toBe(version));
      server.use(ROOT);
      await server.start('upgrade');
      expect(await deployed).toEqual([{ status: 'fulfilled', value: expect.any(String) }]);
      names.push(...(await stopSetting()));
      for (const one of servers)
        await eventually(() => expect(one.get('/shop/')).toBe(`v${version}`));
    }

    /** Applies a new version with the command of `checkout`. The other release must find nothing to change. */
    async function apply(server, checkout: string, text: string): Promise<void> {
      server.use(checkout);
      await server.start('apply', project(text));
      await expectGated(text);
      server.use(checkout === ROOT ? earlier : ROOT);
      const { apps } = json(server, 'apply', project(text), '--plan');
      expect(apps.flatMap(({ changes }) => changes)).toEqual([]);
    }

    await upgrade(0);
    // The servers of 0.6.0 share a list that this release does not know.
    const list = { release: '0.3.0', apps: { gone: { values: ['x'], packages: [], path: [] } } };
    put(servers[2].home, { 'earlier-release.json': JSON.stringify(list) });
    const shared = () => readFileSync(join(servers[1].home, 'earlier-release.json'), 'utf8');
    await eventually(() => expect(JSON.parse(shared())).toEqual(list));
    await expectGated('first');
    await apply(servers[0], earlier, 'old-command');
    await apply(servers[1], ROOT, 'new-command');
    await upgrade(1);
    await apply(servers[1], ROOT, 'new-server');
    servers[1].use(ROOT);
    await upgrade(2);
    await servers[1].start('rollback', 'shop');

    for (const stop of loads) expect((await stop()).failures).toEqual([]);
    await expectGated('new-server');
    const { stdout: head } = await execa('git', ['-C', ROOT, 'rev-parse', 'HEAD']);
    for (const server of servers) {
      await eventually(() => {
        expect(history(server).map(({ version, outcome }) => `${version} ${outcome}`)).toEqual(
          [3, 4, 3, 2, 1].map((version) => `${version}.0.0 succeeded`),
        );
        expect(instancesOn(server, 'shop').map(({ version }) => version)).toEqual(
          Array(3).fill('3.0.0'),
        );
      });
      expect(Object.keys(json(server, 'env', 'ls', 'later').env).toSorted()).toEqual(
        names.toSorted(),
      );
      expect(serversOn(server).map(({ commit }) => commit?.slice(0, 7))).toEqual(
        Array(3).fill(head.slice(0, 7)),
      );
      expect(server.log()).not.toMatch(/no route named|latest version of the/);
    }

    // The cron job runs once for each minute, whichever release is due to start it.
    const upgradedAt = Date.now();
    const control = connectControl(servers[0].home);
    const started = async () =>
      (await control.job('tick')).runs.flatMap(({ due, startedAt }) =>
        startedAt ? Date.parse(due) : [],
      );
    await until(async () => (await started())[0] > upgradedAt, 'a run after the upgrade', 180_000);
    const times = await started();
    expect(times).toEqual(times.map((_, at) => times[0] - at * 60_000));
  },
);

/** The last commit of 0.5.0, which knows only the gates in packages. */
const TOO_OLD = '4318d715';
const ABOUT_BETA = /beta runs version 0\.5\.0.* Upgrade beta to 0\.6\.0 first/;

it(
  'refuses to start beside a server of 0.5.0, and keeps gates shut if one returns',
  NEEDS_SERVERS,
  async () => {
    await using lab = openLab(3);
    const [alpha, beta, gamma] = lab.machines;
    const joinArgs = () => alpha.mesh('invite').trim().split(' ').slice(1);
    const control = connectControl(alpha.home);
    alpha.use(sharedCheckOut(PREVIOUS_RELEASE));
    beta.use(sharedCheckOut(TOO_OLD));
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    await beta.up(...joinArgs(), '--name', 'beta');
    await alpha.start('run', 'wiki', writeShop(join(lab.folder, 'public'), 1), '--min', '2');

    const stateOfAlpha = async () => [
      await control.info(),
      readFileSync(join(alpha.home, 'home.json'), 'utf8'),
    ];
    const before = await stateOfAlpha();
    alpha.use(ROOT);
    await expect(alpha.start('upgrade')).rejects.toThrow(ABOUT_BETA);
    expect(await stateOfAlpha()).toEqual(before);

    // The lease of beta outlasts it, and so does its instance of wiki.
    beta.kill('main.ts');
    await alpha.start('upgrade');
    await alpha.start('apply', writeProject(join(lab.folder, 'project'), 'private'));
    await alpha.start('run', 'shop', writeShop(join(lab.folder, 'shop'), 1));

    await beta.up('up');
    await eventually(() => expect(beta.get('/shop/')).toBe('v1'));
    // The third instance is placed on beta.
    await control.scale({ app: 'wiki', min: 3, max: 3 });
    const scaling = async () => (await control.status('wiki')).deployments[0];
    await until(async () => (await scaling()).outcome !== 'pending', 'the scaling has ended');
    const apps = ['wiki', 'team'];
    expect(apps.flatMap((app) => answersOf(beta, app))).toEqual(Array(6).fill(expect.any(Number)));
    expect((await scaling()).reason).toMatchObject({ node: 'beta' });
    for (const app of apps)
      await eventually(() =>
        expect(answersOf(alpha, app)).toEqual([401, 401, 'private undefined']),
      );

    const notice = expect.stringMatching(ABOUT_BETA);
    await eventually(async () => {
      expect(serversOn(alpha).flatMap(({ problems }) => problems)).toEqual([notice]);
      const { troubles } = await control.notices();
      expect(troubles.filter(({ kind }) => kind === 'machine')).toMatchObject([{ text: notice }]);
    });

    const said = await gamma.said(...joinArgs(), '--name', 'gamma', '--json');
    expect(said).toContain('MESH_ERR_MACHINE_VERSION');
    expect(said).toMatch(ABOUT_BETA);
  },
);

// servers.spec.ts also starts the stopped servers of earlier releases.
it(
  'starts servers of 0.5.0 that were all stopped, although etcd has an old key',
  { ...NEEDS_SERVERS, ...NIGHTLY },
  async () => {
    await using lab = openLab(2);
    const [alpha, beta] = lab.machines;
    const tooOld = sharedCheckOut(TOO_OLD);
    for (const server of lab.machines) server.use(tooOld);
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    await beta.up(...alpha.mesh('invite').trim().split(' ').slice(1), '--name', 'beta');

    // Without the etcd on alpha, nothing removes the key of beta.
    for (const server of lab.machines) {
      server.kill('main.ts');
      server.kill('etcd');
      server.use(ROOT);
    }
    await beta.up('up');
    await alpha.up('up');
    await eventually(() =>
      expect(serversOn(alpha)).toMatchObject([
        { name: 'alpha', state: 'alive', problems: [] },
        { name: 'beta', state: 'alive', problems: [] },
      ]),
    );
  },
);
