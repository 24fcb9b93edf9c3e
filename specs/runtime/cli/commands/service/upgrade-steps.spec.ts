import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { parseSporeManifest } from '../../../../../machines/workload/manifest.schema.ts';
import { SITE_PLACEHOLDER } from '../../../../../machines/workload/placeholders.ts';
import { upgradeSteps } from '../../../../../runtime/cli/commands/service/upgrade-steps.ts';
import { changeUsers } from '../../../../../runtime/mesh/access/users.ts';
import { needs } from '../../../../support/needs.ts';
import { put, scratch } from '../../../../support/scratch.ts';
import { BINARY, draftOf, keyOf, manifestFor, zipOf } from '../../../../support/spore-kit.ts';

const DIGEST = 'a'.repeat(64);
const OTHER_DIGEST = 'b'.repeat(64);

const from020 = (digest = DIGEST) => ({
  'earlier-release.json': JSON.stringify({ apps: { hello: { packages: [digest] } } }),
});

/** The app `hello` in a mesh of 0.6.0. An idle process stands in for the mesh. */
async function deployed(fields, { plan, env = {}, uid, history = [], instances = [] } = {}) {
  const dir = scratch();
  chmodSync(dir.path, 0o711);
  const home = dir.file('home');
  mkdirSync(`${home}/repo`, { recursive: true, mode: 0o700 });
  const manifest = {
    ...manifestFor(BINARY, keyOf(1)),
    runtime: { command: 'true' },
    ...(typeof fields === 'function' ? fields(dir) : fields),
  };
  manifest.runtime = { args: [], env: {}, ...manifest.runtime };
  manifest.integrity = { ...manifest.integrity, files: 1 };
  writeFileSync(`${home}/repo/${DIGEST}.spore`, zipOf(draftOf(parseSporeManifest(manifest))));

  const child = spawn('/bin/cat', { cwd: dir.path, env, uid });
  // Its environment can be read only once it runs.
  child.stdin.write('\n');
  await once(child.stdout, 'data');
  onTestFinished(() => (child.kill(), dir[Symbol.dispose]()));

  const mesh = { version: '0.6.0', pid: child.pid, home, isolation: { noSandbox: null } };
  const control = {
    apps: async () => [{ app: 'hello', instances, plan: { digest: DIGEST, max: 1, ...plan } }],
    settings: async () => ({ env: {} }),
    history: async () => history,
  };
  const steps = async (info = {}) =>
    (await upgradeSteps(control, { ...mesh, ...info }, expect.fail)).map(({ step }) => step);
  return { dir, home, mesh, control, steps };
}

const stepWith = (words: string) => [expect.stringContaining(words)];
const STOP_FIRST = { strategy: 'stop_first' };

describe('upgradeSteps', () => {
  it('says that announcements stop being public, only if an invitation made them so', async () => {
    const { dir, home, steps } = await deployed({});
    expect(await steps()).toEqual([]);
    mkdirSync(`${home}/peer/invited`, { recursive: true });
    expect(await steps()).toEqual(stepWith('announce = true'));
    writeFileSync(dir.file('mesh.toml'), 'announce = false');
    expect(await steps()).toEqual([]);
  });

  it.each([
    [['/srv/notes:/data'], 1],
    [['/srv/notes:/data', '/data2'], 1],
    [['/srv/notes:/data/notes', '/data'], 0],
    [['/data/12:30'], 0],
  ])('finds that an image with the volumes %j loses %i of them', async (volumes, count) => {
    const image = { architecture: 'amd64', entrypoint: [], user: '', links: {}, files: [] };
    const { steps } = await deployed({ data: true, image: { ...image, volumes } });
    for (const version of ['0.6.0', '0.7.0'])
      expect(await steps({ version })).toEqual(
        Array(count).fill(expect.stringContaining('--volume /data')),
      );
  });

  it.each([
    ['0.0.0.0', {}, 1],
    ['127.0.0.1', {}, 0],
    ['0.0.0.0', { port: 3000 }, 0],
  ])('names an app that listens on %s and has %j %i times', async (host, fields, count) => {
    await using server = createServer().listen(0, host);
    await once(server, 'listening');
    const instances = [{ instance: 'hello-1', pid: process.pid }];
    const { steps } = await deployed(fields, { instances });
    expect(await steps()).toEqual(
      Array(count).fill(expect.stringContaining(`${server.address().port}`)),
    );
  });

  it('names the deployers of an app that is not isolated', async () => {
    const { home, steps } = await deployed({});
    const user = { may: 'deploy', since: '2026-01-01T00:00:00Z', keys: [], signers: [] };
    await changeUsers(home, () => [
      { ...user, name: 'ann', apps: ['hello'] },
      { ...user, name: 'ben', apps: null },
    ]);
    expect(await steps()).toEqual([]);
    expect(await steps({ isolation: { noSandbox: {} } })).toEqual(stepWith('set ann --all-apps'));
  });

  it('names the keys that a version of 0.4.0 could read in a sandbox', async () => {
    const { home, steps } = await deployed({}, { uid: process.getuid() || 65_534 });
    const mark = (digest) =>
      put(home, { 'hidden-keys.json': JSON.stringify({ earlierVersions: [`hello ${digest}`] }) });
    mark(OTHER_DIGEST);
    expect(await steps()).toEqual([]);
    mark(DIGEST);
    expect(await steps()).toEqual(stepWith('~/.ssh'));
    expect(await steps({ isolation: { noSandbox: {} } })).toEqual([]);
  });

  it('names no keys if apps have their own users', needs('root'), async () => {
    const { home, steps } = await deployed({});
    put(home, { 'hidden-keys.json': JSON.stringify({ earlierVersions: [`hello ${DIGEST}`] }) });
    expect(await steps()).toEqual([]);
  });

  it('names the private interpreter of a version of 0.2.0, until it is in visible_dirs', async () => {
    const { dir, home, steps } = await deployed(({ path }) => ({
      runtime: { command: 'lang', env: { PATH: `${path}/lang/bin` } },
    }));
    put(dir.path, { 'lang/bin/lang': '#!/bin/sh' });
    chmodSync(dir.file('lang/bin/lang'), 0o755);
    expect(await steps()).toEqual([]);
    put(home, from020());
    expect(await steps()).toEqual(stepWith(`${dir.file('lang')}.`));
    put(dir.path, { 'mesh.toml': `visible_dirs = ["${dir.file('lang')}"]` });
    expect(await steps()).toEqual([]);
  });

  it.each([
    ['of 0.2.0', {}, {}, 1],
    ['of a later release', { 'home/services/.proxied-hello': '' }, {}, 0],
    ['with a setting', { 'mesh.toml': 'direct_services = ["hello"]' }, {}, 0],
    ['with a variable', {}, { env: { MESH_DIRECT_SERVICES: 'none' } }, 0],
    ['with two instances', {}, { plan: { ...STOP_FIRST, max: 2 } }, 0],
  ])('checks whether a TCP service %s stops being direct', async (_, files, options, count) => {
    const { dir, steps } = await deployed({ type: 'tcp' }, { plan: STOP_FIRST, ...options });
    put(dir.path, { 'home/services/hello': '10300', ...files });
    expect(await steps()).toEqual(Array(count).fill(expect.stringContaining('direct_services')));
    // Later releases mark no service.
    expect(await steps({ version: '0.7.0' })).toEqual([]);
  });

  it.each([
    [{ schedule: '0 3 * * *' }, {}, stepWith('"overlap": true')],
    [{ schedule: '0 3 * * *', overlap: true }, STOP_FIRST, []],
    [{ drainTimeoutMs: 10_000 }, STOP_FIRST, stepWith('drainTimeoutMs')],
    [{ drainTimeoutMs: 10_000 }, {}, []],
    [{ drainTimeoutMs: 60_000 }, STOP_FIRST, []],
  ])('checks a version of 0.2.0 with %j and %j', async (fields, plan, expected) => {
    const { home, steps } = await deployed(fields, { plan });
    put(home, from020(OTHER_DIGEST));
    expect(await steps()).toEqual([]);
    put(home, from020());
    expect(await steps()).toEqual(expected);
  });

  it.each([
    [[{ digest: DIGEST, changes: [] }, { digest: DIGEST }], stepWith('200.html')],
    [[{ digest: DIGEST, changes: [] }, { digest: OTHER_DIGEST }], []],
  ])('checks a static site with the history %j', async (history, expected) => {
    const runtime = { command: 'node', args: [SITE_PLACEHOLDER] };
    const { steps } = await deployed({ runtime }, { history });
    expect(await steps()).toEqual(expected);
  });

  it('warns about an app that it cannot check, and checks the others', async () => {
    const { home, mesh, control } = await deployed({ schedule: '0 3 * * *' });
    put(home, from020());
    const apps = async () => [{ app: 'broken' }, ...(await control.apps())];
    const warnings = [];
    expect(await upgradeSteps({ ...control, apps }, mesh, (text) => warnings.push(text))).toEqual([
      { app: 'hello', step: expect.any(String) },
    ]);
    expect(warnings).toEqual([expect.stringContaining('broken')]);
  });
});
