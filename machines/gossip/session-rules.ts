/** Sync session rules, shared by the machines, their bindings and the specs. */
import type { MeshAvailable, MeshDelivery } from './meta-message.schema.ts';
import {
  RESPONSES_MAX,
  CLOCK_SKEW_MS,
  LOOK_BACK_MAX_MS,
  LOOK_BACK_MIN_MS,
  QUERY_INTERVAL_MS,
  RELAY_BACKOFF_MAX_MS,
  RELAY_BACKOFF_MIN_MS,
} from './session-limits.ts';

/** The result of posting a message. A `lost` message may or may not have arrived, and is resent. */
export type Posted =
  | { readonly type: 'posted' }
  | { readonly type: 'lost'; readonly code: string }
  | { readonly type: 'refused'; readonly code: string };

/** Outcomes of a requester's session. Only `done` advances the look-back. */
const SESSION_OUTCOMES = ['done', 'refused', 'timedOut', 'misbehaved'] as const;
export type SessionOutcome = (typeof SESSION_OUTCOMES)[number];

/**
 * The start of a query's window, in milliseconds since the epoch: a day ago or shortly before the
 * last completed session began, whichever is earlier, but never more than the maximum message
 * lifetime ago.
 */
export function sinceOf(nowMs: number, completedAtMs: number | null): number {
  const longest = nowMs - LOOK_BACK_MAX_MS;
  const wanted =
    completedAtMs === null
      ? longest
      : Math.min(nowMs - LOOK_BACK_MIN_MS, completedAtMs - CLOCK_SKEW_MS);
  return Math.max(0, longest, wanted);
}

/** Whether a peer did not answer the last time that it was asked. */
export const isUnresponsiveOutcome = ({ outcome }: { readonly outcome: string | null }): boolean =>
  outcome === 'timedOut';

/**
 * The remaining query interval after a restart. It is clamped, because the wall clock may have
 * jumped.
 */
export const restOfInterval = (nowMs: number, queriedAtMs: number | null): number =>
  queriedAtMs === null
    ? 0
    : Math.min(QUERY_INTERVAL_MS, Math.max(0, queriedAtMs + QUERY_INTERVAL_MS - nowMs));

/**
 * Whether a page is inconsistent: its cursor points to itself, or it is empty but not the last
 * page.
 */
export const isPageImplausible = (
  page: Pick<MeshAvailable, 'answers' | 'cursor' | 'end' | 'message_ids' | 'reconcile'>,
): boolean =>
  page.reconcile === undefined &&
  !page.end &&
  (page.cursor === null || page.cursor === page.answers || page.message_ids.length === 0);

/** Whether a response belongs to the most recent request. */
export const isResponseTo = (
  response: Pick<MeshAvailable, 'session_id' | 'answers'>,
  request: { readonly session: string; readonly cursor: string | null },
): boolean => response.session_id === request.session && response.answers === request.cursor;

/** Like `isResponseTo`, for deliveries. Each message request has its own marker. */
export const isDeliveryFor = (
  delivery: Pick<MeshDelivery, 'session_id' | 'cursor'>,
  request: { readonly session: string; readonly requests: number },
): boolean =>
  delivery.session_id === request.session && delivery.cursor === requestMark(request.requests);

/**
 * The marker of a message request. Without it, a late response to a retried request would be
 * mistaken for the response to the next one, and every later request would be sent twice.
 */
export const requestMark = (requests: number): string => `request-${requests}`;

/** The marker of a reconciliation round, sent in place of a page cursor. */
export const roundMark = (round: number): string => `round-${round}`;

export const canRespondAgain = (responses: number): boolean => responses < RESPONSES_MAX;

/** Exponential backoff from `minMs` to `maxMs`. */
export const backoffMs = (failures: number, minMs: number, maxMs: number): number =>
  Math.min(maxMs, minMs * 2 ** Math.min(30, Math.max(0, failures - 1)));

/** The backoff after this many consecutive relay failures. */
export const relayBackoffMs = (failures: number): number =>
  backoffMs(failures, RELAY_BACKOFF_MIN_MS, RELAY_BACKOFF_MAX_MS);
