/**
 * A direct message's position among the messages from its author to its recipient. The position is
 * the start of the body's nonce, so the signature covers it, and releases that know no positions
 * read the message as before. The nonce stays unique: its other seven bytes are random.
 *
 *     marker (4 bytes), stream (4), sequence (4), sequence - oldest (2), waitSeconds (3)
 */
import type { Envelope } from '../../machines/gossip/envelope.ts';
import { TTL_SECONDS_MAX } from '../../machines/gossip/limits.ts';

export interface Position {
  /** Identifies the author's store, because a new store starts again at 1. */
  readonly stream: number;
  /** Counts from 1. */
  readonly sequence: number;
  /** The oldest message that the author was still delivering. No earlier one is worth waiting for. */
  readonly oldest: number;
  /** All earlier messages have expired this long after this one was written. */
  readonly waitSeconds: number;
}

/**
 * Added to `header.seq` of every numbered message, to show that its author answers gap reports. The
 * nonce has no room for flags, so they are in `seq`.
 */
export const FILLS_GAPS = 2 ** 48;
/** Added as well if a key change comes before the message. */
export const AFTER_KEY_CHANGE = 2 * FILLS_GAPS;

/** `Mseq` in ASCII. */
const MARKER = 0x4d736571;
const POSITION_BYTES = 17;

export function positionBytes({ stream, sequence, oldest, waitSeconds }: Position): Uint8Array {
  const bytes = Buffer.alloc(POSITION_BYTES);
  bytes.writeUInt32BE(MARKER, 0);
  bytes.writeUInt32BE(stream, 4);
  bytes.writeUInt32BE(sequence, 8);
  bytes.writeUInt16BE(Math.min(sequence - oldest, 0xffff), 12);
  bytes.writeUIntBE(Math.min(waitSeconds, TTL_SECONDS_MAX), 14, 3);
  return bytes;
}

/** Undefined for other kinds, protocol messages, and messages that were written before 0.4.0. */
export function positionOf({ header, body }: Envelope): Position | undefined {
  if (header.kind !== 'direct') return undefined;
  // 24 characters hold the body's type byte and the position.
  const bytes = Buffer.from(body.slice(0, 24), 'base64').subarray(1);
  if (bytes.length < POSITION_BYTES || bytes.readUInt32BE(0) !== MARKER) return undefined;
  const sequence = bytes.readUInt32BE(8);
  return {
    stream: bytes.readUInt32BE(4),
    sequence,
    oldest: sequence - bytes.readUInt16BE(12),
    waitSeconds: Math.min(bytes.readUIntBE(14, 3), TTL_SECONDS_MAX),
  };
}
