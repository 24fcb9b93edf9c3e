import { expect, it } from 'vitest';
import { volumeFolder } from '../../../../machines/workload/image.schema.ts';
import { refuseLostVolumes } from '../../../../runtime/mesh/data/image-volumes.ts';
import { put, scratch } from '../../../support/scratch.ts';
import { codeThrownBy } from '../../../support/thrown-code.ts';

it.each(['/data', '/my data', '/srv/@app', '/données', '/a%2Fb'])(
  'refuseLostVolumes accepts a new version only if it still has the volume %s',
  (volume) => {
    using data = scratch();
    put(data.path, { [`${volumeFolder(volume)}/row`]: '', '@%2F%': '' });
    const deploy = (volumes) => () => refuseLostVolumes('db', { image: { volumes } }, data.path);
    expect(deploy([volume])).not.toThrow();
    expect(deploy([])).toThrow(expect.objectContaining({ code: 'MESH_ERR_DATA_MISSING' }));
  },
);

const image = (...volumes) => ({ data: volumes.length > 0, image: { volumes } });

it.each([
  [image('/data'), image('/data', '/more'), false],
  [image('/data', '/more'), image('/data'), true],
  [image('/data'), image('/data2'), true],
  [image('/data2'), image('/data'), true],
  [image('/data'), { data: true }, true],
  [{ data: true }, image('/data'), true],
  [{ data: true }, { data: true }, false],
  [{ data: false }, image('/data'), false],
])(
  'refuseLostVolumes checks a change from %j to %j, whether the data is local or remote',
  (before, next, isRefused) => {
    using data = scratch();
    const folders = before.image?.volumes.map(volumeFolder) ?? (before.data ? ['files'] : []);
    put(data.path, Object.fromEntries([...folders, '.hidden'].map((name) => [`${name}/row`, ''])));
    for (const earlier of [before, data.path])
      expect(codeThrownBy(() => refuseLostVolumes('db', next, earlier))).toBe(
        isRefused ? 'MESH_ERR_DATA_MISSING' : 'nothing',
      );
  },
);
