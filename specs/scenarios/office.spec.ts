/** A whole office from one file, while people use it. The steps build on each other. */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { get } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterAll, describe, expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { STORES, failuresDuring, officeFiles } from '../support/apps/office.ts';
import { end, mesh, meshUp } from '../support/mesh/command.ts';
import { freePort } from '../support/mesh/free-port.ts';
import { needs } from '../support/needs.ts';
import { put, scratch } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';

// For each commit, the month deploys, kills and restores an office of the same kind.
describe('an office', { ...needs('restic', 'postgres', 'bwrap'), tags: ['nightly'] }, () => {
  let folder;
  let home;
  let up;
  let fixedPort;
  let count = 0;
  const stored = Object.fromEntries(STORES.map((app) => [app, []]));
  const control = () => connectControl(folder.file(home));
  const options = () => ({
    cwd: folder.path,
    env: { MESH_HOME: folder.file(home), MESH_APPS_DIR: folder.file(`${home}-apps`) },
  });
  const start = async () => (up = await meshUp(options(), '--port', '0', '--nodes', '1'));
  const ok = async (...args) => {
    const { exitCode, stdout, stderr } = await mesh(args, { ...options(), input: 'four words' });
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  const ask = async (name, path) => {
    const host = name.includes('.') ? name : `${name}.localhost`;
    const request = get(up.edgeUrl + path, { headers: { host }, agent: false });
    const [response] = await once(request, 'response');
    const body = await text(response);
    if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${body}`);
    return body;
  };

  const store = async (app) => {
    const id = `id${count++}`;
    await ask(app, `/put/${id}`);
    stored[app].push(id);
  };
  const inUse = async (work) => expect(await failuresDuring(work, store)).toEqual([]);

  async function expectAll(version, wanted = stored) {
    const missing = async (app, ids) => {
      const found = new Set((await ask(app, '/all')).split('\n'));
      return ids.filter((id) => !found.has(id));
    };
    for (const app of STORES) {
      expect(await ask(app, '/')).toBe(version);
      await eventually(async () => expect(await missing(app, wanted[app]), app).toEqual([]));
    }
    expect(await missing('adminer', wanted.django)).toEqual([]);
    expect(await missing('files.example.com', wanted.site)).toEqual([]);
    await eventually(async () => expect(await ask('django', '/beat')).toBe(`${version} sealed`));
  }

  const allRun = () =>
    eventually(async () => {
      const apps = (await control().apps()).filter(({ app }) => app !== 'dump');
      expect(apps.filter(({ state }) => state !== 'running')).toEqual([]);
    });

  /** After `mesh upgrade` the first process is only its parent. */
  async function stop() {
    const ended = once(up.child, 'exit');
    process.kill((await control().info()).pid, 'SIGTERM');
    await ended;
  }

  afterAll(async () => {
    if (up?.child.exitCode === null) await stop();
    folder?.[Symbol.dispose]();
  });

  it('starts with one command', async () => {
    [folder, home, fixedPort] = [scratch(), 'first', await freePort()];
    put(folder.path, officeFiles('v1', fixedPort));
    await start();
    await control().configure({ app: 'django', secrets: { SECRET_KEY: 'sealed' } });
    expect(await ok('apply')).toContain('12 apps changed.');
    await inUse(allRun);
    await expectAll('v1');
    expect(await ok('apply')).toContain('Nothing to change.');
  });

  it('gets a new version of each app', async () => {
    put(folder.path, officeFiles('v2', fixedPort));
    await inUse(async () => expect(await ok('apply')).toContain('12 apps changed.'));
    await expectAll('v2');
  });

  it('survives a kill of each of its processes', async () => {
    // Replaced instances exit by themselves, some time after their deployment has succeeded.
    await eventually(async () =>
      expect((await control().ps()).filter(({ role }) => role === 'retired')).toEqual([]),
    );
    // Between two requests: one that an instance is working on may be the cause, and is not always repeated.
    for (const { app, instance, pid } of await control().ps()) {
      process.kill(pid, 'SIGKILL');
      await Promise.all(STORES.map(store));
      await eventually(async () => {
        const { state, instances } = await control().status(app);
        const isOld = instances.some((one) => one.instance === instance);
        expect([state, isOld]).toEqual(['running', false]);
      });
    }
    await expectAll('v2');
  });

  it('keeps running when the mesh is killed or replaced', async () => {
    const pids = async () => (await control().ps()).map(({ pid }) => pid).toSorted();
    const before = await pids();
    await end(up.child, 'SIGKILL');
    await start();
    await inUse(() => ok('upgrade'));
    await expectAll('v2');
    expect(await pids()).toEqual(before);
  });

  it('moves to an empty server with all data stored before the backup', async () => {
    await ok('job', 'run', 'dump');
    const saved = structuredClone(stored);
    await inUse(() => ok('backup', './vault'));
    await stop();
    for (const name of ['first', 'first-apps']) rmSync(folder.file(name), { recursive: true });
    home = 'second';
    await ok('restore', './vault');
    await start();
    await allRun();
    await expectAll('v2', saved);
    expect(await ask('files.example.com', '/dump')).toContain(saved.django.at(-1));
    await inUse(async () => expect(await ok('apply')).toContain('Nothing to change.'));
  });
});
