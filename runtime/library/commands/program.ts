/** Parses a command line, runs its command, and maps the outcome to an exit code. */
import { Command, CommanderError, Option } from 'commander';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { release } from '../../system/version.ts';
import type { CommandLine, CommandSpec, OptionSpec } from './command.ts';
import { COMMAND_ERRORS, commandError, fileError } from './errors.ts';
import { EXIT, type ExitCode } from './exit-code.ts';
import { Output, type ProgressMode } from './output/output.ts';

/** A command-line program. `Input` is what its commands receive. */
export interface Program<Input> {
  /** What the user types to run it. */
  readonly name: string;
  readonly description: string;
  /** The last lines of the help. */
  readonly footer: string;
  readonly commands: readonly CommandSpec<Input>[];
  readonly globalOptions: readonly OptionSpec[];
  /** Summaries of the command groups, such as `journal` for `journal show`. */
  readonly groups: Readonly<Record<string, string>>;
  /** By command: a sentence that follows the usage line in a hint. */
  readonly usageNotes?: Readonly<Record<string, string>>;
  /** The aliases that usage lines show instead of these groups' names. */
  readonly shownGroups?: Readonly<Record<string, string>>;
  /** `usage` is the command's usage line, for hints. */
  run(spec: CommandSpec<Input>, line: CommandLine, usage: string): Promise<ExitCode | void>;
  exitCodeOf(thrown: unknown): ExitCode;
  /** Adjusts the parser after the commands have been added. */
  configure?(parser: Command): void;
  /** Returns a more helpful error for an invalid command line, if it knows one. */
  suggest?(command: Command, error: CommanderError): Error | undefined;
  /** Runs before parsing. Resolves to the arguments to parse, or to an exit code if it ran the command. */
  intercept?(argv: readonly string[]): Promise<ExitCode | readonly string[]>;
}

/** Runs one command line, prints its result or error, and resolves to the exit code. */
export async function runProgram<Input>(
  program: Program<Input>,
  argv: readonly string[],
): Promise<ExitCode> {
  // Look for `--json` directly: if parsing fails there are no parsed options, but the error must
  // still use the requested format.
  const end = argv.indexOf('--');
  const flags = end === -1 ? argv : argv.slice(0, end);
  let out = new Output({ json: flags.includes('--json'), progress: 'auto' });
  let exitCode: ExitCode = EXIT.ok;
  let isService = false;

  process.stdout.on('error', (error) => {
    if (!isService) exitOnStdoutError(error, exitCode);
  });
  // There is nowhere left to report a failure of stderr.
  process.stderr.on('error', () => undefined);

  const parser = buildParser(program, async (spec, command) => {
    isService = spec.isService === true;
    const line = readCommandLine(command, isService);
    out = line.out;
    exitCode = (await program.run(spec, line, usageLine(program, command))) ?? EXIT.ok;
  });

  try {
    const remaining = (await program.intercept?.(argv)) ?? argv;
    if (typeof remaining === 'number') return remaining;
    await parser.parseAsync(remaining, { from: 'user' });
    return exitCode;
  } catch (thrown) {
    if (thrown instanceof CommanderError && thrown.exitCode === 0) return EXIT.ok;
    // Commander has already printed the available commands.
    if (thrown instanceof CommanderError && thrown.code === 'commander.help' && !out.json)
      return EXIT.usage;

    const error = thrown instanceof CommanderError ? usageError(thrown) : fileError(thrown);
    exitCode = program.exitCodeOf(error);
    out.error(error);
    return exitCode;
  }
}

function readCommandLine(command: Command, isService: boolean): CommandLine {
  const options = command.optsWithGlobals<CommandLine['options']>();
  const args = command.registeredArguments.flatMap((argument, index) => {
    const value = command.args[index];
    return value === undefined ? [] : [[argument.name(), value] as const];
  });

  const progress = (options['progress'] ?? 'auto') as ProgressMode;
  const out = new Output({ json: options['json'] === true, progress, isService });
  return { args: Object.fromEntries(args), operands: command.args, options, out };
}

/**
 * A reader that exits early (`| head -1`) is not an error. Any other failure, such as a
 * full disk, loses the result.
 */
function exitOnStdoutError(error: Error, exitCode: ExitCode): never {
  if (codeOf(error) === 'EPIPE') process.exit(exitCode);
  process.stderr.write(`error: The result could not be written to stdout: ${error.message}.\n`);
  process.exit(exitCode === EXIT.ok ? EXIT.failed : exitCode);
}

function usageError(thrown: CommanderError): Error {
  const message = thrown.message.replace(/^error: /, '').replace(/(?<!\s)[^\S\n]*\n\s*/g, ' ');
  return commandError(
    'MESH_ERR_CLI_USAGE',
    thrown.code === 'commander.help' ? 'A command is missing.' : message,
  );
}

/** Without `onCommand`, the parser only checks command lines and formats the help. */
export function buildParser<Input>(
  program: Program<Input>,
  onCommand?: (spec: CommandSpec<Input>, command: Command) => Promise<void>,
): Command {
  const parser = createCommand(program, program.name, program.description)
    .option('-V, --version', 'print the version')
    .on('option:version', () => {
      process.stdout.write(`${release()}\n`);
      throw new CommanderError(0, 'commander.version', '');
    })
    .addHelpText('after', ({ error }) => (error ? '' : `\n${program.footer}`));
  for (const option of program.globalOptions) addOption(parser, option);

  for (const spec of program.commands) {
    const command = addCommand(program, parser, spec);
    command.action(() => onCommand?.(spec, command));
  }

  program.configure?.(parser);
  return parser;
}

function addCommand<Input>(
  program: Program<Input>,
  parser: Command,
  spec: CommandSpec<Input>,
): Command {
  const [first = '', second] = spec.name.split(' ');
  const command = createCommand(program, second ?? first, spec.summary);
  for (const { name, summary } of spec.args ?? []) command.argument(name, summary);
  for (const option of spec.options ?? []) addOption(command, option);
  if (spec.examples !== undefined)
    command.addHelpText('after', ['\nExamples:', ...spec.examples].join('\n  '));
  if (program.shownGroups?.[first] !== undefined)
    command.configureHelp({
      commandUsage: () => `${program.name} ${shownName(program, command)} ${command.usage()}`,
    });

  const parent = second === undefined ? parser : ensureGroup(program, parser, first);
  parent.addCommand(command, { hidden: spec.isHidden === true });
  return command;
}

/** Returns the command with this name, and creates it if it is only a group of subcommands. */
function ensureGroup<Input>(program: Program<Input>, parser: Command, name: string): Command {
  const existing = parser.commands.find((command) => command.name() === name);
  if (existing !== undefined) return existing;

  const group = createCommand(program, name, program.groups[name] ?? '');
  parser.addCommand(group);
  return group;
}

function createCommand<Input>(program: Program<Input>, name: string, summary: string): Command {
  const command = new Command(name);
  return command
    .description(summary)
    .helpCommand(false)
    .showSuggestionAfterError(true)
    .configureOutput({ outputError: () => undefined })
    .exitOverride((error) => {
      throw (
        program.suggest?.(command, error) ??
        argumentError(error, usageLine(program, command)) ??
        error
      );
    });
}

function addOption(command: Command, spec: OptionSpec): void {
  const option = new Option(
    spec.flags,
    spec.summary + (spec.isRequired === true ? ' (required)' : ''),
  );
  const mayRepeat = spec.isList === true || spec.isRepeated === true;
  if (mayRepeat)
    option.argParser((value, before) =>
      typeof before === 'string' ? `${before}${spec.isList === true ? ',' : '\0'}${value}` : value,
    );
  if (spec.isHidden === true) option.hideHelp();
  if (spec.choices !== undefined) option.choices(spec.choices);
  if (spec.isRequired === true) option.makeOptionMandatory();
  command.addOption(option);
  if (!mayRepeat) refuseSecondValue(command, option);
}

/** Commander would keep only the last value. A repeat of the same one loses nothing. */
function refuseSecondValue(command: Command, option: Option): void {
  const values = new Set<unknown>();
  command.on(`option:${option.name()}`, (value: unknown) => {
    if (values.add(value).size === 1) return;
    throw commandError('MESH_ERR_CLI_USAGE', `--${option.name()} has two different values.`, {
      hint: 'Pass it once.',
    });
  });
}

function shownName<Input>({ shownGroups }: Program<Input>, command: Command): string {
  if (!command.parent?.parent) return command.name();
  const group = command.parent.name();
  return `${shownGroups?.[group] ?? group} ${command.name()}`;
}

function usageLine<Input>(program: Program<Input>, command: Command): string {
  const name = shownName(program, command);
  const note = program.usageNotes?.[name] ?? `See \`${program.name} help ${name}\`.`;
  return `Usage: ${program.name} ${name} ${command.usage()}. ${note}`;
}

/** Adds a hint to an error about missing or excess arguments. Returns undefined for other errors. */
export function argumentError({ code, message }: CommanderError, hint: string): Error | undefined {
  if (!/^commander\.(?:missing|excess)/.test(code)) return undefined;
  return commandError('MESH_ERR_CLI_USAGE', message.replace(/^error: /, ''), { hint });
}

/** Replaces the default hint of a usage error with the usage line of the failed command. */
export function withUsageHint(thrown: unknown, usage: string): unknown {
  const hasDefault =
    thrown instanceof CodedError && thrown.hint === COMMAND_ERRORS.MESH_ERR_CLI_USAGE.hint;
  return hasDefault ? CodedError.fromJSON({ ...thrown.toJSON(), hint: usage }) : thrown;
}
