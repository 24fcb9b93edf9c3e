/**
 * Returns memory to the operating system while a thread is idle. By default V8 keeps the heap space
 * that start-up or a burst of work needed, up to three times the live data. No heap limit is set,
 * so throughput is unaffected.
 */
import modules from 'node:module';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const POLL_MS = 2_000;
/** An idle thread uses less than this fraction of a core. */
const IDLE_SHARE = 0.05;
/**
 * An idle thread's event loop utilization is also below this. On a busy server, a thread may get
 * less CPU than it needs.
 */
const ACTIVE_SHARE = 0.25;
/** The minimum heap growth that justifies a pause. */
const GROWTH_BYTES = 16_000_000;
/** A collection pauses the thread. Over time, pauses may take at most this fraction of its time. */
const PAUSED_SHARE = 0.005;
/** The initial pause budget, which allows collections after start-up and after the first work. */
const CREDIT_MS = 500;

type Collect = (options: { type: 'major'; execution: 'sync'; flavor: 'last-resort' }) => void;

/**
 * Runs until the result is disposed, without keeping the process alive. `upkeep` returns the
 * fraction of a core that the thread uses for background work when idle.
 */
export function releaseMemoryWhenIdle(upkeep: () => number = () => 0): Disposable {
  // Bun and Deno have neither event loop utilization nor Node's compile cache.
  if ('bun' in process.versions || 'deno' in process.versions)
    return { [Symbol.dispose]: () => undefined };
  let retainedBytes = 0;
  let creditMs = CREDIT_MS;
  let lastCpuMs = cpuMs();
  let loop = performance.eventLoopUtilization();
  const timer = setInterval(() => {
    const { utilization } = performance.eventLoopUtilization(loop);
    const share = (cpuMs() - lastCpuMs) / POLL_MS;
    const isIdle = share < IDLE_SHARE + upkeep() && utilization < ACTIVE_SHARE + upkeep();
    creditMs = Math.min(CREDIT_MS, creditMs + PAUSED_SHARE * POLL_MS);
    retainedBytes = Math.min(retainedBytes, allocatedBytes());
    if (isIdle && creditMs > 0 && allocatedBytes() - retainedBytes > GROWTH_BYTES) {
      const fromMs = cpuMs();
      // Otherwise Node keeps every module's compile cache in memory until the process exits.
      modules.flushCompileCache();
      collect();
      creditMs -= cpuMs() - fromMs;
      retainedBytes = allocatedBytes();
    }
    lastCpuMs = cpuMs();
    loop = performance.eventLoopUtilization();
  }, POLL_MS).unref();
  return { [Symbol.dispose]: () => clearInterval(timer) };
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

function allocatedBytes(): number {
  const { total_physical_size: heap, external_memory: buffers } = getHeapStatistics();
  return heap + buffers;
}

let gc = globalThis.gc as Collect | undefined;

/** Only a last-resort collection shrinks the young generation and drops code that ran once. */
function collect(): void {
  if (!gc) {
    setFlagsFromString('--expose-gc');
    // Another thread may have just reset the flag. If so, the next poll tries again.
    gc = runInNewContext('globalThis.gc') as Collect | undefined;
    // V8 rejects cached code that was compiled with different flags.
    setFlagsFromString('--no-expose-gc');
  }
  gc?.({ type: 'major', execution: 'sync', flavor: 'last-resort' });
}
