/** Parses a command line locally before it is sent to a server. */
import { type Command, type Option } from 'commander';
import { type Cli, type OptionValue } from '../command.ts';
import { ALIASES } from '../aliases.ts';
import { Output, type ProgressMode } from '../../library/commands/output/output.ts';

export interface NamedFile {
  readonly path: string;
  /** The operand's index or the option's name. */
  readonly at: number | string;
}

export interface CommandLine {
  /** The command's name in the command table, such as `ps` or `trust add`, even for an alias. */
  readonly name: string;
  readonly operands: readonly string[];
  readonly options: Readonly<Record<string, OptionValue>>;
  readonly out: Output;
  /**
   * File arguments, according to the command table: arguments named `file` or `event`, and options
   * that take a `<file>`.
   */
  readonly files: readonly NamedFile[];
  /**
   * Rebuilds the command line with different operands and options. An undefined value removes the
   * option.
   */
  with(operands: readonly string[], options: Readonly<Record<string, OptionValue>>): string[];
}

/**
 * Returns undefined if this version cannot parse the command, or if it only asks for help or the
 * version.
 */
export function parseCommandLine(args: readonly string[], cli: Cli): CommandLine | undefined {
  let found: Command | undefined;
  const program = cli.parser();
  const catchActions = (command: Command): void => {
    command.configureOutput({ writeOut: () => undefined });
    for (const one of command.commands) {
      one.action(() => {
        found = one;
      });
      catchActions(one);
    }
  };
  catchActions(program);
  try {
    program.parse(args, { from: 'user' });
  } catch {
    return undefined;
  }
  return found && lineOf(found);
}

function lineOf(command: Command): CommandLine {
  const chain = [command];
  for (let parent = command.parent; parent; parent = parent.parent) chain.unshift(parent);
  const found = chain
    .slice(1)
    .map((one) => one.name())
    .join(' ');
  const name = ALIASES[found] ?? found;
  const options = command.optsWithGlobals<Record<string, OptionValue>>();
  return {
    name,
    operands: command.args,
    options,
    out: new Output({
      json: options['json'] === true,
      progress: (options['progress'] ?? 'auto') as ProgressMode,
    }),
    files: [
      ...command.registeredArguments.flatMap((argument, at) => {
        const path = command.args[at];
        return path !== undefined && /^(file|event)$/.test(argument.name()) ? [{ path, at }] : [];
      }),
      ...command.options.flatMap((option) => {
        const at = option.attributeName();
        const path = options[at];
        return typeof path === 'string' && option.flags.endsWith('<file>') ? [{ path, at }] : [];
      }),
    ],
    with: (operands, changes) => [
      ...name.split(' '),
      ...chain
        .flatMap((one) => one.options)
        .flatMap((option) => wordsOf(option, { ...options, ...changes }[option.attributeName()])),
      ...(operands.length > 0 ? ['--', ...operands] : []),
    ],
  };
}

function wordsOf({ long, short }: Option, value: OptionValue): readonly string[] {
  const flag = long ?? short ?? '';
  if (value === undefined || value === false) return [];
  // NUL separates the values of a repeated option; see `isRepeated`.
  return value === true ? [flag] : value.split('\0').map((one) => `${flag}=${one}`);
}
