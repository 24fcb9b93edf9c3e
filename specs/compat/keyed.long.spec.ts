/** Keyed actors in real processes of this release, of the previous one, and of one that is too old. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { execa } from 'execa';
import pg from 'pg';
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { LIBRARY } from '../../runtime/library/storage/postgres/schema.postgres.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';
import { PREVIOUS_RELEASE, ROOT, sharedCheckOut } from './releases.ts';

const RELEASE_0_5_0 = '4318d715';
const POOL = 'bank/account';
/** Each of the processes `a`, `b` and `c` owns four of these. */
const ACCOUNTS = [0, 1, 2, 3, 4, 5, 8, 9, 25, 26, 28, 35].map((key) => `${POOL}/${key}`);
/** This one is paused before the upgrade, and resumed after it. */
const [SUSPENDED, ...RUNNING] = ACCOUNTS;
const EVENTS = ['add', 'ask', 'later', 'forward'];
const PATIENT = { timeoutMs: 600_000 };
/** Each account's client pauses this long between two events. */
const PACE_MS = 100;
const GONE = 'the process has gone';

let previous, tooOld;

function checkOutOnce(): void {
  previous ??= sharedCheckOut(PREVIOUS_RELEASE);
  tooOld ??= sharedCheckOut(RELEASE_0_5_0);
}

/** Runs `keyed-bank.mjs`. Rejects with the code of the error with which its tree refuses to start. */
async function startBank(release: string, journal) {
  const program = new URL('keyed-bank.mjs', import.meta.url);
  const child = fork(program, [release, JSON.stringify(journal)], {
    execArgv: [],
    env: minimalEnv(),
  });
  const calls = new Map([[0, Promise.withResolvers()]]);
  child.on('message', ({ id, result, error }) =>
    error ? calls.get(id).reject(error) : calls.get(id).resolve(result),
  );
  const closed = once(child, 'close').then(() => {
    for (const { reject } of calls.values()) reject({ code: GONE });
  });
  const kill = () => (child.kill('SIGKILL'), closed);
  onTestFinished(kill);
  await calls.get(0).promise;

  function call(method: string, ...args: unknown[]) {
    const id = calls.size;
    const { promise, reject } = calls.set(id, Promise.withResolvers()).get(id);
    child.send({ id, method, args }, (error) => error && reject({ code: GONE }));
    return promise;
  }
  return { call, kill, stop: () => call('stop').then(kill) };
}

/** Runs a release's `mesh cluster`. */
const cluster = (release: string, ...args: string[]) =>
  execa(process.execPath, [`${release}/runtime/cli/main.ts`, 'cluster', ...args], {
    env: minimalEnv(),
    extendEnv: false,
    all: true,
    reject: false,
  });

/** Keeps sending to every account through the processes in turn. If one ends, another repeats its event. */
function startLoad(processes: Map<string, Awaited<ReturnType<typeof startBank>>>) {
  const acknowledged = new Map(ACCOUNTS.map((path) => [path, []]));
  const failures = [];
  let isStopping = false;

  async function deliver(path: string, type: string, token: string, turn: number) {
    const [name, { call }] = [...processes][turn % processes.size];
    const options = { id: token, ...PATIENT };
    try {
      if (type !== 'ask') await call('sendDurably', path, { type, token }, options);
      else expect(await call('ask', path, { type, token }, options)).toMatchObject({ token });
    } catch (error) {
      if (processes.get(name)?.call === call) throw error;
      await deliver(path, type, token, turn + 1);
    }
  }

  const clients = ACCOUNTS.map(async (path, key) => {
    for (let count = 0; !isStopping; count++) {
      const type = path === SUSPENDED ? 'add' : EVENTS[count % EVENTS.length];
      const token = `${type} ${count}`;
      await deliver(path, type, token, key + Math.floor(count / EVENTS.length));
      acknowledged.get(path).push(token);
      // This only limits the rate. No assertion depends on it.
      await new Promise((resolve) => setTimeout(resolve, PACE_MS));
    }
  }).map((client) => client.catch((error) => failures.push(error)));
  onTestFinished(() => void (isStopping = true));

  return {
    acknowledged,
    /** Waits until every account has acknowledged each type of event through each process. */
    async round() {
      const counts = () => ACCOUNTS.map((path) => acknowledged.get(path).length);
      const wanted = counts().map((count) => count + EVENTS.length * processes.size);
      await until(() => failures.length > 0 || counts().every((count, at) => count >= wanted[at]));
      expect(failures).toEqual([]);
    },
    async stop() {
      isStopping = true;
      await Promise.all(clients);
      expect(failures).toEqual([]);
    },
  };
}

describe('keyed actors in PostgreSQL', needs('postgres', 'an earlier release'), () => {
  let server, admin;
  beforeAll(async () => {
    checkOutOnce();
    server = await startPostgres();
    admin = new pg.Pool({ connectionString: server.url });
    return async () => {
      await admin.end();
      await server[Symbol.asyncDispose]();
    };
  });
  const column = async (text: string) =>
    (await admin.query({ text, rowMode: 'array' })).rows.flat();

  it('lose and repeat no event while their processes are upgraded one at a time', async () => {
    const processes = new Map();
    const urlOf = (name: string) => server.url.replace('mesh@', name === 'c' ? 'worker@' : 'mesh@');
    const start = async (name: string, release: string) =>
      processes.set(name, await startBank(release, { url: urlOf(name), name, leaseMs: 3_600_000 }));
    const owners = `SELECT DISTINCT name FROM mesh.mesh_slot LEFT JOIN mesh.mesh_node ON node = owner ORDER BY 1`;
    const shareSlots = () =>
      eventually(async () => expect(await column(owners)).toEqual(['a', 'b', 'c']));

    await start('a', previous);
    await admin.query(`CREATE ROLE worker LOGIN; GRANT USAGE ON SCHEMA mesh TO worker;
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA mesh TO worker`);
    await Promise.all([start('b', previous), start('c', previous)]);
    await shareSlots();
    const load = startLoad(processes);
    await load.round();
    await processes.get('a').call('pause', SUSPENDED, PATIENT);

    // Before the migration, only a command works with the role that does not own the tables.
    await expect(startBank(ROOT, { url: urlOf('c') })).rejects.toEqual({
      code: 'MESH_ERR_CLUSTER_SETUP',
    });
    for (const verb of ['pause', 'resume'])
      expect((await cluster(ROOT, verb, RUNNING[0], urlOf('c'))).all).toContain('1 actor.');
    expect(await column('SELECT max(version) FROM mesh.mesh_schema')).toEqual([5]);

    for (const [name, end, release, libraries] of [
      ['a', 'stop', ROOT, [LIBRARY, null, null]],
      ['c', 'kill', previous, [LIBRARY, null, null]],
      ['b', 'kill', ROOT, [LIBRARY, LIBRARY, null]],
      ['c', 'stop', ROOT, [LIBRARY, LIBRARY, LIBRARY]],
    ]) {
      const replaced = processes.get(name);
      processes.delete(name);
      await replaced[end]();
      await start(name, release);
      await shareSlots();
      await load.round();

      expect(await column('SELECT library FROM mesh.mesh_node ORDER BY name')).toEqual(libraries);
      const inParts = `SELECT record::json ->> 'format' FROM mesh.mesh_actor WHERE path LIKE '${POOL}/%'`;
      expect(await column(inParts)).toEqual(ACCOUNTS.map(() => '2'));
      const hosts = `SELECT DISTINCT name FROM mesh.mesh_actor JOIN mesh.mesh_slot USING (slot)
        JOIN mesh.mesh_node ON node = owner WHERE path LIKE '${POOL}/%' AND path <> '${SUSPENDED}'`;
      expect(await column(hosts)).toHaveLength(3);

      // So each process sends these commands to actors of each other process.
      for (const { call } of processes.values())
        for (const verb of ['pause', 'resume']) {
          const reports = await Promise.all(RUNNING.map((path) => call(verb, path, PATIENT)));
          expect(reports).toMatchObject(RUNNING.map(() => ({ applied: 1 })));
        }
    }

    await load.stop();
    const { call } = processes.get('a');
    const tokensOf = async (path: string) => (await call('read', path)).context.tokens;
    expect((await tokensOf(SUSPENDED)).length).toBeLessThan(
      load.acknowledged.get(SUSPENDED).length,
    );
    const resumed = await cluster(previous, 'resume', POOL, server.url, '--suspended', '--yes');
    expect(resumed.all).toContain('Resumed 1 actor.');

    const direct = (tokens: string[]) => tokens.filter((token) => /^(add|ask) /.test(token));
    await eventually(async () => {
      for (const [path, sent] of load.acknowledged) {
        const tokens = await tokensOf(path);
        expect(tokens.toSorted(), path).toEqual(sent.toSorted());
        expect(direct(tokens), path).toEqual(direct(sent));
      }
    });
    expect(await call('overview')).toMatchObject({
      deadLetters: { count: 0 },
      failing: { count: 0 },
      quarantined: [],
    });
  });

  it('are not migrated under a process of 0.5.0, which does not start afterwards', async () => {
    const journal = { url: server.url, schema: 'too_old', leaseMs: 3_600_000 };
    const old = await startBank(tooOld, { ...journal, name: 'old' });
    await old.call('ask', ACCOUNTS[0], { type: 'ask', token: 'kept' }, PATIENT);

    await expect(startBank(ROOT, journal)).rejects.toEqual({ code: 'MESH_ERR_CLUSTER_SETUP' });
    const { all } = await cluster(ROOT, 'ls', server.url, '--schema', journal.schema);
    expect(all).toMatch(/still use them: old\.[^]*to 0\.6\.0 first/);
    expect(await column('SELECT max(version) FROM too_old.mesh_schema')).toEqual([4]);

    await old.stop();
    const { call } = await startBank(ROOT, journal);
    expect((await call('read', ACCOUNTS[0])).context.tokens).toEqual(['kept']);
    await expect(startBank(tooOld, journal)).rejects.toEqual({
      code: 'MESH_ERR_JOURNAL_SCHEMA_NEWER',
    });
  });
});

describe('`mesh cluster` and a program with a SQLite journal', needs('an earlier release'), () => {
  beforeAll(checkOutOnce);

  it.each([
    ['the command', () => [ROOT, previous]],
    ['the program', () => [previous, ROOT]],
  ])('work together if only %s is upgraded', async (_, releases) => {
    using place = scratch();
    const [command, program] = releases();
    const file = place.file('bank.sqlite');
    const { call, kill } = await startBank(program, file);
    for (const path of ACCOUNTS) await call('ask', path, { type: 'ask', token: 'a' }, PATIENT);
    await call('pause', SUSPENDED, PATIENT);
    const output = async (...args: string[]) => (await cluster(command, ...args, file)).all;

    expect(await output('ls')).toContain('Suspended actors: 1.');
    expect(await output('count')).toMatch(/ 12 +1$/);
    expect(await output('ls', '--suspended')).toMatch(/account\/0 .*paused[^\n]*$/i);
    expect((await output('ls', '--find', `${POOL}/`)).match(/\(suspended\)/g)).toHaveLength(1);
    expect(await output('resume', POOL, '--suspended', '--yes')).toContain('Resumed 1 actor.');
    await kill();
  });

  it('do not if the program has the library of 0.5.0', async () => {
    using place = scratch();
    const { kill } = await startBank(tooOld, place.file('bank.sqlite'));
    const { all, exitCode } = await cluster(ROOT, 'ls', place.file('bank.sqlite'));
    expect(all).toMatch(
      /older than 0\.6\.0[^]*MESH_ERR_CLUSTER_SETUP|MESH_ERR_CLUSTER_SETUP[^]*older than 0\.6\.0/,
    );
    expect(exitCode).not.toBe(0);
    await kill();
  });
});
