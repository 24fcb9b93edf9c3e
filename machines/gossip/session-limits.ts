/** Limits for sync sessions. Times are in milliseconds unless the name has another unit. */
import { DEFAULT_MESH_WINDOW_SECS, MESH_QUERY_INTERVAL_SECS, TTL_SECONDS_MAX } from './limits.ts';

/** Minimum time between queries to the same peer. */
export const QUERY_INTERVAL_MS = MESH_QUERY_INTERVAL_SECS * 1000;
/** How far the first query looks back: no message lives longer. */
export const LOOK_BACK_MAX_MS = TTL_SECONDS_MAX * 1000;
/** Minimum look-back of any query. */
export const LOOK_BACK_MIN_MS = DEFAULT_MESH_WINDOW_SECS * 1000;
/** Maximum expected clock skew. The look-back starts this much earlier. */
export const CLOCK_SKEW_MS = 5 * 60_000;

/**
 * A requester starts after a random delay up to this, so that peers started together do not ask at
 * the same time.
 */
export const START_SPREAD_MS = 2_000;
/**
 * The store and the relay normally answer in milliseconds, so a step that takes this long is stuck.
 */
export const STEP_TIMEOUT_MS = 30_000;
/** A round trip passes through two inboxes, each polled at least twice in this time. */
export const RESPONSE_TIMEOUT_MS = 60_000;
/** Attempts per request. More than three losses in a row are unlikely to be chance. */
export const ATTEMPTS_MAX = 4;
/** Pages and rounds per session. A million IDs at 500 per page need 2,000. */
export const PAGES_MAX = 4096;

/** Length limit for the responder's opaque cursor. */
export const CURSOR_CHARS_MAX = 128;
/** Size of a reconciliation frame: 4,096 IDs, or a quarter of a meta message in hex. */
export const FRAME_BYTES_MAX = 128 * 1024;
/** Capabilities that one peer may announce. */
export const CAPABILITIES_MAX = 16;
/** Lifetime of a meta message. By then, the request has been repeated anyway. */
export const META_TTL_SECONDS = 600;

/**
 * A responder stops after this long without a request. Its requester makes four attempts in this
 * time.
 */
export const RESPONDER_IDLE_MS = 5 * 60_000;
/** Responses per session, counting both pages and deliveries. */
export const RESPONSES_MAX = 16_384;
/** Responders in total. Each queues at most one request. */
export const RESPONDERS_MAX = 256;
/**
 * Sessions that one peer may start per query interval. A normal peer starts one, plus one for each
 * `mesh sync`.
 */
export const SESSIONS_PER_INTERVAL_MAX = 42;
/**
 * Responders per peer. A responder is not told when its session is over, so a new session evicts
 * the oldest.
 */
export const RESPONDERS_PER_PEER_MAX = 4;
/** Peers whose sessions are counted. The peer with the oldest session is evicted first. */
export const COUNTED_PEERS_MAX = 4096;
/** Peers queried concurrently. */
export const REQUESTERS_MAX = 32;
/** Peers that did not answer last time get at most half of the requesters. */
export const UNRESPONSIVE_REQUESTERS_MAX = REQUESTERS_MAX / 2;
/** Longest interval between two queries to a peer that does not answer. */
export const UNRESPONSIVE_INTERVAL_MAX_MS = 6 * 60 * 60_000;

/**
 * The sync loop checks for due peers at least this often, because clocks jump and peers are added.
 */
export const SYNC_TICK_MS = 30_000;

/** Inbox polling interval in the absence of wake-ups. */
export const INBOX_POLL_MS = 15_000;
/** Messages per lease. A quarter of the one-minute lease is enough to handle them. */
export const INBOX_BATCH_MAX = 64;
/** Initial backoff when the relay is unreachable. Doubles up to the maximum. */
export const RELAY_BACKOFF_MIN_MS = 1_000;
/** Maximum relay backoff, so that all peers catch up within half a minute of the relay's return. */
export const RELAY_BACKOFF_MAX_MS = 15_000;

/** Messages per outbox batch. */
export const OUTBOX_BATCH_MAX = 32;
/** Outbox polling interval in the absence of notifications. */
export const OUTBOX_POLL_MS = 60_000;
/** Initial backoff after a failed send. Doubles up to the maximum. */
export const OUTBOX_BACKOFF_MIN_MS = 2_000;
/** Initial wait for a receipt before resending a message. Doubles up to the maximum. */
export const RECEIPT_WAIT_MIN_MS = 60_000;
/** Longest wait between two attempts for one message. */
export const OUTBOX_BACKOFF_MAX_MS = 15 * 60_000;

/** How often expired messages are removed. */
export const PRUNE_INTERVAL_MS = 60_000;
/** Rows removed per transaction, so that the write lock is held for only milliseconds. */
export const PRUNE_BATCH_MAX = 1000;
