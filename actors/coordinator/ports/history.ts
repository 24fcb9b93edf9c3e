import type { Digest } from '../../../machines/kernel/ids.ts';
import type { LatestRecord } from '../../../machines/coordinator/transition.ts';

/** The kinds of content that the history stores by SHA-256. */
export type ContentKind = 'manifests' | 'policies' | 'transitions';

/**
 * The result of updating `latest`. After `unavailable` the outcome is unknown, so read it again.
 */
export type SwapResult =
  | { readonly type: 'swapped' }
  | { readonly type: 'mismatch'; readonly found: LatestRecord | null }
  | { readonly type: 'unavailable'; readonly cause: unknown };

/** Used in place of a transition when the latest record exists but is unreadable. */
export const DAMAGED = 'damaged';

/** `changed`: read the history again. `failed`: the watch has stopped. */
export type HistoryEvent =
  | { readonly type: 'changed' }
  | { readonly type: 'failed'; readonly message: string };

/** Encrypted seed shares whose receipt is not confirmed yet. The bytes are not secret. */
export interface StoredDelivery {
  readonly id: Digest;
  readonly bytes: Uint8Array;
}

/** Size limit for one history entry. */
export const CONTENT_BYTES_MAX = 1024 * 1024;
/** Number of deliveries kept. The oldest are dropped first. */
export const DELIVERIES_MAX = 64;

/**
 * Stores manifests, policies and transitions by SHA-256, plus a pointer to the latest transition.
 * Coordinators in several processes can share one history. Every write is durable when its promise
 * resolves. If the store is unusable, every method rejects with MESH_ERR_HISTORY_UNAVAILABLE within
 * seconds.
 */
export interface History {
  /**
   * Stores content and resolves to its digest. Idempotent. Rejects with MESH_ERR_HISTORY_TOO_LARGE
   * above `CONTENT_BYTES_MAX`.
   */
  put(kind: ContentKind, bytes: Uint8Array): Promise<Digest>;
  /**
   * Reads content and verifies its digest. Rejects with MESH_ERR_HISTORY_CORRUPT on a mismatch, and
   * with MESH_ERR_HISTORY_MISSING if there is no such entry.
   */
  get(kind: ContentKind, digest: Digest): Promise<Uint8Array>;
  /**
   * `null` before the first transition. Rejects with MESH_ERR_HISTORY_CORRUPT for a malformed
   * record.
   */
  latest(): Promise<LatestRecord | null>;
  /**
   * Sets `latest` to `next` if its current transition is `expected`, atomically across processes.
   * `null` expects no record, and `DAMAGED` a malformed one. A store failure resolves to
   * `unavailable` instead of rejecting.
   */
  compareAndSwap(expected: Digest | typeof DAMAGED | null, next: LatestRecord): Promise<SwapResult>;
  /**
   * Notifies the listener when `latest` may have changed. Events can be lost, so poll as well.
   * After `failed`, call `watch` again. The listener must not throw. Returns an idempotent
   * unsubscribe function.
   */
  watch(listener: (event: HistoryEvent) => void): () => void;
  /** Idempotent upsert. */
  saveDelivery(id: Digest, bytes: Uint8Array): Promise<void>;
  /** At most `DELIVERIES_MAX`, newest first. */
  deliveries(): Promise<readonly StoredDelivery[]>;
  /** Idempotent. */
  dropDelivery(id: Digest): Promise<void>;
  /** Stops all watches and makes later calls reject. Idempotent. */
  close(): Promise<void>;
}

/** The newest point in the history that this Coordinator has seen. */
export interface MinimumGeneration {
  readonly generation: number;
  readonly transition: Digest;
  /**
   * SubjectPublicKeyInfo of the mesh's transition signing key, in hex. The seed never changes, so a
   * latest transition signed by another key is corruption. Absent in a value that was merged
   * from `floor.json`.
   */
  readonly signingKey?: string;
}

/** Whether `next` has a newer generation than `stored`, or adds the missing signing key. */
export const isRaised = (stored: MinimumGeneration | null, next: MinimumGeneration): boolean =>
  stored === null ||
  stored.generation < next.generation ||
  (stored.signingKey === undefined &&
    next.signingKey !== undefined &&
    stored.transition === next.transition);

/**
 * Records the newest state that this Coordinator has verified. It is stored outside the history, so
 * that replacing the history with an older copy is detected.
 */
export interface MinimumGenerationStore {
  /**
   * `null` if nothing is stored yet. Rejects with MESH_ERR_HISTORY_CORRUPT for a malformed file.
   */
  read(): Promise<MinimumGeneration | null>;
  /** Durable when it resolves. Does nothing unless `isRaised` is true for the new value. */
  raise(minimum: MinimumGeneration): Promise<void>;
}
