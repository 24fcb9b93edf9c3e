#!/usr/bin/env node
/**
 * Entry point of `mycelium-actors`. This file must parse on Node 14 and later, and use no newer API,
 * so that it can report an outdated Node version.
 */
import * as modules from 'node:module';

const EXIT_TIMEOUT_MS = 2_000;

if ('DisposableStack' in globalThis) await start();
else {
  process.stderr.write(
    `error: mycelium-actors needs Node 26.5 or newer, and this is ${process.versions.node}: ` +
      'get it from https://nodejs.org/en/download.\n',
  );
  process.exitCode = 1;
}

async function start(): Promise<void> {
  modules.enableCompileCache();

  const { runProgram } = await import('./program.ts');
  const { ACTORS_PROGRAM } = await import('./actors-program.ts');
  process.exitCode = await runProgram(ACTORS_PROGRAM, process.argv.slice(2));

  // A timer or a socket that the user's module opened must not prevent the exit. A slow reader still gets all output.
  process.stdout.write('', () => setTimeout(() => process.exit(), EXIT_TIMEOUT_MS).unref());
}
