import type { Run } from '../../command.ts';
import { release } from '../../../system/version.ts';
import { suggestCommand } from '../../aliases.ts';
import { showHelp } from '../../../library/commands/help/help.ts';

/** Prints the same text as `mesh COMMAND --help`, or the overview if no command is given. */
export const run: Run = async ({ args, operands, out, cli }) => {
  if (args['command'] === undefined) {
    out.data({ help: cli.overview() }, ({ help }) => help);
    return;
  }
  showHelp(out, cli.parser(), operands, suggestCommand);
};

export const version: Run = async ({ out }) => {
  out.data({ version: release() }, ({ version }) => version);
};
