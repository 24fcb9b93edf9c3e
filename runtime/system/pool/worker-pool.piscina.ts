/**
 * The worker pool: bounded queues, batching, retries and deadlines on top of a replaceable set of
 * worker threads. Callers keep the pool, while a supervised actor starts and stops the threads.
 */
import type {
  FileHash,
  RunOptions,
  SignatureCheck,
  TaskOptions,
  WorkerPool,
  WorkerPoolStats,
  WorkerPoolThreads,
  WorkerTask,
} from '../../../actors/pool/ports.ts';
import { withTimeout, type Clock } from '../../../machines/kernel/clock.ts';
import { CodedError, type ErrorJson } from '../../../machines/kernel/coded-error.ts';
import { poolError } from '../../../machines/pool/errors.ts';
import type { WorkerPoolFact } from '../../../machines/pool/worker-pool.machine.ts';
import { systemClock } from '../clock.system.ts';
import { Backlog, type BacklogLimits } from './backlog.ts';
import { packChecks } from './signature-batch.ts';
import { cancelled } from './task-queue.ts';
import type { Run } from './task.worker.ts';
import { workerModule } from './worker-module.ts';
import {
  createWorkerThreads,
  type ThreadLimits,
  type WorkerThreads,
} from './worker-threads.piscina.ts';

/** Options for a worker pool. The defaults suit a mesh agent. */
export interface WorkerPoolOptions extends ThreadLimits, BacklogLimits {
  /** Default: the system clock. */
  readonly clock?: Clock;
  /** How long `close` waits for accepted work, in milliseconds. Default: 30,000. */
  readonly closeTimeoutMs?: number;
  /**
   * Runs tasks marked `isSmall` on the calling thread. Use it only in a process that serves no
   * requests meanwhile. Default: false.
   */
  readonly runsSmallTasksInline?: boolean;
  /**
   * If no thread can start, replaces the threads instead of reporting `pool.broken` to watchers.
   * Tasks then fail with the cause until threads can start again. Default: false.
   */
  readonly replacesBrokenThreads?: boolean;
  /** Receives every pool event, for logs and metrics. */
  readonly onFact?: (fact: WorkerPoolFact) => void;
}

/**
 * How long to wait for terminated threads to exit. A thread that is stuck in the kernel is
 * abandoned.
 */
const EXIT_TIMEOUT_MS = 2000;

const HASH_FILE: WorkerTask<{ path: string }, FileHash> = {
  name: 'hash-file',
  module: workerModule('./hash-file', import.meta.url),
  idempotent: true,
};

/**
 * Creates a pool whose threads an actor manages. Give `threads` to that actor, and `pool` to all
 * other callers.
 */
export function createSupervisedWorkerPool(options: WorkerPoolOptions = {}): {
  readonly pool: WorkerPool;
  readonly threads: WorkerPoolThreads;
} {
  const pool = new Pool(options);
  return { pool, threads: pool.threads };
}

/** Creates a pool that manages its own threads. A broken set is replaced immediately. */
export function createWorkerPool(options: WorkerPoolOptions = {}): WorkerPool {
  const pool = new Pool({ ...options, replacesBrokenThreads: true });
  pool.replaceThreads();
  return pool;
}

class Pool implements WorkerPool {
  readonly threads: WorkerPoolThreads = {
    start: (signal) => this.#start(signal),
    watch: (report) => this.#watch(report),
    drain: (signal) => this.#drain(signal),
    end: () => this.#end(),
  };
  readonly #options: WorkerPoolOptions;
  readonly #clock: Clock;
  readonly #backlog: Backlog;
  readonly #watchers = new Set<(fact: WorkerPoolFact) => void>();
  #current: WorkerThreads | undefined;
  #ending: Promise<void> = Promise.resolve();
  /** The reason why the newest set of threads broke. */
  #break: ErrorJson | undefined;
  #sets = 0;
  #deaths = 0;
  #closing: Promise<void> | undefined;

  constructor(options: WorkerPoolOptions) {
    this.#options = options;
    this.#clock = options.clock ?? systemClock;
    this.#backlog = new Backlog(this.#clock, options, (fact) => this.#notify(fact));
  }

  async hashFile(path: string, { signal, onProgress }: TaskOptions = {}): Promise<FileHash> {
    return this.run(
      HASH_FILE,
      { path },
      { ...(signal && { signal }), ...(onProgress && { onProgress }) },
    );
  }

  async verifySignatures(
    checks: readonly SignatureCheck[],
    options: TaskOptions = {},
  ): Promise<boolean[]> {
    this.#refuseClosed(`the check of ${checks.length} signatures`);
    const verdicts = await this.#backlog.verify(checks, options.signal);
    options.onProgress?.(checks.length, checks.length);
    return verdicts;
  }

  async run<Payload, Result>(
    task: WorkerTask<Payload, Result>,
    payload: Payload,
    options: RunOptions = {},
  ): Promise<Result> {
    this.#refuseClosed(task.name);
    const { signal, onProgress, transfer = [] } = options;
    if (task.isSmall && this.#options.runsSmallTasksInline) {
      const { run } = (await import(task.module.href)) as { run: Run<Payload, Result> };
      if (signal?.aborted) throw cancelled(task);
      return run(payload, onProgress ?? (() => undefined));
    }
    return new Promise((resolve, reject) => {
      this.#backlog.submit({
        name: task.name,
        kind: task.name,
        queuedAtMs: this.#clock.monotonicNow(),
        lane: 'bulk',
        isRepeatable: task.idempotent && transfer.length === 0,
        toMessage: () => ({ module: task.module, payload, transfer }),
        resolve: (value) => resolve(value as Result),
        reject,
        ...(signal ? { signal } : {}),
        ...(onProgress ? { onProgress } : {}),
      });
    });
  }

  stats(): WorkerPoolStats {
    const workers = this.#current?.alive ?? 0;
    return { ...this.#backlog.stats, workers, workerDeaths: this.#deaths };
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  /** Terminates the current threads. New ones start with the next task. */
  replaceThreads(): void {
    if (this.#closing) return;
    void this.#end();
    this.#backlog.attach(this.#create());
  }

  #create(): WorkerThreads {
    this.#break = undefined;
    this.#sets++;
    const threads = createWorkerThreads(this.#options, (fact) => {
      if (this.#current === threads) this.#notify(fact);
    });
    this.#current = threads;
    return threads;
  }

  async #start(signal: AbortSignal): Promise<void> {
    this.#refuseClosed('a start of worker threads');
    const isFirst = this.#sets === 0;
    await this.#end();
    signal.throwIfAborted();
    const threads = this.#create();
    // An idle runtime has no threads at all. Replacement threads must pass a test first, before
    // queued work can interfere with it.
    if (!isFirst) await this.#prove(threads, signal);
    signal.throwIfAborted();
    this.#refuseClosed('a start of worker threads');
    this.#backlog.attach(threads);
  }

  async #prove(threads: WorkerThreads, signal: AbortSignal): Promise<void> {
    const payload = packChecks([]);
    const module = workerModule('./verify-signatures', import.meta.url).href;
    try {
      await threads.run({ lane: 'bulk', request: { module, payload }, transfer: [], signal });
    } catch (thrown) {
      if (this.#current === threads) void this.#end();
      throw this.#break === undefined ? thrown : CodedError.fromJSON(this.#break);
    }
  }

  #watch(report: (fact: WorkerPoolFact) => void): () => void {
    this.#watchers.add(report);
    return () => this.#watchers.delete(report);
  }

  async #drain(signal: AbortSignal): Promise<void> {
    await Promise.race([this.#backlog.idle(), aborted(signal)]);
    await this.#end();
  }

  #end(): Promise<void> {
    const threads = this.#current;
    if (threads === undefined) return this.#ending;
    this.#current = undefined;
    this.#backlog.detach();
    this.#ending = withTimeout(this.#clock, EXIT_TIMEOUT_MS, threads.end());
    return this.#ending;
  }

  async #close(): Promise<void> {
    if (this.#backlog.isAttached)
      await withTimeout(this.#clock, this.#options.closeTimeoutMs ?? 30_000, this.#backlog.idle());
    this.#backlog.abandon((name) =>
      poolError('MESH_ERR_POOL_CLOSED', `The pool closed before ${name} finished.`),
    );
    await this.#end();
  }

  #refuseClosed(name: string): void {
    if (this.#closing)
      throw poolError('MESH_ERR_POOL_CLOSED', `Cannot queue ${name}: the pool is closed.`);
  }

  #notify(fact: WorkerPoolFact): void {
    if (fact.type === 'worker.died') this.#deaths++;
    this.#options.onFact?.(fact);
    // Fail over the work stranded in a broken set now, even if no replacement set arrives.
    if (fact.type === 'pool.broken') {
      this.#break = fact.cause;
      const isReplaced = this.#options.replacesBrokenThreads && this.#backlog.isAttached;
      void this.#end();
      if (isReplaced) return this.replaceThreads();
    }
    for (const report of this.#watchers) report(fact);
  }
}

function aborted(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    signal.addEventListener('abort', () => resolve(), { once: true });
  });
}
