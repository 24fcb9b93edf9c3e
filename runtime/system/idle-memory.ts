/**
 * Gives memory back while a thread has nothing to do. By itself V8 keeps the room that a start or a burst of work has
 * needed, up to three times what is alive. No limit of the heap is set, so work is as fast as without this.
 */
import { flushCompileCache } from 'node:module';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const POLL_MS = 2_000;
/** The thread is idle while it uses less than this part of a core. */
const IDLE_SHARE = 0.05;
/** And has work for less than this part of the time: on a busy machine it may want more than it gets. */
const ACTIVE_SHARE = 0.25;
/** Less is not worth a pause. */
const GROWTH_BYTES = 16_000_000;
/** A collection stops the thread. Over time, all of them may take this part of it. */
const PAUSED_SHARE = 0.005;
/** Pauses that need not wait for that: after the start, and after the first work. */
const CREDIT_MS = 500;

type Collect = (options: { type: 'major'; execution: 'sync'; flavor: 'last-resort' }) => void;

/**
 * Until the result is disposed of. It keeps no process alive. `upkeep`: the part of a core that the thread uses while
 * nobody wants anything of it.
 */
export function giveBackMemoryWhenIdle(upkeep: () => number = () => 0): Disposable {
  // Bun has neither V8 nor a measure of its event loop.
  if ('bun' in process.versions) return { [Symbol.dispose]: () => undefined };
  let keptBytes = 0;
  let creditMs = CREDIT_MS;
  let lookedMs = cpuMs();
  let loop = performance.eventLoopUtilization();
  const timer = setInterval(() => {
    const { utilization } = performance.eventLoopUtilization(loop);
    const share = (cpuMs() - lookedMs) / POLL_MS;
    const isIdle = share < IDLE_SHARE + upkeep() && utilization < ACTIVE_SHARE + upkeep();
    creditMs = Math.min(CREDIT_MS, creditMs + PAUSED_SHARE * POLL_MS);
    keptBytes = Math.min(keptBytes, heldBytes());
    if (isIdle && creditMs > 0 && heldBytes() - keptBytes > GROWTH_BYTES) {
      const fromMs = cpuMs();
      // Else Node keeps the compiled code of every module until the process ends.
      flushCompileCache();
      collect();
      creditMs -= cpuMs() - fromMs;
      keptBytes = heldBytes();
    }
    lookedMs = cpuMs();
    loop = performance.eventLoopUtilization();
  }, POLL_MS).unref();
  return { [Symbol.dispose]: () => clearInterval(timer) };
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

function heldBytes(): number {
  const { total_physical_size: heap, external_memory: buffers } = getHeapStatistics();
  return heap + buffers;
}

let gc = globalThis.gc as Collect | undefined;

/** Only a collection of the last resort shrinks the room for young objects, and drops code that ran once. */
function collect(): void {
  if (!gc) {
    setFlagsFromString('--expose-gc');
    // Another thread may have put the flag back at this moment; then the next look tries again.
    gc = runInNewContext('globalThis.gc') as Collect | undefined;
    // Cached code is refused under other flags than it was made with.
    setFlagsFromString('--no-expose-gc');
  }
  gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}
