/**
 * Runs many `mesh` commands of a checkout in one process, which takes a tenth of the CPU time of a process for each.
 * Each message is a list of arguments. The output of each command ends with a NUL, its exit code and a newline.
 */
import { join } from 'node:path';

const [, , checkout] = process.argv;
process.argv = [process.execPath, join(checkout, 'runtime/cli/main.ts')];
for (const emitter of [process, process.stdout, process.stderr]) emitter.setMaxListeners(0);
const program = import(join(checkout, 'runtime/cli/program.ts'));
process.on('message', (args) => {
  void program.then(async ({ runCli }) => process.stdout.write(`\0${await runCli(args)}\n`));
});
