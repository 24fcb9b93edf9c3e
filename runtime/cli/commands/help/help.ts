import type { Command } from 'commander';
import type { Run } from '../../command.ts';
import { nearest } from '../../../../machines/kernel/did-you-mean.ts';
import { release } from '../../../system/version.ts';
import { cliError } from '../../errors.ts';
import { suggestCommand, withoutSynonym } from '../../aliases.ts';

/** Prints the same text as `mesh COMMAND --help`, or the overview if no command is given. */
export const run: Run = async ({ args, out, cli }) => {
  if (args['command'] === undefined) {
    out.data({ help: cli.overview() }, ({ help }) => help);
    return;
  }
  let command = cli.parser();
  const words = [args['command'], args['subcommand']].filter((word) => word !== undefined);
  for (const word of withoutSynonym(words)) {
    const found = command.commands.find((known) => known.name() === word);
    if (found === undefined) throw unknownCommandError(words, word, command);
    command = found;
  }
  let help = '';
  command.configureOutput({ writeOut: (text) => (help += text) }).outputHelp();
  out.data({ help }, () => help);
};

export const version: Run = async ({ out }) => {
  out.data({ version: release() }, ({ version }) => version);
};

function unknownCommandError(words: readonly string[], word: string, { commands }: Command): Error {
  const suggestion = suggestCommand(word);
  if (suggestion !== undefined)
    return cliError('MESH_ERR_CLI_USAGE', `There is no command ${words.join(' ')}.`, {
      hint: `Did you mean: ${suggestion}`,
    });
  const names = commands.map((command) => command.name());
  const closest = nearest(word, names);
  const hint = closest === undefined ? '' : ` Did you mean ${closest}?`;
  return cliError('MESH_ERR_CLI_USAGE', `There is no command ${words.join(' ')}.${hint}`);
}
