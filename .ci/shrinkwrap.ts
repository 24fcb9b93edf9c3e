// Derives npm-shrinkwrap.json from the lockfile, so that users install the versions that were tested.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT, readManifest, writeJson } from './manifest.ts';

interface LockedPackage {
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
  readonly dev?: boolean;
  readonly devOptional?: boolean;
}
type Packages = Readonly<Record<string, LockedPackage>>;

const OWN_FIELDS = [
  'name',
  'version',
  'license',
  'bin',
  'engines',
  'dependencies',
  'peerDependencies',
  'peerDependenciesMeta',
];

/** Finds a package as Node does: in the nearest `node_modules` at or above `from`. */
function resolve(packages: Packages, from: string, name: string): string | undefined {
  const path = `${from === '' ? '' : `${from}/`}node_modules/${name}`;
  if (path in packages) return path;
  if (from === '') return undefined;
  const above = from.lastIndexOf('/node_modules/');
  return resolve(packages, above < 0 ? '' : from.slice(0, above), name);
}

/** Peer dependencies are left out, because npm would install a second copy of them. */
export function writeShrinkwrap(out: string): void {
  const manifest = readManifest(out);
  const text = readFileSync(join(ROOT, 'package-lock.json'), 'utf8');
  const { packages, ...lock } = JSON.parse(text) as { packages: Packages };
  const needed = new Map<string, LockedPackage>();
  const add = (path: string | undefined): void => {
    if (path === undefined || needed.has(path)) return;
    const { dev: _dev, devOptional: _devOptional, ...locked } = packages[path] ?? {};
    needed.set(path, locked);
    for (const name of Object.keys({ ...locked.dependencies, ...locked.optionalDependencies }))
      add(resolve(packages, path, name));
  };
  for (const name of Object.keys(manifest.dependencies)) add(resolve(packages, '', name));
  const own = Object.fromEntries(OWN_FIELDS.map((field) => [field, manifest[field]]));
  const sorted = [...needed].toSorted(([a], [b]) => (a < b ? -1 : 1));
  writeJson(join(out, 'npm-shrinkwrap.json'), {
    ...lock,
    packages: { '': own, ...Object.fromEntries(sorted) },
  });
}
