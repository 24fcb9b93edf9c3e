/** When a receiver may be sent the next message: after failures, and after many messages. Pure functions. */

/** What is known of the deliveries to one receiver; kept on disk. */
export interface RetryState {
  /** Tries in a row that have failed. */
  readonly failures: number;
  /** Why the last one failed; null: it did not. */
  readonly problem: string | null;
  /** Since when that goes on. */
  readonly failingSinceMs: number | null;
  readonly nextMs: number;
  /** When the last messages were delivered. */
  readonly sentMs: readonly number[];
}

export const NEW_PACE: RetryState = {
  failures: 0,
  problem: null,
  failingSinceMs: null,
  nextMs: 0,
  sentMs: [],
};

/** How a message could not be delivered. */
export interface DeliveryFailure {
  readonly problem: string;
  /** The receiver does not want it, so that another try will hardly help. */
  readonly isRefused: boolean;
  /** The receiver has asked for this pause. */
  readonly retryAfterMs?: number | undefined;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** Tries after a failure that may pass; then each hour. */
const RETRY_MS = [10_000, 30_000, MINUTE_MS, 5 * MINUTE_MS, 15 * MINUTE_MS, HOUR_MS] as const;
/**
 * Between tries after a refusal. Slack, Discord and ntfy refuse what was removed or forbidden, and lock out those who
 * go on; a receiver of one's own may have been away.
 */
const REFUSED_MS = [15 * MINUTE_MS, HOUR_MS, 6 * HOUR_MS] as const;
/** Nobody asks for longer in earnest. */
const RETRY_AFTER_MS_MAX = 6 * HOUR_MS;

/** Messages within an hour that follow each other at once. */
export const MESSAGES_AN_HOUR = 10;
/** Further ones come in this distance, and say together what has happened meanwhile. */
export const SUMMARY_MS = 10 * MINUTE_MS;

const last = <Item>(list: readonly Item[], at: number): Item | undefined =>
  list[Math.min(at, list.length - 1)];

export const delivered = ({ sentMs }: RetryState, nowMs: number): RetryState => {
  const recent = [...sentMs.filter((ms) => ms > nowMs - HOUR_MS && ms <= nowMs), nowMs];
  const nextMs = recent.length >= MESSAGES_AN_HOUR ? nowMs + SUMMARY_MS : nowMs;
  return { ...NEW_PACE, sentMs: recent.slice(-MESSAGES_AN_HOUR), nextMs };
};

/** `fraction`: a random one, so that several senders do not come back together. */
export function undelivered(
  pace: RetryState,
  { problem, isRefused, retryAfterMs = 0 }: DeliveryFailure,
  nowMs: number,
  fraction: number,
): RetryState {
  const pauseMs = last(isRefused ? REFUSED_MS : RETRY_MS, pace.failures) ?? HOUR_MS;
  const askedMs = Math.min(retryAfterMs, RETRY_AFTER_MS_MAX);
  return {
    ...pace,
    failures: pace.failures + 1,
    problem,
    failingSinceMs: pace.failingSinceMs ?? nowMs,
    nextMs: nowMs + Math.max(askedMs, pauseMs) + fraction * 0.1 * pauseMs,
  };
}

/** Also where the wall clock was set back since. */
export const mayTry = ({ nextMs }: RetryState, nowMs: number): boolean =>
  nowMs >= nextMs || nextMs - nowMs > 2 * RETRY_AFTER_MS_MAX;
