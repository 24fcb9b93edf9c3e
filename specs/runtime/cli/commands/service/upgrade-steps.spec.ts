import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import {
  stepsOutsideMesh,
  upgradeSteps,
} from '../../../../../runtime/cli/commands/service/upgrade-steps.ts';
import { changeUsers } from '../../../../../runtime/mesh/access/users.ts';
import { needs } from '../../../../support/needs.ts';
import { put, scratch } from '../../../../support/scratch.ts';
import { BINARY, draftOf, keyOf, manifestFor, zipOf } from '../../../../support/spore-kit.ts';

const DIGEST = 'a'.repeat(64);

/** The app `hello` in a mesh of that version. One idle process is both the mesh and the app's instance. */
async function deployed(version: string, { fields = () => ({}), env = {}, ties, uid } = {}) {
  const dir = scratch();
  chmodSync(dir.path, 0o711);
  const home = dir.file('home');
  mkdirSync(`${home}/repo`, { recursive: true, mode: 0o700 });
  put(dir.path, { 'lang/bin/lang': '#!/bin/sh' });
  chmodSync(dir.file('lang/bin/lang'), 0o755);
  const manifest = { ...manifestFor(BINARY, keyOf(1)), ...fields(dir) };
  manifest.runtime = { args: [], env: {}, ...manifest.runtime };
  manifest.integrity = { ...manifest.integrity, files: 1 };
  writeFileSync(`${home}/repo/${DIGEST}.spore`, zipOf(draftOf(manifest)));
  const environment = { ...env, MESH_INSTANCE: 'hello-1', MESH_SERVICE_DB: 'db:1' };
  const child = spawn('/bin/cat', { cwd: dir.path, env: environment, uid });
  // Its environment can be read only once it runs.
  child.stdin.write('\n');
  await once(child.stdout, 'data');
  onTestFinished(() => (child.kill(), dir[Symbol.dispose]()));
  const { pid } = child;
  const status = { app: 'hello', plan: { app: 'hello', digest: DIGEST, ties } };
  const control = {
    apps: async () => [{ ...status, instances: [{ instance: 'hello-1', pid }] }],
    settings: async () => ({ env, secrets: [] }),
  };
  const steps = async (given = control, warn = expect.fail) =>
    (await upgradeSteps(given, { version, pid, home }, warn)).map(({ step }) => step);
  return { dir, home, control, steps };
}
const running = (command, ...args) => ({ fields: () => ({ runtime: { command, args } }) });

describe('upgradeSteps', () => {
  it('names the keys that a mesh without root begins to hide', needs('bwrap'), async () => {
    const { home, steps } = await deployed('0.4.0', {
      ...running('true'),
      env: { HOME: '/srv/mesh' },
      uid: process.getuid() || 65_534,
    });
    expect(await steps()).toEqual([expect.stringContaining('/srv/mesh/.ssh')]);
    put(home, { 'hidden-keys.json': '{}' });
    expect(await steps()).toEqual([]);
  });

  it.for(['0.2.0', '0.3.0'])(
    'reports a hidden interpreter when upgrading from %s, until visible_dirs includes it',
    needs('bwrap'),
    async (version) => {
      const { dir, steps } = await deployed(version, {
        fields: ({ path }) => ({ runtime: { command: 'lang', env: { PATH: `${path}/lang/bin` } } }),
      });
      expect(await steps()).toEqual([expect.stringContaining(`${dir.file('lang')}.`)]);
      put(dir.path, { 'mesh.toml': `visible_dirs = ["${dir.file('lang')}"]` });
      expect(await steps()).toEqual([]);
    },
  );

  it.each([
    ['0.3.0', '$MESH_SERVICE_DB', 1],
    ['0.3.0', '$MESH_SERVICE_UNKNOWN', 0],
    ['0.2.0', '$MESH_SERVICE_DB', 0],
  ])(
    'when upgrading from %s, reports a running instance that uses %s %i times',
    async (version, HOOK, count) => {
      const { steps } = await deployed(version, { ...running('true'), env: { HOOK } });
      expect(await steps()).toEqual(Array(count).fill(expect.stringContaining('HOOK')));
    },
  );

  it.each([
    ['0.2.0', 'exec next start -p 3000', 1],
    ['0.2.0', 'exec next start -p $PORT', 0],
    ['0.2.0', 'exec next start -p 3000 -H 0.0.0.0', 0],
    ['0.3.0', 'exec next start -p 3000', 0],
  ])('when upgrading from %s, reports the command %s %i times', async (version, line, count) => {
    const { steps } = await deployed(version, running('sh', '-c', line));
    expect(await steps()).toHaveLength(count);
  });

  it.each([
    ['0.3.0', 'exec uvicorn app --host 127.0.0.1 --port $PORT', 1],
    ['0.3.0', 'exec node server.js', 0],
    ['0.4.0', 'exec uvicorn app --host 127.0.0.1 --port $PORT', 0],
  ])(
    'when upgrading from %s, asks to check the address of %s %i times',
    async (version, line, count) => {
      const { steps } = await deployed(version, running('sh', '-c', line));
      expect(await steps()).toEqual(Array(count).fill(expect.stringContaining('0.0.0.0')));
    },
  );

  it.for([
    ['0.3.0', 1],
    ['0.4.0', 0],
  ])(
    'when upgrading from %s, asks to restart an image %i times',
    needs('ip'),
    async ([version, count]) => {
      const image = {
        architecture: 'amd64',
        entrypoint: [],
        user: '',
        volumes: [],
        files: [],
        links: {},
      };
      const { steps } = await deployed(version, {
        fields: () => ({ image, runtime: { command: 'serve' } }),
      });
      const step = expect.stringMatching(/172\.16\.255\.1.*mesh restart hello$/);
      expect(await steps()).toEqual(Array(count).fill(step));
    },
  );

  const unit = { INVOCATION_ID: '1', KEY: '/dev/shm/mycelium-mesh-1/hello-1/KEY' };
  it.for([
    ['an old unit with another user', 65_534, unit, 1],
    ['a current unit', 65_534, { ...unit, RUNTIME_DIRECTORY: '/run/mycelium-mesh' }, 0],
    ['an app without secret files', 65_534, { INVOCATION_ID: '1' }, 0],
    ['a unit that runs as root', 0, unit, 0],
  ])(
    'checks whether a logout deletes secret files: %s',
    needs('root'),
    async ([, uid, env, count], { skip }) => {
      skip(
        readFileSync('/proc/self/cgroup', 'utf8').includes('/user.slice/'),
        'it needs a system service',
      );
      const { steps } = await deployed('0.3.0', { ...running('true'), env, uid });
      expect(await steps()).toEqual(
        Array(count).fill(expect.stringContaining('mesh service install')),
      );
    },
  );

  it('names the steps outside the mesh only when upgrading from a release before 0.5.0', () => {
    const hasSteps = (version) => stepsOutsideMesh({ version }).length > 0;
    expect(['0.2.0', '0.3.0', '0.4.0', '0.5.0', '0.30.0'].filter(hasSteps)).toEqual([
      '0.2.0',
      '0.3.0',
      '0.4.0',
    ]);
  });

  it('lists the deployers who would lose access to an app that shares a volume', async () => {
    const { home, steps } = await deployed('0.2.0', {
      ...running('true'),
      ties: { dataName: 'db' },
    });
    const rest = { may: 'deploy', since: '2026-01-01T00:00:00Z', keys: [], signers: [] };
    await changeUsers(home, () => [
      { ...rest, name: 'alice', apps: ['hello'] },
      { ...rest, name: 'bob', apps: ['hello', 'db'] },
      { ...rest, name: 'carol', apps: ['hello'], may: 'look' },
    ]);
    expect(await steps()).toEqual([
      expect.stringContaining('mesh access set alice --app hello --app db'),
    ]);
  });

  it('warns about an app that it cannot check, and checks the others', async () => {
    const { control, steps } = await deployed('0.2.0', running('next', 'start', '-p', '3000'));
    const apps = async () => [{ app: 'broken', plan: {} }, ...(await control.apps())];
    const settings = (app) =>
      app === 'broken' ? Promise.reject(new Error('No.')) : control.settings();
    const warnings = [];
    expect(await steps({ apps, settings }, (text) => warnings.push(text))).toHaveLength(1);
    expect(warnings).toEqual([expect.stringContaining('broken')]);
  });
});
