import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { writeAtomically } from '../../../runtime/system/durable.ts';
import { scratch } from '../../support/scratch.ts';

it.each([
  ['EIO', undefined, 'MESH_ERR_FILE_WRITE'],
  ['ENOSPC', undefined, 'MESH_ERR_FILE_NO_SPACE'],
  ['ENOSPC', 'MESH_ERR_SPORE_WRITE', 'MESH_ERR_SPORE_NO_SPACE'],
])(
  'a write that fails with %s keeps the old file, and maps the code %s to %s',
  async (errno, code, expected) => {
    using folder = scratch();
    const path = folder.file('ops.key');
    writeFileSync(path, 'old');
    const fail = () => Promise.reject(Object.assign(new Error(errno), { code: errno }));
    await expect(writeAtomically(path, fail, { code })).rejects.toMatchObject({ code: expected });
    expect([readdirSync(folder.path), readFileSync(path, 'utf8')]).toEqual([['ops.key'], 'old']);
  },
);
