/**
 * One set of worker threads, built on two Piscina pools. The `verify` lane runs several short tasks
 * per worker, which cannot be cancelled individually. The `bulk` lane runs one task per worker, so
 * terminating the worker cancels exactly that task. The caller handles queues, retries and
 * deadlines, and gives a lane at most `capacity` tasks at a time, because Piscina's own queue does
 * not limit cancellable tasks.
 */
import { threadEnv } from '../thread-env.ts';
import { availableParallelism } from 'node:os';
import type { MessagePort, StructuredSerializeOptions, Worker } from 'node:worker_threads';
import { Piscina } from 'piscina';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { poolError } from '../../../machines/pool/errors.ts';
import type { WorkerPoolFact } from '../../../machines/pool/worker-pool.machine.ts';
import type { WorkerReply, WorkerRequest } from './task.worker.ts';
import { TerminationGuard } from './termination.ts';
import { workerModule } from './worker-module.ts';

export type Lane = 'verify' | 'bulk';

export interface ThreadLimits {
  /** The number of threads per lane. Default: one per core. */
  readonly threads?: number;
  /**
   * The idle time after which a thread exits and frees its memory, in milliseconds. Default: 5,000.
   */
  readonly idleTimeoutMs?: number;
  /**
   * The heap limit per thread in MiB, excluding buffers. Default: 256. The minimum is 32, because
   * V8 aborts the whole process if a thread's heap is too small to start.
   */
  readonly heapMibMax?: number;
  /** The entry module of every worker. Default: `task.worker.ts`. */
  readonly entry?: URL;
}

interface ThreadRequest {
  readonly lane: Lane;
  readonly request: WorkerRequest;
  readonly transfer: readonly (ArrayBuffer | MessagePort)[];
  /** Cancels the task by terminating its worker. Only for `bulk`. */
  readonly signal?: AbortSignal;
}

export interface WorkerThreads {
  /** The number of tasks that each lane accepts at a time. */
  readonly capacity: Readonly<Record<Lane, number>>;
  /** The number of threads that are running or starting. */
  readonly alive: number;
  /**
   * Runs a task. Rejects with MESH_ERR_POOL_WORKER_DIED, MESH_ERR_POOL_CANCELLED,
   * MESH_ERR_POOL_TASK_FAILED or the task's own coded error.
   */
  run(request: ThreadRequest): Promise<unknown>;
  /**
   * Terminates all threads, which rejects their running tasks. Resolves when they have exited.
   * Idempotent.
   */
  end(): Promise<void>;
}

/** A second task waits in a `verify` worker while the first runs, so that it never idles. */
const VERIFY_TASKS_PER_WORKER = 2;

/** Piscina infers the type of this option from the wrong overload of `postMessage`. */
const listOf = (transfer: ThreadRequest['transfer']) => [...transfer] as StructuredSerializeOptions;

/**
 * The young generation only holds one task's short-lived objects, so the default of 32 MiB per
 * thread has no benefit.
 */
const YOUNG_HEAP_MIB = 8;

const HEAP_MIB_MIN = 32;

export function createWorkerThreads(
  limits: ThreadLimits,
  report: (fact: WorkerPoolFact) => void,
): WorkerThreads {
  const threads = limits.threads ?? availableParallelism();
  const lanes: Record<Lane, ThreadLane> = {
    verify: new ThreadLane(limits, threads, VERIFY_TASKS_PER_WORKER, report),
    bulk: new ThreadLane(limits, threads, 1, report),
  };
  let ended: Promise<void> | undefined;
  return {
    capacity: { verify: lanes.verify.capacity, bulk: lanes.bulk.capacity },
    get alive() {
      return lanes.verify.alive + lanes.bulk.alive;
    },
    run: (request) => lanes[request.lane].run(request),
    end: () =>
      (ended ??= Promise.all([lanes.verify.end(), lanes.bulk.end()]).then(() => undefined)),
  };
}

class ThreadLane {
  readonly capacity: number;
  readonly #piscina: Piscina<WorkerRequest, WorkerReply>;
  readonly #report: (fact: WorkerPoolFact) => void;
  /** Threads that have become ready and have not exited. */
  readonly #live = new Set<Worker>();
  /** Threads that are being terminated deliberately. */
  readonly #dismissed = new WeakSet<Worker>();
  readonly #guards = new Set<TerminationGuard>();
  #lastFailure: Error | undefined;
  /** Why no worker could start. It explains a failed task better than the termination that follows. */
  #startFailure: Error | undefined;
  #given = 0;
  #isEnding = false;

  constructor(
    limits: ThreadLimits,
    threads: number,
    tasksPerWorker: number,
    report: (fact: WorkerPoolFact) => void,
  ) {
    this.capacity = threads * tasksPerWorker;
    this.#report = report;
    this.#piscina = new Piscina({
      filename: (limits.entry ?? workerModule('./task', import.meta.url)).href,
      minThreads: 0,
      maxThreads: threads,
      concurrentTasksPerWorker: tasksPerWorker,
      idleTimeout: limits.idleTimeoutMs ?? 5000,
      // Otherwise Piscina blocks a worker in Atomics.wait between tasks, where it can neither send
      // progress nor exit promptly.
      atomics: 'disabled',
      recordTiming: false,
      // Workers must not inherit the parent's flags, such as those of a test runner.
      execArgv: [],
      env: threadEnv(),
      resourceLimits: {
        maxOldGenerationSizeMb: Math.max(HEAP_MIB_MIN, limits.heapMibMax ?? 256),
        maxYoungGenerationSizeMb: YOUNG_HEAP_MIB,
      },
    });
    this.#piscina.on('workerCreate', ({ id }: { id: number }) => this.#watch(id));
    this.#piscina.on('workerDestroy', ({ id }: { id: number }) => this.#forget(id));
    // A thread failed while it had no task. If it had become ready, the failure was already
    // reported.
    this.#piscina.on('error', (thrown: Error) => {
      this.#lastFailure = thrown;
      this.#checkStranded();
    });
  }

  get alive(): number {
    return new Set([...this.#live, ...this.#piscina.threads]).size;
  }

  async run({ request, transfer, signal }: ThreadRequest): Promise<unknown> {
    this.#given++;
    try {
      const reply = await (signal === undefined
        ? this.#piscina.run(request, { transferList: listOf(transfer) })
        : this.#runCancellable(request, transfer, signal));
      if (reply.ok) return reply.value;
      throw CodedError.fromJSON(reply.error);
    } catch (thrown) {
      throw thrown instanceof CodedError
        ? thrown
        : failureOf(this.#startFailure ?? thrown, request);
    } finally {
      this.#given--;
    }
  }

  async #runCancellable(
    request: WorkerRequest,
    transfer: ThreadRequest['transfer'],
    signal: AbortSignal,
  ): Promise<WorkerReply> {
    const guard = new TerminationGuard();
    const termination = new AbortController();
    const cancel = (): void => void guard.whenSafe().then(() => termination.abort());
    this.#guards.add(guard);
    signal.addEventListener('abort', cancel);

    try {
      return await this.#piscina.run(
        { ...request, terminationCell: guard.cell },
        { transferList: listOf(transfer), signal: signal.aborted ? signal : termination.signal },
      );
    } finally {
      signal.removeEventListener('abort', cancel);
      this.#guards.delete(guard);
    }
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await Promise.all([...this.#guards].map((guard) => guard.whenSafe()));

    const exits = [...this.#live].map((worker) => exited(worker));
    await this.#piscina.destroy();
    await Promise.all(exits);
  }

  #watch(id: number): void {
    const worker = this.#piscina.threads.find(({ threadId }) => threadId === id);
    if (worker === undefined) return;
    this.#live.add(worker);
    let isReported = false;
    const notify = (reason: string): void => {
      if (isReported || this.#isEnding || this.#dismissed.has(worker)) return;
      isReported = true;
      this.#report({ type: 'worker.died', reason });
    };
    // Run before Piscina's own listeners, which dismiss the worker and make its exit look
    // deliberate.
    worker.prependListener('error', (thrown: Error) => notify(messageOf(thrown)));
    worker.prependListener('exit', (code) => {
      this.#live.delete(worker);
      notify(`exit code ${code}`);
    });
  }

  #forget(id: number): void {
    const worker = [...this.#live].find(({ threadId }) => threadId === id);
    if (worker) this.#dismissed.add(worker);
    this.#checkStranded();
  }

  /**
   * Piscina starts no worker for tasks that are already queued, so with no workers left they would
   * wait forever.
   */
  #checkStranded(): void {
    setImmediate(() => {
      if (this.#isEnding || this.#given === 0 || this.#piscina.threads.length > 0) return;
      const cause = this.#lastFailure ?? new Error('The last worker exited before it was ready.');
      this.#startFailure = cause;
      const attempt = `No worker thread is left to run ${this.#given} pending tasks.`;
      const broken = poolError('MESH_ERR_POOL_BROKEN', attempt, { cause });
      this.#report({ type: 'pool.broken', cause: broken.toJSON() });
    });
  }
}

function exited(worker: Worker): Promise<void> {
  return new Promise((resolve) => {
    worker.once('exit', () => resolve());
  });
}

/**
 * Returns an error's message. A DataCloneError from another thread has lost its name and message,
 * but its stack still has them.
 */
function messageOf(thrown: unknown): string {
  const { name, message, stack } = thrown as Error;
  return message === '' ? (stack?.split('\n', 1)[0] ?? name) : message;
}

/** Converts a Piscina rejection to a pool error. */
function failureOf(thrown: unknown, { module }: WorkerRequest): CodedError {
  const { name } = thrown as Error;
  const words = messageOf(thrown);
  const task = module.slice(module.lastIndexOf('/') + 1);
  if (name === 'AbortError')
    return poolError(
      'MESH_ERR_POOL_CANCELLED',
      `The worker task ${task} was cancelled while it was running.`,
    );
  const isUnclonable = name === 'DataCloneError' || words.startsWith('DataCloneError');
  const code = isUnclonable ? 'MESH_ERR_POOL_TASK_FAILED' : 'MESH_ERR_POOL_WORKER_DIED';
  return poolError(code, `The worker task ${task} failed.`, { cause: new Error(words) });
}
