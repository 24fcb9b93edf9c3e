/**
 * `0f76b489/project.tar.gz` is the state of somebody who used 0.3.0 for an image, a TCP service, a job, imports and backups,
 * and for durable and keyed actors, some of them paused or suspended. Its JSON files are what the commands printed then.
 * It was made in /mnt/state, and its keys and passwords protect nothing. Its invitations name a relay on port 26983.
 */
import { partialDeepStrictEqual } from 'node:assert';
import { readFileSync } from 'node:fs';
import { execa } from 'execa';
import pg from 'pg';
import { expect, it } from 'vitest';
import { MESH_MAIN } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { eventually } from '../support/until.ts';
import { opened } from './opened.ts';

const NEEDS = needs(
  'faketime',
  'root',
  'x64',
  'curl',
  'restic',
  'runc',
  'skopeo',
  'umoci',
  'pasta',
);
const SPARSE_FILE = '8388612 true headtail';

async function openProject() {
  const state = await opened('0f76b489/project.tar.gz', { stamp: 'made', afterMs: 7_200_000 });
  const { options, place } = state;
  options.cwd = place('project');
  const port = String(await freePort());
  const read = (name) => readFileSync(place(name), 'utf8');
  const serves = (app, path, text) =>
    eventually(async () => {
      const args = ['-sSf', '-H', `Host: ${app}.localhost`, `127.0.0.1:${port}${path}`];
      expect((await execa('curl', args)).stdout).toBe(text);
    });
  /** The image adds a dot to its volume at each start. */
  const dots = `${read('work/dots.txt')}.`;
  return {
    ...state,
    read,
    serves,
    dots,
    keeps: async (file, ...args) =>
      partialDeepStrictEqual(await state.ask(...args), JSON.parse(read(file))),
    onVault: (...args) =>
      execa(process.execPath, [MESH_MAIN, '--json', ...args, place('vault')], {
        ...options,
        input: 'words',
      }),
    /** Starts the mesh, and checks what both the state and its backup contain. */
    async up() {
      await state.start(/serves at/, 'up', '--port', port);
      await serves('shop', '/', '/first/last');
      await serves('shop', '/disk', SPARSE_FILE);
      await serves('shop', '/db', 'the database true');
      await serves('dots', '/', dots);
    },
  };
}

it('keeps volumes, images, addresses, variables, job runs and invitations', NEEDS, async () => {
  await using state = await openProject();
  const { keeps, place, read, run, serves } = state;
  await state.start(/http/, '--home', place('post'), 'relay', 'start', '--port', '26983');
  await state.up();
  // The address of a service that 0.3.0 deployed belongs to the mesh, not to an instance.
  const { stdout: listener } = await execa('ss', [
    '-Hltnp',
    `sport = :${read('home/services/db').trim()}`,
  ]);
  expect(listener).toContain(`pid=${read('home/mesh.lock.pid').trim()},`);

  await serves('note', '/word', 'second');
  await keeps('work/history-note.json', 'history', 'note');
  await run('rollback', 'note');
  await serves('note', '/word', 'first');
  await keeps('work/job.json', 'job', 'ls', 'report');
  await expect(run('job', 'run', 'report')).rejects.toThrow('JOB_TIMED_OUT');

  await keeps('work/replaced.json', 'data', 'replaced', 'shop');
  await run('data', 'undo', 'shop');
  await serves('shop', '/', '/first/replaced');
  await run('data', 'import', 'shop', place('work/shop.tar.gz'));
  await serves('shop', '/', '/first');
  await serves('shop', '/disk', SPARSE_FILE);
  await run('data', 'import', 'dots', place('work/dots.tar.gz'));
  await serves('dots', '/', state.dots);

  // An expiry is the time of a file, of which tar keeps only whole seconds.
  const invitations = JSON.parse(read('work/invitations.json').replaceAll(/\.\d+Z/g, '.000Z'));
  partialDeepStrictEqual(await state.ask('peer', 'invitations'), invitations);
  const [line] = /peer1-\S+/.exec(read('work/invitation'));
  await run('--home', place('guest'), 'peer', 'join', line, '--timeout', '300');
});

it('lists its backups, and restores the one with a sparse file', NEEDS, async () => {
  await using state = await openProject();
  const { place } = state;
  Object.assign(state.options.env, {
    MESH_HOME: place('restored'),
    MESH_APPS_DIR: place('restored-apps'),
  });
  await expect(state.onVault('restore')).rejects.toThrow('is partial');
  const { id } = state.kept('backups.json').find(({ isPartial }) => !isPartial);
  await state.onVault('restore', '--id', id);
  await state.up();
  const { stdout } = await state.onVault('backup', 'ls');
  partialDeepStrictEqual(JSON.parse(stdout), state.kept('backups.json'));
});

it(
  'keeps a suspended durable child, and the description of a release',
  needs('faketime'),
  async () => {
    await using state = await openProject();
    expect(await state.program('actors/durable.mjs', 'look')).toBe(
      'MESH_ERR_JOURNAL_SNAPSHOT_HELD closed first,second',
    );
    const check = () => state.ask('machine', 'check', '../actors/plan.json', '../actors/plan.mjs');
    await check();
    state.options.env.TRIAL_DAYS = '30';
    await expect(check()).rejects.toThrow('"shifts"');
  },
);

it(
  'keeps keyed actors in SQLite, with holds, commands, history and dead letters',
  needs('faketime'),
  async () => {
    await using state = await openProject();
    await state.keeps(
      'actors/count-keyed.json',
      'cluster',
      'count',
      state.place('actors/keyed.sqlite'),
    );
    expect(await state.program('actors/keyed.mjs', 'look', 'keyed.sqlite')).toBe('whole');
  },
);

it('keeps the same keyed actors in PostgreSQL', needs('faketime', 'postgres'), async () => {
  await using state = await openProject();
  await using server = await startPostgres({ env: state.options.env });
  const client = new pg.Client(server.url);
  await client.connect();
  await client.query(state.read('actors/keyed.sql')).finally(() => client.end());
  await state.keeps('actors/count-postg.json', 'cluster', 'count', server.url);
  expect(await state.program('actors/keyed.mjs', 'look', server.url)).toBe('whole');
});
