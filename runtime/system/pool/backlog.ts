/**
 * Tracks a pool's unfinished work, both tasks and signature batches, and times it out if there are
 * no threads.
 */
import type { SignatureCheck } from '../../../actors/pool/ports.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { poolError } from '../../../machines/pool/errors.ts';
import type { WorkerPoolFact } from '../../../machines/pool/worker-pool.machine.ts';
import { SignatureBatches } from './signature-batches.ts';
import { TaskQueue, type Job } from './task-queue.ts';
import type { WorkerThreads } from './worker-threads.piscina.ts';

/** Limits on queued work. */
export interface BacklogLimits {
  /** The maximum number of queued `bulk` tasks. Default: 1,024. */
  readonly waitingTasksMax?: number;
  /** The maximum number of queued signature checks. Default: 65,536. */
  readonly waitingChecksMax?: number;
  /** How long work waits while there are no threads, in milliseconds. Default: 10,000. */
  readonly outageMs?: number;
}

export class Backlog {
  readonly #clock: Clock;
  readonly #outageMs: number;
  readonly #queue: TaskQueue;
  readonly #batches: SignatureBatches;
  readonly #onIdle = new Set<() => void>();
  #outage: TimerId;

  constructor(clock: Clock, limits: BacklogLimits, notify: (fact: WorkerPoolFact) => void) {
    this.#clock = clock;
    this.#outageMs = limits.outageMs ?? 10_000;
    this.#queue = new TaskQueue({
      clock,
      waitingMax: limits.waitingTasksMax ?? 1024,
      onRoom: () => this.#onRoom(),
      onFilled: (waiting) => notify({ type: 'queue.filled', waiting }),
      onDrained: () => notify({ type: 'queue.drained' }),
    });
    this.#batches = new SignatureBatches({
      clock,
      waitingMax: limits.waitingChecksMax ?? 65_536,
      room: () => this.#queue.room('verify'),
      begin: (job) => this.#queue.begin(job),
    });
  }

  get isAttached(): boolean {
    return this.#queue.isAttached;
  }

  get stats() {
    return {
      waitingTasks: this.#queue.waiting,
      waitingChecks: this.#batches.waiting,
      running: this.#queue.running,
      retries: this.#queue.retries,
      refusals: this.#queue.refusals + this.#batches.refusals,
      tasks: this.#queue.counts.snapshot(),
    };
  }

  submit(job: Job): void {
    this.#queue.submit(job);
    this.#limitOutage();
  }

  verify(checks: readonly SignatureCheck[], signal?: AbortSignal): Promise<boolean[]> {
    const verdicts = this.#batches.submit(checks, signal);
    this.#limitOutage();
    return verdicts;
  }

  attach(threads: WorkerThreads): void {
    this.#forgetOutage();
    this.#queue.attach(threads);
  }

  /** The caller then terminates the threads, which fails over their running work. */
  detach(): void {
    this.#queue.detach();
    this.#limitOutage();
  }

  /** Flushes partial batches, and resolves when no work is queued or running. */
  async idle(): Promise<void> {
    this.#batches.flush();
    if (this.#isIdle()) return;
    await new Promise<void>((resolve) => {
      this.#onIdle.add(resolve);
    });
  }

  /** Permanently rejects all queued and running work. */
  abandon(makeError: (name: string) => CodedError): void {
    this.#batches.rejectAll(makeError);
    this.#queue.rejectAll(makeError, true);
    this.#forgetOutage();
  }

  #isIdle(): boolean {
    return this.#queue.waiting + this.#queue.running + this.#batches.waiting === 0;
  }

  #onRoom(): void {
    this.#batches.pump();
    if (!this.#isIdle()) return;
    for (const resolve of this.#onIdle) resolve();
    this.#onIdle.clear();
  }

  #limitOutage(): void {
    if (this.isAttached || this.#isIdle() || this.#outage !== undefined) return;
    this.#outage = this.#clock.setTimeout(() => {
      this.#outage = undefined;
      const found = `no worker threads were available for ${this.#outageMs} ms.`;
      const unavailable = (name: string): CodedError =>
        poolError('MESH_ERR_POOL_UNAVAILABLE', `Cannot run ${name}: ${found}`);
      this.#batches.rejectAll(unavailable);
      this.#queue.rejectAll(unavailable);
    }, this.#outageMs);
  }

  #forgetOutage(): void {
    this.#clock.clearTimeout(this.#outage);
    this.#outage = undefined;
  }
}
