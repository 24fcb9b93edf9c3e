// Reads and writes package.json files for the build scripts.
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

export const ROOT = dirname(import.meta.dirname);

export interface Manifest {
  readonly version: string;
  readonly license: string;
  readonly gitHead?: string;
  readonly dependencies: Readonly<Record<string, string>>;
  readonly peerDependencies: Readonly<Record<string, string>>;
  readonly exports: Readonly<
    Record<string, string | { readonly 'mycelium-source': string; readonly default: string }>
  >;
  readonly [field: string]: unknown;
}

export const readManifest = (folder: string): Manifest =>
  JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as Manifest;

export const writeJson = (path: string, value: unknown): void =>
  writeFileSync(path, `${JSON.stringify(value, null, 2)}\n`);

/** The entry of `exports` for a compiled module, given its path without an extension. */
export const exportOf = (path: string) => ({ types: `${path}.d.ts`, default: `${path}.js` });

/** Adds the fields that TypeScript reads in place of `exports` if `moduleResolution` is `node`. */
export function withTypePaths(manifest: { exports: Record<string, string | { types: string }> }) {
  const paths: Record<string, string[]> = {};
  for (const [name, to] of Object.entries(manifest.exports))
    if (typeof to !== 'string') paths[name.replace('./', '')] = [to.types];

  const { '.': main, ...subpaths } = paths;
  return { ...manifest, types: main?.[0], typesVersions: { '*': subpaths } };
}
