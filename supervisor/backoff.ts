import type { Random } from '../machines/kernel/random.ts';
import { BACKOFF_DEFAULT, type Backoff } from './child-spec.ts';

/** Returns the delay before consecutive restart number `attempt`, counted from 0. */
export function backoffDelayMs(backoff: Partial<Backoff>, attempt: number, random: Random): number {
  const {
    minMs = BACKOFF_DEFAULT.minMs,
    maxMs = Math.max(minMs, BACKOFF_DEFAULT.maxMs),
    factor = BACKOFF_DEFAULT.factor,
    jitter = BACKOFF_DEFAULT.jitter,
  } = backoff;
  return Math.min(maxMs, minMs * factor ** attempt) * (1 - jitter * random.fraction());
}
