/**
 * The scheduler. Events are delivered from here, never on another actor's stack. So a chain of
 * sends of any length needs one stack frame, a crash does not unwind another actor, and a busy
 * actor yields to others after a quantum. The event loop runs after each slice.
 */
import type { Clock } from '../../machines/kernel/clock.ts';
import { Fifo } from './fifo.ts';
import type { AsyncAttribution, AsyncScope, Defer } from '../ports.ts';

/** Supervisor work that runs between events. `run` returns its cost, measured in events. */
export interface Job {
  run(): number;
}

/** A sender's asynchronous context, shared by all events sent from that context. */
export interface SenderContext {
  /** The value of `AsyncAttribution.current` in that context. */
  readonly id: unknown;
  readonly scope: AsyncScope | undefined;
}

/** A sender's context, with one lane as the owner of errors. */
export interface LaneScope {
  readonly sender: SenderContext | undefined;
  readonly scope: AsyncScope;
  /** The value of `AsyncAttribution.current` within `scope`. */
  readonly id: unknown;
}

/** A mailbox that the queue can schedule. */
export interface Lane {
  /** Handles up to `quantum` events that share a context, and returns how many it handled. */
  turn(quantum: number): number;
  readonly hasEvents: boolean;
  /** The context of the oldest event. */
  readonly nextContext?: SenderContext | undefined;
  /** The scope of the last turn, kept for reuse until the slice ends. */
  scope?: LaneScope | undefined;
}

/** The number of events that one lane may handle before the next lane's turn. */
export const QUANTUM = 64;
/** The number of events handled before yielding to the event loop: about 3 ms of machine events. */
export const SLICE_EVENTS_MAX = 1024;
/**
 * The time in milliseconds after which the queue yields to the event loop, however few events it
 * handled. Running code is never interrupted, so a slice can overrun by the events between two
 * clock reads.
 */
export const SLICE_MS = 10;
/** The maximum number of fast events between clock reads. One read costs as much as 0.04 events. */
export const CLOCK_READ_EVERY_MAX = 16;
/** Only one in this many synchronous jobs is timed, as a sample for the rest. */
const MEASURE_EVERY = 8;
/** Events count as slow if more than this many milliseconds pass between two clock reads. */
const QUICK_MS = 1;

/** The fastest way to defer: runs before the event loop continues. */
export const microtask: Defer = (slice) => {
  // oxlint-disable-next-line promise/prefer-await-to-then -- a bare microtask, nothing to await
  void Promise.resolve().then(slice);
};

/** Each tree has one run queue. */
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
  /** Replaces the detached context for jobs. A tree sets it during start-up. */
  jobScope: AsyncScope | undefined;
  #isAwake = false;
  #isRunning = false;
  #spent = 0;
  #spentMs = 0;
  #deadlineMs = Infinity;
  /** Whether the last clock read was past the deadline. */
  #isOver = false;
  #isYielding = false;
  #clockReadMs = 0;
  #clockReadEvery = 1;
  #eventsToClockRead = 1;

  /** Without a clock, a slice is limited only by its number of events. */
  constructor(defer: Defer = microtask, clock?: Clock, attribution?: AsyncAttribution) {
    this.#defer = defer;
    this.#clock = clock;
    this.#attribution = attribution;
  }

  /**
   * Whether the slice has used up its time, so that the current turn must end. Check it after each
   * event.
   */
  get isLate(): boolean {
    return --this.#eventsToClockRead > 0 ? this.#isOver : this.#checkTime();
  }

  #checkTime(): boolean {
    if (this.#isYielding) {
      this.#isYielding = false;
      return true;
    }
    if (!this.#clock) return this.#isOver;
    const nowMs = this.#clock.monotonicNow();
    const isQuick = nowMs - this.#clockReadMs < QUICK_MS;
    this.#clockReadEvery = isQuick ? Math.min(this.#clockReadEvery * 2, CLOCK_READ_EVERY_MAX) : 1;
    this.#eventsToClockRead = this.#clockReadEvery;
    this.#clockReadMs = nowMs;
    return (this.#isOver = nowMs >= this.#deadlineMs);
  }

  /**
   * Ends the running turn after its current event, so that a newly posted job runs before further
   * events.
   */
  yieldTurn(): void {
    this.#isYielding = this.#isRunning;
    this.#eventsToClockRead = 0;
  }

  /**
   * Queues supervisor work ahead of events. Jobs alternate with lane turns, so that neither
   * starves.
   */
  post(job: Job): void {
    this.#jobs.push(job);
    this.#wake();
  }

  /**
   * Runs the job on the caller's stack if the queue is idle and has time left. Otherwise posts it.
   */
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

  /** Schedules a lane that has events. Do not call this again until the lane has been emptied. */
  ready(lane: Lane): void {
    this.#lanes.push(lane);
    this.#wake();
  }

  #wake(): void {
    if (this.#isAwake) return;
    this.#isAwake = true;
    // A microtask is faster, but a loop of microtasks would starve sockets and timers.
    if (this.#isSpent) this.#defer(this.#freshSlice);
    else microtask(this.#slice);
  }

  /** Whether it is time to yield to the event loop. */
  get #isSpent(): boolean {
    return this.#spent >= SLICE_EVENTS_MAX || this.#spentMs >= SLICE_MS;
  }

  readonly #freshSlice = (): void => {
    this.#spent = 0;
    this.#spentMs = 0;
    this.#slice();
  };

  /**
   * Runs a slice on the caller's stack, unless one is already running, so that code outside the
   * tree sees the result of its event. The slice has no time limit. Only work beyond
   * SLICE_EVENTS_MAX is deferred.
   */
  flush(): void {
    if (this.#isRunning) return;
    this.#spent = 0;
    this.#spentMs = 0;
    this.#run(Infinity);
  }

  /** Like `flush`, but only within the slice's remaining budget. */
  flushSoon(): void {
    if (!this.#isRunning && !this.#isSpent) this.#run();
  }

  /**
   * Calls `run` and defers the events that it sends, because more work from the same turn may
   * follow.
   */
  withoutFlush(run: () => void): void {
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
        if (job !== undefined) this.#spent += this.#runJob(job);
        const lane = this.#lanes.shift();
        if (lane !== undefined) this.#turn(lane);
        else if (job === undefined) break;
        // A lane has already checked the time after each of its events.
        if (job === undefined ? this.#isOver : this.isLate) break;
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
    this.#clockReadMs = nowMs;
    this.#clockReadEvery = 1;
    this.#eventsToClockRead = 1;
    return nowMs;
  }

  /**
   * Calls `fn(...args)`. Work that it schedules, and errors thrown later, are attributed to
   * `owner`.
   */
  runAs<Args extends unknown[], Result>(
    owner: object,
    fn: (...args: Args) => Result,
    ...args: Args
  ): Result {
    const scope = this.#attribution?.scope(owner);
    return scope ? scope.runInAsyncScope(fn, undefined, ...args) : fn(...args);
  }

  /** Captures the caller's context for later use. */
  capture(): AsyncScope | undefined {
    return this.#attribution?.capture?.();
  }

  /** Calls `fn` in a context that belongs to no caller. */
  detached(fn: () => void): void {
    const scope = this.#attribution?.detached;
    if (scope) scope.runInAsyncScope(fn);
    else fn();
  }

  /** Returns the context for an event that is being sent now. */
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

  /**
   * Detaches the job, because a slice runs in the unrelated context of whichever caller woke the
   * queue.
   */
  #runJob(job: Job): number {
    const scope = this.jobScope ?? this.#attribution?.detached;
    return scope ? scope.runInAsyncScope(job.run, job) : job.run();
  }

  /** Reuses the lane's scope, because creating one costs as much as half an event. */
  #turn(lane: Lane): void {
    const turn = lane.scope;
    this.#turnScope = turn;
    try {
      this.#spent +=
        turn !== undefined && turn.sender === lane.nextContext
          ? turn.scope.runInAsyncScope(lane.turn, lane, QUANTUM)
          : this.#turnInNewScope(lane);
    } finally {
      if (lane.hasEvents) this.#lanes.push(lane);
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
