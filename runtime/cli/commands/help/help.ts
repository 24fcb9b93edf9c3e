import type { Command } from 'commander';
import type { Run } from '../../command.ts';
import { nearest } from '../../../../machines/kernel/did-you-mean.ts';
import { release } from '../../../system/version.ts';
import { cliError } from '../../errors.ts';
import { insteadOf, withoutSynonym } from '../../other-words.ts';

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
    if (found === undefined) throw unknown(words, word, command);
    command = found;
  }
  let help = '';
  command.configureOutput({ writeOut: (text) => (help += text) }).outputHelp();
  out.data({ help }, () => help);
};

export const version: Run = async ({ out }) => {
  out.data({ version: release() }, ({ version }) => version);
};

function unknown(words: readonly string[], word: string, { commands }: Command): Error {
  const instead = insteadOf(word);
  if (instead !== undefined)
    return cliError('MESH_ERR_CLI_USAGE', `There is no command ${words.join(' ')}.`, {
      hint: `Did you mean: ${instead}`,
    });
  const names = commands.map((command) => command.name());
  const near = nearest(word, names);
  const advice = near === undefined ? '' : ` Did you mean ${near}?`;
  return cliError('MESH_ERR_CLI_USAGE', `There is no command ${words.join(' ')}.${advice}`);
}
