/**
 * The progress of a call. It is a field of its promise's own snapshot, so it is stored, fitted and
 * restored at any depth.
 */
import type { Snapshot } from 'xstate';

export const CALL_FAILED = 'MESH_ERR_SUPERVISOR_CALL_FAILED';

/** Identifies one attempt of a call. */
export interface CallAttempt {
  /** The idempotency key, which is the same in every attempt. */
  readonly key: string;
  /** The number of attempts that have begun. */
  readonly attempt: number;
}

export interface CallState extends CallAttempt {
  /** The earliest time for the next attempt. Absent unless the call is waiting. */
  readonly dueAtMs?: number | undefined;
  /** The message of the last error, with secrets redacted. */
  readonly error?: string | undefined;
  /** Set if the call has ended without an `onError`, which suspends its actor. */
  readonly hasFailed?: true | undefined;
  /** For a promise that `calls` does not name, how often its failure has crashed the actor. */
  readonly rejections?: number;
  /** The attempts from before the last suspension, which no longer count. */
  readonly earlierAttempts?: number | undefined;
  /** The time of the `ask` that began the call, if one did. */
  readonly askedAtMs?: number | undefined;
  /** The number of calls that its process had begun in the same millisecond, if any. */
  readonly place?: number;
  /** Set during the backoff of such a call. It goes to the front of the queue afterwards. */
  readonly isBackingOff?: true | undefined;
  /** The trace context of the step that began the call. */
  readonly trace?: string;
}

export type CallSnapshot = Snapshot<unknown> & {
  readonly input?: unknown;
  readonly call?: CallState;
};

export interface StoredCall extends CallState {
  /** The name of the promise in `setup`. */
  readonly name: string;
}

interface Saved {
  readonly status?: string;
  readonly children?: Record<string, { readonly src: string; readonly snapshot: Saved } | null>;
  call?: CallState;
}

/** Returns the call in the snapshot of an active promise. */
export function callIn(snapshot: unknown): CallState | undefined {
  const saved = snapshot as Saved | undefined;
  return saved?.status === 'active' ? saved.call : undefined;
}

export const isRunning = (call: CallState): boolean =>
  call.attempt > 0 && call.dueAtMs === undefined && !call.hasFailed;

/** Ranks stay exact with this many places in a millisecond, and with this offset until the year 2109. */
const PLACES = 1024;
export const ASKED_OFFSET = 2 ** 43;

/**
 * Orders the waiting calls: those of an `ask` come first, and each group has its oldest call first. The
 * rank is a time, minus ASKED_OFFSET for an `ask`. Its fraction orders the calls of one millisecond.
 */
export const rankOf = ({ askedAtMs, dueAtMs = 0, place = 0 }: CallState): number =>
  (askedAtMs === undefined ? dueAtMs : askedAtMs - ASKED_OFFSET) +
  Math.min(place, PLACES - 1) / PLACES;

export const timeOfRank = (rank: number): number =>
  Math.floor(rank < 0 ? rank + ASKED_OFFSET : rank);

/** The highest rank that is due at this time. */
export const rankDueAt = (nowMs: number): number => nowMs + (PLACES - 1) / PLACES;

function* promisesIn(parent: unknown): Generator<readonly [string, CallState, Saved]> {
  for (const child of Object.values((parent as Saved | undefined)?.children ?? {})) {
    const call = callIn(child?.snapshot);
    if (child && call) yield [child.src, call, child.snapshot];
    else if (child?.snapshot?.status === 'active') yield* promisesIn(child.snapshot);
  }
}

/** Lists the calls in a machine's persisted snapshot, at any depth. */
export const callsIn = (snapshot: unknown): StoredCall[] =>
  Array.from(promisesIn(snapshot), ([name, call]) => ({ name, ...call }));

/** Gives a call a new set of attempts. */
export const renewed = ({ key, attempt, error, trace }: CallState, nowMs: number): CallState => ({
  key,
  attempt,
  error,
  earlierAttempts: attempt,
  dueAtMs: nowMs,
  ...(trace && { trace }),
});

/** Renews the failed calls of a valid record. Returns undefined if no call changes. */
export function withRenewedCalls(
  text: string,
  nowMs: number,
  endsBackoff: boolean,
): string | undefined {
  if (!text.includes('"call":')) return undefined;

  const record = JSON.parse(text) as { snapshot: unknown };
  const stuck = [...promisesIn(record.snapshot)].filter(
    ([, { hasFailed, dueAtMs = 0 }]) => hasFailed || (endsBackoff && dueAtMs > nowMs),
  );
  for (const [, call, promise] of stuck)
    promise.call = call.hasFailed ? renewed(call, nowMs) : { ...call, dueAtMs: nowMs };
  return stuck.length > 0 ? JSON.stringify(record) : undefined;
}
