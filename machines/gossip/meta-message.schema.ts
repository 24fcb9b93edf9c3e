/**
 * The bodies of meta messages, version 1, as canonical JSON. Each is signed by its envelope and
 * addressed to one peer. Responses go only to the envelope's sender, and a body whose `peer_id` is
 * not that sender is rejected.
 *
 *     message_request → mesh_available → mesh_request → mesh_delivery, repeated until `end`
 *
 * The requester drives the exchange and the responder is stateless, so a lost message costs only a
 * repeated request. Unknown fields and types are rejected; extensions are negotiated as
 * capabilities.
 *
 * Outside the handshake, a `receipt` tells an author that direct or group messages have arrived.
 * A reader that lacks direct messages sends a `gap`, and their author answers with a `gap_fill`.
 * `key_replaced` tells a peer that it signs with a former key.
 */
import { z } from 'zod';
import { messageIdSchema, peerIdSchema, signingKeySchema } from './envelope.ts';
import { AVAILABLE_IDS_MAX, FILL_ITEMS_MAX, REQUESTED_IDS_MAX } from './limits.ts';
import { CAPABILITIES_MAX, CURSOR_CHARS_MAX, FRAME_BYTES_MAX } from './session-limits.ts';

/** The capability of range-based set reconciliation, protocol version 1. */
export const NEGENTROPY = 'negentropy/1';

/** 16 random bytes chosen by the requester, as 32 lower-case hex digits. */
const sessionIdSchema = z.string().regex(/^[0-9a-f]{32}$/, 'must be 32 lower-case hex digits');
/** The position from which the responder continues. Opaque to the requester. */
const cursor = z
  .string()
  .regex(/^[\x21-\x7e]+$/, 'is not printable ASCII')
  .max(CURSOR_CHARS_MAX)
  .nullable();
const frame = z
  .string()
  .regex(/^(?:[0-9a-f]{2})+$/, 'is not lower-case hex')
  .max(2 * FRAME_BYTES_MAX);
const timestamp = z.int().min(0);
const ids = (max: number) => z.array(messageIdSchema).max(max);
const session = { peer_id: peerIdSchema, session_id: sessionIdSchema };

/**
 * Step 1: asks for the IDs of messages since a given time. Sent for every page and reconciliation
 * round.
 */
const messageRequestSchema = z.strictObject({
  type: z.literal('message_request'),
  ...session,
  since_timestamp: timestamp,
  cursor,
  capabilities: z.array(z.string().regex(/^[a-z0-9/.-]{1,40}$/)).max(CAPABILITIES_MAX),
  reconcile: frame.exactOptional(),
});

/** Step 2: lists available IDs. Unless `end` is set, `cursor` points to the next page. */
const meshAvailableSchema = z.strictObject({
  type: z.literal('mesh_available'),
  ...session,
  since_timestamp: timestamp,
  message_ids: ids(AVAILABLE_IDS_MAX),
  /** The cursor of the request that this answers. */
  answers: cursor,
  cursor,
  end: z.boolean(),
  /** The responder's time when it read its store. */
  as_of: timestamp,
  reconcile: frame.exactOptional(),
});

/** Step 3: requests the missing messages. */
const meshRequestSchema = z.strictObject({
  type: z.literal('mesh_request'),
  ...session,
  message_ids: ids(REQUESTED_IDS_MAX).min(1),
  /** A request marker, which the response echoes. */
  cursor,
});

/** Step 4: delivers as many of the messages as fit, in the order requested. */
const meshDeliverySchema = z.strictObject({
  type: z.literal('mesh_delivery'),
  ...session,
  /** Decoded one by one, so that a broken envelope does not affect the others. */
  envelopes: z.array(z.unknown()).max(REQUESTED_IDS_MAX),
  /** Keys of their authors by peer id. */
  sender_keys: z.record(peerIdSchema, signingKeySchema),
  /** Echoes the request's marker. */
  cursor,
  /** The delivery covers the whole request. */
  end: z.boolean(),
  /** Requested IDs that are no longer available. */
  gone: ids(REQUESTED_IDS_MAX),
});

/** Confirms to an author that these messages are in the feed. */
const receiptSchema = z.strictObject({
  type: z.literal('receipt'),
  peer_id: peerIdSchema,
  message_ids: ids(REQUESTED_IDS_MAX).min(1),
});

const stream = { peer_id: peerIdSchema, stream: z.uint32() };
/** Sequence numbers, including both ends. */
const range = { first: z.uint32(), last: z.uint32() };

/** Tells an author that these direct messages are missing, or cannot enter the feed yet. */
const gapSchema = z.strictObject({ type: z.literal('gap'), ...stream, ...range });

/** Answers a `gap`. An author who foresees a gap sends it unasked, because it may go offline. */
const gapFillSchema = z.strictObject({
  type: z.literal('gap_fill'),
  ...stream,
  /** One for each of the author's former keys. */
  key_changes: z.array(z.unknown()).max(FILL_ITEMS_MAX),
  /** The number of the last direct message before the latest key change. */
  key_changed_after: z.uint32(),
  sender_keys: z.record(peerIdSchema, signingKeySchema),
  /** Repeated messages. A relay would drop them as duplicates if they were posted by themselves. */
  envelopes: z.array(z.unknown()).max(REQUESTED_IDS_MAX),
  /** Messages that the author really wrote, even if a former key signed them. */
  vouched: ids(REQUESTED_IDS_MAX),
  /** From the time `at`, no further message with these numbers will come. */
  voids: z.array(z.strictObject({ ...range, at: timestamp })).max(FILL_ITEMS_MAX),
});

/** Sent to a former key that has written. If that key is still in use, its owner sends the notice back. */
const keyReplacedSchema = z.strictObject({
  type: z.literal('key_replaced'),
  peer_id: peerIdSchema,
  former_id: peerIdSchema,
  /** The direct messages that the former key signed. */
  message_ids: ids(REQUESTED_IDS_MAX),
});

/** Any meta message, by its `type`. */
export const metaMessageSchema = z.discriminatedUnion('type', [
  messageRequestSchema,
  meshAvailableSchema,
  meshRequestSchema,
  meshDeliverySchema,
  receiptSchema,
  gapSchema,
  gapFillSchema,
  keyReplacedSchema,
]);

export type MessageRequest = z.output<typeof messageRequestSchema>;
export type MeshAvailable = z.output<typeof meshAvailableSchema>;
export type MeshRequest = z.output<typeof meshRequestSchema>;
export type MeshDelivery = z.output<typeof meshDeliverySchema>;
export type Gap = z.output<typeof gapSchema>;
export type GapFill = z.output<typeof gapFillSchema>;
export type KeyReplaced = z.output<typeof keyReplacedSchema>;
export type MetaMessage = z.output<typeof metaMessageSchema>;
/** The two request types. */
export type MetaRequest = MessageRequest | MeshRequest;
/** The two response types. */
export type MetaResponse = MeshAvailable | MeshDelivery;
