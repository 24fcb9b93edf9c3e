/**
 * Apps that write a SQLite database next to their code. `backup.spec.ts` has the common case.
 * @module-tag nightly
 */
import * as fs from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { fileURLToPath } from 'node:url';
import { gunzipSync, gzipSync } from 'node:zlib';
import { build } from 'rolldown';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { DATA_CHECKS } from '../../../runtime/cli/commands/service/upgrade-checks/data.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { deploymentOf } from '../../support/mesh/world.ts';
import { until } from '../../support/until.ts';

/** Stores the word in each URL, and "bye" when it is stopped. It opens FILE only when it has to. */
const SHOP = `
  const { FILE, AT_START, READS, BROKEN } = process.env;
  const fs = require('node:fs');
  let db;
  function open() {
    fs.mkdirSync(require('node:path').dirname(FILE), { recursive: true });
    db ??= new (require('node:sqlite').DatabaseSync)(FILE);
    db.exec('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS words (word)');
    return db;
  }
  const store = (word) => open().prepare('INSERT INTO words VALUES (?)').run(word);
  const words = () => open().prepare('SELECT word FROM words').all().map(({ word }) => word).join(' ');
  if (AT_START) open();
  if (process.argv[2] || BROKEN) store(process.argv[2] ?? 'broken'), process.exit(BROKEN ? 1 : 0);
  process.once('SIGTERM', () => (db && !READS && store('bye'), process.exit()));
  require('node:http').createServer((request, response) => {
    const word = request.url.split('?')[1];
    if (word) store(word);
    response.end(fs.existsSync(FILE) ? words() : '');
  }).listen(process.env.PORT ?? 0, '127.0.0.1');`;

const pathOf = (module) => JSON.stringify(fileURLToPath(import.meta.resolve(module)));

const ACTORS = `
  import { createMachine } from ${pathOf('xstate')};
  import { startTree } from ${pathOf('../../../runtime/actors.ts')};
  const logic = createMachine({ context: { word: 'precious' } });
  const journal = process.env.FILE.replace('~', process.env.HOME);
  startTree({ id: 'room', children: [{ id: 'a', logic, resume: 'snapshot' }] }, { journal }).then(() =>
    process.getBuiltinModule('http').createServer((_, response) => response.end()).listen(process.env.PORT, '127.0.0.1'));`;

const FILE = 'state/läden.sqlite';
const KEEP = { data: true, keep: [FILE] };
const KEEP_LINE = `"data": true, "keep": ["${FILE}"]`;

describe('a database outside the volume', () => {
  let world: AppWorld;
  beforeAll(async () => void (world = await appWorld()));
  afterAll(() => world?.[Symbol.asyncDispose]());

  let version = 0;
  function deploy(app, { env = {}, program = SHOP, ...manifest } = {}, ...flags) {
    const PATH = `${dirname(process.execPath)}:/usr/bin:/bin`;
    const runtime = {
      command: 'node',
      args: [program === SHOP ? 'shop.cjs' : 'shop.mjs'],
      env: { PATH, FILE, ...env },
    };
    world.put(app, {
      [runtime.args[0]]: `${program}\n// ${version++}`,
      'mesh.json': JSON.stringify({ runtime, health: { stableMs: 20 }, ...manifest }),
    });
    return world.run('run', app, app, ...flags);
  }

  async function exitsWith(code, command) {
    const { exitCode, stderr } = await command;
    expect(exitCode, stderr).toBe(code);
    return stderr;
  }

  const control = () => world.mesh().control;
  async function outcomeOf(publishing) {
    const { app, generation } = await publishing;
    return (await deploymentOf(control(), app, generation)).deployment.outcome;
  }

  const untilServing = (app) => until(async () => (await control().endpoints(app)).length > 0);
  const held = (app) =>
    fs.globSync(`@held.${app}.*`, { cwd: homePaths(world.file('.mesh')).instances });
  const copies = (app, kind = '') =>
    fs.globSync(world.file(`.mesh/rescued/${app}/*${kind}.tar.gz`));

  it.each([
    ['web', {}],
    ['worker', { type: 'worker', health: { stableMs: 60_000 } }],
  ])('fails the deployment of a %s app that writes it at its start', async (app, manifest) => {
    const said = await exitsWith(1, deploy(app, { ...manifest, env: { AT_START: '1' } }));
    expect(said).toContain(KEEP_LINE);
    expect(await control().endpoints(app)).toEqual([]);
  });

  it.each([
    ['declared', FILE, { cache: ['state/'] }],
    ['tool', 'celerybeat-schedule', {}],
    ['packed', 'cities.db', {}],
  ])('is not in the way of two versions if it is a %s one', async (app, file, manifest) => {
    world.put(app, { 'notes.db': 'This is no database.' });
    {
      using packed = new DatabaseSync(world.file(`${app}/cities.db`));
      packed.exec('CREATE TABLE words (word)');
    }
    const env = { FILE: file, AT_START: '1', READS: '1' };
    await exitsWith(0, deploy(app, { ...manifest, env }));
    await exitsWith(0, deploy(app, { ...manifest, env }));
    expect(copies(app)).toEqual([]);
    await control().remove(app);
  });

  describe('that appears after the deployment', () => {
    let words = 'first';
    beforeAll(async () => {
      await exitsWith(0, deploy('shop'));
      await exitsWith(0, deploy('shop'));
      await world.ask('shop', '/?first');
    });

    it('is named before an upgrade, and stops a new version before anything changes', async () => {
      const [status, mesh] = [await control().status('shop'), await control().info()];
      const deployed = { ...status, control: control(), mesh, manifest: {} };
      expect(await DATA_CHECKS[0](deployed)).toEqual([expect.stringContaining(KEEP_LINE)]);

      expect(await exitsWith(1, deploy('shop'))).toContain(KEEP_LINE);
      expect((await control().status('shop')).plan).toEqual(status.plan);
    });

    it.each([
      [
        'a change of variables',
        'bye',
        () => outcomeOf(control().configure({ app: 'shop', env: { A: '1' } })),
      ],
      ['a rollback', 'bye', () => outcomeOf(control().rollback('shop'))],
      [
        'a change that is reverted',
        'bye( broken)+',
        () => outcomeOf(control().configure({ app: 'shop', env: { BROKEN: '1' } })),
      ],
      [
        'a stop',
        'bye',
        async () => {
          await control().stopApp('shop');
          await until(() => held('shop').length === 1);
          await outcomeOf(control().restart('shop'));
        },
      ],
      ['a shutdown', 'bye', () => world.restart('SIGTERM')],
      [
        'a reboot',
        '',
        async () => {
          const pid = await world.pidOf('shop');
          await world.mesh().kill();
          process.kill(pid, 'SIGKILL');
          await world.restart('SIGKILL');
          await until(async () => (await world.pidOf('shop').catch(() => pid)) !== pid);
        },
      ],
      [
        'a deployment with `keep` that is reverted',
        'bye( broken)+',
        () => exitsWith(1, deploy('shop', { ...KEEP, env: { BROKEN: '1' } })),
      ],
    ])('survives %s', async (_, added, act) => {
      await act();
      await untilServing('shop');
      const now = await world.ask('shop', '/?next');
      expect(now).toMatch(new RegExp(`^${words} ?${added} next$`));
      words = now;
      await until(() => held('shop').length === 0);
    });

    it('is also copied after a crash, and a crash loop displaces only its own copies', async () => {
      for (let year = 2000; year < 2020; year++)
        fs.writeFileSync(world.file(`.mesh/rescued/shop/${year}.loop.tar.gz`), gzipSync(''));
      words = await world.ask('shop', '/?precious');
      process.kill(await world.pidOf('shop'), 'SIGKILL');

      const isSaved = (copy) => gunzipSync(fs.readFileSync(copy)).includes('precious');
      await until(() => copies('shop', '.loop').length === 10 && held('shop').length === 0);
      expect(copies('shop', '.loop').filter(isSaved)).toHaveLength(1);
      expect(copies('shop', '.exit')).toHaveLength(1);
      await untilServing('shop');
      expect(await world.ask('shop')).toBe(words);
    });

    it('moves to the volume under load, before the release command', async () => {
      const acknowledged = [words];
      let isDeploying = true;
      const load = until(async () => {
        const word = `word${acknowledged.length}`;
        expect(await world.ask('shop', `/?${word}`)).toContain(word);
        acknowledged.push(word);
        return !isDeploying;
      });
      const next = { ...KEEP, release: ['node', 'shop.cjs', 'migrated'] };
      await exitsWith(0, deploy('shop', next, '--strategy', 'blue_green'));
      isDeploying = false;
      await load;

      expect((await world.ask('shop')).split(' bye migrated').join('')).toBe(
        acknowledged.join(' '),
      );
      expect(fs.existsSync(world.file(`.mesh/data/shop/${FILE}`))).toBe(true);
    });
  });

  it('stays on the volume after a rollback to a version that did not keep it', async () => {
    await exitsWith(0, deploy('back', { data: true }));
    await exitsWith(0, deploy('back', KEEP));
    await world.ask('back', '/?precious');
    await outcomeOf(control().rollback('back'));
    expect(await world.ask('back')).toBe('precious bye');
    await control().remove('back', true);
  });

  it('stays with each of several instances, and is not chosen from them for the volume', async () => {
    await exitsWith(0, deploy('twins', {}, '--min', '2'));
    const askEach = async (path) => {
      const endpoints = await control().endpoints('twins');
      const answers = endpoints.map(({ url }, at) =>
        fetch(url + path(at)).then((one) => one.text()),
      );
      return (await Promise.all(answers)).toSorted();
    };
    await askEach((at) => `/?word${at}`);

    await outcomeOf(control().restart('twins'));
    expect(await askEach(() => '/')).toEqual(['word0 bye', 'word1 bye']);
    expect(await exitsWith(1, deploy('twins', KEEP))).toContain('MESH_ERR_DATA_COPY');
    await control().remove('twins', true);
  });

  it('is refused by the actor library, and `mesh journal --app` finds it on the volume', async () => {
    world.put('.', { 'actors.mjs': ACTORS });
    const { output } = await build({
      input: world.file('actors.mjs'),
      external: ['pg', 'vite'],
      platform: 'node',
      logLevel: 'silent',
      write: false,
      output: { codeSplitting: false },
    });
    const program = output[0].code;
    for (const file of ['rooms', '~/rooms'])
      expect(await exitsWith(1, deploy('chat', { program, env: { FILE: file } }))).toMatch(
        /The journal \S+ is outside a volume/,
      );

    await exitsWith(
      0,
      deploy('chat', { program, env: { FILE: 'rooms' }, data: true, keep: ['rooms'] }),
    );
    const journal = (...args) => world.run('journal', ...args, '--app', 'chat', '--json');
    expect((await journal('show', 'room/a')).stdout).toContain('precious');

    await control().stopApp('chat');
    await until(async () => (await control().ps()).every(({ app }) => app !== 'chat'));
    const { stdout } = await journal('show', 'room/a');
    world.put('.', { 'edited.json': stdout.replace('precious', 'repaired') });
    await exitsWith(0, journal('repair', 'room/a', 'edited.json'));
    expect((await journal('show', 'rooms', 'room/a')).stdout).toContain('repaired');
  });

  it('stops every change while it cannot be copied, until a version gives it up', async () => {
    await exitsWith(0, deploy('full'));
    await world.ask('full', '/?precious');
    // A file takes the place of the directory for the copies.
    world.put('.mesh/rescued', { full: '' });

    await expect(control().restart('full')).rejects.toMatchObject({ code: 'MESH_ERR_DATA_COPY' });
    expect(await world.ask('full')).toBe('precious');
    await exitsWith(0, deploy('full', { data: false, env: { AT_START: '1' } }));
    expect(await world.ask('full')).toBe('');
  });
});
