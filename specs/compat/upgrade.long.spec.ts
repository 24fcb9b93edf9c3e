/**
 * A running mesh of an earlier release, whose app has keyed actors in PostgreSQL and is under load, upgrades to this one
 * without a manual step. Then the app moves to this release of the library. The earlier release comes from Git history.
 */
import { once } from 'node:events';
import { chmodSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { build } from 'rolldown';
import { expect, it } from 'vitest';
import { freePort } from '../support/mesh/free-port.ts';
import { steadyLoad } from '../support/mesh/steady-load.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { repetitions } from '../support/repetitions.ts';
import { put, scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';
import { RELEASES, ROOT, checkOut, oncePerVersion } from './releases.ts';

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
    { ...needs('an earlier release', 'postgres'), ...oncePerVersion(release) },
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
