#!/bin/sh
//bin/sh -c :; exec node -- "$0" "$@"
// A shell runs the line above. Without `--`, Node takes NODE_OPTIONS from the file of `mesh secret set --env-file`.

// The `mesh` command in a clone, and in a package that was packed from one. Installed services and git hooks store
// this path. Every Node since 14 can parse this file.
import { existsSync } from 'node:fs';
import * as modules from 'node:module';

// Node does not run TypeScript below node_modules, and in a clone dist/ may be out of date.
const compiled = '../../dist/runtime/cli/main.js';
const candidates = import.meta.url.includes('/node_modules/')
  ? [compiled, './main.ts']
  : ['./main.ts', compiled];
const main = candidates
  .map((path) => new URL(path, import.meta.url))
  .find((url) => existsSync(url));
const REASONS = {
  ERR_UNKNOWN_FILE_EXTENSION: `the sources of mesh need Node 26.5 or newer, and this is ${process.versions.node}: get it from https://nodejs.org/en/download.`,
  ERR_UNSUPPORTED_NODE_MODULES_TYPE_STRIPPING:
    'this copy of mycelium-mesh was installed without being built: install the packed file or the git URL, and allow its `prepare` script to run.',
};
// Enable this before loading any source file, or Node loads its TypeScript compiler at every start.
modules.enableCompileCache?.();
try {
  await import(main.href);
} catch (error) {
  if (!(error.code in REASONS)) throw error;
  process.stderr.write(`error: ${REASONS[error.code]}\n`);
  process.exitCode = 1;
}
