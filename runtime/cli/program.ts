/**
 * Dispatches a command line to its entry in `command-table.ts`, and maps the outcome to an exit
 * code.
 */
import { readFileSync, statSync } from 'node:fs';
import { parse, resolve } from 'node:path';
import { Command, CommanderError, Option } from 'commander';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import { CodedError, codeOf } from '../../machines/kernel/coded-error.ts';
import { isName } from '../../machines/kernel/ids.ts';
import { fileError } from '../deploy/errors.ts';
import { homePaths } from '../system/home.ts';
import { release } from '../system/version.ts';
import { withFullNames } from './app-names.ts';
import { COMMANDS, GLOBAL_OPTIONS, GROUPS, topicOf } from './command-table.ts';
import type { Cli, CommandSpec, Invocation } from './command.ts';
import { findHome, loadSettings } from './config.ts';
import { CLI_ERRORS, cliError } from './errors.ts';
import { EXIT, exitCodeOf, type ExitCode } from './exit-code.ts';
import { becomeOwner } from './elevate.ts';
import {
  ALIASES,
  MISSING_ARGUMENT_HINTS,
  suggestCommand,
  suggestOption,
  synonymsOf,
  withoutSynonym,
} from './aliases.ts';
import {
  Output,
  type OutputOptions,
  type ProgressMode,
} from '../library/commands/output/output.ts';
import { overview } from './overview.ts';
import { targetOf } from './remote/host.ts';
import { assertSafePath } from './safe-folder.ts';

export const CLI: Cli = {
  commands: COMMANDS,
  globalOptions: GLOBAL_OPTIONS,
  groups: GROUPS,
  overview,
  parser: () => buildProgram({ onResult: () => undefined, onOutput: (one) => new Output(one) }),
  run: runCli,
};

/** Runs one command line, prints its result or error, and resolves to the exit code. */
export async function runCli(argv: readonly string[]): Promise<ExitCode> {
  // Look for `--json` directly: if parsing fails there are no parsed options, but the error must
  // still use the requested format.
  const end = argv.indexOf('--');
  const options = end === -1 ? argv : argv.slice(0, end);
  let out = new Output({ json: options.includes('--json'), progress: 'auto' });
  let exitCode: ExitCode = EXIT.ok;
  let isService = false;
  process.stdout.on('error', (error) => {
    if (!isService) exitOnStdoutError(error, exitCode);
  });
  // There is nowhere left to report a failure of stderr.
  process.stderr.on('error', () => undefined);
  const program = buildProgram({
    firstWord: withoutSynonym(argv)[0] ?? '',
    onResult: (result) => {
      exitCode = result;
    },
    onOutput: (options) => {
      isService = options.isService === true;
      return (out = new Output(options));
    },
  });
  try {
    const target = await targetOf(argv);
    const remote = target && (await (await import('./remote/over-ssh.ts')).runOverSsh(target, CLI));
    if (typeof remote === 'number') return remote;
    await program.parseAsync(remote ?? argv, { from: 'user' });
    return exitCode;
  } catch (thrown) {
    if (thrown instanceof CommanderError && thrown.exitCode === 0) return EXIT.ok;
    // Commander has already printed the available commands.
    if (thrown instanceof CommanderError && thrown.code === 'commander.help' && !out.json)
      return EXIT.usage;
    const error = thrown instanceof CommanderError ? usageError(thrown) : fileError(thrown);
    exitCode = exitCodeOf(error);
    out.error(error);
    return exitCode;
  }
}

/**
 * A reader that exits early (`mesh ps | head -1`) is not an error. Any other failure, such as a
 * full disk, loses the result.
 */
function exitOnStdoutError(error: Error, exitCode: ExitCode): never {
  if (codeOf(error) === 'EPIPE') process.exit(exitCode);
  process.stderr.write(`error: The result could not be written to stdout: ${error.message}.\n`);
  process.exit(exitCode === EXIT.ok ? EXIT.failed : exitCode);
}

function usageError(thrown: CommanderError): Error {
  const message = thrown.message.replace(/^error: /, '').replace(/(?<!\s)[^\S\n]*\n\s*/g, ' ');
  return cliError(
    'MESH_ERR_CLI_USAGE',
    message === '(outputHelp)' ? 'A command is missing.' : message,
  );
}

interface ProgramOptions {
  /**
   * If this is a known command, only that command is registered. Registering all of them would add
   * 5 % to a short command's run time.
   */
  readonly firstWord?: string;
  readonly onResult: (exitCode: ExitCode) => void;
  readonly onOutput: (options: OutputOptions) => Output;
}

/** Builds the commander program from the command table. */
function buildProgram(options: ProgramOptions): Command {
  const program = new Command('mesh')
    .description(
      'An actor runtime for XState, with OTP-style supervision.\nIt also deploys apps on your own Linux servers.',
    )
    .option('-V, --version', 'print the version')
    .on('option:version', () => {
      process.stdout.write(`${release()}\n`);
      throw new CommanderError(0, 'commander.version', '');
    })
    .helpCommand(false)
    .showSuggestionAfterError(true)
    .exitOverride((error) => {
      throw withSuggestion(program, error);
    })
    .configureOutput({ outputError: () => undefined });
  for (const option of GLOBAL_OPTIONS) program.addOption(optionOf(option));
  const isNamed = (name: string): boolean => name.split(' ')[0] === options.firstWord;
  const isKnown = COMMANDS.some(({ name }) => isNamed(name));
  for (const spec of COMMANDS)
    if (!isKnown || isNamed(spec.name)) addCommand(program, spec, options);
  for (const [name, command] of Object.entries(ALIASES)) {
    if (isKnown && !isNamed(name)) continue;
    const spec = COMMANDS.find((known) => known.name === command);
    if (spec !== undefined) addCommand(program, { ...spec, name, isHidden: true }, options);
  }
  for (const command of program.commands) command.aliases(synonymsOf(command.name()));
  program.addHelpText('after', ({ error }) =>
    error
      ? ''
      : '\nHelp for a command: mesh help COMMAND. Help for an error: mesh explain CODE.' +
        '\nOn a remote server, over SSH: mesh --host USER@SERVER COMMAND.',
  );
  const all = program.helpInformation.bind(program);
  // `mesh` without arguments prints the overview.
  program.helpInformation = (context) => (context?.error === true ? overview() : all(context));
  return program;
}

/** Adds a suggestion to an error about an unknown command or option, if one is known. */
function withSuggestion(command: Command, error: CommanderError): Error {
  const word = command.args[0] ?? '';
  const [, option = ''] = /unknown option '([^']*)'/.exec(error.message) ?? [];
  const isRoot = command.parent === null;
  const suggestion = isRoot ? suggestCommand(word) : suggestOption(command.name(), option);
  if (error.exitCode === 0 || suggestion === undefined) return withUsage(command, error);
  const what = isRoot ? `There is no command \`mesh ${word}\`` : `There is no option ${option}`;
  return cliError('MESH_ERR_CLI_USAGE', `${what}.`, { hint: `Did you mean: ${suggestion}` });
}

/** Adds the usage line to an error about missing or excess arguments. */
function withUsage(command: Command, error: CommanderError): Error {
  if (!/^commander\.(?:missing|excess)/.test(error.code)) return error;
  const message = error.message.replace(/^error: /, '');
  const [source = '', second] = command.args;
  const name = parse(resolve(source)).name.toLowerCase();
  const isUnnamed = ['run', 'deploy'].includes(command.name()) && /[./]/.test(source);
  const hint =
    isUnnamed && second === undefined && isName(name)
      ? `An app also needs a name: mesh run ${name} ${shellWord(source)}`
      : usageOf(command);
  return cliError('MESH_ERR_CLI_USAGE', message, { hint });
}

function usageOf(command: Command): string {
  const words = [command.parent?.parent ? command.parent.name() : '', command.name()];
  const name = words.join(' ').trim();
  return `Usage: mesh ${name} ${command.usage()}. ${MISSING_ARGUMENT_HINTS[name] ?? `See \`mesh help ${name}\`.`}`;
}

function addCommand(program: Command, spec: CommandSpec, options: ProgramOptions): void {
  const words = spec.name.split(' ');
  const parent = words.length > 1 ? groupOf(program, words[0] ?? '') : program;
  const command = configureErrors(new Command(words.at(-1)).description(spec.summary));
  if (parent === program) command.helpGroup(`${topicOf(words[0] ?? '')}:`);
  for (const { name, summary } of spec.args ?? []) command.argument(name, summary);
  for (const option of spec.options ?? []) command.addOption(optionOf(option));
  if (spec.examples !== undefined)
    command.addHelpText(
      'after',
      `\nExamples:\n${spec.examples.map((line) => `  ${line}`).join('\n')}`,
    );
  command.action(async () => {
    const all = command.optsWithGlobals<Invocation['options']>();
    const out = options.onOutput({
      json: all['json'] === true,
      progress: (all['progress'] ?? 'auto') as ProgressMode,
      isService: spec.isService === true,
    });
    const flags = { ...all };
    // Validate `--timeout` now, because commands read it only after they have changed something.
    if (all['timeout'] !== undefined)
      (await import('./output/follow-deployment.ts')).timeoutMsOf({ options: all });
    const run = await spec.load();
    // Defer any error, so that only commands that use the state directory fail because of it.
    const [home] = await Promise.allSettled([findHome(flags, spec.name)]);
    const invocation: Invocation = {
      args: Object.fromEntries(
        command.registeredArguments.flatMap((argument, index) => {
          const value = command.args[index];
          return value === undefined ? [] : [[argument.name(), value]];
        }),
      ),
      operands: command.args,
      options: all,
      out,
      cli: CLI,
      get home() {
        if (home.status === 'rejected') throw home.reason;
        becomeOwner(home.value);
        assertSafePath(home.value, 'The state directory');
        // For a user without a home directory this is in /var/tmp, where another user could create
        // it first.
        assertSafePath(homePaths(home.value).instances, 'The apps directory (MESH_APPS_DIR)');
        return home.value;
      },
      settings: () => loadSettings(flags, spec.name),
    };
    const running = run(withFullNames(ALIASES[spec.name] ?? spec.name, invocation));
    const exitCode = await running.catch((error: unknown) => {
      throw withBetterHint(error, usageOf(command));
    });
    options.onResult(exitCode ?? EXIT.ok);
  });
  parent.addCommand(command, { hidden: spec.isHidden === true });
}

/** Returns the command with this name, and creates it if it is only a group of subcommands. */
function groupOf(program: Command, name: string): Command {
  const known = program.commands.find((command) => command.name() === name);
  if (known !== undefined) return known;
  const group = configureErrors(new Command(name).description(GROUPS[name] ?? ''));
  group.helpGroup(`${topicOf(name)}:`);
  program.addCommand(group);
  return group;
}

const configureErrors = (command: Command): Command =>
  command
    .helpCommand(false)
    .showSuggestionAfterError(true)
    .exitOverride((error) => {
      throw withSuggestion(command, error);
    })
    .configureOutput({ outputError: () => undefined });

function optionOf(spec: (typeof GLOBAL_OPTIONS)[number]): Option {
  const option = new Option(
    spec.flags,
    spec.summary + (spec.isRequired === true ? ' (required)' : ''),
  );
  if (spec.isList === true || spec.isRepeated === true)
    option.argParser((value, before) =>
      typeof before === 'string' ? `${before}${spec.isList === true ? ',' : '\0'}${value}` : value,
    );
  if (spec.isHidden === true) option.hideHelp();
  if (spec.choices !== undefined) option.choices(spec.choices);
  if (spec.isRequired === true) option.makeOptionMandatory();
  return option;
}

// Better hints, for errors about which the CLI knows more than the code that threw them.

/**
 * Returns the error with a better hint, or unchanged. `usage` is the usage line of the failed
 * command.
 */
export function withBetterHint(thrown: unknown, usage: string): unknown {
  if (!(thrown instanceof CodedError)) return thrown;
  const hint = hintFor(thrown, usage);
  return hint === undefined ? thrown : CodedError.fromJSON({ ...thrown.toJSON(), hint });
}

function hintFor({ code, hint }: CodedError, usage: string): string | undefined {
  if (hint === CLI_ERRORS.MESH_ERR_CLI_USAGE.hint) return usage;
  if (code !== 'MESH_ERR_CONTROL_UNREACHABLE') return undefined;
  const homes = runningHomes();
  return homes.length === 0
    ? undefined
    : `Start a mesh with \`mesh up\`. To use one that is running in another directory, add --home ${homes.slice(0, HOMES_SHOWN).map(shellWord).join(' or --home ')}`;
}

/** Maximum number of running meshes to suggest; a developer may have many. */
const HOMES_SHOWN = 3;

/** Returns the state directories of this user's running meshes (see proc_net(5)). */
function runningHomes(): string[] {
  try {
    const paths = readFileSync('/proc/net/unix', 'utf8').matchAll(/ (\/.*)\/mesh\.sock$/gm);
    const homes = [...new Set([...paths].map(([, home = '']) => home))];
    return homes.filter(
      (home) => statSync(home, { throwIfNoEntry: false })?.uid === process.getuid?.(),
    );
  } catch {
    // The list exists only on Linux, and a directory may be inaccessible.
    return [];
  }
}
