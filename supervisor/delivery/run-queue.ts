/**
 * Who runs next. Mail is delivered from here and never on another actor's stack: a chain of any length
 * needs one stack frame, a crash unwinds nobody else, and an actor with much mail gives way to the
 * others after a quantum. The event loop gets a turn after each slice.
 */
import type { Clock } from '../../machines/kernel/clock.ts';
import { Fifo } from './fifo.ts';
import type { AsyncAttribution, AsyncScope, Defer } from '../ports.ts';

/** Something a supervisor does between two events. Returns what it cost, in events. */
export interface Job {
  run(): number;
}

/** The asynchronous context of a sender. All letters from one context share it. */
export interface SenderContext {
  /** What `AsyncAttribution.current` gives there. */
  readonly id: unknown;
  readonly scope: AsyncScope | undefined;
}

/** A sender's context, with one lane as the owner of errors. */
export interface LaneScope {
  readonly sender: SenderContext | undefined;
  readonly scope: AsyncScope;
  /** What `AsyncAttribution.current` gives within `scope`. */
  readonly id: unknown;
}

/** Something with mail. */
export interface Lane {
  /** Handles up to `quantum` letters that have the same context; returns how many it handled. */
  turn(quantum: number): number;
  readonly hasMail: boolean;
  /** The context of its oldest letter. */
  readonly nextContext?: SenderContext | undefined;
  /** The scope of its last turn, kept for reuse until the slice ends. */
  scope?: LaneScope | undefined;
}

/** Letters one lane may handle before the next lane's turn. */
export const QUANTUM = 64;
/** Letters handled before the event loop gets its turn: about 3 ms of machine events. */
export const SLICE_EVENTS_MAX = 1024;
/**
 * Time after which the event loop gets its turn, in milliseconds, however few letters that was. What
 * runs is never interrupted: the letters between two looks at the clock may come on top.
 */
export const SLICE_MS = 10;
/** Letters between two looks at the clock while they are quick; a look costs as much as 0.04 letters. */
export const LOOK_EVERY_MAX = 16;
/** Of jobs that run at once, one in so many is measured and stands for the others. */
const MEASURE_EVERY = 8;
/** Letters that take longer than this between two looks, in milliseconds, are not quick. */
const QUICK_MS = 1;

/** The shortest way: before the event loop goes on. */
export const microtask: Defer = (slice) => {
  // oxlint-disable-next-line promise/prefer-await-to-then -- a bare microtask, nothing to await
  void Promise.resolve().then(slice);
};

/** One for each tree. */
export class RunQueue {
  readonly #jobs = new Fifo<Job>();
  readonly #lanes = new Fifo<Lane>();
  readonly #defer: Defer;
  readonly #clock: Clock | undefined;
  readonly #attribution: AsyncAttribution | undefined;
  /** Lanes that have a scope. */
  readonly #scoped: Lane[] = [];
  /** The scope of the latest turn of this slice. */
  #turnScope: LaneScope | undefined;
  /** The latest sender, kept for reuse until the slice ends. */
  #sender: SenderContext | undefined;
  /** Replaces the detached context for jobs. A tree sets it while it starts. */
  jobScope: AsyncScope | undefined;
  #isAwake = false;
  #isRunning = false;
  #spent = 0;
  #spentMs = 0;
  #deadlineMs = Infinity;
  /** It was found to be late. */
  #isOver = false;
  #isYielding = false;
  #lookedMs = 0;
  #lookEvery = 1;
  #unlooked = 1;

  /** Without a clock a slice is bounded by its letters alone. */
  constructor(defer: Defer = microtask, clock?: Clock, attribution?: AsyncAttribution) {
    this.#defer = defer;
    this.#clock = clock;
    this.#attribution = attribution;
  }

  /** The slice has used up its time: whoever has a turn ends it. Ask after each letter. */
  get isLate(): boolean {
    if (--this.#unlooked > 0) return this.#isOver;
    if (this.#isYielding) {
      this.#isYielding = false;
      return true;
    }
    if (!this.#clock) return this.#isOver;
    const nowMs = this.#clock.monotonicNow();
    const isQuick = nowMs - this.#lookedMs < QUICK_MS;
    this.#lookEvery = isQuick ? Math.min(this.#lookEvery * 2, LOOK_EVERY_MAX) : 1;
    this.#unlooked = this.#lookEvery;
    this.#lookedMs = nowMs;
    return (this.#isOver = nowMs >= this.#deadlineMs);
  }

  /** Ends the running turn after its current letter, so that a job that was just posted comes before further mail. */
  yieldTurn(): void {
    this.#isYielding = this.#isRunning;
    this.#unlooked = 0;
  }

  /** Supervisors' work goes ahead of mail, one job for one lane's turn, so that neither starves. */
  post(job: Job): void {
    this.#jobs.push(job);
    this.#wake();
  }

  /** Runs the job on the caller's stack where nothing is before it and the event loop can wait. */
  runOrPost(job: Job): void {
    if (this.#isAwake || this.#isRunning || this.#isSpent) {
      this.post(job);
      return;
    }
    const isMeasured = this.#spent % MEASURE_EVERY === 0;
    const startedMs = isMeasured ? this.#begin() : 0;
    this.#isRunning = true;
    try {
      this.#spent += job.run();
    } finally {
      this.#isRunning = false;
      if (isMeasured)
        this.#spentMs += MEASURE_EVERY * ((this.#clock?.monotonicNow() ?? 0) - startedMs);
    }
  }

  /** The lane has mail; call it once until its turn has emptied it. */
  ready(lane: Lane): void {
    this.#lanes.push(lane);
    this.#wake();
  }

  #wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    // A microtask has the shorter way, but a loop of microtasks would starve sockets and timers.
    if (this.#isSpent) this.#defer(this.#freshSlice);
    else microtask(this.#slice);
  }

  /** The event loop should have its turn. */
  get #isSpent(): boolean {
    return this.#spent >= SLICE_EVENTS_MAX || this.#spentMs >= SLICE_MS;
  }

  readonly #freshSlice = (): void => {
    this.#spent = 0;
    this.#spentMs = 0;
    this.#slice();
  };

  /**
   * Runs a slice on the caller's stack, unless one is running: a program that is no part of the tree sees
   * what its event did. So it takes as long as it takes; only what is left after so many letters has its
   * turn later.
   */
  flush(): void {
    if (this.#isRunning) return;
    this.#spent = 0;
    this.#spentMs = 0;
    this.#run(Infinity);
  }

  /** The same while the event loop can wait. */
  flushSoon(): void {
    if (!this.#isRunning && !this.#isSpent) this.#run();
  }

  /** Calls `run`; the mail that it sends waits, because more of the same turn may follow. */
  alone(run: () => void): void {
    const wasRunning = this.#isRunning;
    this.#isRunning = true;
    try {
      run();
    } finally {
      this.#isRunning = wasRunning;
    }
  }

  readonly #slice = (): void => {
    try {
      this.#run();
    } finally {
      this.#isAwake = false;
      if (!this.#jobs.isEmpty || !this.#lanes.isEmpty) this.#wake();
    }
  };

  #run(sliceMs = SLICE_MS): void {
    const startedMs = this.#begin(sliceMs);
    this.#isRunning = true;
    try {
      while (this.#spent < SLICE_EVENTS_MAX) {
        const job = this.#jobs.shift();
        if (job) this.#spent += this.#runJob(job);
        const lane = this.#lanes.shift();
        if (lane) this.#turn(lane);
        else if (!job) break;
        // A lane has asked after each of its letters.
        if (job ? this.isLate : this.#isOver) break;
      }
    } finally {
      this.#isRunning = false;
      for (let lane = this.#scoped.pop(); lane; lane = this.#scoped.pop()) lane.scope = undefined;
      this.#sender = this.#turnScope = undefined;
      this.#spentMs += (this.#clock?.monotonicNow() ?? 0) - startedMs;
    }
  }

  #begin(sliceMs = SLICE_MS): number {
    const nowMs = this.#clock?.monotonicNow() ?? 0;
    this.#deadlineMs = nowMs + sliceMs - this.#spentMs;
    this.#isOver = false;
    this.#isYielding = false;
    this.#lookedMs = nowMs;
    this.#lookEvery = 1;
    this.#unlooked = 1;
    return nowMs;
  }

  /** Calls `fn(...args)`; what it schedules, and what throws later, belongs to `owner`. */
  runAs<Args extends unknown[], Result>(
    owner: object,
    fn: (...args: Args) => Result,
    ...args: Args
  ): Result {
    const scope = this.#attribution?.scope(owner);
    return scope ? scope.runInAsyncScope(fn, undefined, ...args) : fn(...args);
  }

  /** The caller's context, to run something in later. */
  capture(): AsyncScope | undefined {
    return this.#attribution?.capture?.();
  }

  /** Calls `fn` in a context that belongs to no caller. */
  detached(fn: () => void): void {
    const scope = this.#attribution?.detached;
    if (scope) scope.runInAsyncScope(fn);
    else fn();
  }

  /** The context for a letter that is sent now. */
  senderContext(): SenderContext | undefined {
    const attribution = this.#attribution;
    if (attribution?.current === undefined) return undefined;
    const id = attribution.current();
    // Events between actors keep the context of the original sender.
    const turn = this.#turnScope;
    if (turn !== undefined && turn.id === id) return turn.sender;
    const last = this.#sender;
    return last !== undefined && last.id === id ? last : this.#newSender(id);
  }

  #newSender(id: unknown): SenderContext {
    return (this.#sender = { id, scope: this.capture() });
  }

  /** A slice runs in the context of whoever woke the queue, which has nothing to do with the job. */
  #runJob(job: Job): number {
    const scope = this.jobScope ?? this.#attribution?.detached;
    return scope ? scope.runInAsyncScope(job.run, job) : job.run();
  }

  /** Making a scope costs as much as half an event, so it is reused. */
  #turn(lane: Lane): void {
    const turn = lane.scope;
    this.#turnScope = turn;
    try {
      this.#spent +=
        turn !== undefined && turn.sender === lane.nextContext
          ? turn.scope.runInAsyncScope(lane.turn, lane, QUANTUM)
          : this.#turnInNewScope(lane);
    } finally {
      if (lane.hasMail) this.#lanes.push(lane);
    }
  }

  #turnInNewScope(lane: Lane): number {
    const attribution = this.#attribution;
    if (attribution === undefined) return lane.turn(QUANTUM);
    if (lane.scope === undefined) this.#scoped.push(lane);
    const sender = lane.nextContext;
    const scope =
      sender?.scope === undefined || sender.id === attribution.current?.()
        ? attribution.scope(lane)
        : sender.scope.runInAsyncScope(() => attribution.scope(lane));
    return scope.runInAsyncScope(() => {
      this.#turnScope = lane.scope = { sender, scope, id: attribution.current?.() };
      return lane.turn(QUANTUM);
    });
  }
}
