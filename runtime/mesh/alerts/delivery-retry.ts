/** Pure functions for the backoff and rate limit of each alert channel. */

/** The delivery state of one channel. It is stored on disk. */
export interface RetryState {
  /** The number of consecutive failed attempts. */
  readonly failures: number;
  /** Why the last attempt failed, or null if it succeeded. */
  readonly problem: string | null;
  /** When the current run of failures began. */
  readonly failingSinceMs: number | null;
  readonly nextMs: number;
  /** The delivery times of the most recent messages. */
  readonly sentMs: readonly number[];
}

export const NO_ATTEMPTS: RetryState = {
  failures: 0,
  problem: null,
  failingSinceMs: null,
  nextMs: 0,
  sentMs: [],
};

export interface DeliveryFailure {
  readonly problem: string;
  /** True if the channel rejected the message, so a retry is unlikely to help. */
  readonly isRefused: boolean;
  /** The delay that the channel asked for. */
  readonly retryAfterMs?: number | undefined;
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;

/** The retry delays after a transient failure. The last one repeats. */
const RETRY_MS = [10_000, 30_000, MINUTE_MS, 5 * MINUTE_MS, 15 * MINUTE_MS, HOUR_MS] as const;
/**
 * The retry delays after a rejection. Slack, Discord and ntfy reject removed or forbidden webhooks
 * and block clients that keep trying, but a self-hosted endpoint may only have been down.
 */
const REFUSED_MS = [15 * MINUTE_MS, HOUR_MS, 6 * HOUR_MS] as const;
/** A longer Retry-After is assumed to be a mistake. */
const RETRY_AFTER_MS_MAX = 6 * HOUR_MS;

/** How many messages per hour are sent without delay. */
export const MESSAGES_PER_HOUR = 10;
/** Beyond that limit, alerts are batched into one message at this interval. */
export const SUMMARY_MS = 10 * MINUTE_MS;

const last = <Item>(list: readonly Item[], at: number): Item | undefined =>
  list[Math.min(at, list.length - 1)];

export const delivered = ({ sentMs }: RetryState, nowMs: number): RetryState => {
  const recent = [...sentMs.filter((ms) => ms > nowMs - HOUR_MS && ms <= nowMs), nowMs];
  const nextMs = recent.length >= MESSAGES_PER_HOUR ? nowMs + SUMMARY_MS : nowMs;
  return { ...NO_ATTEMPTS, sentMs: recent.slice(-MESSAGES_PER_HOUR), nextMs };
};

/**
 * Records a failed attempt. `fraction` is a random number for jitter, so that several senders do
 * not retry together.
 */
export function undelivered(
  retry: RetryState,
  { problem, isRefused, retryAfterMs = 0 }: DeliveryFailure,
  nowMs: number,
  fraction: number,
): RetryState {
  const backoffMs = last(isRefused ? REFUSED_MS : RETRY_MS, retry.failures) ?? HOUR_MS;
  const requestedMs = Math.min(retryAfterMs, RETRY_AFTER_MS_MAX);
  return {
    ...retry,
    failures: retry.failures + 1,
    problem,
    failingSinceMs: retry.failingSinceMs ?? nowMs,
    nextMs: nowMs + Math.max(requestedMs, backoffMs) + fraction * 0.1 * backoffMs,
  };
}

/**
 * Whether the next attempt is due. Also true if the wall clock was set far back. An urgent message
 * is exempt from the hourly limit, but not from the backoff of a failing channel.
 */
export const mayTry = (
  { nextMs, failures }: RetryState,
  nowMs: number,
  isUrgent = false,
): boolean =>
  (isUrgent && failures === 0) || nowMs >= nextMs || nextMs - nowMs > 2 * RETRY_AFTER_MS_MAX;
