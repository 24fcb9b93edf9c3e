/** Gives a message a new timestamp. Commands use it too, so it imports no actor. */
import type { Envelope } from '../../machines/gossip/envelope.ts';
import type { GossipPorts } from './ports/services.ts';

/** The same message with a new timestamp, and therefore a new ID. */
export const signedAgain = (
  signer: GossipPorts['signer'],
  { header, body }: Envelope,
  nowMs: number,
) =>
  signer.sign({
    kind: header.kind,
    recipientId: header.recipient_id,
    body: Buffer.from(body, 'base64'),
    createdAtMs: nowMs,
    seq: header.seq,
    ttlSeconds: header.ttl_seconds,
    ...(header.reply_to === undefined ? {} : { replyTo: header.reply_to }),
  });
