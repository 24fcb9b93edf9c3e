import { execFileSync } from 'node:child_process';
import { chmodSync, readdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { fromArchive } from '../../../runtime/deploy/app-data.ts';
import { placeVolume } from '../../../runtime/deploy/volume-import.ts';
import { put, scratch } from '../../support/scratch.ts';

const FOLDER = '@%2Fsrv%2Fdata';

/** Archives `member` of a tree that has only the file `path`. */
async function place(path: string, member: string, { owner = 70, ...options } = {}) {
  using dir = scratch();
  put(dir.file('from'), { [path]: '' });
  chmodSync(dir.file(`from/${path}`), 0o7650);
  const flags = [`--owner=${owner}`, '--group=71', '-C', dir.file('from')];
  execFileSync('tar', ['-cf', dir.file('a.tar'), ...flags, member]);
  const listing = await fromArchive(dir.file('a.tar'))(dir.file('to'), 'shop');
  const wanted = { app: 'shop', volumes: ['/srv/data'], isChecked: true, ...options };
  const { rows } = await placeVolume(dir.file('to'), listing, wanted);
  return { last: rows.at(-1), names: readdirSync(dir.file(`to/${FOLDER}`)) };
}

describe('placeVolume', () => {
  it.for([
    ['a', '.', 'a'],
    ['a', 'a', 'a'],
    ['data/a', '.', 'data/a'],
    ['data/a', 'data', 'a'],
    ['srv/data/a', 'srv/data', 'a'],
    ['volumes/shop/_data/a', '.', 'a'],
    ['a "b"\n\\ü', '.', 'a "b"\n\\ü'],
  ])('places %j from an archive of %s at %j', async ([path, member, placed]) => {
    expect(await place(path, member)).toEqual({
      last: [Buffer.from(`${FOLDER}/${placed}`).toString('latin1'), 70, 71, 0o3650],
      names: [placed.split('/')[0]],
    });
  });

  it.for([
    ['a directory that may be the volume', 'other', {}],
    ['an owner above 65535', '.', { owner: 65_536 }],
    ['an unknown volume', '.', { volume: '/srv' }],
    ['a volume of an app that has none', '.', { volumes: [], volume: '/srv' }],
  ])('refuses %s', async ([, member, options]) => {
    await expect(place('other/a', member, options)).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_INPUT',
    });
  });
});
