/** Types that describe a command and the invocation it receives. */
import type { AnyStateMachine } from 'xstate';
import type { ModelOptions } from '../testing/model-paths.ts';
import type { ExitCode } from './exit-code.ts';
import type { Output } from './output/output.ts';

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

export interface CommandSpec<Input = Invocation> {
  /** The full command name, such as `explain` or `journal show`. */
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
  readonly load: () => Promise<Run<Input>>;
}

export type OptionValue = string | boolean | undefined;

export interface CommandLine {
  /** Positional arguments by name. Optional arguments that were not given are omitted. */
  readonly args: Readonly<Record<string, string>>;
  /** All positional arguments in order, for variadic commands. */
  readonly operands: readonly string[];
  readonly options: Readonly<Record<string, OptionValue>>;
  readonly out: Output;
}

/** Calls an operation on a journal that another process opens. */
export type AppCall = <Result>(method: string, ...args: unknown[]) => Promise<Result>;

/** The optional fields are all that the platform adds to the library's commands. */
export interface Invocation extends CommandLine {
  /** Absolute path of the directory in which the inspector looks for coverage. */
  readonly home: string;
  /** Returns undefined unless the command line names an app. `file` is in that app's volume. */
  readonly appCaller?: (file?: string) => AppCall | undefined;
  /** Finds machines by name as well as by path. */
  readonly catalog?: {
    findMachine(name: string): Promise<AnyStateMachine>;
    builtInModels(name: string): Promise<readonly ModelOptions<AnyStateMachine>[] | undefined>;
  };
}

/**
 * Runs a command and resolves to its exit code (default 0). The caller prints any error that it
 * throws.
 */
export type Run<Input = Invocation> = (invocation: Input) => Promise<ExitCode | void>;
