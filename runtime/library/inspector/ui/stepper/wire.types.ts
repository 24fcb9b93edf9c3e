/**
 * The protocol of the page that steps through a machine. The page keeps the steps, and the server
 * replays them for each request, so the position survives an edit and a restart.
 *
 *     GET  /api/stepper   {version}, which changes with the machine's source
 *     POST /api/stepper   Walk → Position
 */
import type { Chart, ChartTransition } from '../../../charts/chart.ts';
import type { Json } from '../wire.types.ts';

/** The first step is the start. Each later one takes a transition. */
export interface WalkStep {
  readonly transition: string;
  /** The machine's input, the fields of an event, or the output or error of an invoked actor. */
  readonly data?: unknown;
  /** The results to use in place of guards, by transition id. */
  readonly forced?: Readonly<Record<string, boolean>> | undefined;
  /** These transitions and their rivals, as they were when the ids were taken. */
  readonly known?: readonly ChartTransition[] | undefined;
}

export interface Walk {
  /** Defaults to the first machine of the file. */
  readonly machine?: string | undefined;
  readonly steps: readonly WalkStep[];
  /** The server adds this option of `inspectMachine`. */
  readonly startWith?: readonly string[] | undefined;
}

export interface GuardResult {
  readonly transition: string;
  readonly text: string;
  readonly result: boolean;
  /** If the result was forced: what the guard itself returned or threw. */
  readonly actual?: string;
}

/** The state after the last step, and what that step did. */
export interface Position {
  readonly machine: string;
  readonly machines: readonly string[];
  readonly chart: Chart;
  /** For each import that has become a placeholder: which, and why. */
  readonly replaced?: readonly string[];
  readonly active: readonly string[];
  readonly status: string;
  readonly context: Json;
  /** The transition that `startWith` requires next. */
  readonly due?: string;
  readonly taken: readonly string[];
  readonly effects: readonly string[];
  readonly guards: readonly GuardResult[];
  /** The errors of the actions that were left out. */
  readonly skipped: readonly string[];
  /** For each step: the data that was guessed, and whether a guard or an error was overruled. */
  readonly aids: readonly { readonly guess?: unknown; readonly isForced: boolean }[];
  /** For each step: its ids in this chart, or null if its transitions were not found. */
  readonly ids: readonly (Pick<WalkStep, 'transition' | 'forced'> | null)[];
  /** For each step: why it was skipped, or null. */
  readonly problems: readonly (string | null)[];
}
