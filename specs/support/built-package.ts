/** The package as it is published, built once in a run by the first spec that needs it. */
import { mkdirSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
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

const RELEASES =
  '[ -e releases/SHA256SUMS ] || "$0" "$1/.ci/releases.ts" releases "$PWD/dist" "$2"';

/** The folder with the releases for this platform, and the name of the Debian package in it. It is shared in the same way. */
export async function builtReleases() {
  const cwd = dirname((await builtPackage()).dist);
  const args = [process.execPath, ROOT, `linux-${process.arch}`];
  await execa('flock', ['releases.lock', 'sh', '-c', RELEASES, ...args], { cwd });
  const folder = join(cwd, 'releases');
  return { folder, debian: readdirSync(folder).find((name) => name.endsWith('.deb')) };
}

/** Options of specs that install packages. There may be no registry, such as on a train. */
export async function needsRegistry() {
  const asked = await execa('npm', ['view', 'xstate'], { reject: false, timeout: 30_000 });
  return asked.failed
    ? { skip: true, meta: { needs: 'the npm registry does not answer (connect to a network)' } }
    : {};
}
