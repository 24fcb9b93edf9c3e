import * as fs from 'node:fs';
import { describe, expect, it } from 'vitest';
import { HomeMigration } from '../../../../runtime/mesh/migration/home-migration.ts';
import { writeHomeRecord } from '../../../../runtime/system/home-record.ts';
import { recordHiddenKeys } from '../../../../runtime/workload/hidden-keys.fs.ts';
import { createSecrets } from '../../../../runtime/workload/secrets.fs.ts';
import { BY_030, TEXT, TODAY, listOf, oldHome } from '../../../support/old-values.ts';
import { put } from '../../../support/scratch.ts';

const DAY_MS = 86_400_000;
const FILE_BY_030 = '$MESH_SERVICE_DB db:1 $${MESH_SERVICE_DB} {{address:db}}';

/** The app `hello` has TEXT as a variable, a secret and a secret file. */
async function state(release) {
  const home = oldHome();
  await home.fabric.registerAgent({ node: 'node-1', cpuMilli: 0, memoryMb: 0 });
  const sealed = { S: await home.secrets.seal(TEXT), F: await home.secrets.seal(TEXT, true) };
  await home.set({ V: TEXT }, sealed);
  if (release) home.usedBy(release);
  return { ...home, sealed };
}

/** The steps of a starting mesh, of which a crash leaves only the first `count`. */
async function start({ paths }, count = Infinity) {
  const migration = await HomeMigration.begin(paths);
  const steps = [
    () => recordHiddenKeys(paths, []),
    () => migration.escapeValues(undefined, (_, error) => expect.unreachable(error)),
    () => writeHomeRecord(paths),
    () => migration.finish(),
  ];
  for (const step of steps.slice(0, count)) await Promise.try(step);
}

const recordOf = ({ dir }) => JSON.parse(fs.readFileSync(dir.file('home.json'), 'utf8'));

describe('HomeMigration', () => {
  it.each([
    [undefined, TEXT, TEXT],
    ['0.2.0 (495ea170)', TEXT, TEXT],
    ['0.3.0 (0f76b489)', BY_030, FILE_BY_030],
  ])('keeps the meaning of all values of %s, but not of later ones', async (release, V, F) => {
    await using home = await state(release);
    await start(home);
    await home.set({ LATER: TEXT });
    await start(home);
    expect(await home.valuesOf()).toMatchObject({ V, S: V, F, LATER: TODAY });
  });

  it('escapes only the values that a later release has listed, in their app and its processes', async () => {
    await using home = await state('0.6.0');
    const processes = [{ app: 'hello-work', min: 1, max: 1, strategy: 'blue_green' }];
    await home.set({ LATER: TEXT }, {}, { processes });
    await home.set({ V: TEXT }, {}, { app: 'hello-2' });
    const listed = Object.entries({ V: TEXT, S: home.sealed.S });
    put(home.dir.path, { 'earlier-release.json': listOf('0.2.0', 'hello', listed) });

    await start(home);
    for (const app of ['hello', 'hello-work'])
      expect(await home.valuesOf(app)).toMatchObject({ V: TEXT, S: TEXT, LATER: TODAY });
    expect(await home.valuesOf('hello-2')).toMatchObject({ V: TODAY });
  });

  it('reads the list that 0.4.0 wrote', async () => {
    await using home = await state('0.4.0');
    const list = new URL('../../../compat/19930594/earlier-release.json', import.meta.url);
    fs.copyFileSync(list, home.dir.file('earlier-release.json'));
    await home.set({ T_J: '$MESH_SERVICE_DB', NEW: '$MESH_SERVICE_DB' }, {}, { app: 'job' });
    await start(home);
    expect(await home.valuesOf('job')).toMatchObject({ T_J: '$MESH_SERVICE_DB', NEW: 'db:1' });
  });

  it.each([0, 1, 2, 3])(
    'escapes each version once, after a crash in step %i, although one equals the escape of another',
    async (count) => {
      await using home = await state('0.2.0');
      const texts = ['$MESH_SERVICE_DB', '$$MESH_SERVICE_DB'];
      const plans = [await home.set({ V: texts[0] }), await home.set({ V: texts[1] })];
      await start(home, count);
      await start(home);
      for (const [at, plan] of plans.entries())
        expect(await home.variables.of(plan)).toMatchObject({ V: texts[at], S: TEXT });
    },
  );

  it.each([
    ['0.2.0', 'repo/.swept-since'],
    [undefined, 'services/.proxied-db'],
  ])(
    'takes values for those of 0.3.0 if the release is %s but %s exists',
    async (release, mark) => {
      await using home = await state(release);
      put(home.dir.path, { [mark]: '' });
      await start(home);
      expect(await home.valuesOf()).toMatchObject({ V: BY_030 });
      expect(fs.existsSync(home.dir.file(mark))).toBe(false);
    },
  );

  it('includes what 0.2.0 stored after a failed upgrade', async () => {
    await using home = await state('0.2.0');
    await start(home, 1);
    await home.set({ LATER: TEXT });
    await start(home);
    expect(await home.valuesOf()).toMatchObject({ V: TEXT, LATER: TEXT });
  });

  it('changes no value of a converted directory that has lost home.json, as a backup has', async () => {
    await using home = await state('0.2.0');
    await start(home);
    await home.set({ LATER: TEXT });
    fs.rmSync(home.dir.file('home.json'));
    await start(home);
    expect(await home.valuesOf()).toMatchObject({ V: TEXT, S: TEXT, LATER: TODAY });
  });

  it('leaves values as 0.6.0 read them if their list is damaged', async () => {
    await using home = await state('0.6.0');
    put(home.dir.path, { 'earlier-release.json': '{' });
    await start(home);
    expect(await home.valuesOf()).toMatchObject({ V: TODAY });
  });

  it('keeps a secret whose key is lost, and escapes the others', async () => {
    await using home = await state('0.2.0');
    const LOST = await createSecrets(home.dir.file('other-key')).seal(TEXT);
    const { restart } = await home.set({}, { LOST });
    await start(home);
    const { secrets } = await home.fabric.configuration('hello', restart);
    expect(secrets.LOST).toBe(LOST);
    expect(secrets.S).not.toBe(home.sealed.S);
  });

  it('raises the version and removes the list only when it finishes', async () => {
    await using home = await state('0.3.0');
    const hasList = () => fs.existsSync(home.dir.file('earlier-release.json'));
    await start(home, 3);
    expect([recordOf(home).version, hasList()]).toEqual([1, true]);
    await start(home);
    expect([recordOf(home).version, hasList()]).toEqual([2, false]);
  });

  it.each([
    ['the upgrade', undefined, [0, 0]],
    ['the first sweep of an earlier release', 10, [10, 5]],
  ])('counts the age of a package at most from %s, and only once', async (_, swept, expected) => {
    await using home = await state('0.3.0');
    const age = (name, days) => {
      const at = new Date(Date.now() - days * DAY_MS);
      put(home.paths.repo, { [name]: '' });
      fs.utimesSync(home.dir.file(`repo/${name}`), at, at);
    };
    const daysOf = (name) =>
      Math.abs(
        Math.round((Date.now() - fs.statSync(home.dir.file(`repo/${name}`)).mtimeMs) / DAY_MS),
      );
    age('old.spore', 400);
    age('new.spore', 5);
    if (swept) age('.swept-since', swept);

    await start(home);
    expect(['old.spore', 'new.spore'].map(daysOf)).toEqual(expected);
    age('old.spore', 400);
    await start(home);
    expect(daysOf('old.spore')).toBe(400);
  });
});
