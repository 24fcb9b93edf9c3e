/**
 * Runs actors in `node:worker_threads`, with one thread per incarnation that can be terminated at
 * any time.
 */
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { systemClock } from '../../system/clock.system.ts';
import { threadEnv } from '../../system/thread-env.ts';
import { accessSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import type { Worker } from 'node:worker_threads';
import type { EventObject } from 'xstate';
import { cloneWith, unpacked } from '../../../supervisor/threads/clone.ts';
import { supervisorError } from '../../../supervisor/errors.ts';
import type { ThreadFact, ThreadLink, ThreadOrder, Threads } from '../../../supervisor/index.ts';
import {
  BEATS,
  STARTED_EVENTS,
  unpackError,
  unpackReason,
  type ThreadData,
  type ToThread,
  type WireFact,
} from './wire.ts';
import { checkOptions } from '../../system/check-options.ts';

/** Options for `createThreads`. */
export interface ThreadsOptions {
  /**
   * The maximum number of threads, including those that are still exiting. Each takes 12 to 22 MiB.
   * Default: 128.
   */
  readonly threadsMax?: number;
}

/** Enough for current servers, and few enough not to exhaust their memory. */
const THREADS_MAX_DEFAULT = 128;

/** The number of heartbeat checks per heartbeat timeout. */
const CHECKS = 4;
/** The number of heartbeats between checks, so that a check never narrowly misses one. */
const BEATS_PER_CHECK = 2;

/** A timeout above Node's timer limit (24.8 days) disables the heartbeat check. */
const LIMIT_MS_MAX = 2 ** 31 - 1;

/**
 * How long to wait for terminated threads to exit. A thread that is stuck in the kernel is
 * abandoned.
 */
const EXIT_TIMEOUT_MS = 5000;
/** After this time a slow start, such as one whose module hangs, stops holding up other starts. */
const START_TURN_MS = 5000;

export const BUNDLE_HINT =
  "Keep this package and xstate out of the bundle, for example with esbuild's `--packages=external`.";

/** Creates the `threads` option for a tree. `startTree` does this automatically. */
export function createThreads(options: ThreadsOptions = {}): Threads {
  checkOptions('createThreads', options, { threadsMax: true });
  return new NodeThreads(options);
}

class NodeThreads implements Threads {
  readonly #threadsMax: number;
  readonly #threads = new Set<NodeThread>();
  /** The newest thread of each path. */
  readonly #byPath = new Map<string, NodeThread>();
  /** Starting more threads at once than there are cores only slows each of them down. */
  readonly #startsMax = Math.max(2, availableParallelism());
  #starting = 0;
  readonly #waiting: NodeThread[] = [];

  constructor({ threadsMax }: ThreadsOptions) {
    this.#threadsMax = threadsMax ?? THREADS_MAX_DEFAULT;
  }

  open(order: ThreadOrder, listener: (fact: ThreadFact) => void): ThreadLink {
    const { path } = order;
    if (this.#threads.size >= this.#threadsMax)
      throw supervisorError(
        'MESH_ERR_SUPERVISOR_THREADS_EXHAUSTED',
        `Cannot start a thread for ${path}: ${this.#threads.size} threads are already running.`,
        { details: { path, threadsMax: this.#threadsMax } },
      );
    const before = this.#byPath.get(path)?.gone;
    const thread = new NodeThread(order, listener, () => this.#started());
    this.#threads.add(thread);
    this.#byPath.set(path, thread);
    void thread.gone.then(() => this.#forget(path, thread));
    // Wait for the previous thread to release its ports and files.
    if (before) void before.then(() => this.#enqueue(thread));
    else this.#enqueue(thread);
    return thread;
  }

  async settled(): Promise<void> {
    const ended = [...this.#threads].filter(({ isEnded }) => isEnded).map(({ gone }) => gone);
    if (ended.length > 0) await withTimeout(systemClock, EXIT_TIMEOUT_MS, Promise.all(ended));
  }

  #forget(path: string, thread: NodeThread): void {
    this.#threads.delete(thread);
    if (this.#byPath.get(path) === thread) this.#byPath.delete(path);
  }

  #enqueue(thread: NodeThread): void {
    this.#waiting.push(thread);
    this.#startNext();
  }

  #started(): void {
    this.#starting--;
    this.#startNext();
  }

  #startNext(): void {
    while (this.#starting < this.#startsMax) {
      const thread = this.#waiting.shift();
      if (!thread) return;
      if (thread.isEnded) continue;
      this.#starting++;
      thread.begin();
    }
  }
}

class NodeThread implements ThreadLink {
  /** Resolves when the thread has exited. */
  readonly gone: Promise<void>;
  isEnded = false;
  readonly #order: ThreadOrder;
  readonly #listener: (fact: ThreadFact) => void;
  readonly #counters = new Int32Array(new SharedArrayBuffer(8));
  readonly #left: () => void;
  /** Called once, when the thread has started or failed to. */
  #started: (() => void) | undefined;
  #worker: Worker | undefined;
  /** Messages queued before the worker existed. */
  #early: ToThread[] = [];
  #heartbeatCheck: NodeJS.Timeout | undefined;
  #turn: NodeJS.Timeout | undefined;

  constructor(order: ThreadOrder, listener: (fact: ThreadFact) => void, started: () => void) {
    this.#order = order;
    this.#listener = listener;
    this.#started = started;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.gone = promise;
    this.#left = resolve;
  }

  get begun(): number {
    return Atomics.load(this.#counters, STARTED_EVENTS);
  }

  begin(): void {
    const { place } = this.#order;
    const limitMs = place.heartbeatTimeoutMs;
    const checkMs = limitMs > LIMIT_MS_MAX ? 0 : Math.max(1, limitMs / CHECKS);
    const data: ThreadData = {
      order: this.#order,
      counters: this.#counters,
      beatMs: checkMs / BEATS_PER_CHECK,
    };
    const worker = this.#startWorker(data);
    if (worker === undefined) return;
    this.#worker = worker;
    this.#turn = setTimeout(() => this.#leaveStart(), START_TURN_MS);
    this.#turn.unref();
    // Under `node --watch`, Node also posts an object for each module that the thread loads.
    worker.on('message', (message: WireFact[]) => {
      const facts = unpacked(message);
      if (Array.isArray(facts)) this.#onMessage(facts);
    });
    worker.on('error', (error) => this.#fail(this.#causeOf(error)));
    worker.on('exit', (code) => this.#exited(code));
    for (const message of this.#early) this.#send(message);
    this.#early = [];
    if (checkMs > 0) this.#watch(checkMs, limitMs);
  }

  #startWorker(data: ThreadData): Worker | undefined {
    const { path, place } = this.#order;
    try {
      // Resolve the entry lazily. A bundle may lack the file or `import.meta.url`, and never need a
      // thread.
      const entry = new URL('./actor-thread.worker.ts', import.meta.url);
      accessSync(entry);
      const threads = process.getBuiltinModule('node:worker_threads');
      return new threads.Worker(entry, {
        name: path,
        workerData: cloneWith(structuredClone, data),
        env: threadEnv(),
        resourceLimits: place.resourceLimits,
      });
    } catch (cause) {
      const started = this.#started;
      this.#started = undefined;
      started?.();
      const failed = supervisorError(
        'MESH_ERR_SUPERVISOR_THREAD_MODULE_FAILED',
        `Cannot start a thread for ${path}: the worker entry file was not found.`,
        { cause, hint: BUNDLE_HINT },
      );
      // Report the failure only after `open` has returned.
      queueMicrotask(() => this.#fail(failed));
      return undefined;
    }
  }

  post(events: readonly EventObject[]): void {
    this.#send({ type: 'mail', events });
  }

  stop(): void {
    this.#send({ type: 'stop' });
  }

  end(): void {
    if (this.isEnded) return;
    this.isEnded = true;
    clearInterval(this.#heartbeatCheck);
    this.#leaveStart();
    if (this.#worker) void this.#worker.terminate();
    else this.#left();
  }

  #send(message: ToThread): void {
    if (this.isEnded) return;
    if (this.#worker) cloneWith((one) => this.#worker?.postMessage(one, []), message);
    else this.#early.push(message);
  }

  #onMessage(facts: readonly WireFact[]): void {
    for (const fact of facts) {
      if (this.isEnded) return;
      if (fact.type === 'thread.seen' || fact.type === 'thread.ended') this.#leaveStart();
      if (fact.type === 'thread.ended')
        this.#listener({ ...fact, reason: unpackReason(fact.reason) });
      else if (fact.type === 'error.stray')
        this.#listener({ ...fact, error: unpackError(fact.error) });
      else this.#listener(fact);
    }
  }

  #leaveStart(): void {
    clearTimeout(this.#turn);
    const started = this.#started;
    this.#started = undefined;
    if (this.#worker) started?.();
  }

  /** Checks apply only after the first heartbeat. Until then, the start timeout is the limit. */
  #watch(checkMs: number, limitMs: number): void {
    let last = 0;
    let missed = 0;
    this.#heartbeatCheck = setInterval(() => {
      const beats = Atomics.load(this.#counters, BEATS);
      missed = beats === last && beats > 0 ? missed + 1 : 0;
      last = beats;
      if (missed < CHECKS) return;
      const { path } = this.#order;
      this.#fail(
        supervisorError(
          'MESH_ERR_SUPERVISOR_THREAD_BLOCKED',
          `The thread of ${path} blocked its event loop for ${limitMs} ms.`,
          { details: { path, heartbeatTimeoutMs: limitMs } },
        ),
      );
    }, checkMs);
    this.#heartbeatCheck.unref();
  }

  #fail(cause: unknown): void {
    if (this.isEnded) return;
    this.#listener({ type: 'thread.ended', reason: { type: 'error', cause } });
    this.end();
  }

  #exited(code: number): void {
    const { path } = this.#order;
    this.#fail(
      supervisorError(
        'MESH_ERR_SUPERVISOR_THREAD_EXITED',
        `The thread of ${path} exited with code ${code} while its actor was running.`,
        { details: { path, code } },
      ),
    );
    this.#left();
  }

  #causeOf(error: unknown): unknown {
    const { path, place } = this.#order;
    if ((error as NodeJS.ErrnoException).code !== 'ERR_WORKER_OUT_OF_MEMORY') return error;
    return supervisorError(
      'MESH_ERR_SUPERVISOR_THREAD_OUT_OF_MEMORY',
      `The thread of ${path} reached its memory limit.`,
      { cause: error, details: { path, resourceLimits: place.resourceLimits } },
    );
  }
}
