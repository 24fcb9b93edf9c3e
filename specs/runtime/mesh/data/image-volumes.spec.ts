import { expect, it } from 'vitest';
import { volumeFolder } from '../../../../machines/workload/image.schema.ts';
import { refuseLostVolumes } from '../../../../runtime/mesh/data/image-volumes.ts';
import { put, scratch } from '../../../support/scratch.ts';

it.each(['/data', '/my data', '/srv/@app', '/données', '/a%2Fb'])(
  'accepts a new version only if it keeps the volume %s',
  (volume) => {
    using data = scratch();
    put(data.path, { [`${volumeFolder(volume)}/row`]: '', '@%2F%': '' });
    const deploy = (volumes) => () => refuseLostVolumes('db', { image: { volumes } }, data.path);
    expect(deploy([volume])).not.toThrow();
    expect(deploy([])).toThrow(expect.objectContaining({ code: 'MESH_ERR_DATA_MISSING' }));
  },
);
