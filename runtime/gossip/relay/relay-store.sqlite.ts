/**
 * A relay's inboxes in one SQLite file. Accepted messages are durable (WAL, with every commit
 * synced), and requests in the same turn share a commit. Leases are only in memory, so
 * unacknowledged messages are redelivered after a restart: delivery is at least once.
 */
import type { EnvelopeHeader } from '../../../machines/gossip/envelope.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { CodedError } from '../../../machines/kernel/coded-error.ts';
import { UnsoundFile } from '../../system/sqlite/database.ts';
import { GroupDatabase } from '../../system/sqlite/group-database.ts';
import { hexIn, numberIn, octets, envelopeOf } from '../store/rows.ts';
import type { RelayLimits } from './limits.ts';
import { catchingRejection } from '../../../supervisor/callbacks.ts';

export interface SqliteRelayStoreOptions {
  /**
   * The database file, created if missing. Its directory must exist. `:memory:` gives a temporary
   * store.
   */
  readonly path: string;
  readonly clock: Clock;
  /** Size limit of the file. A commit beyond it is rejected. Default: 8 GiB. */
  readonly bytesMax?: number;
  /** Called when a corrupt file was renamed and replaced. Default: emit a process warning. */
  readonly onCorrupt?: (error: CodedError) => void;
}

/** One message for one inbox. */
export interface RelayMessage {
  readonly messageId: string;
  readonly recipient: string;
  readonly sender: string;
  /** Raw public key, lower-case hex. */
  readonly senderKey: string;
  readonly expiresAtMs: number;
  /** Accepted only while less than half of each quota is in use. */
  readonly isOptional?: boolean;
  /**
   * The canonical envelope as received. Kept as bytes to avoid several string copies of a large
   * one.
   */
  readonly envelope: Uint8Array;
}

/** The result of storing one message. */
export type AcceptResult = 'accepted' | 'duplicate' | 'inboxFull' | 'senderFull';

export interface LeasedMessage {
  readonly lease: string;
  readonly senderKey: string;
  readonly envelope: Uint8Array;
}

/** Inbox and sender quotas, in messages and bytes. */
type MessageQuotas = Pick<RelayLimits, keyof RelayLimits & `${'inbox' | 'sender'}${string}`>;

interface LeaseRequest {
  readonly max: number;
  readonly bytesMax: number;
  readonly leaseMs: number;
  readonly nowMs: number;
}

export interface RelayStoreCounts {
  readonly items: number;
  readonly bytes: number;
  readonly inboxes: number;
  readonly settled: number;
  readonly leased: number;
}

/**
 * Every method fails with MESH_ERR_DATABASE_UNAVAILABLE if the database is unusable, or
 * MESH_ERR_DATABASE_CORRUPT if it is damaged.
 */
export interface RelayStore {
  /** One result per message, in order; durable when it resolves. */
  accept(
    messages: readonly RelayMessage[],
    quotas: MessageQuotas,
  ): Promise<readonly AcceptResult[]>;
  /**
   * Leases unexpired messages that are not leased now: least often leased first, then oldest first.
   */
  lease(peer: string, request: LeaseRequest): readonly LeasedMessage[];
  /** Durably removes acknowledged messages. Unknown leases and those of other peers are ignored. */
  ack(peer: string, leases: readonly string[]): Promise<number>;
  /** Returns the headers of the peer's waiting messages, oldest first, without leasing them. */
  headers(peer: string, limit: number): readonly EnvelopeHeader[];
  hasMessages(peer: string, nowMs: number): boolean;
  /** Removes up to `limit` expired rows and returns the count. */
  prune(nowMs: number, limit: number): Promise<number>;
  counts(): RelayStoreCounts;
  /** Idempotent. */
  close(): void;
}

/* The relay's tables. IDs are raw bytes, and times are wall-clock milliseconds. */

/** `Myre` in ASCII, which marks the file as a relay database. */
const APPLICATION_ID = 0x4d797265;

/**
 * Schema version 1. `usage` tracks waiting messages per recipient (`r`), sender (`s`) and pair
 * (`p`), and is updated in the same transactions as `items`. `settled` lists acknowledged messages
 * until they expire, so that copies are recognised as duplicates.
 */
const VERSION_1 = `
  CREATE TABLE items (
    row        INTEGER PRIMARY KEY AUTOINCREMENT,
    recipient  BLOB NOT NULL,
    id         BLOB NOT NULL,
    sender     BLOB NOT NULL,
    sender_key BLOB NOT NULL,
    expires_at INTEGER NOT NULL,
    bytes      INTEGER NOT NULL,
    text       TEXT NOT NULL
  ) STRICT;
  CREATE UNIQUE INDEX items_message ON items (recipient, id);
  CREATE INDEX items_inbox ON items (recipient, row);
  CREATE INDEX items_expiry ON items (expires_at);
  CREATE TABLE settled (
    seq        INTEGER PRIMARY KEY,
    recipient  BLOB NOT NULL,
    id         BLOB NOT NULL,
    expires_at INTEGER NOT NULL
  ) STRICT;
  CREATE UNIQUE INDEX settled_message ON settled (recipient, id);
  CREATE INDEX settled_expiry ON settled (expires_at);
  CREATE TABLE usage (
    of    TEXT NOT NULL,
    who   BLOB NOT NULL,
    items INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    PRIMARY KEY (of, who)
  ) STRICT, WITHOUT ROWID;
`;

const MIGRATIONS = [VERSION_1];

const BYTES_MAX_DEFAULT = 8 * 1024 ** 3;
/** A small cache is enough: bodies are written and read once, so only the indexes benefit. */
const CACHE_BYTES = 4 * 1024 * 1024;
/**
 * Acknowledged messages remembered. A copy of an older one is accepted again, and its recipient
 * discards it.
 */
const SETTLED_MAX = 1_000_000;

/**
 * Opens the store. Throws MESH_ERR_DATABASE_LOCKED if another relay is using the file,
 * MESH_ERR_DATABASE_SCHEMA_NEWER or MESH_ERR_DATABASE_UNAVAILABLE.
 */
export function openRelayStore(options: SqliteRelayStoreOptions): RelayStore {
  const { path, clock, bytesMax = BYTES_MAX_DEFAULT } = options;
  const warn = (error: unknown): void =>
    process.emitWarning(error instanceof Error ? error : String(error));
  const onCorrupt = (error: CodedError): void =>
    catchingRejection((options.onCorrupt ?? warn)(error), warn);
  return new SqliteRelayStore(
    new GroupDatabase({
      path,
      applicationId: APPLICATION_ID,
      migrations: MIGRATIONS,
      bytesMax,
      cacheBytes: CACHE_BYTES,
      quarantine: { clock, onCorrupt },
    }),
  );
}

interface Lease {
  untilMs: number;
  count: number;
}

class SqliteRelayStore implements RelayStore {
  readonly #db: GroupDatabase;
  /** Keyed by row. An entry is removed with its row. */
  readonly #leases = new Map<number, Lease>();

  constructor(db: GroupDatabase) {
    this.#db = db;
  }

  accept(
    messages: readonly RelayMessage[],
    quotas: MessageQuotas,
  ): Promise<readonly AcceptResult[]> {
    return this.#db.write(() => messages.map((one) => this.#acceptOne(one, quotas)));
  }

  lease(peer: string, { max, bytesMax, leaseMs, nowMs }: LeaseRequest): readonly LeasedMessage[] {
    return this.#db.read(() => {
      const leased: LeasedMessage[] = [];
      let bytes = 0;
      for (const { row, count } of this.#leasable(peer, nowMs)) {
        if (leased.length === max) break;
        const found = this.#db.get(
          'SELECT CAST(text AS BLOB) AS envelope, sender_key FROM items WHERE row = ?',
          row,
        );
        if (found === undefined) continue;
        const envelope = bytesIn(found, 'envelope');
        bytes += envelope.length;
        if (bytes > bytesMax && leased.length > 0) break;
        this.#leases.set(row, { untilMs: nowMs + leaseMs, count: count + 1 });
        leased.push({ lease: String(row), senderKey: hexIn(found, 'sender_key'), envelope });
      }
      return leased;
    });
  }

  async ack(peer: string, leases: readonly string[]): Promise<number> {
    const rows = leases.filter((lease) => /^[1-9][0-9]{0,14}$/.test(lease)).map(Number);
    const recipient = octets(peer);
    const removed = await this.#db.write(() =>
      rows.filter((row) => {
        const found = this.#db.get(
          'SELECT row, recipient, sender, id, bytes, expires_at FROM items ' +
            'WHERE row = ? AND recipient = ?',
          row,
          recipient,
        );
        if (found === undefined) return false;
        this.#remove(found);
        this.#settle(found);
        return true;
      }),
    );
    for (const row of removed) this.#leases.delete(row);
    return removed.length;
  }

  headers(peer: string, limit: number): readonly EnvelopeHeader[] {
    return this.#db.read(() =>
      this.#db
        .all(
          'SELECT text FROM items WHERE recipient = ? ORDER BY row LIMIT +?',
          octets(peer),
          limit,
        )
        .map((row) => envelopeOf(row['text']).header),
    );
  }

  hasMessages(peer: string, nowMs: number): boolean {
    const sql = 'SELECT 1 AS one FROM items WHERE recipient = ? AND expires_at > ? LIMIT 1';
    return this.#db.read(() => this.#db.get(sql, octets(peer), nowMs) !== undefined);
  }

  async prune(nowMs: number, limit: number): Promise<number> {
    const { removed, rows } = await this.#db.write(() => {
      const expired = this.#db.all(
        'SELECT row, recipient, sender, bytes FROM items WHERE expires_at <= ? ' +
          'ORDER BY expires_at LIMIT +?',
        nowMs,
        limit,
      );
      for (const found of expired) this.#remove(found);
      const settled = this.#db.run(
        'DELETE FROM settled WHERE seq IN ' +
          '(SELECT seq FROM settled WHERE expires_at <= ? ORDER BY expires_at LIMIT +?)',
        nowMs,
        limit - expired.length,
      );
      this.#db.shrink();
      return {
        removed: expired.length + settled,
        rows: expired.map((found) => numberIn(found, 'row')),
      };
    });
    for (const row of rows) this.#leases.delete(row);
    return removed;
  }

  counts(): RelayStoreCounts {
    return this.#db.read(() => {
      const used = this.#db.get(
        "SELECT count(*) AS inboxes, total(items) AS items, total(bytes) AS bytes FROM usage WHERE of = 'r'",
      );
      const settled = this.#db.get('SELECT count(*) AS rows FROM settled');
      return {
        items: Number(used?.['items'] ?? 0),
        bytes: Number(used?.['bytes'] ?? 0),
        inboxes: Number(used?.['inboxes'] ?? 0),
        settled: Number(settled?.['rows'] ?? 0),
        leased: this.#leases.size,
      };
    });
  }

  close(): void {
    this.#leases.clear();
    this.#db.close();
  }

  #acceptOne(message: RelayMessage, quotas: MessageQuotas): AcceptResult {
    const [recipient, sender] = [octets(message.recipient), octets(message.sender)];
    const id = octets(message.messageId);
    const isKnown =
      this.#db.get('SELECT 1 AS one FROM items WHERE recipient = ? AND id = ?', recipient, id) ??
      this.#db.get('SELECT 1 AS one FROM settled WHERE recipient = ? AND id = ?', recipient, id);
    if (isKnown !== undefined) return 'duplicate';
    const bytes = message.envelope.length;
    const share = message.isOptional ? 0.5 : 1;
    const inbox = this.#usage('r', recipient);
    const ofPair = this.#usage('p', Buffer.concat([recipient, sender]));
    const isInboxFull =
      inbox.items >= share * quotas.inboxItemsMax ||
      inbox.bytes + bytes > share * quotas.inboxBytesMax ||
      ofPair.items >= share * quotas.inboxItemsOfSenderMax;
    if (isInboxFull) return 'inboxFull';
    const ofSender = this.#usage('s', sender);
    const isSenderFull =
      ofSender.items >= share * quotas.senderItemsMax ||
      ofSender.bytes + bytes > share * quotas.senderBytesMax;
    if (isSenderFull) return 'senderFull';
    this.#db.run(
      'INSERT INTO items (recipient, id, sender, sender_key, expires_at, bytes, text) ' +
        'VALUES (?, ?, ?, ?, ?, ?, CAST(? AS TEXT))',
      recipient,
      id,
      sender,
      octets(message.senderKey),
      message.expiresAtMs,
      bytes,
      message.envelope,
    );
    this.#use(recipient, sender, 1, bytes);
    return 'accepted';
  }

  /** The inbox's unleased rows, in delivery order. */
  #leasable(peer: string, nowMs: number): { readonly row: number; readonly count: number }[] {
    return this.#db
      .lists(
        'SELECT row FROM items WHERE recipient = ? AND expires_at > ? ORDER BY row',
        octets(peer),
        nowMs,
      )
      .map(([row]) => Number(row))
      .filter((row) => (this.#leases.get(row)?.untilMs ?? 0) <= nowMs)
      .map((row) => ({ row, count: this.#leases.get(row)?.count ?? 0 }))
      .toSorted((a, b) => a.count - b.count || a.row - b.row);
  }

  #remove(found: Record<string, unknown>): void {
    this.#db.run('DELETE FROM items WHERE row = ?', numberIn(found, 'row'));
    const [recipient, sender] = [bytesIn(found, 'recipient'), bytesIn(found, 'sender')];
    this.#use(recipient, sender, -1, -numberIn(found, 'bytes'));
  }

  #settle(found: Record<string, unknown>): void {
    this.#db.run(
      'INSERT INTO settled (recipient, id, expires_at) VALUES (?, ?, ?) ON CONFLICT DO NOTHING',
      bytesIn(found, 'recipient'),
      bytesIn(found, 'id'),
      numberIn(found, 'expires_at'),
    );
    this.#db.run(
      'DELETE FROM settled WHERE seq <= (SELECT max(seq) FROM settled) - ?',
      SETTLED_MAX,
    );
  }

  #usage(of: string, owner: Uint8Array): { readonly items: number; readonly bytes: number } {
    const found = this.#db.get(
      'SELECT items, bytes FROM usage WHERE of = ? AND who = ?',
      of,
      owner,
    );
    return { items: Number(found?.['items'] ?? 0), bytes: Number(found?.['bytes'] ?? 0) };
  }

  #use(recipient: Uint8Array, sender: Uint8Array, items: number, bytes: number): void {
    const owners = [
      ['r', recipient],
      ['s', sender],
      ['p', Buffer.concat([recipient, sender])],
    ] as const;
    for (const [of, owner] of owners) {
      this.#db.run(
        'INSERT INTO usage (of, who, items, bytes) VALUES (?, ?, ?, ?) ON CONFLICT (of, who) ' +
          'DO UPDATE SET items = items + excluded.items, bytes = bytes + excluded.bytes',
        of,
        owner,
        items,
        bytes,
      );
      if (items < 0)
        this.#db.run('DELETE FROM usage WHERE of = ? AND who = ? AND items <= 0', of, owner);
    }
  }
}

function bytesIn(row: Record<string, unknown>, column: string): Uint8Array {
  const bytes = row[column];
  if (bytes instanceof Uint8Array) return bytes;
  throw new UnsoundFile(`${column} is not a blob`);
}
