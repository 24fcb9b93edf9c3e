import type { Digest } from '../../machines/kernel/ids.ts';
import type { WorkerPoolFact } from '../../machines/pool/worker-pool.machine.ts';

/** One signature to verify, as raw bytes. Do not modify them until the result is available. */
export interface SignatureCheck {
  /** 32 bytes. */
  readonly publicKey: Uint8Array;
  /** 64 bytes. */
  readonly signature: Uint8Array;
  readonly message: Uint8Array;
}

/** Options for cancelling a task and following its progress. */
export interface TaskOptions {
  /**
   * Aborting rejects with MESH_ERR_POOL_CANCELLED. A running `bulk` task is stopped by terminating
   * its worker. A running batch of signatures (at most 64) finishes, and its results are discarded.
   */
  readonly signal?: AbortSignal;
  /** Reports progress, in bytes unless the task says otherwise, at most every 50 ms. */
  readonly onProgress?: (done: number, total: number) => void;
}

/** Options for a custom task. */
export interface RunOptions extends TaskOptions {
  /**
   * Payload buffers to transfer to the worker instead of copying. The caller's buffers become
   * empty, so the task is not retried if its worker dies.
   */
  readonly transfer?: readonly ArrayBuffer[];
}

export interface FileHash {
  readonly digest: Digest;
  readonly bytes: number;
}

/**
 * A task for worker threads. `module` is the URL of a module that exports `run(payload, progress)`.
 * An `idempotent` task is retried once if its worker dies.
 */
export interface WorkerTask<Payload, Result> {
  readonly name: string;
  readonly module: URL;
  readonly idempotent: boolean;
  /**
   * The task is faster than starting a thread, so a short-lived process may run it on the calling
   * thread. Default: false.
   */
  readonly isSmall?: boolean;
  /** Phantom fields that carry the types. Never read. */
  readonly payload?: Payload;
  readonly result?: Result;
}

/** Statistics for one kind of task. */
export interface TaskStats {
  readonly outcomes: Readonly<Record<'succeeded' | 'failed' | 'cancelled', number>>;
  /** The time until a task was given to a worker. `counts` has one more entry than `boundsMs`, for longer times. */
  readonly queueTime: {
    readonly boundsMs: readonly number[];
    readonly counts: readonly number[];
    readonly sumMs: number;
  };
}

/** Pool statistics. Counters are cumulative since the pool started. */
export interface WorkerPoolStats {
  /** Queued `bulk` tasks. */
  readonly waitingTasks: number;
  /** Signatures not yet assigned to a batch. */
  readonly waitingChecks: number;
  /** Tasks and batches currently on workers. */
  readonly running: number;
  /** Live threads, including those starting or stopping. */
  readonly workers: number;
  readonly workerDeaths: number;
  readonly retries: number;
  readonly refusals: number;
  /** By the name of the task. A batch of signatures counts as one `verify-signatures`. */
  readonly tasks: Readonly<Record<string, TaskStats>>;
}

/**
 * Runs CPU-heavy work off the main thread. The handle stays valid while its threads restart. Every
 * method can reject with:
 * - MESH_ERR_POOL_BUSY if the queue is full.
 * - MESH_ERR_POOL_CLOSED after `close`, or MESH_ERR_POOL_CANCELLED on abort.
 * - MESH_ERR_POOL_WORKER_DIED if the task's worker died and no retry is left.
 * - MESH_ERR_POOL_UNAVAILABLE if there were no threads for too long.
 * - The task's own coded error, or MESH_ERR_POOL_TASK_FAILED if it has no code.
 */
export interface WorkerPool {
  /** SHA-256 of a file's bytes. Idempotent. Rejects with MESH_ERR_POOL_FILE_UNREADABLE. */
  hashFile(path: string, options?: TaskOptions): Promise<FileHash>;
  /** One verdict per check, in order. Malformed keys and signatures are `false`, never an error. */
  verifySignatures(checks: readonly SignatureCheck[], options?: TaskOptions): Promise<boolean[]>;
  /** Runs a `bulk` task. A worker runs one at a time, and cancelling it terminates the worker. */
  run<Payload, Result>(
    task: WorkerTask<Payload, Result>,
    payload: Payload,
    options?: RunOptions,
  ): Promise<Result>;
  stats(): WorkerPoolStats;
  /** Rejects new tasks, waits for accepted ones, and then stops the workers. Idempotent. */
  close(): Promise<void>;
}

/** The threads behind a pool's handle, which the supervised actor starts and stops. */
export interface WorkerPoolThreads {
  /**
   * Replaces the current threads with a fresh set. On the first call, threads start lazily with the
   * first task. Later calls resolve once a first task has completed.
   */
  start(signal: AbortSignal): Promise<void>;
  /** Calls `report` with each fact until the returned function is called. */
  watch(report: (fact: WorkerPoolFact) => void): () => void;
  /** Resolves when all accepted work is done and the threads are gone; the handle stays open. */
  drain(signal: AbortSignal): Promise<void>;
  /** Terminates the threads immediately. Their running tasks fail over to the next set. */
  end(): Promise<void>;
}
