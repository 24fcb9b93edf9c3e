/**
 * How both databases store the type hash of an event ID: in the upper bits of `mesh_id.sender`. Only
 * the sender itself compares that column.
 */
import { isOtherType, typeHashOf } from '../../../../supervisor/durable/type-hash.ts';
import type { PostedMessage } from '../../../../supervisor/keyed/store.ts';

const SENDERS_MAX = 2 ** 32;

/** The number to add to the sender. */
export const typeBitsOf = (type: string | undefined): number =>
  type === undefined ? 0 : typeHashOf(type) * SENDERS_MAX;

/** SQL for the two parts of the column. */
export const SENDER = `sender % ${SENDERS_MAX}`;
export const TYPE_HASH = `sender / ${SENDERS_MAX}`;

export const isReused = (storedHash: unknown, { type }: PostedMessage): boolean =>
  type !== undefined && isOtherType(Number(storedHash), type);
