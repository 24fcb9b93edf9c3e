import { mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { expect, it } from 'vitest';
import { removeUnusedImages } from '../../../../runtime/workload/image/rootfs.ts';
import {
  findIn,
  readLayout,
  userIn,
} from '../../../../runtime/workload/inspection/image-contents.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { put } from '../../../support/scratch.ts';
import { codeThrownBy } from '../../../support/thrown-code.ts';
import { IMAGE_LAYOUT } from '../../../../machines/workload/image.schema.ts';

const folder = scratchPerSpec();

it.each([
  ['db', ['a1-db-2', 'a1-my-db', 'named-db', 'used-db']],
  [undefined, ['named-db', 'used-db']],
])('removeUnusedImages removes the unused images of the app %s', async (app, kept) => {
  for (const name of ['a1-db', 'a1-db-2', 'a1-my-db', 'named-db', 'used-db'])
    mkdirSync(folder.file(`@images/${name}`), { recursive: true });
  mkdirSync(folder.file('db-1'));
  symlinkSync(folder.file('@images/used-db/rootfs'), folder.file('db-1/lower'));
  await removeUnusedImages(folder.file('.'), new Set(['named-db']), app);
  expect(readdirSync(folder.file('@images'))).toEqual(kept);
});

it('findIn resolves symlinks inside the image', () => {
  put(folder.file('root'), { 'run/pid': '', 'var/log': '' });
  const links = { absolute: '/run', relative: '../run', above: '../../../run', loop: 'loop' };
  for (const [name, target] of Object.entries(links))
    symlinkSync(target, folder.file(`root/var/${name}`));
  const pid = folder.file('root/run/pid');
  const found = Object.keys(links).map((name) => findIn(folder.file('root'), `/var/${name}/pid`));
  expect(found).toEqual([pid, pid, pid, null]);
});

it.each([
  ['', { uid: 0, gid: 0, additionalGids: [], home: '/' }],
  ['app', { uid: 7, gid: 8, additionalGids: [20], home: '/home/app' }],
  ['7', { uid: 7, gid: 8, additionalGids: [20], home: '/home/app' }],
  ['app:mail', { uid: 7, gid: 21, additionalGids: [], home: '/home/app' }],
  ['65535:65535', { uid: 65_535, gid: 65_535, additionalGids: [], home: '/' }],
  ...['ap', '65536', 'app:65536', 'app:mai'].map((written) => [written, undefined]),
])('userIn resolves or refuses the user "%s"', (written, expected) => {
  put(folder.file('root'), {
    'etc/passwd': 'app2:x:70:80::/:\napp:x:7:8::/home/app:\n',
    'etc/group': 'web:x:20:app2,app\nmail:x:21:app2\nhuge:x:70000:app\n',
  });
  const resolved = () => userIn(folder.file('root'), written);
  if (expected) expect(resolved()).toEqual(expected);
  else expect(codeThrownBy(resolved)).toBe('MESH_ERR_IMAGE_USER');
});

it("readLayout returns an image's variables, except those that start with MESH_", () => {
  const [manifest, config] = ['a', 'b'].map((digit) => digit.repeat(64));
  put(folder.file(IMAGE_LAYOUT.folder), {
    'index.json': JSON.stringify({ manifests: [{ digest: `sha256:${manifest}` }] }),
    [`blobs/sha256/${manifest}`]: JSON.stringify({
      config: { digest: `sha256:${config}` },
      layers: [],
    }),
    [`blobs/sha256/${config}`]: JSON.stringify({
      config: { Env: ['MESH_APP=a', 'MESHY=a=b', 'A_MESH_B='] },
    }),
  });
  expect(readLayout(folder.file('.')).env).toEqual({ MESHY: 'a=b', A_MESH_B: '' });
});
