/** Repeats the messages that carry lasting state, so that no outage is too long to catch up after. */
import { signedAgain } from '../../../actors/gossip/signed-again.ts';
import { memberDrafts, type GroupParts } from '../groups/draft.ts';
import { greet, GREET_EVERY_MS } from '../groups/protocol.ts';
import { memberId } from '../groups/wire.ts';
import { keyChangeTime } from '../signer.ts';
import { excludedBy, invitationIn } from './groups.ts';
import { decodeText } from './rows.ts';

/** Call it before expired messages are removed. */
export async function renew(parts: GroupParts, nowMs: number): Promise<void> {
  const { store, own } = parts;
  await greet(parts, GREET_EVERY_MS);
  // A `group/1` text makes its recipient ask for lost updates. 0.6.0 also joins by it.
  for (const old of await store.lapsed(nowMs)) {
    const { message_id: id, recipient_id: to, sender_id: sender } = old.header;
    const update = invitationIn(
      decodeText(old, await store.keysOf([to]), { own, groups: [] }).text,
    );
    const signer = own.signerOf(sender);
    if (update === undefined || signer === undefined) continue;
    const group = (await memberDrafts(parts)).find(({ log }) => log.name === update.name);
    // A repeated exclusion would undo a later invitation.
    if (excludedBy(update).some((key) => group?.others.includes(key))) continue;
    // A key goes only to those who are still members.
    if (update.key === null || group?.others.some((member) => memberId(member) === to))
      await store.replace([{ id, envelope: signedAgain(signer, old, nowMs) }], nowMs);
  }
  // A key change has no receipt, so it is repeated for good. Contacts that know it drop it.
  const rotatedAtMs = await store.mark('rotated');
  const createdAtMs = keyChangeTime(rotatedAtMs, nowMs);
  if (rotatedAtMs === 0 || createdAtMs <= rotatedAtMs) return;
  const ids = (await store.peers()).map(({ peerId }) => peerId);
  // Equal arguments give an equal envelope, which the outbox queues only once.
  for (const { id } of own.keys.slice(1))
    await store.addOutgoing(own.keyChange(id, createdAtMs), ids);
}
