import type { PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import type { Reconciler } from '../../../actors/gossip/ports/services.ts';
import { RESPONDER_IDLE_MS, FRAME_BYTES_MAX } from '../../../machines/gossip/session-limits.ts';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import { malformed } from './frame.ts';
import { initiate, reconcile, type Difference, type Splitting } from './negentropy.ts';
import { SealedSet } from './sealed-set.ts';

export interface ReconcilerParts {
  readonly store: Pick<PeerStore, 'publicSet' | 'onFeed'>;
  readonly clock: Clock;
}

interface CachedSet {
  readonly set: Promise<SealedSet>;
  readonly atMs: number;
}

/**
 * Reconciles against a store's messages. A session keeps using the set it started with while that
 * set is cached, so messages stored in the meantime are found by the next session.
 */
export function createReconciler({ store, clock }: ReconcilerParts): Reconciler {
  const readings = new Map<string, CachedSet>();
  let newest: CachedSet | undefined;
  /**
   * Whether a message was stored since `newest` was read. The listener is removed when the store
   * closes.
   */
  let hasGrown = false;
  store.onFeed(() => (hasGrown = true));

  const read = (): CachedSet => {
    if (newest !== undefined && clock.monotonicNow() - newest.atMs < SET_FRESH_MS) return newest;
    const set = store
      .publicSet(clock.now())
      .then((rows) => new SealedSet(rows.map(([id, createdAt]) => ({ id, createdAt }))));
    const reading = { set, atMs: clock.monotonicNow() };
    newest = reading;
    hasGrown = false;
    // Current callers get the rejection. Drop the failed read, so that the next call retries.
    set.catch(() => {
      if (newest === reading) newest = undefined;
      for (const [session, cached] of readings) if (cached === reading) readings.delete(session);
    });
    return reading;
  };
  const setOf = (session: string): Promise<SealedSet> => {
    for (const [other, { atMs }] of readings)
      if (clock.monotonicNow() - atMs > RESPONDER_IDLE_MS) readings.delete(other);
    const reading = readings.get(session) ?? read();
    readings.delete(session);
    readings.set(session, reading);
    const oldest = readings.keys().next();
    if (readings.size > SETS_CACHED_MAX && !oldest.done) readings.delete(oldest.value);
    return reading.set;
  };

  return {
    initiate: async (session) => hex(initiate(await setOf(session), SPLITTING)),
    reconcile: async (session, frame) => {
      const found: Difference = { have: [], need: [] };
      const options = { ...SPLITTING, role: 'requester', found } as const;
      const next = reconcile(await setOf(session), bytesOf(frame), options);
      return { need: found.need, next: next === null ? null : hex(next) };
    },
    respond: async (session, frame) => {
      // A new session must see everything stored before it began. Waiting limits reads to one per
      // SET_FRESH_MS.
      const outdated = hasGrown && !readings.has(session) ? newest : undefined;
      const restMs = outdated ? outdated.atMs + SET_FRESH_MS - clock.monotonicNow() : 0;
      if (restMs > 0) await pause(clock, restMs);
      if (newest === outdated) newest = undefined;
      const set = await setOf(session);
      // A responder always returns a frame, even if it holds only the version.
      return hex(reconcile(set, bytesOf(frame), { ...SPLITTING, role: 'responder' }));
    },
    forget: (session) => {
      readings.delete(session);
      // Free the set while no session is running.
      if (readings.size === 0) newest = undefined;
    },
  };
}

const hex = (bytes: Uint8Array | null): string => Buffer.from(bytes ?? []).toString('hex');

function bytesOf(frame: string): Uint8Array {
  if (!/^(?:[0-9a-f]{2})*$/.test(frame)) throw malformed('it is not lower-case hex');
  return Buffer.from(frame, 'hex');
}

/**
 * With these values, finding 10 missing messages among 100,000 takes 8 kB and three responses. The
 * reference's 16 buckets and 31 IDs take 14 kB and two.
 */
const BUCKETS = 8;
const IDS_MAX = 16;
/**
 * Sessions whose set is cached between rounds (7 MB per 100,000 messages). Other sessions reread
 * the set.
 */
export const SETS_CACHED_MAX = 8;
/** A set read within this time is shared with new sessions. */
export const SET_FRESH_MS = 2_000;

/** How this program splits ranges. */
export const SPLITTING: Splitting = {
  buckets: BUCKETS,
  idsMax: IDS_MAX,
  frameBytesMax: FRAME_BYTES_MAX,
};
