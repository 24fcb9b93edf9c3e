#!/bin/sh
//bin/sh -c :; exec node -- "$0" "$@"
// A shell runs the line above. Without `--`, Node takes NODE_OPTIONS from the file of `mesh secret set --env-file`.

/**
 * The command `mesh`. Every Node since 14 can read this file, whatever the rest needs: it names nothing that an
 * older one lacks, and says which one is missing.
 */
import * as modules from 'node:module';

/** As `engines` in package.json. */
const NODE_NEEDED = [24, 19];
const END_MS = 2_000;

const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
const [majorNeeded = 0, minorNeeded = 0] = NODE_NEEDED;
if (major > majorNeeded || (major === majorNeeded && minor >= minorNeeded)) await start();
else {
  process.stderr.write(
    `error: mesh needs Node ${NODE_NEEDED.join('.')} or newer, and this is ${process.versions.node}: ` +
      'get it from https://nodejs.org/en/download, or install the release of mesh that brings its own.\n',
  );
  process.exitCode = 1;
}

async function start(): Promise<void> {
  // Of what passes through a relay nothing stays. Young objects get no more room than at first, which saves 40 MB; they
  // would get it while modules are loaded.
  if (process.argv.includes('relay'))
    process.getBuiltinModule('node:v8').setFlagsFromString('--semi-space-growth-factor=1');
  modules.enableCompileCache();
  (await import('../system/fast-imports.ts')).resolveKnownModulesDirectly();
  const { runCli } = await import('./program.ts');
  process.exitCode = await runCli(process.argv.slice(2));
  // What nobody waits for, such as an order for a certificate, does not hold up the end.
  setTimeout(() => process.exit(), END_MS).unref();
}
