/** Lets specs run the bundled release instead of the sources: `npm run proof -- bundle` sets `MESH_SPEC_RELEASE`. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type * as Library from '../../runtime/index.ts';

/** The folder of an unpacked release archive, if the specs are to test one. */
export const RELEASE = process.env['MESH_SPEC_RELEASE'];

export const MESH_MAIN =
  RELEASE === undefined
    ? fileURLToPath(new URL('../../runtime/cli/main.ts', import.meta.url))
    : join(RELEASE, 'lib/runtime/cli/main.js');

/** `startMesh` of the release, if there is one. */
export const startBundledMesh =
  RELEASE === undefined
    ? undefined
    : ((await import(join(RELEASE, 'lib/runtime/index.js'))) as typeof Library).startMesh;
