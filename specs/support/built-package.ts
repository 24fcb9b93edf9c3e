/** The package as it is published, built once in a run by the first spec that needs it. */
import { mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';

export const ROOT = fileURLToPath(new URL('../..', import.meta.url));

const BUILD = `[ -e mesh.tgz ] || {
  "$0" "$1/.ci/build.ts" "$PWD/dist" &&
  ln -sfn "$1/node_modules" node_modules &&
  mv "$(npm pack ./dist --silent --offline)" mesh.tgz
}`;

/** All specs of a run share the result, so they must not write to it. */
export async function builtPackage() {
  const cwd = join(tmpdir(), 'package');
  mkdirSync(cwd, { recursive: true });
  await execa('flock', ['lock', 'sh', '-c', BUILD, process.execPath, ROOT], { cwd });
  const [dist, actors, tarball] = ['dist', 'dist-actors', 'mesh.tgz'].map((one) => join(cwd, one));
  return { dist, actors, tarball };
}

/** Options of specs that install packages. There may be no registry, such as on a train. */
export async function needsRegistry() {
  const asked = await execa('npm', ['view', 'xstate'], { reject: false, timeout: 30_000 });
  return asked.failed
    ? { skip: true, meta: { needs: 'the npm registry does not answer (connect to a network)' } }
    : {};
}
