#!/bin/sh
//bin/sh -c :; exec node -- "$0" "$@"
// A shell runs the line above. Without `--`, Node takes NODE_OPTIONS from the file of `mesh secret set --env-file`.

/**
 * Entry point of `mesh`. This file must parse on Node 14 and later, and use no newer API, so that
 * it can report an outdated Node version.
 */
import * as modules from 'node:module';

/** Must match `engines` in package.json. */
const NODE_NEEDED = [26, 5];
const EXIT_TIMEOUT_MS = 2_000;

const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
const [majorNeeded = 0, minorNeeded = 0] = NODE_NEEDED;
if (major > majorNeeded || (major === majorNeeded && minor >= minorNeeded)) await start();
else {
  process.stderr.write(
    `error: mesh needs Node ${NODE_NEEDED.join('.')} or newer, and this is ${process.versions.node}: ` +
      'get it from https://nodejs.org/en/download, or install a release of mesh that bundles Node.\n',
  );
  process.exitCode = 1;
}

async function start(): Promise<void> {
  // A relay retains none of the objects that it handles, so stop V8's young generation from
  // growing, which saves 40 MB. Set this first, because it would grow while modules load.
  if (process.argv.includes('relay'))
    process.getBuiltinModule('node:v8').setFlagsFromString('--semi-space-growth-factor=1');
  modules.enableCompileCache();
  (await import('../system/fast-imports.ts')).resolveKnownModulesDirectly();
  const { runCli } = await import('./program.ts');
  process.exitCode = await runCli(process.argv.slice(2));
  // Background work that nothing awaits, such as a certificate request, must not delay the exit.
  setTimeout(() => process.exit(), EXIT_TIMEOUT_MS).unref();
}
