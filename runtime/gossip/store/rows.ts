/** Helpers for reading and writing SQLite rows. */
import type { Envelope } from '../../../machines/gossip/envelope.ts';
import { TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import { UnsoundFile } from '../../system/sqlite/database.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';

export type Row = Readonly<Record<string, unknown>>;

/** Selects outbox rows that await the relay or a receipt. Must match the partial indexes exactly. */
export const IN_FLIGHT = "state <> 2 AND text <> ''";

export const octets = (hex: string): Buffer => Buffer.from(hex, 'hex');

/** The indexed prefix of an ID: six bytes, which fit in a safe integer. */
const PREFIX_DIGITS = 12;

/** The index key of an ID. */
export const prefixOf = (id: string): number => Number.parseInt(id.slice(0, PREFIX_DIGITS), 16);

/** Whether a verified message with this ID is stored, in the feed or held back. */
export const hasMessage = (db: GroupDatabase, id: string, bytes: Uint8Array): boolean =>
  db.get(HAS_MESSAGE, prefixOf(id), bytes) !== undefined;
const HAS_MESSAGE =
  'SELECT 1 FROM messages WHERE prefix = ?1 AND id = ?2 UNION ALL SELECT 1 FROM held WHERE id = ?2';

/** The `expires_at` of a message that has outlived its lifetime, and stays until the store is full. */
export const RETAINED = 8_640_000_000_000_000;

/** Call it inside a write. A retained message no longer counts against its author's quota. */
export function removeMessage(db: GroupDatabase, row: number): void {
  const removed = db.get('DELETE FROM messages WHERE row = ? RETURNING sender, expires_at', row);
  db.run('DELETE FROM envelopes WHERE row = ?', row);
  if (removed === undefined || removed['expires_at'] === RETAINED) return;
  db.run(
    'UPDATE keys SET messages = messages - 1 WHERE peer_id = ?',
    removed['sender'] as Uint8Array,
  );
}

/** Reads a blob column as hex. */
export function hexIn(row: Row, column: string): string {
  const bytes = row[column];
  if (!(bytes instanceof Uint8Array)) throw new UnsoundFile(`${column} is not a blob`);
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('hex');
}

export const numberIn = (row: Row, column: string): number => row[column] as number;
export const textIn = (row: Row, column: string): string => row[column] as string;
export const numberOrNull = (row: Row, column: string): number | null =>
  row[column] as number | null;
export const textOrNull = (row: Row, column: string): string | null => row[column] as string | null;

/** Parses a stored envelope, which was validated before it was written. */
export function envelopeOf(text: unknown): Envelope {
  try {
    return JSON.parse(text as string) as Envelope;
  } catch (cause) {
    throw new UnsoundFile('a stored envelope is not valid JSON', { cause });
  }
}

/** Reads a monotonic counter; 0 before its first use. */
export const counter = (db: GroupDatabase, name: string): number =>
  Number(db.get('SELECT value FROM counters WHERE name = ?', name)?.['value'] ?? 0);

export function setCounter(db: GroupDatabase, name: string, value: number): void {
  db.run(
    'INSERT INTO counters (name, value) VALUES (?, ?) ' +
      'ON CONFLICT (name) DO UPDATE SET value = excluded.value',
    name,
    value,
  );
}

export const countIn = (db: GroupDatabase, table: string): number =>
  Number(db.get(`SELECT count(*) AS rows FROM ${table}`)?.['rows'] ?? 0);

/** How long an unused key is kept: the maximum message lifetime. */
const KEY_RETENTION_MS = 1000 * TTL_SECONDS_MAX;

/**
 * Stores a key or extends its expiry; call it inside a write. The key for an ID never changes,
 * because the ID is its hash.
 */
export function saveKey(db: GroupDatabase, peerId: string, publicKey: string, nowMs: number): void {
  db.run(
    'INSERT INTO keys (peer_id, public_key, expires_at) VALUES (?, ?, ?) ' +
      'ON CONFLICT (peer_id) DO UPDATE SET expires_at = max(expires_at, excluded.expires_at)',
    octets(peerId),
    octets(publicKey),
    nowMs + KEY_RETENTION_MS,
  );
}
