/** What each part of a process runs on: one turn after the other, and statements that are repeated until they succeed. */
import type { Clock, TimerId } from '../../machines/kernel/clock.ts';
import { CodedError, errorMessage } from '../../machines/kernel/coded-error.ts';
import type { Defer, Logger } from '../ports.ts';
import { clusterError } from './errors.ts';
import type { Kind } from './kind.ts';
import type { ClusterStore, Letter } from './store.ts';

const RETRY_MS_MIN = 50;
/** Half of the shortest lease: after an outage, all processes are back before any of them may evict. */
const RETRY_MS_MAX = 250;
/** A trouble that lasts is reported again after this time. */
export const REMIND_MS = 60_000;

/** What the parts of one process share. */
export interface ClusterScope {
  readonly store: ClusterStore;
  readonly kinds: readonly Kind[];
  readonly clock: Clock;
  readonly defer: Defer;
  readonly logger: Logger | undefined;
  /** The first number of this process; it stays when the process joins again. */
  readonly inbox: number;
  /** Time between two looks for what other processes have written; Infinity where there are none. */
  readonly pollMs: number;
  report(error: CodedError): void;
  /** These letters are stored. */
  posted(letters: readonly Letter[]): void;
}

export class Loop {
  /** Why the present statement is being repeated. */
  failure: CodedError | undefined;
  readonly #scope: ClusterScope;
  #isStopped = false;
  #isWoken = false;
  #wake: (() => void) | undefined;
  #timer: TimerId;

  /** `turn` returns the milliseconds until the next one. */
  constructor(scope: ClusterScope, turn: () => Promise<number>) {
    this.#scope = scope;
    void this.#run(turn);
  }

  /** Asks for a turn: now, or after the one that is under way. */
  wake(): void {
    this.#isWoken = true;
    this.#wake?.();
  }

  /** A turn that waits for a statement never continues. */
  stop(): void {
    this.#isStopped = true;
    this.#scope.clock.clearTimeout(this.#timer);
  }

  /** Repeats a call of the store until it succeeds. One failure alone, as of a stale connection, is not reported. */
  async retry<Result>(what: string, call: () => Promise<Result>): Promise<Result> {
    const { clock, logger, report } = this.#scope;
    let reportedMs = -Infinity;
    for (let failures = 0; !this.#isStopped; failures++) {
      try {
        const result = await call();
        if (this.#isStopped) break;
        this.failure = undefined;
        if (failures > 1) logger?.({ level: 'warn', message: `${what} works again.` });
        return result;
      } catch (cause) {
        if (this.#isStopped) break;
        this.failure = unavailable(what, cause);
      }
      if (failures > 0 && clock.monotonicNow() - reportedMs >= REMIND_MS) {
        reportedMs = clock.monotonicNow();
        report(this.failure);
      }
      const delayMs = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** failures);
      await new Promise<void>((resolve) => (this.#timer = clock.setTimeout(resolve, delayMs)));
    }
    return new Promise(() => {});
  }

  async #run(turn: () => Promise<number>): Promise<void> {
    const { clock, defer } = this.#scope;
    for (;;) {
      // What happens in one turn of the event loop shares a statement.
      await new Promise<void>((resolve) => defer(resolve));
      if (this.#isStopped) return;
      this.#isWoken = false;
      const delayMs = await turn();
      if (this.#isStopped || this.#isWoken || delayMs <= 0) continue;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        if (delayMs < Infinity) this.#timer = clock.setTimeout(resolve, Math.ceil(delayMs));
      });
      this.#wake = undefined;
      clock.clearTimeout(this.#timer);
    }
  }
}

/** A call of the store for a caller who waits: it is not repeated, and its error has a code. */
export async function once<Result>(what: string, call: () => Promise<Result>): Promise<Result> {
  try {
    return await call();
  } catch (cause) {
    throw unavailable(what, cause);
  }
}

function unavailable(what: string, cause: unknown): CodedError {
  if (cause instanceof CodedError) return cause;
  // A host with several addresses fails with one error for each, and no message of its own.
  const first: unknown = cause instanceof AggregateError ? cause.errors[0] : cause;
  const found = errorMessage(first);
  return clusterError('MESH_ERR_CLUSTER_UNAVAILABLE', `${what} failed: ${found}.`, { cause });
}
