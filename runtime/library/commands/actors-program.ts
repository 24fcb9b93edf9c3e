/** The `mycelium-actors` program. */
import { defaultHome } from '../../system/coverage-dir.ts';
import { JSON_OPTION, LIBRARY_COMMANDS, LIBRARY_GROUPS } from './command-table.ts';
import type { CommandSpec, Invocation } from './command.ts';
import { findExitCode } from './exit-code.ts';
import { showHelp } from './help/help.ts';
import { buildParser, withUsageHint, type Program } from './program.ts';

const NAME = 'npx mycelium-actors';

const HELP_COMMAND: CommandSpec = {
  name: 'help',
  summary: 'show help for a command',
  args: [{ name: '[command...]', summary: 'command, such as `journal show`' }],
  load:
    async () =>
    async ({ out, operands }) =>
      showHelp(out, buildParser(ACTORS_PROGRAM), operands),
};

export const ACTORS_PROGRAM: Program<Invocation> = {
  name: NAME,
  description: 'Inspect and test XState machines, and repair their stored actors.',
  footer: `Help for a command: ${NAME} help COMMAND\nHelp for an error: ${NAME} explain CODE`,
  commands: [...LIBRARY_COMMANDS, HELP_COMMAND],
  globalOptions: [JSON_OPTION],
  groups: LIBRARY_GROUPS,
  exitCodeOf: findExitCode,

  async run(spec, line, usage) {
    const run = await spec.load();
    try {
      return await run({ ...line, home: defaultHome() });
    } catch (error) {
      throw withUsageHint(error, usage);
    }
  },
};
