/** Turns a client's idempotency key into an event ID, and finds the receipt of an earlier attempt. */
import { isTaken, ownIdOf, type Authorship } from '../../../supervisor/keyed/authorship.ts';
import type { TreeParts } from '../storage/keyed/tree-parts.ts';
import { liveError } from './errors.ts';

/**
 * The keys of `connect`, which have 128 random bits. Only a retry repeats one, even if another user
 * has signed in meanwhile.
 */
const RANDOM_KEY = /^(?=.{32})\d{1,10}(-\d{1,10}){3}$/;
const QUEUED_POLL_MS = 250;

export interface EventId {
  readonly id: string;
  readonly by: Authorship;
}

export type Receipt = {
  readonly isHandled?: boolean | undefined;
  /** Set if `allow` refused the event just before its step. */
  readonly isDenied?: true;
  readonly rev?: number | undefined;
};

/** The prefix keeps clients from using up the ids of the server's own events. */
export const eventIdOf = (key: string, author: string): EventId => ({
  id: `client:${key}`,
  by: { author, isShared: !RANDOM_KEY.test(key) },
});

/** Resolves to nothing unless an event with this ID was accepted earlier. It never stores an event. */
export async function earlierReceipt(
  { store, toStored }: TreeParts,
  path: string,
  { id, by }: EventId,
  timeoutMs: number,
): Promise<Receipt | undefined> {
  const ids = [id, ownIdOf(id, by)];
  const wanted = ids.map((one) => ({ path: toStored(path), id: JSON.stringify(one) }));

  for (const endMs = performance.now() + timeoutMs; performance.now() < endMs;) {
    const earlier = (await store.outcomes(wanted)).find(
      ({ state, firstAddress }) => state !== 'unknown' && !isTaken(firstAddress, by),
    );
    if (!earlier) return undefined;
    const { state, outcome, rev } = earlier;
    if (state === 'applied') return outcome ? (JSON.parse(outcome) as Receipt) : { rev };
    await new Promise((resolve) => setTimeout(resolve, QUEUED_POLL_MS));
  }
  throw liveError('MESH_ERR_LIVE_UNAVAILABLE', 'The event is still queued.');
}
