import { cpus } from 'node:os';

/** The averaging window. It covers two samples taken ten seconds apart. */
const WINDOW_MS = 15_000;
/**
 * The minimum time between samples. The kernel counts in 10 ms ticks, so shorter intervals are
 * noisy.
 */
const SPACING_MS = 900;

interface Sample {
  readonly atMs: number;
  readonly idleMs: number;
  readonly allMs: number;
}

/** Measures this server's CPU usage across all processes. */
export class CpuLoad {
  #samples: readonly Sample[] = [];
  readonly cores = cpus().length;

  /**
   * Returns the usage of all cores, in percent, since the oldest sample in the window. Returns null
   * for the first sample.
   */
  percent(atMs: number): number | null {
    const kept = this.#samples.filter((sample) => atMs - sample.atMs <= WINDOW_MS);
    const times = cpus().map((core) => core.times);
    const sumOf = (values: readonly number[]): number => values.reduce((sum, one) => sum + one, 0);
    const now = {
      atMs,
      idleMs: sumOf(times.map(({ idle }) => idle)),
      allMs: sumOf(times.flatMap((one) => Object.values(one))),
    };
    const last = kept.at(-1);
    if (last === undefined || atMs - last.atMs >= SPACING_MS) this.#samples = [...kept, now];
    const [oldest] = kept;
    if (oldest === undefined || now.allMs <= oldest.allMs) return null;
    return 100 * (1 - (now.idleMs - oldest.idleMs) / (now.allMs - oldest.allMs));
  }
}
