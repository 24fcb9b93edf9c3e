/**
 * Runs many `mesh` commands of a checkout in one process, which takes a tenth of the CPU time of a process for each.
 * Each message is a list of arguments. The output of each command ends with a NUL, its exit code and a newline.
 */
import { flushCompileCache } from 'node:module';
import { join } from 'node:path';
import '../../support/fast-imports.ts';

const [, , checkout] = process.argv;
process.argv = [process.execPath, join(checkout, 'runtime/cli/main.ts')];
for (const emitter of [process, process.stdout, process.stderr]) emitter.setMaxListeners(0);
const program = import(join(checkout, 'runtime/cli/program.ts'));
process.on('message', (args) => {
  void program.then(async ({ runCli }) => {
    const exitCode = await runCli(args);
    // A signal ends this process, so Node would never save the sources that it stripped and compiled.
    flushCompileCache();
    process.stdout.write(`\0${exitCode}\n`);
  });
});
