import { existsSync, statSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import {
  RESERVE_BYTES,
  adjustReserve,
  keepReserve,
} from '../../../runtime/system/space-reserve.ts';
import { startMesh } from '../../../runtime/mesh/mesh.ts';
import { needs } from '../../support/needs.ts';
import { scratch } from '../../support/scratch.ts';
import { tmpfs } from '../../support/tmpfs.ts';

describe('keepReserve', () => {
  it('reserves disk space while there is some, and frees it on a full disk', () => {
    using folder = scratch();
    const path = folder.file('reserve');
    keepReserve(path);
    expect(statSync(path)).toMatchObject({ size: RESERVE_BYTES });
    keepReserve(path, 4096);
    expect(existsSync(path)).toBe(false);
    keepReserve(path, 4096);
    expect(existsSync(path)).toBe(false);
  });

  it('lets a mesh start on a full disk', needs('mount'), async () => {
    using folder = scratch();
    using disk = tmpfs(folder, 'size=32m');
    const options = { home: join(disk.path, 'home'), nodes: 1, port: 0 };
    await (await startMesh(options)).stop();
    const { bavail, bsize } = statfsSync(disk.path);
    writeFileSync(join(disk.path, 'fill'), Buffer.alloc(bavail * bsize));
    const mesh = await startMesh(options);
    expect(await mesh.info()).toMatchObject({ home: options.home });
    await mesh.stop();
  });
});

describe('adjustReserve', () => {
  it('frees half of the reserve on a full disk, and restores it only with ample space', () => {
    using folder = scratch();
    const path = folder.file('reserve');
    keepReserve(path);
    const mebibytesAfter = (freeMib: number): number => {
      adjustReserve(path, freeMib * 2 ** 20);
      return statSync(path).size / 2 ** 20;
    };
    expect([5, 3, 0, 9, 16].map(mebibytesAfter)).toEqual([8, 4, 4, 4, 8]);
  });
});
