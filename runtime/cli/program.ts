/** The `mesh` program: its commands and aliases, its state directory, and its suggestions. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { parse, resolve } from 'node:path';
import type { Command, CommanderError } from 'commander';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import { isName } from '../../machines/kernel/ids.ts';
import type { CommandLine } from '../library/commands/command.ts';
import {
  argumentError,
  buildParser,
  runProgram,
  withUsageHint,
  type Program,
} from '../library/commands/program.ts';
import { homePaths } from '../system/home.ts';
import { COMMANDS, GLOBAL_OPTIONS, GROUPS, topicOf } from './command-table.ts';
import type { Cli, CommandSpec, Invocation } from './command.ts';
import { findHome, loadSettings } from './config.ts';
import { cliError } from './errors.ts';
import { exitCodeOf, type ExitCode } from './exit-code.ts';
import { becomeOwner } from './elevate.ts';
import {
  ALIASES,
  MISSING_ARGUMENT_HINTS,
  suggestCommand,
  suggestOption,
  synonymsOf,
  withoutSynonym,
} from './aliases.ts';
import { overview } from './overview.ts';
import { targetOf } from './remote/host.ts';
import { assertSafePath } from './safe-folder.ts';
import '../dashboard/register.ts';

export const CLI: Cli = {
  commands: COMMANDS,
  globalOptions: GLOBAL_OPTIONS,
  groups: GROUPS,
  overview,
  parser: () => buildParser(meshProgram()),
  run: runCli,
};

/** Runs one command line, prints its result or error, and resolves to the exit code. */
export function runCli(argv: readonly string[]): Promise<ExitCode> {
  return runProgram(meshProgram(withoutSynonym(argv)[0]), argv);
}

function meshProgram(firstWord?: string): Program<Invocation> {
  return {
    name: 'mesh',
    description:
      'An actor runtime for XState, with OTP-style supervision.\nIt also deploys apps on your own Linux servers.',
    footer:
      'Help for a command: mesh help COMMAND. Help for an error: mesh explain CODE.' +
      '\nOn a remote server, over SSH: mesh --host USER@SERVER COMMAND.',
    commands: selectCommands(firstWord),
    globalOptions: GLOBAL_OPTIONS,
    groups: GROUPS,
    usageNotes: MISSING_ARGUMENT_HINTS,
    shownGroups: { notify: 'alerts' },
    run: runCommand,
    exitCodeOf,
    configure: configureHelp,
    suggest: (command, error) =>
      suggestEquivalent(command, error) ?? suggestAppName(command, error),
    intercept: runIfRemote,
  };
}

/**
 * Returns the commands and aliases that start with `firstWord`, or all if no command does.
 * Registering all of them would add 5 % to a short command's run time.
 */
function selectCommands(firstWord: string | undefined): CommandSpec[] {
  const isNamed = (name: string): boolean => name.split(' ')[0] === firstWord;
  const named = COMMANDS.filter(({ name }) => isNamed(name));
  const isKnown = named.length > 0;

  const aliases = Object.entries(ALIASES).flatMap(([alias, target]): CommandSpec[] => {
    if (isKnown && !isNamed(alias)) return [];
    const spec = COMMANDS.find(({ name }) => name === target);
    return spec ? [{ ...spec, name: alias, isHidden: true }] : [];
  });
  return [...(isKnown ? named : COMMANDS), ...aliases];
}

function configureHelp(parser: Command): void {
  for (const command of parser.commands)
    command.helpGroup(`${topicOf(command.name())}:`).aliases(synonymsOf(command.name()));

  // `mesh` without arguments prints the overview.
  const fullHelp = parser.helpInformation.bind(parser);
  parser.helpInformation = (context) => (context?.error === true ? overview() : fullHelp(context));
}

async function runIfRemote(argv: readonly string[]): Promise<ExitCode | readonly string[]> {
  const target = await targetOf(argv);
  const remote = target && (await (await import('./remote/over-ssh.ts')).runOverSsh(target, CLI));
  return remote ?? argv;
}

async function runCommand(spec: CommandSpec, line: CommandLine, usage: string) {
  const flags = { ...line.options };
  // Validate `--timeout` now, because commands read it only after they have changed something.
  if (flags['timeout'] !== undefined)
    (await import('./output/follow-deployment.ts')).timeoutMsOf(line);
  const run = await spec.load();

  // Defer any error, so that only commands that use the state directory fail because of it.
  const [home] = await Promise.allSettled([findHome(flags, spec.name)]);
  const invocation: Invocation = {
    ...line,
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

  // The lookup of short names loads seven modules, which a command such as `mesh ps` does not need.
  const mayNameApp = line.operands.length > 0 || 'app' in flags || 'for' in flags;
  const names = mayNameApp ? await import('./app-names.ts') : undefined;
  const resolved =
    (await names?.withFullNames(ALIASES[spec.name] ?? spec.name, invocation)) ?? invocation;

  return run(resolved).catch((error: unknown) => {
    throw withBetterHint(error, usage);
  });
}

// Better hints, for errors about which the CLI knows more than the code that threw them.

/** Suggests our equivalent of another tool's command or option. */
function suggestEquivalent(command: Command, error: CommanderError): Error | undefined {
  const word = command.args[0] ?? '';
  const [, option = ''] = /unknown option '([^']*)'/.exec(error.message) ?? [];
  const isRoot = command.parent === null;
  const suggestion = isRoot ? suggestCommand(word) : suggestOption(command.name(), option);
  if (error.exitCode === 0 || suggestion === undefined) return undefined;

  const what = isRoot ? `There is no command \`mesh ${word}\`` : `There is no option ${option}`;
  return cliError('MESH_ERR_CLI_USAGE', `${what}.`, { hint: `Did you mean: ${suggestion}` });
}

/** Suggests a name if `mesh run` got only a source. */
function suggestAppName(command: Command, error: CommanderError): Error | undefined {
  const [source = '', second] = command.args;
  const isUnnamed = ['run', 'deploy'].includes(command.name()) && /[./]/.test(source);
  if (!isUnnamed || second !== undefined) return undefined;

  const name = parse(resolve(source)).name.toLowerCase();
  const hint = `An app also needs a name: mesh run ${name} ${shellWord(source)}`;
  return isName(name) ? argumentError(error, hint) : undefined;
}

/**
 * Returns the error with a better hint, or unchanged. `usage` is the usage line of the failed
 * command.
 */
export function withBetterHint(thrown: unknown, usage: string): unknown {
  const isUnreachable =
    thrown instanceof CodedError && thrown.code === 'MESH_ERR_CONTROL_UNREACHABLE';
  if (!isUnreachable) return withUsageHint(thrown, usage);

  const homes = runningHomes().slice(0, HOMES_SHOWN).map(shellWord);
  if (homes.length === 0) return thrown;
  const hint = `Start a mesh with \`mesh up\`. To use one that is running in another directory, add --home ${homes.join(' or --home ')}`;
  return CodedError.fromJSON({ ...thrown.toJSON(), hint });
}

/** Maximum number of running meshes to suggest; a developer may have many. */
const HOMES_SHOWN = 3;

/** Returns the state directories of this user's running meshes (see proc_net(5)). */
function runningHomes(): string[] {
  try {
    const paths = readFileSync('/proc/net/unix', 'utf8').matchAll(/ (\/.*)\/mesh\.sock$/gm);
    const homes = [...new Set([...paths].map(([, home = '']) => home))];
    // Another user's directory may be inaccessible.
    return homes.filter((home) => existsSync(home) && statSync(home).uid === process.getuid?.());
  } catch {
    // The list exists only on Linux.
    return [];
  }
}
