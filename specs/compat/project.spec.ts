/**
 * `495ea170/project.tar.gz` is the state of a team that used 0.2.0: a project with shared data, users, logins, alert
 * channels, a Git repository, backups, and durable and keyed actors. Its `work/*.json` files are what the commands printed then.
 * It was made in /mnt/state by a clone in /mnt/mesh, and its keys and passwords protect nothing. Its encrypted alert
 * channels and its relay use the ports 21981 to 21983.
 * @module-tag slow
 */
import { partialDeepStrictEqual } from 'node:assert';
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { execa } from 'execa';
import pg from 'pg';
import { expect, it } from 'vitest';
import { MESH_MAIN } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { eventually } from '../support/until.ts';
import { ROOT, opened } from './opened.ts';

const rootKeysOf = (pem) =>
  pem
    .match(/-----BEGIN[^]*?-----END CERTIFICATE-----/g)
    .map((one) => new X509Certificate(one).publicKey.export({ format: 'jwk' }).x);

async function openProject() {
  const state = await opened('495ea170/project.tar.gz', { stamp: 'made', afterMs: 7_200_000 });
  const { place, options } = state;
  options.cwd = place('project');
  for (const file of ['authorized_keys', 'home/git/blog.git/hooks/update'].map(place))
    writeFileSync(
      file,
      readFileSync(file, 'utf8')
        .replaceAll(/\/mnt\/mesh\/node_modules\/[^']*\/node/g, process.execPath)
        .replaceAll('/mnt/mesh/', ROOT)
        .replaceAll('/mnt/state/', place('')),
    );
  const port = String(await freePort());
  const get = async (host, path = '/') =>
    (await execa('curl', ['-sSf', '-H', `Host: ${host}`, `127.0.0.1:${port}${path}`])).stdout;
  /** Today's answer has everything that `pick` takes from the stored answer. */
  const keeps = async (file, pick, ...args) =>
    partialDeepStrictEqual(pick(await state.ask(...args)), pick(state.kept(`${file}.json`)));
  const browser = (...args) => state.program('work/browser.mjs', port, ...args);
  /** Starts the mesh, and checks what both the state and its backup contain. */
  async function start(notes) {
    const received = await state.background(/listens/, place('work/receiver.mjs'));
    await state.start(/serves at/, 'up', '--port', port);
    const was = state.kept('shop.json');
    await eventually(async () => {
      const now = JSON.parse(await get('shop.example.com'));
      expect(now).toEqual({ ...was, ca: expect.any(String), kept: notes });
      expect(rootKeysOf(now.ca).some((key) => rootKeysOf(was.ca).includes(key))).toBe(true);
    });
    await keeps(
      'access',
      (all) => all.map((user) => ({ ...user, login: undefined })),
      'access',
      'ls',
    );
    await eventually(async () => expect(await browser('passkey', 'alice')).toBe('alice'));
    await state.run('notify', 'test');
    await eventually(() => {
      expect(received()).toContain('hook /secret-path hook:sesame');
      expect(received()).toContain('mesh@example.com postman');
    });
  }
  return { ...state, get, keeps, browser, start };
}

const whole = (value) => value;

it(
  'keeps a project with its users, logins and repository',
  needs('faketime', 'git', 'curl'),
  async () => {
    await using state = await openProject();
    const { ask, get, keeps, options, place } = state;
    await state.start('/first\n/after-the-backup\n');
    await eventually(async () => {
      expect(await get('console.example.com')).toBe('console');
      expect(await get('example.com', '/docs/')).toContain('the site');
      expect(await get('blog.localhost')).toBe('first post');
    });
    expect((await ask('ps')).map(({ app }) => app)).toContain('shop-worker');
    await state.run('apply');
    await keeps('history-shop', (all) => all.length, 'history', 'shop');
    await keeps('history-blog', whole, 'history', 'blog');
    await keeps('job', whole, 'job', 'ls', 'report');
    expect((await state.run('job', 'run', 'report')).stdout).toContain('/after-the-backup');
    const errors = ({ periods }) =>
      periods.filter((one) => one.errors).map((one) => [one.fromMs, one.errors, one.pages > 0]);
    await keeps('traffic', errors, 'traffic', 'shop');
    const serials = (all) => all.map(({ serialNumber }) => serialNumber).toSorted();
    await keeps('certificates', serials, 'cert', 'ls', '--all');
    await keeps('news', (all) => all.map(({ text }) => text), 'msg', 'ls');
    const channels = ({ receivers: channels }) =>
      channels.map((one) => [one.name, one.kind, one.apps, one.only]);
    await keeps('notify', channels, 'notify', 'ls');
    expect(await state.browser('session', 'alice')).toBe('alice');
    expect(await state.browser('session', 'operator')).not.toBe('undefined');

    const keys = readFileSync(place('authorized_keys'), 'utf8');
    const overSsh = (user, command) =>
      execa('sh', ['-c', new RegExp(`command="(.*)" .* mesh:${user}$`, 'm').exec(keys)[1]], {
        env: { ...options.env, SSH_ORIGINAL_COMMAND: command },
        stdin: 'ignore',
        reject: false,
      });
    expect((await overSsh('alice', 'mesh status')).stdout).toContain('shop');
    expect((await overSsh('bob', 'mesh stop shop')).exitCode).toBe(4);

    const git = (...args) => execa('git', args, { ...options, cwd: place('work/blog') });
    writeFileSync(place('work/blog/page.txt'), 'second post');
    await git(
      '-c',
      'user.name=Alice',
      '-c',
      'user.email=alice@example.com',
      'commit',
      '-am',
      'second',
    );
    await git('push', place('home/git/blog.git'), 'live');
    expect(await get('blog.localhost')).toBe('second post');
  },
);

it('restores the backup of that project', needs('faketime', 'git', 'curl', 'restic'), async () => {
  await using state = await openProject();
  const { options, place } = state;
  const withPassphrase = (...args) =>
    execa(process.execPath, [MESH_MAIN, ...args, place('vault')], { ...options, input: 'words' });
  Object.assign(options.env, {
    MESH_HOME: place('restored'),
    MESH_APPS_DIR: place('restored-apps'),
    MESH_AUTHORIZED_KEYS: place('restored-keys'),
  });
  await withPassphrase('restore');
  await state.start('/first\n');
  const { stdout } = await withPassphrase('--json', 'backup', 'ls');
  partialDeepStrictEqual(JSON.parse(stdout), state.kept('backups.json'));
  const page = await execa('git', ['-C', place('restored/git/blog.git'), 'show', 'live:page.txt']);
  expect(page.stdout).toBe('first post');
});

it(
  'keeps added durable children with their messages, timers and ids',
  needs('faketime'),
  async () => {
    await using state = await openProject();
    expect(await state.program('actors/durable.mjs', 'look')).toBe(
      'reminded open reminded ann,dee 5 true',
    );
  },
);

it('keeps keyed actors in PostgreSQL', needs('faketime', 'postgres'), async () => {
  await using state = await openProject();
  await using server = await startPostgres({ env: state.options.env });
  const client = new pg.Client(server.url);
  await client.connect();
  await client
    .query(readFileSync(state.place('actors/keyed.sql'), 'utf8'))
    .finally(() => client.end());
  const counts = (one) => [one.supervisors[0].actors, one.mail.waiting, one.deadLetters.count];
  await state.keeps('../actors/cluster', counts, 'cluster', 'ls', server.url);
  expect(await state.program('actors/keyed.mjs', 'look', server.url)).toBe('whole');
});
