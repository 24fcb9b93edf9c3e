/** An app with keyed actors, from SQLite to PostgreSQL, as its operator sees it. */
import * as fs from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { homePaths } from '../../../runtime/system/home.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { openPage } from '../../support/browser.ts';
import { builtPackage } from '../../support/built-package.ts';
import { install } from '../../support/keyed/shop-folder.ts';
import { faultsOf } from '../../support/inspector/page-world.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { eventually } from '../../support/until.ts';

const PASSWORD = 'canary-password';

const server = (waiting: string) => `
  import { createServer } from 'node:http';
  import { createMachine } from 'xstate';
  import { postgresJournal, reply, startTree } from 'mycelium-mesh';
  const { DATABASE_URL: url, MESH_DATA_DIR, OWNS } = process.env;
  const done = reply(() => ({ type: 'done' }));
  const logic = createMachine({ id: 'order', context: { item: 'tea', token: 'canary-token' }, initial: 'open', states: {
    open: { on: { place: { target: '${waiting}', actions: done }, look: { actions: done } } },
    ${waiting}: { on: { approve: { target: 'paid', actions: done } } }, paid: {} } });
  const order = { id: 'order', type: 'supervisor', strategy: 'simple_one_for_one', keyed: {}, children: [{ id: 'order', logic, resume: 'snapshot' }] };
  const built = OWNS === 'built' && (process.env.BUILT_URL = url + '?application_name=shop');
  const journal = url ? postgresJournal({ url: built || url, owns: OWNS !== 'no' }) : MESH_DATA_DIR + '/shop.sqlite';
  const tree = await startTree({ id: 'shop', type: 'supervisor', children: [order] }, { journal, stopOnSignals: true });
  const server = createServer(async (request, response) => {
    const [, key, type] = request.url.split('/');
    response.end(key ? (await tree.ask('shop/order/' + key, { type }, { timeoutMs: 600_000 })).type : 'ok');
  }).listen(process.env.PORT, '127.0.0.1');
  await tree.ended;
  server.close();`;

/** Asks an actor all the time, and logs its own version with that of the machine that answered. */
const worker = (version: string) => `
  import { setTimeout as sleep } from 'node:timers/promises';
  import { createMachine } from 'xstate';
  import { keyed, postgresJournal, reply, startTree } from 'mycelium-mesh';
  const get = { actions: reply(() => ({ type: '${version}' })) };
  const logic = createMachine({ id: 'mail', version: '${version}', on: { get } });
  const journal = postgresJournal({ url: process.env.DATABASE_URL, schema: 'mailer' });
  const tree = await startTree(keyed({ id: 'mail', logic }), { journal, stopOnSignals: true });
  tree.ended.then(() => process.exit());
  for (;; await sleep(200))
    console.log('${version} asks', (await tree.ask('mail/1', { type: 'get' }, { timeoutMs: 600_000 })).type);`;

describe('the keyed actors of an app', needs('postgres', 'chromium', 'bwrap'), () => {
  let world: AppWorld;
  let postgres: Awaited<ReturnType<typeof startPostgres>>;
  beforeAll(async () => {
    [world, postgres] = await Promise.all([appWorld(), startPostgres()]);
    const { actors } = await builtPackage();
    fs.cpSync(actors, world.file('shop/node_modules/mycelium-mesh'), { recursive: true });
    for (const name of ['xstate', 'pg']) install(world.file('shop'), name);
    await world.deploy('shop', {
      'package.json': JSON.stringify({
        type: 'module',
        engines: { node: '>=24' },
        scripts: { start: 'node server.js' },
      }),
      'mesh.json': JSON.stringify({ data: true, health: { stableMs: 200 } }),
      'server.js': server('approval'),
    });
    for (const path of ['/1/place', '/2/place', '/3/look']) await world.ask('shop', path);
  });
  afterAll(async () => {
    await world?.[Symbol.asyncDispose]();
    await postgres?.[Symbol.asyncDispose]();
  });

  async function ok(...args: string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await world.run(...args);
    expect(exitCode, stderr).toBe(0);
    return stdout;
  }
  const cluster = (...args: string[]) => ok('cluster', ...args, '--app', 'shop');
  const problems = async () =>
    (await world.mesh().control.actorProblems({})).map((one) => one.kind);
  const volume = () => join(homePaths(world.file('.mesh')).data, 'shop');

  it('are listed, changed and reported through a running SQLite app', async () => {
    await eventually(async () => expect(await cluster('count')).toMatch(/approval +2/));
    await eventually(async () => expect(await problems()).toEqual([]));
    await cluster('pause', 'shop/order/1');
    // A journal that does not answer in time must not look healthy.
    const pid = await world.pidOf('shop');
    process.kill(-pid, 'SIGSTOP');
    const late = await ok('status', 'shop').finally(() => process.kill(-pid, 'SIGCONT'));
    expect(late).toContain('actors: the actors were not checked');
    await eventually(async () =>
      expect(await ok('status', 'shop')).toContain('1 suspended actor, such as shop/order/1'),
    );
    await eventually(async () =>
      expect((await world.run('doctor')).stdout).toContain('shop: 1 suspended actor'),
    );
    await eventually(async () =>
      expect((await world.mesh().control.notices()).troubles).toMatchObject([
        { app: 'shop', command: 'mesh cluster ls --app shop' },
      ]),
    );
  });

  it('have a tab with their statechart and the commands', async () => {
    const { control } = world.mesh();
    await using opened = await openPage((await control.inspect({ allowSend: true })).url);
    const { page } = opened;
    page.setDefaultTimeout(120_000);
    await page.getByRole('link', { name: 'shop', exact: true }).click();
    await page
      .getByRole('navigation', { name: 'Views of shop' })
      .getByRole('link', { name: 'Actors' })
      .click();
    await page.locator('.stored-chart .state.lit[data-state=approval]').waitFor();
    expect(await faultsOf(page)).toEqual([]);
    await page.getByRole('link', { name: 'Manage shop/order/1' }).first().click();
    await page.getByLabel('Context').getByText('tea').waitFor();
    expect(await page.content()).not.toContain('canary');
    await page.getByRole('button', { name: 'Resume…' }).click();
    await page.getByRole('button', { name: 'Resume', exact: true }).click();
    await page.getByText('Applied: 1.').waitFor();
    // A request that is slow on a busy computer gets status 503, and is repeated.
    expect(opened.errors.filter((one) => !one.includes('503'))).toEqual([]);
    await eventually(async () => expect(await problems()).toEqual([]));
  });

  it('refuse a release that renames their state', async () => {
    world.put('shop', { 'server.js': server('review') });
    const { exitCode, stderr } = await world.run('run', 'shop', 'shop');
    expect([exitCode, stderr]).toEqual([
      1,
      expect.stringMatching(/reverted: .*approval.*shop\/order\/[12]/),
    ]);
    await eventually(async () => expect(await world.ask('shop', '/3/look')).toBe('done'));
  });

  it('are read without changes while the app is stopped, and never through its symlinks', async () => {
    await ok('stop', 'shop');
    await eventually(async () => expect(await world.mesh().control.ps()).toEqual([]));
    const files = () =>
      fs.readdirSync(volume()).map((name) => [name, fs.readFileSync(join(volume(), name), 'hex')]);
    const before = files();
    expect(await cluster('count')).toMatch(/approval +2/);
    expect(files()).toEqual(before);

    const outside = world.file('.mesh/outside.sqlite');
    fs.copyFileSync(join(volume(), 'shop.sqlite'), outside);
    fs.symlinkSync(outside, join(volume(), 'link.sqlite'));
    const linked = await world.run('cluster', 'count', 'link.sqlite', '--app', 'shop');
    expect(linked.stderr).toContain('MESH_ERR_CLI_INPUT');
  });

  it('stay with the old release of a worker, also through a restart of the mesh', async () => {
    fs.cpSync(world.file('shop'), world.file('mailer'), { recursive: true });
    const deploy = (version: string, stableMs: number, ...args: string[]) => {
      const manifest = JSON.stringify({ type: 'worker', health: { stableMs } });
      return world.deploy(
        'mailer',
        { 'mesh.json': manifest, 'server.js': worker(version) },
        ...args,
      );
    };
    const logged = async (line: string) => {
      const count = async () => (await ok('logs', 'mailer', '-n', '9999')).split(line).length;
      const before = await count();
      await eventually(async () => expect(await count()).toBeGreaterThan(before + 5));
    };
    const instances = async () => (await world.mesh().control.status('mailer')).instances;
    await ok('env', 'set', 'mailer', `DATABASE_URL=${postgres.url}`);
    await deploy('1', 0);
    await logged('1 asks 1');
    const [{ digest }] = await instances();
    await deploy('3', 3_600_000, '--detach');
    await logged('3 asks 1');
    await world.restart('SIGKILL');
    await logged('3 asks 1');
    process.kill((await instances()).find(({ role }) => role === 'active').pid, 'SIGKILL');
    await eventually(async () =>
      expect(await instances()).toMatchObject([{ role: 'active', digest }]),
    );
    // This would be refused if version 3 had written anything.
    await deploy('2', 200);
    await logged('2 asks 2');
    await eventually(async () => expect(await instances()).toHaveLength(1));
    await ok('stop', 'mailer');
  });

  it('move to PostgreSQL, whose password is never printed', async () => {
    const url = postgres.url.replace('@', `:${PASSWORD}@`);
    await world.mesh().control.configure({ app: 'shop', secrets: { DATABASE_URL: url } });
    expect(await cluster('import', 'shop.sqlite')).toContain('3');
    await world.deploy('shop', { 'server.js': server('approval') });
    expect(await world.ask('shop', '/2/approve')).toBe('done');
    await eventually(async () => expect(await cluster('ls')).toContain('shop/node-1/0'));
    fs.writeFileSync(
      world.file('edit.json'),
      (await cluster('show', 'shop/order/1')).replace('tea', 'coffee'),
    );
    await cluster('repair', 'shop/order/1', 'edit.json');
    expect(await cluster('show', 'shop/order/1')).toContain('coffee');

    // The mesh cannot know a URL that the app builds itself, and that is no reason for an alert.
    await ok('env', 'set', 'shop', 'OWNS=built');
    await eventually(async () => {
      expect((await world.run('cluster', 'ls', '--app', 'shop')).stderr).toContain('BUILT_URL');
    });
    await eventually(async () => expect(await problems()).toEqual([]));

    await ok('env', 'set', 'shop', 'OWNS=no');
    await eventually(async () => expect(await problems()).toEqual(['unowned']));
    await eventually(async () =>
      expect(await ok('status')).toMatch(/running .*slots without an owner, in shop\/order/),
    );

    await postgres.crash();
    const { stdout, stderr } = await world.run('cluster', 'ls', '--app', 'shop');
    expect(stderr).toContain('MESH_ERR_CLUSTER_UNAVAILABLE');
    await eventually(async () => expect(await problems()).toEqual(['unreadable']));
    expect(stdout + stderr + (await ok('status', 'shop', '--json'))).not.toContain(PASSWORD);
  });
});
