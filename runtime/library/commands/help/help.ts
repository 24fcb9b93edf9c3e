import type { Command } from 'commander';
import { nearest } from '../../../../machines/kernel/did-you-mean.ts';
import { commandError } from '../errors.ts';
import type { Output } from '../output/output.ts';

/** Prints the same text as `--help` after `words`. `suggest` may know an alternative to an unknown word. */
export function showHelp(
  out: Output,
  parser: Command,
  words: readonly string[],
  suggest?: (word: string) => string | undefined,
): void {
  let command = parser;
  for (const word of words) {
    const next = command.commands.find((child) =>
      [child.name(), ...child.aliases()].includes(word),
    );
    if (next === undefined) throw unknownCommandError(words, word, command, suggest?.(word));
    command = next;
  }

  let help = '';
  command.configureOutput({ writeOut: (text) => (help += text) }).outputHelp();
  out.data({ help }, () => help);
}

function unknownCommandError(
  words: readonly string[],
  word: string,
  parent: Command,
  suggestion: string | undefined,
): Error {
  const message = `There is no command ${words.join(' ')}.`;
  if (suggestion !== undefined)
    return commandError('MESH_ERR_CLI_USAGE', message, { hint: `Did you mean: ${suggestion}` });

  const names = parent.commands.map((command) => command.name());
  const closest = nearest(word, names);
  return commandError(
    'MESH_ERR_CLI_USAGE',
    closest ? `${message} Did you mean ${closest}?` : message,
  );
}
