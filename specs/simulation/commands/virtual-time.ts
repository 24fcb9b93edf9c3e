/**
 * Puts every timer of this process on one virtual clock. Sockets, files, threads and child processes stay real, and time stands still
 * while one of them has work to do.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';
import { Piscina } from 'piscina';
import { VirtualClock } from '../../support/virtual-clock.ts';

/** The simulated process that the current code belongs to: a mesh or a `mesh` command. Its timers end when it `isGone`. */
export const owners = new AsyncLocalStorage();

const real = { setTimeout, now: Date.now };
/** TLS checks certificates against the real time, so the virtual time must stay behind it. */
const LAG_MS = 6 * 3_600_000;
const PENDING_WORK = /Req|Immediate|ProcessWrap|ConnectWrap|WriteWrap|ShutdownWrap/;
/** A closed socket reports to its owner one turn after its last event. */
const QUIET_TURNS = 2;
const SPINS_MAX = 20;
/** The CPU time after which one moment counts as an endless loop. Loading the product takes about a second. */
const MOMENT_CPU_MS_MAX = 10_000;

export let clock = new VirtualClock(real.now() - LAG_MS);
let threadTasks = 0;
let originMs = clock.monotonicNow();

/** Drops all timers. `performance.now()` continues. */
export function resetClock(): void {
  const elapsedMs = clock.monotonicNow() - originMs;
  clock = new VirtualClock(real.now() - LAG_MS);
  originMs = clock.monotonicNow() - elapsedMs;
}

class Timer {
  readonly #clock = clock;
  readonly #owner = owners.getStore();
  readonly #fire: () => void;
  readonly #delayMs: number;
  #id;

  constructor(callback, delayMs, isRepeated: boolean) {
    this.#delayMs = Math.max(1, Number(delayMs) || 0);
    this.#fire = () => {
      if (this.#owner?.isGone) return;
      if (isRepeated) this.refresh();
      owners.run(this.#owner, callback);
    };
    this.refresh();
  }

  refresh() {
    this.close();
    this.#id = this.#clock.setTimeout(this.#fire, this.#delayMs);
    return this;
  }

  close(): void {
    this.#clock.clearTimeout(this.#id);
  }

  ref = () => this;
  unref = () => this;
}

export function sleep(ms: number, value?, { signal } = {}) {
  const { promise, resolve, reject } = Promise.withResolvers();
  const abort = () => reject(new DOMException('The operation was aborted', 'AbortError'));
  if (signal?.aborted) abort();
  signal?.addEventListener('abort', abort);
  const timer = new Timer(() => resolve(value), ms, false);
  return promise.finally(() => {
    timer.close();
    signal?.removeEventListener('abort', abort);
  });
}

/** Call this before the product is loaded. It cannot be undone. */
export function useVirtualTime(): void {
  const starter =
    (isRepeated: boolean) =>
    (callback, ms, ...args) =>
      new Timer(() => callback(...args), ms, isRepeated);
  const clear = (timer) => void timer?.close();
  Object.assign(globalThis, {
    setTimeout: starter(false),
    setInterval: starter(true),
    clearTimeout: clear,
    clearInterval: clear,
  });
  Object.assign(process.getBuiltinModule('node:timers/promises'), { setTimeout: sleep });
  syncBuiltinESMExports();

  const { run } = Piscina.prototype;
  Piscina.prototype.run = function (...args) {
    threadTasks++;
    return run.apply(this, args).finally(() => threadTasks--);
  };

  Date.now = () => clock.now();
  performance.now = () => clock.monotonicNow() - originMs;
  Object.assign(AbortSignal, {
    timeout(ms: number) {
      const deadline = new AbortController();
      setTimeout(() => deadline.abort(new DOMException('The time is up', 'TimeoutError')), ms);
      return deadline.signal;
    },
  });
}

const { nodeTiming } = performance;
const cpuMs = () => process.threadCpuUsage().user / 1_000;
const turn = () => new Promise((resolve) => void setImmediate(resolve));

async function untilIdle(): Promise<void> {
  let beganMs: number | undefined;
  let { events } = nodeTiming.uvMetricsInfo;
  for (let quiet = 0, spins = 0; quiet < QUIET_TURNS;) {
    await turn();
    const before = events;
    ({ events } = nodeTiming.uvMetricsInfo);
    const pending = process.getActiveResourcesInfo();
    const isWaiting = pending.some((name) => PENDING_WORK.test(name));
    quiet = isWaiting || threadTasks > 0 || events > before ? 0 : quiet + 1;
    const isComputing = events > before || pending.includes('Immediate');
    if (isComputing && cpuMs() - (beganMs ??= cpuMs()) > MOMENT_CPU_MS_MAX)
      throw new Error('The mesh loops without waiting.');
    spins = isComputing ? 0 : spins + 1;
    if (spins > SPINS_MAX) await new Promise((resolve) => void real.setTimeout(resolve, 1));
  }
}

/** Lets time pass until `isDone()`, or for `ms` at most. Resolves to `isDone()`. */
export async function runUntil(isDone: () => boolean, ms: number): Promise<boolean> {
  let isLate = false;
  const isOver = () => isLate || isDone();
  const timer = clock.setTimeout(() => (isLate = true), ms);
  for (await untilIdle(); !isOver(); await untilIdle()) await clock.step(0);
  clock.clearTimeout(timer);
  return isDone();
}

export const runFor = (ms: number) => runUntil(() => false, ms);

/** Lets time pass until `work` has settled. */
export async function finish(work: Promise<unknown>, what: string) {
  let isDone = false;
  void Promise.allSettled([work]).then(() => (isDone = true));
  if (await runUntil(() => isDone, 600_000)) return work;
  throw new Error(`${what} did not finish within ten minutes.`);
}
