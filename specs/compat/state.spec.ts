/**
 * What earlier releases stored opens, whole: `RELEASE/state.tar.gz` is the state of somebody who used one for some weeks, and
 * is never changed. `make-state.sh` makes that of the next release.
 * @module-tag slow
 */
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { stateOf } from '../../runtime/gossip/groups/log.ts';
import { openPeerStore } from '../../runtime/gossip/store/peer-store.sqlite.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { eventually, until } from '../support/until.ts';
import { opened } from './opened.ts';
import { restoreDump } from './postgres-dump.ts';
import { tagsOfRelease } from './releases.ts';

const releases = readdirSync(import.meta.dirname).filter((name) =>
  existsSync(join(import.meta.dirname, name, 'state.tar.gz')),
);
/** These states have no site, job, image, unused package, pool or suspended actor. */
const EARLY = new Set(['69e8fdd', '2dbe2e91', '9e14a90f', '0.2.0']);
/** These states have no password, no excluded peer and nothing from `calls.mjs`. */
const BEFORE_050 = new Set([...EARLY, '0.3.0', '013027d2', 'e64c5cb7', '2d2baccd']);

/** What `calls.mjs` finds in either kind of journal. */
const KEYED_DATA = {
  waiting: ['shop/order/waiting'],
  suspended: ['shop/order/failed', 'shop/order/shipped'],
  changedKeys: [],
  isWhole: true,
  found: ['shop/order/large'],
  log: expect.arrayContaining([expect.objectContaining({ event: { type: 'fill' } })]),
  courier: { stops: 1, name: 'ann' },
  online: 'bob has left',
};

const isServing = ({ state, app }) => state === 'healthy' && !['bank', 'image'].includes(app);

for (const release of releases)
  describe(`the state of ${release}`, tagsOfRelease(release), () => specsOfState(release));

function specsOfState(release: string): void {
  const open = () => opened(`${release}/state.tar.gz`);

  describe('in a running mesh', needs('faketime'), () => {
    let state, port;
    const get = async (path) => (await fetch(`http://127.0.0.1:${port}${path}`)).text();

    beforeAll(async () => {
      state = await open();
      port = await freePort();
      await state.start(/serves at/, 'up', '--port', String(port), '--nodes', '2');
    });
    afterAll(() => state?.[Symbol.asyncDispose]());

    it('opens with its apps, their history, trusted keys and packages', async () => {
      await until(
        async () =>
          (await state.ask('ps')).filter(isServing).length ===
          state.kept('ps.json').filter(isServing).length,
        () => 'all instances serve again',
      );
      for (const app of ['hello', 'shop', 'bank']) {
        const outcomes = (rows) =>
          rows.map(({ generation, outcome }) => `${generation} ${outcome}`);
        const before = outcomes(state.kept(`history-${app}.json`)).filter(
          (row) => !row.endsWith('pending'),
        );
        expect(outcomes(await state.ask('history', app))).toEqual(expect.arrayContaining(before));
      }
      expect(await state.ask('trust', 'ls')).toEqual(state.kept('trust.json'));
      await state.ask('verify', 'hello-1.0.0.spore');
      await state.run('run', 'hello', 'hello-2.0.0.spore', '--min', '1');
    });

    if (EARLY.has(release)) return;

    it('has a site, a job with its runs, and an unused package', async () => {
      await eventually(async () => expect(await get('/site/about')).toBe('about us\n'));
      expect(await state.ask('job', 'ls', 'report')).toMatchObject(state.kept('job.json'));
      expect((await state.run('job', 'run', 'report')).stdout).toContain('run 2');
      await state.run('run', 'spare', state.kept('unused.json').digest);
      expect(await get('/spare/')).toBe('hello from spare 1.0.0\n');
    });

    it(
      'has an image app with its volume',
      needs('root', 'x64', 'runc', 'skopeo', 'umoci', 'pasta'),
      async () => {
        const before = readFileSync(state.place('work/image.txt'), 'utf8');
        await eventually(async () => expect(await get('/image/')).toBe(`${before}started\n`));
      },
    );

    if (BEFORE_050.has(release)) return;

    it('has an app with a password and an allowed address', needs('curl'), async () => {
      const request = ['-so/dev/null', '-w%{http_code}', `http://127.0.0.1:${port}/shop/`];
      const statusOf = async (login, address = '127.0.0.1') =>
        (await execa('curl', ['--user', login, '--interface', address, ...request])).stdout;

      await eventually(async () => expect(await statusOf('ann:sesame')).toBe('200'));
      expect(await statusOf('ann:wrong')).toBe('401');
      expect(await statusOf('ann:sesame', '127.0.0.2')).toBe('403');
    });
  });

  it('recovers its Coordinator and manifest with a seed share', needs('faketime'), async () => {
    await using state = await open();
    const file = state.place('home/coordinator/coordinator.json');
    writeFileSync(
      file,
      JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), port: await freePort() }),
    );
    await state.start(/node key/, 'coordinator', 'start');
    const recovered = () => state.ask('coordinator', 'recover').catch(() => undefined); // It listens a moment later.
    await until(
      async () => (await recovered()) !== undefined,
      () => 'it is recovered',
    );
    expect(await state.ask('coordinator', 'status')).toMatchObject({
      state: 'ready',
      generation: 2,
    });
  });

  it(
    'opens with the messages of peers, and those queued at a relay',
    needs('faketime'),
    async () => {
      await using state = await open();
      for (const name of ['alice', 'bob']) {
        const texts = (rows) => rows.map(({ kind, text }) => `${kind} ${text}`).toSorted();
        const found = texts(await state.ask('--home', state.place(name), 'msg', 'ls'));
        expect(found).toEqual(expect.arrayContaining(texts(state.kept(`${name}.ls.json`))));
      }
      const relay = await state.start(
        /(http:\S+)/,
        '--home',
        state.place('post'),
        'relay',
        'start',
        '--port',
        '0',
      );
      const startPeer = (name) =>
        state.start(
          /runs in the mesh/,
          '--home',
          state.place(name),
          'peer',
          'start',
          '--relay',
          relay,
        );

      // No other peer runs yet, so only the relay can have delivered the message.
      await startPeer('carol');
      await eventually(async () => {
        const mail = await state.ask('--home', state.place('carol'), 'msg', 'ls');
        expect(mail.map(({ text }) => text)).toContain('call me, carol');
      });

      // Whoever wrote in a group, or was written to, is a member of it.
      await startPeer('alice');
      const membersOf = async () => {
        const [ops] = await state.ask('--home', state.place('alice'), 'group', 'ls');
        return ops.members.map(({ name }) => name);
      };
      await until(
        async () => (await membersOf()).length > 0,
        () => 'the group has members',
      );
      expect(await membersOf()).toEqual(['bob']);
    },
  );

  it('has durable actors, with ids of events that were applied', needs('faketime'), async () => {
    await using state = await open();
    const stdout = await state.program('durable/program.mjs', 'look', '1');
    expect(stdout).toContain('bonus duplicate true');
    expect(stdout).toContain('"count":8');
  });

  if (EARLY.has(release)) return;

  it('has a pool, and suspended actors that resume when they fit', needs('faketime'), async () => {
    await using state = await open();
    expect(JSON.parse(await state.program('durable/suspended.mjs', 'look'))).toEqual({
      pool: [['pool/a'], ['pool/b']],
      single: ['MESH_ERR_JOURNAL_SNAPSHOT_HELD', ['single']],
      keyed: ['keyed/k', 'queued'],
    });
  });

  if (BEFORE_050.has(release)) return;

  it('has the peer that a group excluded', needs('faketime'), async () => {
    await using state = await open();
    const carol = readFileSync(state.place('work/carol.id'), 'utf8').trim();
    await state.ask('--home', state.place('alice'), 'group', 'ls');
    const store = await openPeerStore({
      path: state.place('alice/peer/peer.sqlite'),
      clock: systemClock,
    });
    const [log] = await store.groupLogs().finally(() => store.close());
    expect(stateOf(log).standingOf(carol)).toBe('excluded');
  });

  describe('with calls, parts, fields, a log, presence and a child machine', () => {
    const openCalls = () => opened(`${release}/state.tar.gz`, { stamp: 'durable/calls.sql' });
    const look = async (state, journal) =>
      JSON.parse(await state.program('durable/calls.mjs', 'look', journal));

    it('continues in SQLite, with a crash loop and a dead letter', needs('faketime'), async () => {
      await using state = await openCalls();
      const file = state.place('durable/calls.sqlite');
      expect(await look(state, file)).toMatchObject({
        ...KEYED_DATA,
        attempts: [2, 2, 2, 2],
        crashing: 'broken',
      });
      expect(await state.ask('journal', 'show', file, 'shop/receiver')).toMatchObject({
        deadLetters: [{ event: { type: 'poison' } }],
      });
    });

    it('continues in PostgreSQL', needs('faketime', 'postgres'), async () => {
      await using state = await openCalls();
      await using server = await startPostgres({ env: state.options.env });
      await restoreDump(state.place('durable/calls.sql'), server.url);
      expect(await look(state, server.url)).toMatchObject({ ...KEYED_DATA, attempts: [2, 2, 2] });
    });
  });
}
