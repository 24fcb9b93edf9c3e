/**
 * Dispatches jobs to the attached set of worker threads, and keeps the jobs if that set goes away.
 * Queued jobs wait for the next set, and running jobs are retried once if they are repeatable.
 */
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { codeOf, type CodedError } from '../../../machines/kernel/coded-error.ts';
import { poolError } from '../../../machines/pool/errors.ts';
import { TaskCounts, type TaskOutcome } from './task-counts.ts';
import type { Lane, WorkerThreads } from './worker-threads.piscina.ts';

/** The message that one attempt of a job sends to a worker. */
interface JobMessage {
  readonly module: URL;
  readonly payload: unknown;
  /** Buffers in `payload` that are transferred instead of copied. */
  readonly transfer: readonly ArrayBuffer[];
}

/** A unit of work in the pool. It settles once, and later outcomes are ignored. */
export interface Job {
  /** Describes the job in messages. */
  readonly name: string;
  /** The metrics label, from a small fixed set. */
  readonly kind: string;
  /** The monotonic time at which the job was submitted. */
  readonly queuedAtMs: number;
  readonly lane: Lane;
  /** Whether the job may be retried after its worker dies. */
  readonly isRepeatable: boolean;
  /** Called for each attempt. */
  readonly toMessage: () => JobMessage;
  readonly onProgress?: (done: number, total: number) => void;
  readonly signal?: AbortSignal;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
  /**
   * Returns the jobs to retry after a worker died: one per caller, so that one caller's bad input
   * does not fail the others. Default: the job itself.
   */
  readonly split?: () => readonly Job[];
}

/** One attempt, plus one retry if the worker dies. */
const ATTEMPTS_MAX = 2;

interface Attachment {
  readonly threads: WorkerThreads;
  readonly running: Record<Lane, number>;
}

interface Entry {
  readonly job: Job;
  readonly attempts: number;
  /** Terminates the worker that is running the job. */
  readonly ending: AbortController;
  readonly forget: () => void;
  isSettled: boolean;
}

interface TaskQueueOptions {
  readonly clock: Clock;
  /** The maximum number of queued `bulk` jobs. */
  readonly waitingMax: number;
  /** Called when capacity becomes available or threads are attached. */
  readonly onRoom: () => void;
  readonly onFilled: (waiting: number) => void;
  readonly onDrained: () => void;
}

export class TaskQueue {
  readonly #options: TaskQueueOptions;
  readonly #waiting: Entry[] = [];
  readonly #started = new Set<Entry>();
  #attached: Attachment | undefined;
  #isFull = false;
  readonly counts = new TaskCounts();
  retries = 0;
  refusals = 0;

  constructor(options: TaskQueueOptions) {
    this.#options = options;
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  get running(): number {
    return this.#started.size;
  }

  get isAttached(): boolean {
    return this.#attached !== undefined;
  }

  /** Returns the number of tasks that a lane can start now. */
  room(lane: Lane): number {
    const attached = this.#attached;
    return attached ? attached.threads.capacity[lane] - attached.running[lane] : 0;
  }

  attach(threads: WorkerThreads): void {
    this.#attached = { threads, running: { verify: 0, bulk: 0 } };
    this.#pump();
  }

  /**
   * Stops dispatching. The caller then terminates the threads, which fails over their running jobs.
   */
  detach(): void {
    this.#attached = undefined;
  }

  /** Queues a job, or rejects it with MESH_ERR_POOL_BUSY if the queue is full. */
  submit(job: Job): void {
    if (job.signal?.aborted) {
      job.reject(cancelled(job));
      return;
    }
    const startsAtOnce = this.room(job.lane) > 0 && this.#waiting.length === 0;
    if (!startsAtOnce && this.#waiting.length >= this.#options.waitingMax) {
      this.#refuse(job);
      return;
    }
    this.#enqueue(job, 0, 'back');
  }

  /** Starts a job without queueing it. The caller must check that its lane has room. */
  begin(job: Job): void {
    const attached = this.#attached;
    if (attached) this.#begin(this.#entryOf(job, 0), attached, job.lane);
    else this.#enqueue(job, 0, 'back');
  }

  /** Rejects all queued jobs, and also the running ones if `includesRunning` is set. */
  rejectAll(makeError: (name: string) => CodedError, includesRunning = false): void {
    const entries = [...this.#waiting.splice(0), ...(includesRunning ? this.#started : [])];
    for (const entry of entries) {
      entry.ending.abort();
      this.#settle(entry, 'failed', () => entry.job.reject(makeError(entry.job.name)));
    }
    this.#noteDrained();
  }

  #refuse(job: Job): void {
    this.refusals++;
    const found = `the queue is full (${this.#waiting.length} tasks).`;
    job.reject(poolError('MESH_ERR_POOL_BUSY', `Cannot queue ${job.name}: ${found}`));
    if (this.#isFull) return;
    this.#isFull = true;
    this.#options.onFilled(this.#waiting.length);
  }

  #noteDrained(): void {
    if (!this.#isFull || this.#waiting.length > this.#options.waitingMax / 2) return;
    this.#isFull = false;
    this.#options.onDrained();
  }

  #enqueue(job: Job, attempts: number, end: 'front' | 'back'): void {
    const entry = this.#entryOf(job, attempts);
    if (end === 'front') this.#waiting.unshift(entry);
    else this.#waiting.push(entry);
    this.#pump();
  }

  #entryOf(job: Job, attempts: number): Entry {
    const { signal } = job;
    const onAbort = (): void => this.#cancel(entry);
    const entry: Entry = {
      job,
      attempts,
      ending: new AbortController(),
      forget: () => signal?.removeEventListener('abort', onAbort),
      isSettled: false,
    };
    signal?.addEventListener('abort', onAbort, { once: true });
    return entry;
  }

  #cancel(entry: Entry): void {
    const at = this.#waiting.indexOf(entry);
    if (at >= 0) this.#waiting.splice(at, 1);
    entry.ending.abort();
    this.#settle(entry, 'cancelled', () => entry.job.reject(cancelled(entry.job)));
    this.#noteDrained();
  }

  #settle(entry: Entry, outcome: TaskOutcome, settle: () => void): void {
    if (entry.isSettled) return;
    entry.isSettled = true;
    this.counts.countEnd(entry.job.kind, outcome);
    entry.forget();
    settle();
  }

  /**
   * Queued jobs always run in the `bulk` lane. The `verify` lane starts its jobs through `begin`.
   */
  #pump(): void {
    for (let left = this.room('bulk'); left > 0; left--) {
      const entry = this.#waiting.shift();
      if (entry === undefined || this.#attached === undefined) break;
      this.#begin(entry, this.#attached, 'bulk');
    }
    this.#noteDrained();
    this.#options.onRoom();
  }

  #begin(entry: Entry, attached: Attachment, lane: Lane): void {
    const { kind, queuedAtMs } = entry.job;
    if (entry.attempts === 0)
      this.counts.countBegin(kind, this.#options.clock.monotonicNow() - queuedAtMs);
    attached.running[lane]++;
    this.#started.add(entry);
    void this.#attempt(entry, attached, lane).finally(() => {
      attached.running[lane]--;
      this.#started.delete(entry);
      this.#pump();
    });
  }

  async #attempt(entry: Entry, { threads }: Attachment, lane: Lane): Promise<void> {
    const { job } = entry;
    const progress = this.#listen(entry);
    try {
      const { module, payload, transfer } = job.toMessage();
      const value = await threads.run({
        lane,
        request: { module: module.href, payload, ...(progress ? { progress: progress.far } : {}) },
        transfer: progress ? [...transfer, progress.far] : transfer,
        ...(lane === 'bulk' ? { signal: entry.ending.signal } : {}),
      });
      this.#settle(entry, 'succeeded', () => job.resolve(value));
    } catch (thrown) {
      this.#fail(entry, thrown);
    } finally {
      progress?.near.close();
    }
  }

  #listen(entry: Entry): { near: MessagePort; far: MessagePort } | undefined {
    const { onProgress } = entry.job;
    if (onProgress === undefined) return undefined;
    const { port1: near, port2: far } = new MessageChannel();
    near.on('message', ([done, total]: [number, number]) => {
      if (entry.isSettled) return;
      try {
        onProgress(done, total);
      } catch (thrown) {
        // The listener belongs to the caller that is waiting for the result, so reject with its
        // error.
        this.#settle(entry, 'failed', () => entry.job.reject(thrown));
        entry.ending.abort();
      }
    });
    near.unref();
    return { near, far };
  }

  #fail(entry: Entry, thrown: unknown): void {
    const { job, attempts } = entry;
    const hasDied = codeOf(thrown) === 'MESH_ERR_POOL_WORKER_DIED';
    if (!hasDied || !job.isRepeatable || attempts + 1 >= ATTEMPTS_MAX || entry.isSettled) {
      this.#settle(entry, 'failed', () => job.reject(thrown));
      return;
    }
    entry.forget();
    this.retries++;
    // Retry each part alone in a worker, so that a second crash is its own fault.
    for (const part of job.split?.() ?? [job]) this.#enqueue(part, attempts + 1, 'front');
  }
}

export function cancelled({ name }: Pick<Job, 'name'>): CodedError {
  return poolError('MESH_ERR_POOL_CANCELLED', `The caller cancelled ${name}.`);
}
