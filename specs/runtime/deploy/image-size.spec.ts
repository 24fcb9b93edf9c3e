import { expect, it } from 'vitest';
import { assertUnpackable } from '../../../runtime/deploy/image-size.ts';
import { layerOf } from '../../support/images.ts';
import { scratchPerSpec } from '../../support/scratch-per-spec.ts';
import { put } from '../../support/scratch.ts';

const folder = scratchPerSpec();

it.each([
  [{ files: 5, bytes: 3_100_000 }, undefined],
  [{ files: 4, bytes: 3_100_000 }, 'MESH_ERR_IMAGE_TOO_LARGE'],
  [{ files: 5, bytes: 2_900_000 }, 'MESH_ERR_IMAGE_TOO_LARGE'],
])(
  'assertUnpackable checks the files of all layers against the limits %j',
  async (limits, code) => {
    // A long name takes a header of its own, and the large file looks like many headers.
    const one = await layerOf({ large: '0'.repeat(3_000_001), ['a'.repeat(200)]: '', last: 'x' });
    const two = await layerOf({ folder: { type: 'directory' }, 'folder/file': '' });
    put(folder.path, { one: one.packed, two: two.packed, config: '{}' });
    const refusal = await assertUnpackable(folder.path, undefined, limits).catch((error) => error);
    expect(refusal?.code).toBe(code);
  },
);
