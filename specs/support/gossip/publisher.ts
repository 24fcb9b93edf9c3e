/** Posts through the ports of a simulated peer, in separate commits between which it can be killed. */
import type { GossipPorts } from '../../../actors/gossip/ports/services.ts';
import { EVERYBODY, type Envelope } from '../../../machines/gossip/envelope.ts';
import { TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';

export function createPublisher({
  clock,
  signer,
  store,
  counters,
}: Pick<GossipPorts, 'signer' | 'store'> & { readonly clock: Pick<Clock, 'now'> } & Partial<
    Pick<GossipPorts, 'counters'>
  >) {
  return {
    async post(body, { ttlSeconds = TTL_SECONDS_MAX, replyTo } = {}) {
      const envelope = signer.sign({
        kind: 'public',
        recipientId: EVERYBODY,
        body,
        createdAtMs: clock.now(),
        seq: await store.nextSeq(),
        ttlSeconds,
        ...(replyTo === undefined ? {} : { replyTo }),
      });
      await storeOwn(store, envelope, signer.publicKey, clock.now());
      await pushToContacts(store, envelope, counters);
      return envelope.header.message_id;
    },
  };
}

/** Stores one of this peer's own messages, which needs no verification. */
async function storeOwn(
  store: GossipPorts['store'],
  envelope: Envelope,
  publicKey: string,
  nowMs: number,
): Promise<void> {
  const from = envelope.header.sender_id;
  const [keys, verified] = [{ [from]: publicKey }, [{ envelope, from }]];
  await store.settle({ nowMs, keys, verified, quarantined: [], rejected: [] });
}

/**
 * Queues a post for every contact. A full outbox is not a failure, because contacts still get the
 * post at their next sync.
 */
async function pushToContacts(
  store: GossipPorts['store'],
  envelope: Envelope,
  counters?: GossipPorts['counters'],
): Promise<void> {
  const contacts = (await store.peers()).map(({ peerId }) => peerId);
  if (contacts.length === 0) return;
  try {
    await store.addOutgoing(envelope, contacts);
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_GOSSIP_OUTBOX_FULL') throw error;
    counters?.refuse('MESH_ERR_GOSSIP_OUTBOX_FULL');
  }
}
