/**
 * An actor app that was deployed with its SQLite journal outside a volume, which the library allowed up to 0.6.0.
 * @module-tag nightly
 */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gunzipSync, gzipSync } from 'node:zlib';
import { build } from 'rolldown';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { homePaths } from '../../../runtime/system/home.ts';
import { removeData } from '../../../runtime/workload/data/records.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { until } from '../../support/until.ts';

const pathOf = (module) => JSON.stringify(fileURLToPath(import.meta.resolve(module)));

/** Stores the word in each URL, and "goodbye" when it is stopped. With an argument, it stores that and exits. */
const CHAT = `
  import { existsSync } from 'node:fs';
  import { createServer } from 'node:http';
  import { assign, createMachine } from ${pathOf('xstate')};
  import { keyed, startTree } from ${pathOf('../../../runtime/actors.ts')};
  const say = { actions: assign({ words: ({ context, event }) => [...context.words, event.word] }) };
  const logic = createMachine({ id: 'room', context: { words: [] }, on: { say } });
  const journal = process.env.JOURNAL.replace('~', process.env.HOME).replace('@', process.env.MESH_DATA_DIR);
  // Without this variable, the library does not check where its journal is.
  if (!process.env.CHECKS) delete process.env.MESH_INSTANCE;
  const plain = { id: 'room', children: [{ id: 'a', logic, resume: 'snapshot' }] };
  const tree = await startTree(journal.endsWith('plain') ? plain : keyed({ id: 'room', logic }), { journal });
  const store = (word) => tree.sendDurably('room/a', { type: 'say', word }, { until: 'applied' });
  const leave = (word) => store(word).then(() => tree.stop()).then(() => process.exit());
  if (!existsSync('state/packaged')) process.exit(1);
  if (process.argv[2]) await leave(process.argv[2]);
  process.once('SIGTERM', () => leave('goodbye'));
  createServer(async (request, response) => {
    const word = request.url.split('?')[1];
    if (word) await store(word);
    response.end((tree.cluster ? await tree.read('room/a') : tree.snapshotOf('room/a'))?.context.words.join(' '));
  }).listen(process.env.PORT, '127.0.0.1');`;

const JOURNAL = 'state/räume';
const KEEP = { data: true, keep: [JOURNAL] };

describe('a journal outside the volume', () => {
  let world: AppWorld;
  let program: string;
  beforeAll(async () => {
    world = await appWorld();
    world.put('.', { 'chat.mjs': CHAT });
    const { output } = await build({
      input: world.file('chat.mjs'),
      external: ['pg', 'vite'],
      platform: 'node',
      logLevel: 'silent',
      write: false,
      output: { codeSplitting: false },
    });
    program = output[0].code;
  });
  afterAll(() => world?.[Symbol.asyncDispose]());

  function deploy(app, { journal = JOURNAL, args = [], checks = '', ...manifest } = {}, ...flags) {
    const env = {
      PATH: `${dirname(process.execPath)}:/usr/bin:/bin`,
      JOURNAL: journal,
      CHECKS: checks,
    };
    const runtime = { command: 'node', args: ['chat.mjs', ...args], env };
    world.put(app, {
      'chat.mjs': program,
      'state/packaged': '',
      'mesh.json': JSON.stringify({ runtime, health: { stableMs: 20 }, ...manifest }),
    });
    return world.run('run', app, app, ...flags);
  }

  async function succeeds(command) {
    const { exitCode, stderr } = await command;
    expect(exitCode, stderr).toBe(0);
    return stderr;
  }

  async function stop(app) {
    await world.mesh().control.stopApp(app);
    await until(async () => (await world.mesh().control.ps()).every((row) => row.app !== app));
  }

  const paths = () => homePaths(world.file('.mesh'));
  const held = (app) => fs.globSync(`@held.${app}.*`, { cwd: paths().instances });
  const archiveIn = (text) => /A copy was saved to (\S+);/.exec(text)?.[1] ?? expect.fail(text);
  const contains = (archive, word) => gunzipSync(fs.readFileSync(archive)).includes(word);
  /** A file takes the place of the directory for the copies. */
  const blockCopies = (app) => world.put('.mesh/rescued', { [app]: '' });

  it('is copied after a shutdown, a reboot and a crash, but a crash loop displaces only its own copies', async () => {
    const folder = world.file('.mesh/rescued/crash');
    const copies = (kind = '') => fs.globSync(`${folder}/*${kind}.tar.gz`);
    async function survives(word, end) {
      await until(async () => (await world.ask('crash', `/?${word}`)).includes(word));
      await end(await world.pidOf('crash'));
      await until(
        () => held('crash').length === 0 && copies().some((copy) => contains(copy, word)),
      );
    }
    await succeeds(deploy('crash'));
    await survives('precious', () => world.restart('SIGTERM'));

    for (let year = 2000; year < 2020; year++)
      fs.writeFileSync(`${folder}/${year}.loop.tar.gz`, gzipSync(''));
    await survives('killed', (pid) => process.kill(pid, 'SIGKILL'));
    expect(copies('.loop')).toHaveLength(10);
    expect(copies('.exit').map((copy) => contains(copy, 'precious'))).toEqual([true]);

    await survives('rebooted', async (pid) => {
      await world.mesh().kill();
      process.kill(pid, 'SIGKILL');
      // This directory has no instance record.
      const [own] = fs.globSync(`${paths().instances}/crash-????????`);
      execFileSync('cp', ['-a', own, `${paths().instances}/crash-0000abcd`]);
      await world.restart('SIGKILL');
    });
    await until(() => copies().filter((copy) => contains(copy, 'rebooted')).length === 2);
    await stop('crash');
  });

  it('is reported at once, and moves to the volume under load before the release command', async () => {
    expect(await succeeds(deploy('busy'))).toContain(`"keep": ["${JOURNAL}"]`);

    const acknowledged = [];
    let isDeploying = true;
    const load = until(async () => {
      const word = `word${acknowledged.length}`;
      expect(await world.ask('busy', `/?${word}`)).toContain(word);
      acknowledged.push(word);
      return !isDeploying;
    });
    const next = { data: true, keep: ['state/'], release: ['node', 'chat.mjs', 'migrated'] };
    const output = await succeeds(deploy('busy', next, '--strategy', 'blue_green'));
    isDeploying = false;
    await load;

    expect(output).not.toContain('"keep"');
    expect((await world.ask('busy')).split(' goodbye migrated')).toHaveLength(2);
    expect((await world.ask('busy')).replace(' goodbye migrated', '')).toBe(acknowledged.join(' '));
    await until(() => held('busy').length === 0);
  });

  it('returns to the old version after a revert, and moves again after a crash of the mesh', async () => {
    await succeeds(deploy('back'));
    await world.ask('back', '/?one');
    expect((await deploy('back', { ...KEEP, args: ['broken'] })).exitCode).toBe(1);
    await until(async () => (await world.mesh().control.status('back')).endpoints.length > 0);
    const words = await world.ask('back', '/?two');
    expect(words).toMatch(/^one goodbye( broken)+ two$/);

    await succeeds(deploy('back', KEEP, '--detach'));
    await world.restart('SIGKILL');
    await until(async () => (await world.mesh().control.history('back'))[0].outcome !== 'pending');
    expect(await world.ask('back')).toContain(words);
    expect(fs.existsSync(world.file(`.mesh/data/back/${JOURNAL}`))).toBe(true);
  });

  it('moves from a stopped app, but never over the journal of the volume', async () => {
    await succeeds(deploy('idle'));
    await world.ask('idle', '/?first');
    await stop('idle');
    await succeeds(deploy('idle', KEEP));
    expect(await world.ask('idle')).toBe('first goodbye');

    await succeeds(deploy('idle', { data: true }, '--env', 'MESH_ACCEPT=orphans'));
    expect(await world.ask('idle', '/?second')).toBe('second');
    expect(contains(archiveIn(await succeeds(deploy('idle', KEEP))), 'second')).toBe(true);
    expect(await world.ask('idle')).toBe('first goodbye goodbye');
  });

  // Other specs here also move the journal of a stopped app, and fail a deployment.
  it.each([
    ['old', () => world.run('restart', 'old')],
    ['fixed', () => deploy('fixed', KEEP)],
  ])('reaches the %s version after a failed deployment of a stopped app', async (app, start) => {
    await succeeds(deploy(app));
    await world.ask(app, '/?one');
    await stop(app);
    const { stderr } = await deploy(app, { ...KEEP, args: ['broken'] });
    expect(stderr).toContain('MESH_ERR_CLI_DEPLOYMENT_FAILED');

    await succeeds(start());
    expect(await world.ask(app)).toMatch(/^one goodbye( broken)+$/);
  });

  it('is refused in place of the journal on the volume', async () => {
    const checks = 'yes';
    await succeeds(deploy('drop', { ...KEEP, checks }));
    await world.ask('drop', '/?precious');
    const refused = await deploy('drop', { data: true, checks });
    expect(refused.exitCode).toBe(1);
    expect(refused.stderr).toContain(`add "${JOURNAL}" to "keep"`);

    await until(async () => (await world.ask('drop')).includes('precious'));
    await succeeds(deploy('drop', { data: true, journal: `@/${JOURNAL}`, checks }));
    expect(await world.ask('drop')).toContain('precious');
    await succeeds(world.run('rollback', 'drop'));
    expect(await world.ask('drop')).toContain('precious');
    await stop('drop');
  });

  it.each([JOURNAL, '~/rooms'])('is refused at the first deployment: %s', async (journal) => {
    const { exitCode, stderr } = await deploy('first', { journal, checks: 'yes' });
    expect(exitCode).toBe(1);
    expect(stderr).toContain('outside a volume');
    expect(stderr).not.toContain('MESH_ACCEPT');
  });

  it('is found by `mesh journal --app` once it is on the volume', async () => {
    const journal = (...args) => world.run('journal', ...args, '--app', 'plain', '--json');
    await succeeds(deploy('plain', { data: true, keep: ['plain'], journal: 'plain' }));
    await world.ask('plain', '/?precious');
    expect((await journal('show', 'room/a')).stdout).toContain('precious');
    expect((await journal('show')).stdout).toContain('MESH_ERR_CLI_USAGE');

    await stop('plain');
    const { stdout } = await journal('show', 'room/a');
    world.put('.', { 'edited.json': stdout.replace('precious', 'repaired') });
    await succeeds(journal('repair', 'room/a', 'edited.json'));
    expect((await journal('show', 'plain', 'room/a')).stdout).toContain('repaired');
  });

  it('is copied while it is locked, also from HOME, and again with its last writes', async () => {
    expect(await succeeds(deploy('home', { journal: '~/rooms' }))).toContain('MESH_DATA_DIR');
    await world.ask('home', '/?precious');
    const archive = archiveIn(await succeeds(world.run('restart', 'home')));
    expect(contains(archive, 'precious')).toBe(true);
    await until(() => contains(archive, 'goodbye') && held('home').length === 0);

    // A volume that moves to another server leaves the copies behind.
    await removeData(paths(), 'home', true);
    expect(fs.existsSync(archive)).toBe(true);
  });

  it('stops every deployment if the copy fails, except one with "data": false', async () => {
    await succeeds(deploy('full'));
    await world.ask('full', '/?precious');
    blockCopies('full');

    const { control } = world.mesh();
    const refused = { code: 'MESH_ERR_DATA_COPY' };
    expect((await deploy('full', KEEP)).stderr).toContain(refused.code);
    await expect(control.restart('full')).rejects.toMatchObject(refused);
    await expect(control.configure({ app: 'full', env: { A: '1' } })).rejects.toMatchObject(
      refused,
    );
    await expect(control.scale({ app: 'full', min: 0, max: 0 })).rejects.toMatchObject(refused);
    expect(await world.ask('full')).toBe('precious');

    expect(await succeeds(deploy('full', { data: false }))).not.toContain('"keep"');
    expect(await world.ask('full')).toBe('');
  });

  it('is not chosen from several instances, nor deleted after a failed last copy', async () => {
    await succeeds(deploy('twins', {}, '--min', '2'));
    expect((await deploy('twins', KEEP)).stderr).toContain('MESH_ERR_DATA_COPY');
    expect(fs.readdirSync(world.file('.mesh/rescued/twins'))).toHaveLength(2);

    fs.rmSync(world.file('.mesh/rescued/twins'), { recursive: true });
    blockCopies('twins');
    expect((await world.run('rm', 'twins')).stderr).toContain('MESH_ERR_DATA_COPY');
    expect(held('twins')).toHaveLength(2);
    await world.mesh().control.remove('twins', true);
    expect(held('twins')).toEqual([]);
  });
});
