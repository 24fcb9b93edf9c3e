/**
 * Signs a meta message and posts it to the relay directly, bypassing the outbox. Callers retry if
 * they need a response.
 */
import { codeOf } from '../../machines/kernel/coded-error.ts';
import type { MetaResponse, MetaRequest } from '../../machines/gossip/meta-message.schema.ts';
import { isFinalRefusal } from '../../machines/gossip/outbox.machine.ts';
import type { Posted } from '../../machines/gossip/session-rules.ts';
import { META_TTL_SECONDS } from '../../machines/gossip/session-limits.ts';
import type { PostResult } from './ports/relay-client.ts';
import type { GossipPorts } from './ports/services.ts';

export async function sendMeta(
  {
    clock,
    signer,
    meta,
    relay,
    report,
  }: Pick<GossipPorts, 'clock' | 'signer' | 'meta' | 'relay' | 'report'>,
  recipientId: string,
  message: MetaRequest | MetaResponse,
  signal: AbortSignal,
): Promise<Posted> {
  const envelope = signer.sign({
    kind: 'meta',
    recipientId,
    body: meta.encode(message),
    createdAtMs: clock.now(),
    seq: 0,
    ttlSeconds: META_TTL_SECONDS,
  });
  report?.({ type: 'sending', peer: recipientId, message });
  let posted: Posted;
  try {
    const [result] = await relay.post([{ envelope, recipient: recipientId }], signal);
    posted = postedOf(result);
  } catch (error) {
    posted = { type: 'lost', code: relayCodeOf(error) };
  }
  // A post is also aborted when its response has already arrived.
  if (posted.type !== 'posted' && !signal.aborted)
    report?.({ type: 'unsent', peer: recipientId, message, code: posted.code });
  return posted;
}

function postedOf(result: PostResult | undefined): Posted {
  if (result?.type === 'refused')
    return { type: isFinalRefusal(result.code) ? 'refused' : 'lost', code: result.code };
  return { type: 'posted' };
}

/** Returns the code of a relay error, and rethrows any other error. */
export function relayCodeOf(error: unknown): string {
  const code = codeOf(error);
  if (code?.startsWith('MESH_ERR_RELAY_') !== true) throw error;
  return code;
}
