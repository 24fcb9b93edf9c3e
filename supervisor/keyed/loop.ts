/**
 * The loop on which each cluster component runs. It runs one turn at a time and retries statements
 * until they succeed. A turn that throws is reported, and the loop continues after a backoff.
 */
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';
import { CodedError, errorMessage } from '../../machines/kernel/coded-error.ts';
import type { Defer, Logger } from '../ports.ts';
import { hintFor, isTimeout } from './database-hints.ts';
import { clusterError } from './errors.ts';
import type { Kind } from './kind.ts';
import type { MemoryBudget } from './memory-budget.ts';
import type { ClusterStore, Message } from './store.ts';

const RETRY_MS_MIN = 50;
/**
 * Half of the shortest lease, so that after an outage all processes reconnect before any can evict
 * another.
 */
const RETRY_MS_MAX = 250;
/** The longest delay after repeated crashes. */
const RESTART_MS_MAX = 10_000;
/** A persistent problem is reported again at this interval. */
export const REMIND_MS = 60_000;

/** State shared by the cluster components of one process. */
export interface ClusterScope {
  readonly store: ClusterStore;
  readonly kinds: readonly Kind[];
  readonly clock: Clock;
  readonly defer: Defer;
  readonly memory: MemoryBudget;
  readonly logger: Logger | undefined;
  /** This process's first node number, which it keeps as its inbox after rejoining. */
  readonly inbox: number;
  /**
   * The polling interval for writes by other processes. Infinity if there are no other processes.
   */
  readonly pollMs: number;
  /**
   * Calls `listener` if the process is told to stop or exits without a crash, until the returned
   * function is called. The process may end as soon as the listener returns.
   */
  readonly watchExit?: ((listener: () => void) => () => void) | undefined;
  report(error: CodedError): void;
  /** Called after these messages have been stored. */
  posted(messages: readonly Message[]): void;
}

/** Returns a function that reports a problem at most once per kind and `REMIND_MS`. */
export function throttled(
  scope: ClusterScope,
  errorOf: (kind: Kind, detail: string) => CodedError,
) {
  const reportedMs = new Map<Kind, number>();
  return (kind: Kind, detail = ''): void => {
    const nowMs = scope.clock.monotonicNow();
    if (nowMs - (reportedMs.get(kind) ?? -Infinity) < REMIND_MS) return;
    reportedMs.set(kind, nowMs);
    scope.report(errorOf(kind, detail));
  };
}

/** The delays before restarts. They double, and start over after a minute without a crash. */
export class RestartBackoff {
  #crashes = 0;
  #lastMs = -Infinity;

  /** Counts a crash at this monotonic time, and returns the delay. */
  delayMsAt(nowMs: number): number {
    if (nowMs - this.#lastMs >= REMIND_MS) this.#crashes = 0;
    this.#lastMs = nowMs;
    return Math.min(RESTART_MS_MAX, RETRY_MS_MIN * 2 ** this.#crashes++);
  }
}

export class Loop {
  /** The error for which the current statement is being retried. */
  failure: CodedError | undefined;
  readonly #scope: ClusterScope;
  #isStopped = false;
  #isWoken = false;
  #wake: (() => void) | undefined;
  #timer: TimerId;
  #interjected: (() => Promise<void>) | undefined;

  /**
   * `turn` returns the delay until the next turn, in milliseconds. `onCrash` repairs or discards the
   * state that a failed turn has left behind.
   */
  constructor(
    scope: ClusterScope,
    name: string,
    turn: () => Promise<number>,
    onCrash?: () => void,
  ) {
    this.#scope = scope;
    void this.#supervise(name, turn, onCrash);
  }

  /** Requests a turn, either now or after the current one. */
  wake(): void {
    this.#isWoken = true;
    this.#wake?.();
  }

  /**
   * Runs `work` between two turns, without changing when the next turn is due. Returns false, and does
   * not run it, unless the loop is idle.
   */
  interject(work: () => Promise<void>): boolean {
    if (!this.#wake || this.#isWoken || this.#isStopped || this.#interjected) return false;
    this.#interjected = work;
    this.#wake();
    return true;
  }

  /** Stops the loop. A turn that is waiting for a statement never resumes. */
  stop(): void {
    this.#isStopped = true;
    this.#scope.clock.clearTimeout(this.#timer);
  }

  /**
   * Retries a store call until it succeeds. A single failure, such as a stale connection, is not
   * reported, unless it is a timeout.
   */
  async retry<Result>(what: string, call: () => Promise<Result>): Promise<Result> {
    const { clock, logger, report } = this.#scope;
    let reportedMs = -Infinity;
    for (let failures = 0; !this.#isStopped; failures++) {
      try {
        const result = await call();
        if (this.#isStopped) break;
        this.failure = undefined;
        if (reportedMs > -Infinity)
          logger?.({ level: 'warn', message: `${what} succeeded after retrying.` });
        return result;
      } catch (cause) {
        if (this.#isStopped) break;
        this.failure = unavailable(what, cause);
      }

      const isLasting = failures > 0 || isTimeout(this.failure.cause);
      if (isLasting && clock.monotonicNow() - reportedMs >= REMIND_MS) {
        reportedMs = clock.monotonicNow();
        report(this.failure);
      }
      const delayMs = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** failures);
      await new Promise<void>((resolve) => (this.#timer = clock.setTimeout(resolve, delayMs)));
    }
    return new Promise(() => {});
  }

  async #supervise(name: string, turn: () => Promise<number>, onCrash?: () => void): Promise<void> {
    const { clock, report } = this.#scope;
    const restarts = new RestartBackoff();
    while (!this.#isStopped)
      try {
        await this.#run(turn);
      } catch (cause) {
        const message = `The ${name} loop of the keyed actors crashed and is restarted: ${errorMessage(cause)}`;
        report(
          clusterError('MESH_ERR_CLUSTER_LOOP_CRASHED', message, { cause, details: { name } }),
        );
        onCrash?.();
        if (this.#isStopped) return;
        const delayMs = restarts.delayMsAt(clock.monotonicNow());
        await new Promise<void>((resolve) => (this.#timer = clock.setTimeout(resolve, delayMs)));
      }
  }

  async #run(turn: () => Promise<number>): Promise<void> {
    const { clock, defer } = this.#scope;
    for (;;) {
      // Wait, so that work from the same turn of the event loop is batched into one statement.
      await new Promise<void>((resolve) => defer(resolve));
      if (this.#isStopped) return;
      this.#isWoken = false;
      const delayMs = await turn();
      if (this.#isStopped || this.#isWoken || delayMs <= 0) continue;
      if (delayMs < Infinity) this.#timer = clock.setTimeout(() => this.wake(), Math.ceil(delayMs));
      while (!this.#isWoken) {
        await new Promise<void>((resolve) => (this.#wake = resolve));
        const work = this.#interjected;
        this.#wake = this.#interjected = undefined;
        if (work && !this.#isStopped) await work();
      }
      clock.clearTimeout(this.#timer);
    }
  }
}

/**
 * Calls the store without retrying, for a caller that is waiting. Errors are wrapped with a code.
 */
export async function once<Result>(what: string, call: () => Promise<Result>): Promise<Result> {
  try {
    return await call();
  } catch (cause) {
    throw unavailable(what, cause);
  }
}

function unavailable(what: string, cause: unknown): CodedError {
  if (cause instanceof CodedError) return cause;
  // Connecting to a host with several addresses fails with an AggregateError that has no message.
  const first: unknown = cause instanceof AggregateError ? cause.errors[0] : cause;
  const hint = hintFor(first);
  return clusterError('MESH_ERR_CLUSTER_UNAVAILABLE', `${what} failed: ${errorMessage(first)}.`, {
    cause,
    ...(hint && { hint }),
  });
}
