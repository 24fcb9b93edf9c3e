import { expect, it } from 'vitest';
import { databasesIn } from '../../../../runtime/mesh/data/stray-databases.ts';
import { homePaths } from '../../../../runtime/system/home.ts';
import { put, scratch } from '../../../support/scratch.ts';

it.each([
  ['app.sqlite3.prod', true],
  ['cache-of-orders.db', true],
  ['cache.d/orders.db', true],
  ['data/http_cache.sqlite', false],
  ['.parcel-cache/data.db', false],
  ['models/user.db.js', false],
])('databasesIn takes %s for a database: %s', async (path, isDatabase) => {
  using folder = scratch();
  put(folder.file('shop-1/files'), { [path]: '' });
  const mesh = { paths: homePaths(folder.file('home')) };
  const found = await databasesIn(mesh, { app: 'shop', folder: folder.file('shop-1') });
  expect(found.flatMap(({ paths }) => paths)).toEqual(isDatabase ? [path] : []);
});
