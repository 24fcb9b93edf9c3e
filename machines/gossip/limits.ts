/** Limits for envelopes and the handshake. Sizes are in bytes; time units are in the names. */

/** Body of a non-meta message: enough for a long post with a small picture. */
export const BODY_BYTES_MAX = 64 * 1024;
/** Encoded non-meta envelope: the base64 body plus room for the header. */
export const ENVELOPE_BYTES_MAX = 96 * 1024;
/** Encoded meta envelope: one full delivery, whose bodies are base64-encoded twice. */
export const META_ENVELOPE_BYTES_MAX = 1024 * 1024;
/** Body of a meta message: in base64, it must fit into its envelope with the header. */
export const META_BODY_BYTES_MAX = 720 * 1024;
/** Base64 length of the largest body. */
export const BODY_CHARS_MAX = (META_BODY_BYTES_MAX / 3) * 4;
/** Maximum message lifetime (7 days). After that, a peer may forget that it saw the message. */
export const TTL_SECONDS_MAX = 7 * 24 * 60 * 60;
/** No message predates the protocol, so an earlier time means that the clock was never set. */
export const PROTOCOL_BEGAN_MS = Date.UTC(2026, 0, 1);
/**
 * How far an author's clock may be ahead. NTP is accurate to seconds, a manually set clock to
 * minutes.
 */
export const FUTURE_SKEW_MS = 5 * 60 * 1000;

/**
 * Minimum time between queries to the same peer. Uses a monotonic clock and holds across restarts.
 */
export const MESH_QUERY_INTERVAL_SECS = 600;
/** How far a query looks back, even if the last completed session is more recent. */
export const DEFAULT_MESH_WINDOW_SECS = 24 * 60 * 60;
/** IDs per `mesh_available`. 2,000 IDs are 131 KiB, or a tenth of a second on a slow link. */
export const AVAILABLE_IDS_MAX = 2000;
/** IDs per `mesh_request`: more than one delivery can hold, even of small messages. */
export const REQUESTED_IDS_MAX = 1000;
/** Total size of the envelopes in one `mesh_delivery`; 683 KiB in base64. */
export const DELIVERY_BYTES_MAX = 512 * 1024;
/** Key changes, and void ranges, per `gap_fill`. A peer has 8 former keys, and uses few lifetimes. */
export const FILL_ITEMS_MAX = 16;

/** Posts stored per author: two a minute for a week. Other messages may double this number. */
export const AUTHOR_MESSAGES_MAX = 20_000;
/** How long a sender keeps an expired message, and the ID of a request: longer than a seasonal closure. */
export const SENDER_MEMORY_MS = 90 * 24 * 60 * 60_000;
/** Envelopes quarantined per author whose key is unknown. This bounds the cost of forgeries. */
export const QUARANTINE_PER_AUTHOR_MAX = 64;
/** Envelopes quarantined in total. */
export const QUARANTINE_MAX = 4096;
