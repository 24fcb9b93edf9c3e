#!/usr/bin/env node
/**
 * Entry point of `mycelium-actors`. This file must parse on Node 14 and later, and use no newer API,
 * so that it can report an outdated Node version.
 */
import * as modules from 'node:module';

const EXIT_TIMEOUT_MS = 2_000;

const [major = 0, minor = 0] = process.versions.node.split('.').map(Number);
if (major > 22 || (major === 22 && minor >= 20)) await start();
else {
  process.stderr.write(
    `error: mycelium-actors needs Node 22.20 or newer, and this is ${process.versions.node}: ` +
      'get it from https://nodejs.org/en/download.\n',
  );
  process.exitCode = 1;
}

async function start(): Promise<void> {
  modules.enableCompileCache();
  hideExperimentalWarnings();

  const { runProgram } = await import('./program.ts');
  const { ACTORS_PROGRAM } = await import('./actors-program.ts');
  process.exitCode = await runProgram(ACTORS_PROGRAM, process.argv.slice(2));

  // A timer or a socket that the user's module opened must not prevent the exit. A slow reader still gets all output.
  process.stdout.write('', () => setTimeout(() => process.exit(), EXIT_TIMEOUT_MS).unref());
}

/** Node 22 warns that SQLite is experimental, which the user of a command cannot act on. */
function hideExperimentalWarnings(): void {
  const printers = process.listeners('warning');
  process.removeAllListeners('warning').on('warning', (warning) => {
    if (warning.name !== 'ExperimentalWarning') for (const print of printers) print(warning);
  });
}
