import { chmodSync, symlinkSync, writeFileSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { mergeLists } from '../../../runtime/mesh/servers/shared-list.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { withEarlierDefaults } from '../../../runtime/workload/earlier-defaults.ts';
import {
  earlierRelease,
  recordEarlierRelease,
  sharedEarlierRelease,
} from '../../../runtime/workload/earlier-release.fs.ts';
import { createFabric } from '../../../runtime/workload/fabric/fabric.sqlite.ts';
import { visiblePrograms } from '../../../runtime/workload/process/visible-programs.ts';
import { createSecrets, createVariables } from '../../../runtime/workload/secrets.fs.ts';
import { planRequest } from '../../support/fabric-world.ts';
import { put, scratch } from '../../support/scratch.ts';

const [OLD, NEW] = ['a'.repeat(64), 'b'.repeat(64)];
const TEXT = '$MESH_SERVICE_DB {address:db} $${MESH_SERVICE_DB} {{address:db}}';
const BY_030 = 'db:1 db:1 $db:1 {db:1}';
const TODAY = 'db:1 db:1 ${MESH_SERVICE_DB} {address:db}';

/** A state directory with the app `hello`, which has TEXT as a variable, a secret and a secret file. */
async function state() {
  const dir = scratch();
  const paths = homePaths(dir.path);
  const fabric = createFabric({ path: paths.fabric, clock: systemClock });
  onTestFinished(async () => (await fabric.close(), dir[Symbol.dispose]()));
  await fabric.registerAgent({ node: 'node-1', cpuMilli: 0, memoryMb: 0 });
  const secrets = createSecrets(paths.secrets);
  const warnings = [];
  const earlier = earlierRelease(dir.path, (about) => warnings.push(about));
  const variables = createVariables(fabric, secrets, {
    earlier,
    files: { write: (_record, _name, text) => text },
    services: { environment: () => ({ MESH_SERVICE_DB: 'db:1' }) },
  });
  const set = (env, sealed = {}, app = 'hello') =>
    fabric.configure(app, { env, secrets: sealed, remove: [] });
  const seal = async () => ({ S: await secrets.seal(TEXT), F: await secrets.seal(TEXT, true) });
  await set({ V: TEXT }, await seal());
  await fabric.publishPlan(planRequest({ digest: OLD }));
  await fabric.endDeployment('hello', 1, 'succeeded', null);
  return {
    dir,
    fabric,
    earlier,
    warnings,
    set,
    seal,
    upgradeFrom: (release) => recordEarlierRelease(paths, release, systemClock),
    valuesOf: async (app = 'hello') =>
      variables.of((await fabric.plan(app)) ?? { app, restart: 0 }),
  };
}

describe('the values that an earlier release stored', () => {
  it.each([
    ['0.2.0 (495ea170)', TEXT, TEXT],
    [undefined, TEXT, TEXT],
    ['0.3.0 (0f76b489)', BY_030, '$MESH_SERVICE_DB db:1 $${MESH_SERVICE_DB} {db:1}'],
  ])(
    'keep the meaning that they had in %s until they are replaced',
    async (release, value, file) => {
      const { upgradeFrom, valuesOf, set, seal } = await state();
      await upgradeFrom(release);
      await set({ V: TEXT, OTHER: TEXT });
      await set({ V: TEXT }, {}, 'hello-2');
      await upgradeFrom('0.4.0');
      expect(await valuesOf()).toMatchObject({ V: value, S: value, F: file, OTHER: TODAY });
      expect(await valuesOf('hello-2')).toMatchObject({ V: TODAY });

      await set({ V: `${TEXT}.` }, await seal());
      const F = '$MESH_SERVICE_DB db:1 $${MESH_SERVICE_DB} {address:db}';
      expect(await valuesOf()).toMatchObject({ V: `${TODAY}.`, S: TODAY, F });
    },
  );

  it('stay literal in a Procfile process that a later version adds', async () => {
    const { upgradeFrom, valuesOf, fabric } = await state();
    await upgradeFrom('0.2.0');
    const processes = [{ app: 'hello-work', min: 1, max: 1, strategy: 'blue_green' }];
    await fabric.publishPlan(planRequest({ digest: NEW, processes }));
    expect(await valuesOf('hello-work')).toMatchObject({ V: TEXT, S: TEXT });
  });

  it.each([
    ['0.2.0', 'repo/.swept-since'],
    [undefined, 'services/.proxied-db'],
  ])('are treated as values of 0.3.0 if the release is %s but %s exists', async (release, mark) => {
    const { dir, upgradeFrom, valuesOf } = await state();
    put(dir.path, { [mark]: '' });
    await upgradeFrom(release);
    expect(await valuesOf()).toMatchObject({ V: BY_030 });
  });

  it('include what 0.2.0 stored after a failed upgrade, but not after a restore', async () => {
    const { upgradeFrom, valuesOf, set } = await state();
    await upgradeFrom('0.2.0');
    await set({ LATER: TEXT });
    await upgradeFrom(undefined);
    expect(await valuesOf()).toMatchObject({ LATER: TODAY });
    await upgradeFrom('0.2.0');
    expect(await valuesOf()).toMatchObject({ LATER: TEXT });
  });

  it('follow the list of the first server that recorded them', async () => {
    const [first, second] = [await state(), await state()];
    await first.upgradeFrom('0.2.0');
    await second.set({ LATER: TEXT });
    await second.upgradeFrom('0.2.0');
    const theirs = await sharedEarlierRelease(first.dir.path).read();
    const { change, identify } = sharedEarlierRelease(second.dir.path);
    expect(await second.valuesOf()).toMatchObject({ LATER: TEXT });
    await change((own) => mergeLists({ base: [], own, theirs }, identify));
    expect(await second.valuesOf()).toMatchObject({ V: TEXT, LATER: TODAY });
  });

  it('do not prevent an app from starting if their list is damaged', async () => {
    const { dir, valuesOf, warnings } = await state();
    writeFileSync(dir.file('earlier-release.json'), '{');
    expect([(await valuesOf()).V, warnings.length]).toEqual([TODAY, 1]);
  });
});

describe('an interpreter in a directory that sandboxes hide', () => {
  async function sandboxAfter(release: string) {
    const { dir, fabric, earlier, upgradeFrom, set } = await state();
    const bin = (name) => dir.file(`${name}/bin`);
    for (const name of ['packed', 'variable', 'later']) {
      put(dir.path, { [`${name}/bin/lang`]: '#!/bin/sh' });
      chmodSync(`${bin(name)}/lang`, 0o755);
    }
    put(dir.path, { 'apps/bin/other': '' });
    symlinkSync(`${bin('later')}/lang`, `${bin('apps')}/lang`);
    await set({ PATH: bin('variable') });
    await upgradeFrom(release);
    await set({ PATH: bin('later') });
    const own = { user: 1, hidden: [dir.file('apps')], readable: [], writable: [], data: null };
    const env = { PATH: `${bin('packed')}:${bin('apps')}` };
    const prepare = async () => ({ command: 'lang', env, confinement: own });
    const files = withEarlierDefaults({ prepare }, { fabric, earlier });
    return async (digest, name) => {
      const { confinement } = await files.prepare({ app: 'hello', digest });
      return visiblePrograms(`${bin(name)}/lang`, bin(name), confinement).needed.length > 0;
    };
  }

  it('stays visible only to the package that 0.2.0 deployed with it', async () => {
    const sees = await sandboxAfter('0.2.0');
    expect([await sees(OLD, 'packed'), await sees(OLD, 'variable')]).toEqual([true, true]);
    expect([await sees(NEW, 'packed'), await sees(NEW, 'variable')]).toEqual([false, false]);
  });

  it('does not become visible through a later PATH or a symlink of the app', async () => {
    const sees = await sandboxAfter('0.2.0');
    expect([await sees(OLD, 'later'), await sees(OLD, 'apps')]).toEqual([false, false]);
  });

  it('stays hidden if 0.3.0 has hidden it', async () => {
    expect(await (await sandboxAfter('0.3.0'))(OLD, 'packed')).toBe(false);
  });
});
