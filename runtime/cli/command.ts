/** What a command of `mesh` receives, in addition to what the library's commands do. */
import type { Command } from 'commander';
import type * as shared from '../library/commands/command.ts';
import type { OptionSpec, OptionValue } from '../library/commands/command.ts';
import type { Settings } from './config.ts';
import type { ExitCode } from './exit-code.ts';

export type { OptionSpec, OptionValue };
export type CommandSpec = shared.CommandSpec<Invocation>;
export type Run = shared.Run<Invocation>;

/** The CLI as a whole. Handlers receive it, because importing it would form an import cycle. */
export interface Cli {
  /** In the order of the help. */
  readonly commands: readonly CommandSpec[];
  readonly globalOptions: readonly OptionSpec[];
  readonly groups: Readonly<Record<string, string>>;
  overview(): string;
  /** Builds a commander program with all commands, for parsing and for the help. */
  parser(): Command;
  run(argv: readonly string[]): Promise<ExitCode>;
}

export interface Invocation extends shared.Invocation {
  /** The app's name as it was typed, which may lack its project. Default names derive from it. */
  readonly typedApp?: string | undefined;
  readonly cli: Cli;
  /**
   * Absolute path of the state directory. Throws MESH_ERR_CLI_UNSAFE_FOLDER if other users can
   * write to it.
   */
  readonly home: string;
  /**
   * Reads the configuration file and returns all settings. Their `home` is not checked for safety.
   */
  settings(): Promise<Settings>;
}
