import { describe, expect, it } from 'vitest';
import { createPublisher } from '../../../../support/gossip/publisher.ts';
import { OwnKeys } from '../../../../../runtime/gossip/signer.ts';
import { openPeerStore } from '../../../../../runtime/gossip/store/peer-store.sqlite.ts';
import {
  NOW_MS,
  publicMessage,
  samplePeer,
  secretKeyOf,
} from '../../../../support/gossip/envelopes.ts';
import { scratch } from '../../../../support/scratch.ts';
import { VirtualClock } from '../../../../support/virtual-clock.ts';

const clock = new VirtualClock(NOW_MS);

describe('the counters of a peer store', () => {
  it('give identical messages different ids across two restarts', async () => {
    using folder = scratch();
    const own = new OwnKeys('mesh', secretKeyOf(1));
    const ids = [];
    for (let run = 0; run < 3; run++) {
      const store = await openPeerStore({ path: folder.file('peer.sqlite'), clock });
      const publisher = createPublisher({ store, signer: own, clock });
      for (const text of ['hello', 'hello']) ids.push(await publisher.post(Buffer.from(text)));
      await store.close();
    }
    expect(new Set(ids).size).toBe(6);
  });

  it('count no message in the outbox once it is sent, refused, acknowledged or expired', async () => {
    const store = await openPeerStore({ path: ':memory:', clock });
    const recipient = samplePeer(2).id;
    const messages = [1, 2, 3, 4].map((seq) => publicMessage(samplePeer(1), seq));
    const [sent, refused, arrived] = messages.map(({ header }) => header.message_id);
    for (const message of messages) await store.addOutgoing(message, [recipient]);
    const dead = { type: 'dead', code: 'MESH_ERR_RELAY_RECIPIENT', reason: '' };
    const counts = [];
    for (const step of [
      () => store.settleOutgoing([{ type: 'sent', messageId: sent, recipient }]),
      () => store.settleOutgoing([{ ...dead, messageId: refused, recipient }]),
      () => store.markArrived(recipient, [arrived], NOW_MS),
      () => store.prune(2 * NOW_MS, 100),
    ]) {
      await step();
      counts.push((await store.counts()).outbox);
    }
    await store.close();
    expect(counts).toEqual([3, 2, 1, 0]);
  });
});
