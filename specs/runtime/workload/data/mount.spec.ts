import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { homeIdOf } from '../../../../runtime/system/home.ts';
import { ensureData, recordEarlierData } from '../../../../runtime/workload/data/mount.ts';
import { appUser } from '../../../../runtime/workload/process/app-user.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';

const pathsOf = (dir, name) => ({
  home: dir.file(name),
  data: dir.file(`${name}/data`),
  instances: dir.file(`apps/${name}`),
});
const give = (paths, app) => ensureData(paths, app, appUser(homeIdOf(paths.home), app));

describe('ensureData', () => {
  it(
    'preserves the data path of an app from an earlier release, even on another mesh',
    needs('root', 'bwrap'),
    async () => {
      using dir = scratch();
      const [one, other] = [pathsOf(dir, 'one'), pathsOf(dir, 'other')];
      mkdirSync(dir.file('one/data/old'), { recursive: true });
      writeFileSync(dir.file('one/data/old/app.ini'), '');
      await recordEarlierData(one, ['old']);
      cpSync(one.home, other.home, { recursive: true });
      for (const paths of [one, other]) {
        expect(await give(paths, 'old')).toMatchObject({ to: dir.file('apps/one/@data/old') });
        expect(await give(paths, 'new')).toMatchObject({ to: '/mesh-data' });
      }
    },
  );

  it('refuses an app whose data was already missing when volumes were first recorded', async () => {
    using dir = scratch();
    const paths = pathsOf(dir, 'one');
    await recordEarlierData(paths, ['shop']);
    await expect(give(paths, 'shop')).rejects.toMatchObject({ code: 'MESH_ERR_DATA_MISSING' });
  });
});
