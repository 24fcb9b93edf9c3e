import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { upgradeSteps } from '../../../../../runtime/cli/commands/service/upgrade-steps.ts';
import { changeUsers } from '../../../../../runtime/mesh/access/users.ts';
import { needs } from '../../../../support/needs.ts';
import { put, scratch } from '../../../../support/scratch.ts';
import { BINARY, draftOf, keyOf, manifestFor, zipOf } from '../../../../support/spore-kit.ts';

const DIGEST = 'a'.repeat(64);

/** The app `hello` in a mesh of that version. One idle process is both the mesh and the app's instance. */
async function deployed(version: string, { fields = () => ({}), env = {}, ties } = {}) {
  const dir = scratch();
  const home = dir.file('home');
  mkdirSync(`${home}/repo`, { recursive: true, mode: 0o700 });
  put(dir.path, { 'lang/bin/lang': '#!/bin/sh' });
  chmodSync(dir.file('lang/bin/lang'), 0o755);
  const manifest = { ...manifestFor(BINARY, keyOf(1)), ...fields(dir) };
  manifest.runtime = { args: [], env: {}, ...manifest.runtime };
  manifest.integrity = { ...manifest.integrity, files: 1 };
  writeFileSync(`${home}/repo/${DIGEST}.spore`, zipOf(draftOf(manifest)));
  const environment = { ...env, MESH_INSTANCE: 'hello-1', MESH_SERVICE_DB: 'db:1' };
  const child = spawn('/bin/cat', { cwd: dir.path, env: environment });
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
