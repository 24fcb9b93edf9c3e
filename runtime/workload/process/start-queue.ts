/**
 * Limits how many instances start concurrently, in FIFO order. If hundreds started at once, they
 * would compete for the CPU and all miss their deadlines. An instance that is waiting for something
 * other than the CPU gives up its place to the next one.
 */
import { readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import type { StartQueue } from '../../../actors/workload/ports/process.ts';
import type { Clock, TimerId } from '../../../machines/kernel/clock.ts';
import { QUEUE_MS_MAX } from '../../../machines/workload/instance-rules.ts';

const STARTS_PER_CORE = 4;
const STARTS_MIN = 8;
/**
 * How long an instance keeps its place when the CPUs are idle, when they are busy, and when the
 * mesh's event loop is saturated. In the last case the starting instances are waiting for the mesh,
 * so admitting more would make them all miss their deadlines.
 */
export const START_TURN_MS = { idle: 300, busy: 10_000, behind: 60_000 } as const;
/** The event loop utilization above which the mesh counts as saturated. */
const SATURATED_SHARE = 0.9;
const POLL_MS = 100;

/** Whether the runnable threads, excluding this one, occupy every core (proc_loadavg(5)). */
function areCoresBusy(): boolean {
  const running = /(\d+)\//.exec(readFileSync('/proc/loadavg', 'latin1'))?.[1];
  return Number(running) - 1 >= availableParallelism();
}

/**
 * Returns a function that reports whether the event loop has been saturated since its previous
 * call.
 */
function createLagWatch(): () => boolean {
  let before = performance.eventLoopUtilization();
  return () => {
    const { utilization } = performance.eventLoopUtilization(before);
    before = performance.eventLoopUtilization();
    return utilization > SATURATED_SHARE;
  };
}

export function createStartQueue(
  clock: Clock,
  {
    places: startsMax = Math.max(STARTS_MIN, STARTS_PER_CORE * availableParallelism()),
    isBusy = areCoresBusy,
    isBehind: isSaturated = createLagWatch(),
  } = {},
): StartQueue {
  /** When each starting instance was admitted, oldest first. */
  const starting = new Map<string, number>();
  const waiting = new Map<string, { readonly sinceMs: number; readonly proceed: () => void }>();
  let timer: TimerId = null;

  const admit = (): void => {
    const nowMs = clock.monotonicNow();
    for (const [instance, { sinceMs, proceed }] of waiting) {
      if (starting.size >= startsMax && nowMs - sinceMs < QUEUE_MS_MAX) break;
      waiting.delete(instance);
      starting.set(instance, nowMs);
      proceed();
    }
    if (waiting.size > 0) timer ??= clock.setTimeout(poll, POLL_MS);
  };

  const poll = (): void => {
    timer = null;
    const state = isSaturated() ? 'behind' : seemsBusy() ? 'busy' : 'idle';
    const beforeMs = clock.monotonicNow() - START_TURN_MS[state];
    for (const [instance, sinceMs] of starting) if (sinceMs <= beforeMs) starting.delete(instance);
    admit();
  };

  const seemsBusy = (): boolean => {
    try {
      return isBusy();
    } catch {
      // The process is probably out of file descriptors, so it is safer to delay further starts.
      return true;
    }
  };

  const leave = (instance: string): void => {
    waiting.get(instance)?.proceed();
    waiting.delete(instance);
    starting.delete(instance);
    admit();
  };

  return {
    leave,
    async enter(instance, signal) {
      signal.throwIfAborted();
      const abort = (): void => leave(instance);
      signal.addEventListener('abort', abort, { once: true });
      await new Promise<void>((proceed) => {
        waiting.set(instance, { sinceMs: clock.monotonicNow(), proceed });
        admit();
      });
      signal.removeEventListener('abort', abort);
      signal.throwIfAborted();
    },
  };
}
