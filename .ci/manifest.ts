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
