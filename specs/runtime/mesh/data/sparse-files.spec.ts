import { existsSync, readdirSync, statSync, truncateSync } from 'node:fs';
import { expect, it } from 'vitest';
import { packSparseFiles, unpackSparseFiles } from '../../../../runtime/mesh/data/sparse-files.ts';
import { put, scratch } from '../../../support/scratch.ts';

const BYTES = 2 ** 28;

it('the sparse files of each volume are packed for a backup, and restored with their holes', async () => {
  using backup = scratch();
  put(backup.file('data'), { 'a/small': 'x', 'db/disk': 'x', 'db/small': 'x', 'db-2/disk': 'x' });
  const disks = ['db', 'db-2'].map((name) => backup.file(`data/${name}/disk`));
  await packSparseFiles(backup.path);
  expect(existsSync(backup.file('sparse'))).toBe(false);
  for (const disk of disks) truncateSync(disk, BYTES);
  await packSparseFiles(backup.path);
  expect(existsSync(backup.file('sparse'))).toBe(true);
  expect(readdirSync(backup.file('data/db'))).toEqual(['small']);
  await unpackSparseFiles(backup.path);
  for (const { size, blocks } of disks.map((disk) => statSync(disk)))
    expect([size, blocks * 512 < BYTES / 2]).toEqual([BYTES, true]);
});
