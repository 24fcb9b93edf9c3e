import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';

interface Timer {
  readonly due: number;
  readonly sequence: number;
  readonly fn: () => void;
  live: boolean;
}

/** This leaves a test time to settle a promise after it has called `stop`. */
const SETTLED_TURNS = 30;

const isBefore = (a: Timer, b: Timer): boolean =>
  a.due < b.due || (a.due === b.due && a.sequence < b.sequence);

/**
 * A clock that is advanced manually. Timers fire in (due, sequence) order, each at its own due
 * time, including timers set by other timers. XState's SimulatedClock fires such chained timers
 * incorrectly.
 */
export class VirtualClock implements Clock {
  #nowMs: number;
  #sequence = 0;
  #heap: Timer[] = [];
  #live = 0;

  constructor(startMs = Date.UTC(2026, 0, 1)) {
    this.#nowMs = startMs;
  }

  /** Timers that are set and have neither fired nor been cleared. */
  get pending(): number {
    return this.#live;
  }

  /** Returns whole milliseconds like the system clock, even after a fractional delay. */
  now(): number {
    return Math.floor(this.#nowMs);
  }

  monotonicNow(): number {
    return this.#nowMs;
  }

  setTimeout(fn: () => void, delayMs: number): TimerId {
    const due = this.#nowMs + Math.max(0, delayMs);
    const timer: Timer = { due, sequence: this.#sequence++, fn, live: true };
    this.#push(timer);
    this.#live++;
    return timer;
  }

  clearTimeout(id: TimerId): void {
    const timer = id as Timer | undefined;
    if (!timer?.live) return;
    timer.live = false;
    this.#live--;
  }

  whenSettled(fn: () => void): void {
    void settle(SETTLED_TURNS).then(fn);
  }

  /** Advances time by `ms`. The work that a timer triggers settles before the next timer fires. */
  async advance(ms: number): Promise<void> {
    const end = this.#nowMs + ms;
    await settle();
    for (let next = this.#peek(); next && next.due <= end; next = this.#peek()) {
      this.#pop();
      this.#nowMs = Math.max(this.#nowMs, next.due);
      next.live = false;
      this.#live--;
      next.fn();
      await settle();
    }
    this.#nowMs = end;
  }

  /** Advances to the next timer and fires it. Returns false if no timer is set. */
  async fireNext(): Promise<boolean> {
    await settle();
    const next = this.#peek();
    if (next === undefined) return false;
    await this.advance(Math.max(0, next.due - this.#nowMs));
    return true;
  }

  /**
   * Advances to the next timer, fires it, and waits for `turns` turns of the event loop. One turn
   * is enough for work that uses only promises. Returns false if no timer is set.
   */
  async step(turns = 1): Promise<boolean> {
    const next = this.#peek();
    if (next === undefined) return false;
    this.#pop();
    this.#nowMs = Math.max(this.#nowMs, next.due);
    next.live = false;
    this.#live--;
    next.fn();
    await settle(turns);
    return true;
  }

  #peek(): Timer | undefined {
    while (this.#heap[0] && !this.#heap[0].live) this.#pop();
    return this.#heap[0];
  }

  #push(timer: Timer): void {
    const heap = this.#heap;
    let at = heap.push(timer) - 1;
    while (at > 0) {
      const up = (at - 1) >> 1;
      const parent = heap[up];
      if (!parent || !isBefore(timer, parent)) break;
      heap[at] = parent;
      at = up;
    }
    heap[at] = timer;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (!last || heap.length === 0) return;
    let at = 0;
    for (;;) {
      let down = 2 * at + 1;
      const left = heap[down];
      if (!left) break;
      const right = heap[down + 1];
      if (right && isBefore(right, left)) down++;
      const child = heap[down];
      if (!child || !isBefore(child, last)) break;
      heap[at] = child;
      at = down;
    }
    heap[at] = last;
  }
}

/** Waits for a few turns of the event loop, so that run queues drain. */
export async function settle(turns = 3): Promise<void> {
  for (let turn = 0; turn < turns; turn++)
    await new Promise<void>((resolve) => {
      setImmediate(resolve);
    });
}
