/** Turns a function that must run repeatedly into a supervised child. */
import { fromCallback, fromPromise } from 'xstate';
import { periodicMachine } from '../../machines/background/periodic.machine.ts';
import type { Clock } from '../../machines/kernel/clock.ts';
import { serialize } from '../../machines/kernel/serialize.ts';
import { childSpec, type Backoff, type ChildSpec, type Shutdown } from '../../supervisor/index.ts';

export interface PeriodicTask {
  readonly id: string;
  /** Time from the end of one run to the start of the next. */
  readonly everyMs: number;
  /** Time before the first run. Default 0. After a crash, the task runs as soon as its backoff ends. */
  readonly firstDelayMs?: number;
  /** A run that takes longer is aborted and counts as a crash. Default 10 minutes. */
  readonly timeoutMs?: number;
  /** How long a shutdown waits for an aborted run to settle. Default 5 seconds. */
  readonly shutdown?: Shutdown;
  /** The longest wait before a failed task is tried again. Default 30 seconds. */
  readonly backoffMaxMs?: number;
  /** Does the work, and throws if it fails. A returned number replaces `everyMs` for the next wait. */
  run(this: void, signal: AbortSignal): number | void | Promise<number | void>;
  /**
   * For a task that only sometimes has work: when it last did that work, if ever. Default: the end
   * of the last run.
   */
  lastRunAtMs?(this: void): number | undefined;
  /** Subscribes to events that make the task run early. Returns the function that unsubscribes. */
  watch?(this: void, trigger: () => void): () => void;
}

const TIMEOUT_MS_DEFAULT = 600_000;

/** A child with this backoff restarts at most four times in five seconds. */
export const BACKGROUND_BACKOFF: Backoff = {
  minMs: 1_000,
  maxMs: 30_000,
  factor: 2,
  jitter: 0.2,
  resetAfterMs: 60_000,
};

type Bindings = Required<NonNullable<Parameters<typeof periodicMachine.provide>[0]['actors']>>;

/** Runs of one task never overlap: after a crash, the next run waits for the aborted one to settle. */
export function periodic(clock: Clock, task: PeriodicTask): ChildSpec {
  const { id, everyMs, firstDelayMs = 0, timeoutMs = TIMEOUT_MS_DEFAULT, shutdown } = task;
  const inTurn = serialize();
  const actors: Omit<Bindings, 'crash'> = {
    watchTriggers: fromCallback(({ sendBack }) => task.watch?.(() => sendBack({ type: 'run' }))),
    runTask: fromPromise(async ({ signal }) => {
      const delayMs = await inTurn(() => (signal.aborted ? undefined : task.run(signal)));
      const endedAtMs = task.lastRunAtMs ? task.lastRunAtMs() : clock.now();
      return { endedAtMs, delayMs: delayMs ?? everyMs };
    }),
    awaitTask: fromPromise(() => inTurn.idle()),
  };
  return childSpec({
    id,
    logic: periodicMachine.provide({ actors }),
    input: ({ incarnation }) => ({ delayMs: incarnation === 1 ? firstDelayMs : 0, timeoutMs }),
    restart: 'permanent',
    backoff: { ...BACKGROUND_BACKOFF, maxMs: task.backoffMaxMs ?? BACKGROUND_BACKOFF.maxMs },
    ...(shutdown !== undefined && { shutdown }),
  });
}
