/** Types that describe a command and the invocation it receives. */
import type { Command } from 'commander';
import type { Settings } from './config.ts';
import type { ExitCode } from './exit-code.ts';
import type { Output } from '../library/commands/output/output.ts';

export interface OptionSpec {
  /** In commander syntax: `-f, --follow`, `--min <count>`. */
  readonly flags: string;
  readonly summary: string;
  readonly choices?: readonly string[];
  readonly isRequired?: true;
  /** The option can be repeated, or given once with comma-separated values. */
  readonly isList?: true;
  /** The option can be repeated; its values are joined with NUL. */
  readonly isRepeated?: true;
  /** For internal use; hidden from the help. */
  readonly isHidden?: true;
}

export interface CommandSpec {
  /** The full command name, such as `ps` or `trust add`. */
  readonly name: string;
  /** In commander syntax: `<app>`, `[code]`. */
  readonly args?: readonly { readonly name: string; readonly summary: string }[];
  readonly summary: string;
  readonly options?: readonly OptionSpec[];
  /** The command runs until it is stopped, even if its terminal closes. */
  readonly isService?: true;
  /** For internal use; hidden from the help. */
  readonly isHidden?: true;
  /** Shown at the end of the help. */
  readonly examples?: readonly string[];
  /** Imports the implementation lazily, so that a command loads only its own modules. */
  readonly load: () => Promise<Run>;
}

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

export type OptionValue = string | boolean | undefined;

export interface Invocation {
  /** Positional arguments by name. Optional arguments that were not given are omitted. */
  readonly args: Readonly<Record<string, string>>;
  /** All positional arguments in order, for variadic commands. */
  readonly operands: readonly string[];
  readonly options: Readonly<Record<string, OptionValue>>;
  /** The app's name as it was typed, which may lack its project. Default names derive from it. */
  readonly typedApp?: string | undefined;
  readonly out: Output;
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

/**
 * Runs a command and resolves to its exit code (default 0). The caller prints any error that it
 * throws.
 */
export type Run = (invocation: Invocation) => Promise<ExitCode | void>;
