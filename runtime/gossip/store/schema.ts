/** A peer's tables. IDs and keys are raw bytes, and times are wall-clock milliseconds. */

/** `Mype` in ASCII, which marks the file as a peer database. */
export const APPLICATION_ID = 0x4d797065;

/** Meta messages are never stored. */
export const KINDS = ['public', 'direct', 'group'] as const;

/**
 * Values of `rules.rule`, by index. A `muted` author's messages are hidden but still forwarded. A
 * `blocked` author's are neither stored nor forwarded, whoever delivers them.
 */
export const RULES = ['muted', 'blocked'] as const;

/**
 * `messages` is kept narrow, so that a time query reads a fortieth of the pages that `envelopes`
 * occupies. `row` is the feed's sequence number: it is shared with `quarantine`, only increases and
 * is never reused. `stored_at` never decreases with `row`, whatever the clock does, so a time can
 * be found by binary search without an index.
 *
 * IDs are random, so each insert touches a different index page. Indexing only `prefix` (the first
 * six bytes) makes entries a third as long, so a batch touches a third as many pages. Lookups still
 * compare the full ID.
 *
 * Schema versions:
 * - 2: `outbox` has one row per recipient, kept without its text after the relay accepts or rejects
 *   the message. It replaces `dead_letters`.
 * - 3: adds `rules` for authors, `kept` messages, and a `messages` count per author.
 * - 4: adds `successors` for contacts that changed keys, and `posts` for the time since boot of own
 *   messages written with an unconfirmed clock.
 * - 5: direct and group messages keep their text in `outbox` until the receipt arrives
 *   (`arrived_at`). `rules.contact` is a blocked contact's name, or empty if it had none.
 * - 6: groups are stored only in `group_logs` and `group_updates`. Adds `outdated_peers` and `guests`.
 */
const VERSION_1 = `
  CREATE TABLE messages (
    row        INTEGER PRIMARY KEY,
    id         BLOB NOT NULL,
    prefix     INTEGER NOT NULL,
    sender     BLOB NOT NULL,
    kind       INTEGER NOT NULL,
    created_at INTEGER NOT NULL,
    expires_at INTEGER NOT NULL,
    stored_at  INTEGER NOT NULL
  ) STRICT;
  CREATE INDEX messages_prefix ON messages (prefix);
  CREATE INDEX messages_expiry ON messages (expires_at);
  CREATE TABLE envelopes (row INTEGER PRIMARY KEY, text TEXT NOT NULL) STRICT;
  CREATE TABLE quarantine (
    row        INTEGER PRIMARY KEY,
    id         BLOB NOT NULL,
    signature  TEXT NOT NULL,
    sender     BLOB NOT NULL,
    via        TEXT NOT NULL,
    expires_at INTEGER NOT NULL,
    stored_at  INTEGER NOT NULL,
    text       TEXT NOT NULL,
    UNIQUE (id, signature)
  ) STRICT;
  CREATE INDEX quarantine_sender ON quarantine (sender);
  CREATE INDEX quarantine_expiry ON quarantine (expires_at);
  CREATE TABLE tombstones (
    seq        INTEGER PRIMARY KEY,
    id         BLOB NOT NULL,
    signature  TEXT NOT NULL,
    via        TEXT NOT NULL,
    expires_at INTEGER NOT NULL,
    UNIQUE (id, signature)
  ) STRICT;
  CREATE INDEX tombstones_expiry ON tombstones (expires_at);
  CREATE TABLE ended (id BLOB PRIMARY KEY, expires_at INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  CREATE INDEX ended_expiry ON ended (expires_at);
  CREATE TABLE keys (
    peer_id    BLOB PRIMARY KEY,
    public_key BLOB NOT NULL,
    expires_at INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX keys_expiry ON keys (expires_at);
  CREATE TABLE peers (
    peer_id       BLOB PRIMARY KEY,
    name          TEXT,
    queried_at    INTEGER,
    completed_at  INTEGER,
    session_id    TEXT,
    session_start INTEGER,
    session_since INTEGER,
    outcome       TEXT,
    misbehaved    INTEGER NOT NULL DEFAULT 0
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE seen (id BLOB PRIMARY KEY, expires_at INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  CREATE INDEX seen_expiry ON seen (expires_at);
  CREATE TABLE outbox (
    seq        INTEGER PRIMARY KEY,
    id         BLOB NOT NULL UNIQUE,
    attempts   INTEGER NOT NULL DEFAULT 0,
    due_at     INTEGER NOT NULL DEFAULT 0,
    expires_at INTEGER NOT NULL,
    text       TEXT NOT NULL
  ) STRICT;
  CREATE INDEX outbox_due ON outbox (due_at, seq);
  CREATE INDEX outbox_expiry ON outbox (expires_at);
  CREATE TABLE dead_letters (
    seq        INTEGER PRIMARY KEY,
    id         BLOB NOT NULL UNIQUE,
    attempts   INTEGER NOT NULL,
    code       TEXT NOT NULL,
    reason     TEXT NOT NULL,
    expires_at INTEGER NOT NULL,
    text       TEXT NOT NULL
  ) STRICT;
  CREATE INDEX dead_letters_expiry ON dead_letters (expires_at);
  CREATE TABLE counters (name TEXT PRIMARY KEY, value INTEGER NOT NULL) STRICT, WITHOUT ROWID;
`;

const VERSION_2 = `
  ALTER TABLE outbox RENAME TO outbox_1;
  DROP INDEX outbox_due;
  DROP INDEX outbox_expiry;
  CREATE TABLE outbox (
    seq        INTEGER PRIMARY KEY,
    id         BLOB NOT NULL,
    recipient  BLOB NOT NULL,
    state      INTEGER NOT NULL DEFAULT 0,
    attempts   INTEGER NOT NULL DEFAULT 0,
    due_at     INTEGER NOT NULL DEFAULT 0,
    code       TEXT,
    reason     TEXT,
    expires_at INTEGER NOT NULL,
    text       TEXT NOT NULL,
    UNIQUE (id, recipient)
  ) STRICT;
  CREATE INDEX outbox_due ON outbox (due_at, seq) WHERE state = 0;
  CREATE INDEX outbox_refused ON outbox (seq) WHERE state = 2;
  CREATE INDEX outbox_expiry ON outbox (expires_at);
  INSERT INTO outbox (id, recipient, attempts, due_at, expires_at, text)
    SELECT id, unhex(json_extract(text, '$.header.recipient_id')), attempts, due_at, expires_at, text
    FROM outbox_1 ORDER BY seq;
  INSERT OR IGNORE INTO outbox (id, recipient, state, attempts, code, reason, expires_at, text)
    SELECT id, unhex(json_extract(text, '$.header.recipient_id')), 2, attempts, code, reason, expires_at,
      text FROM dead_letters ORDER BY seq;
  DROP TABLE outbox_1;
  DROP TABLE dead_letters;
`;

/** Values of `outbox.state`, by index. */
export const DELIVERY_STATES = ['waiting', 'sent', 'refused'] as const;

const VERSION_3 = `
  CREATE TABLE rules (peer_id BLOB PRIMARY KEY, rule INTEGER NOT NULL) STRICT, WITHOUT ROWID;
  ALTER TABLE messages ADD COLUMN kept INTEGER NOT NULL DEFAULT 0;
  DROP INDEX messages_expiry;
  CREATE INDEX messages_expiry ON messages (expires_at) WHERE kept = 0;
  CREATE INDEX messages_kept ON messages (sender) WHERE kept = 1;
  ALTER TABLE keys ADD COLUMN messages INTEGER NOT NULL DEFAULT 0;
  UPDATE keys SET messages = counted.n
    FROM (SELECT sender, count(*) AS n FROM messages GROUP BY sender) AS counted
    WHERE counted.sender = keys.peer_id;
`;

const VERSION_4 = `
  CREATE TABLE successors (
    peer_id   BLOB PRIMARY KEY,
    successor BLOB NOT NULL,
    row       INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE posts (seq INTEGER PRIMARY KEY, boot_id TEXT NOT NULL, boot_ms INTEGER NOT NULL) STRICT;
`;

const VERSION_5 = `
  ALTER TABLE outbox ADD COLUMN arrived_at INTEGER;
  DROP INDEX outbox_due;
  CREATE INDEX outbox_due ON outbox (due_at, seq) WHERE state <> 2 AND text <> '';
  CREATE INDEX outbox_waiting ON outbox (seq) WHERE state = 0;
  ALTER TABLE rules ADD COLUMN contact TEXT;
`;

/**
 * Additions that a store of version 5 may have, so they are found by table name. This set is from 0.4.0.
 * - `held` and `streams` order received direct messages, and `outbox.sequence` numbers sent ones.
 * - `messages.missed` counts the direct messages just before this one that never arrived.
 * - `requests` has the IDs that callers gave to `post` and `send`.
 */
export const ADDITIONS = `
  CREATE TABLE held (
    id BLOB PRIMARY KEY, author BLOB NOT NULL, stream INTEGER NOT NULL, sequence INTEGER NOT NULL,
    oldest INTEGER NOT NULL, until INTEGER NOT NULL, stored_at INTEGER NOT NULL, text TEXT NOT NULL
  ) STRICT;
  CREATE INDEX held_order ON held (author, stream, sequence, oldest, until);
  CREATE TABLE streams (author BLOB, stream INTEGER, last INTEGER, PRIMARY KEY (stream, author)) STRICT;
  CREATE TABLE requests (key TEXT PRIMARY KEY, digest TEXT, id BLOB, expires_at INTEGER) STRICT;
  CREATE INDEX requests_expiry ON requests (expires_at);
  ALTER TABLE messages ADD COLUMN missed INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE outbox ADD COLUMN sequence INTEGER;
  CREATE INDEX outbox_order ON outbox (recipient, sequence, expires_at) WHERE state <> 2 AND text <> '';
`;

/**
 * The additions from 0.5.0.
 * - `voids` has the sequence numbers that nothing waits for from the time `at`.
 * - `vouched` has the messages that are known to come before their author's key change.
 * - `unconfirmed` has the numbered messages that entered the feed and still need a receipt.
 */
export const GAP_ADDITIONS = `
  CREATE TABLE voids (
    author BLOB, stream INTEGER, first INTEGER, last INTEGER, at INTEGER, expires_at INTEGER,
    UNIQUE (author, stream, last, first, at)
  ) STRICT;
  CREATE INDEX voids_expiry ON voids (expires_at);
  CREATE TABLE vouched (author BLOB, id BLOB, expires_at INTEGER, UNIQUE (author, id)) STRICT;
  CREATE INDEX vouched_expiry ON vouched (expires_at);
  CREATE TABLE unconfirmed (row INTEGER PRIMARY KEY) STRICT;
  ALTER TABLE messages ADD COLUMN origin INTEGER NOT NULL DEFAULT 0;
`;

/**
 * A store of 0.6.0 has the `group_` tables already. `groups/import-files.ts` completes this step.
 * - `group_logs` has each `GroupLog` as JSON, and `group_updates` its signed updates in order.
 * - `group_withheld` has the group messages whose authors are not members.
 * - `outdated_peers` has the senders of the `group/1` texts that were ignored.
 * - `guests` has the contacts that accepted an invitation. It outlasts a block, unlike a row of `peers`.
 */
const VERSION_6 = `
  CREATE TABLE IF NOT EXISTS group_logs (id TEXT PRIMARY KEY, text TEXT NOT NULL) STRICT;
  CREATE TABLE IF NOT EXISTS group_updates (log TEXT NOT NULL, text TEXT NOT NULL) STRICT;
  CREATE INDEX IF NOT EXISTS group_updates_log ON group_updates (log);
  CREATE TABLE IF NOT EXISTS group_withheld (id TEXT PRIMARY KEY, sender TEXT, expires_at INTEGER, text TEXT) STRICT;
  CREATE TABLE outdated_peers (peer_id BLOB UNIQUE, expires_at INTEGER NOT NULL) STRICT;
  CREATE TABLE guests (peer_id BLOB PRIMARY KEY) STRICT, WITHOUT ROWID;
`;

/**
 * Values of `messages.origin`. A `proven` message has its place in its author's sequence, whichever
 * key signed it. A `doubtful` one has none, so it gets no receipt and the next one counts it as missed.
 * A `vouched` one has no number, and is known to come before its author's key change.
 */
export const ORIGIN = { unnumbered: 0, proven: 1, doubtful: 2, vouched: 3 } as const;

export const MIGRATIONS = [VERSION_1, VERSION_2, VERSION_3, VERSION_4, VERSION_5, VERSION_6];
