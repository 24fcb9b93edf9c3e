/** Selects what specs run: the sources, a bundle of them, or the release that `npm run proof -- bundle` names in `MESH_SPEC_RELEASE`. */
import { execFileSync } from 'node:child_process';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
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

const BUNDLER = fileURLToPath(new URL('../../.ci/bundle-for-specs.ts', import.meta.url));
const BUILD = '[ -e "$2/package.json" ] || "$0" "$1" "$2"';

let bundle: string | undefined;

/** Makes `nodeArgs` use a bundle of the sources, which the first spec of a run builds. */
export function useBundle(): void {
  if (RELEASE !== undefined || process.env['MESH_SPEC_SOURCES'] === '1') return;
  bundle = join(tmpdir(), 'command');
  execFileSync('flock', [`${bundle}.lock`, 'sh', '-c', BUILD, process.execPath, BUNDLER, bundle]);
}

/** The arguments with which Node runs one of the programs that `.ci/bundle-for-specs.ts` lists. */
export const nodeArgs = (program: string, args: readonly string[]): string[] =>
  bundle === undefined
    ? [program, ...args]
    : [join(bundle, `${basename(program, '.ts')}.js`), program, ...args];

/** The arguments with which Node runs `mesh`, of this clone unless `main` is that of another checkout. */
export function meshArgs(args: readonly string[], main = MESH_MAIN): string[] {
  // `mesh machine` loads a user's modules, and must share XState and the library with them.
  const needsSources = main !== MESH_MAIN || args.includes('machine');
  return needsSources ? [main, ...args] : nodeArgs(main, args);
}
