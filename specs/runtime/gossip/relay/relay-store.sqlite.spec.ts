import { codeOf, type CodedError } from '../../../../machines/kernel/coded-error.ts';
import { codeThrownBy } from '../../../support/thrown-code.ts';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { expiresAt } from '../../../../machines/gossip/envelope.ts';
import {
  openRelayStore,
  type RelayMessage,
} from '../../../../runtime/gossip/relay/relay-store.sqlite.ts';
import { encodeEnvelope } from '../../../../runtime/gossip/envelope-crypto.ts';
import { RELAY_LIMITS } from '../../../../runtime/gossip/relay/limits.ts';
import { NOW_MS, metaMessage, samplePeer } from '../../../support/gossip/envelopes.ts';
import { scratch } from '../../../support/scratch.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const clock = new VirtualClock();
const [ann, bob] = [samplePeer(1), samplePeer(2)];
const lease = { max: 10, bytesMax: 1_000_000, leaseMs: 1000, nowMs: NOW_MS };

function relayMessage(seq: number, ttlSeconds = 60): RelayMessage {
  const envelope = metaMessage(ann, bob, seq, { ttlSeconds });
  return {
    messageId: envelope.header.message_id,
    recipient: bob.id,
    sender: ann.id,
    senderKey: Buffer.from(ann.publicKey).toString('hex'),
    expiresAtMs: expiresAt(envelope.header),
    envelope: encodeEnvelope(envelope),
  };
}

const textOf = ({ envelope }: Pick<RelayMessage, 'envelope'>): string =>
  Buffer.from(envelope).toString();

describe('openRelayStore', () => {
  it('locks the file for one relay, and makes it readable only by its owner', async () => {
    using folder = scratch();
    const path = folder.file('relay.sqlite');
    const store = openRelayStore({ path, clock });
    await store.accept([relayMessage(0)], RELAY_LIMITS);
    expect(codeThrownBy(() => openRelayStore({ path, clock }))).toBe('MESH_ERR_DATABASE_LOCKED');
    const modes = readdirSync(folder.path).map((name) => statSync(folder.file(name)).mode & 0o777);
    expect(new Set(modes)).toEqual(new Set([0o600]));
    store.close();
  });

  it('quarantines a corrupt file and starts an empty store', () => {
    using folder = scratch();
    const path = folder.file('relay.sqlite');
    writeFileSync(path, 'This is no database, and it is long enough to be looked at.'.repeat(99));
    const reported: CodedError[] = [];
    const store = openRelayStore({ path, clock, onCorrupt: (error) => reported.push(error) });
    expect(reported.map(({ code }) => code)).toEqual(['MESH_ERR_DATABASE_CORRUPT']);
    expect(store.counts().items).toBe(0);
    store.close();
  });
});

describe('a relay store', () => {
  it('rejects a batch that does not fit into its file with an error code', async () => {
    using folder = scratch();
    const store = openRelayStore({
      path: folder.file('relay.sqlite'),
      clock,
      bytesMax: 256 * 1024,
    });
    const large = [0, 1, 2, 3, 4].map((seq) => ({
      ...relayMessage(seq),
      envelope: Buffer.alloc(90_000, 'x'),
    }));
    const refused = store.accept(large, RELAY_LIMITS).catch(codeOf);
    expect(await refused).toBe('MESH_ERR_DATABASE_UNAVAILABLE');
    expect(store.counts()).toMatchObject({ items: 0, bytes: 0 });
    expect(await store.accept([relayMessage(9)], RELAY_LIMITS)).toEqual(['accepted']);
    store.close();
    expect(codeThrownBy(() => store.counts())).toBe('MESH_ERR_DATABASE_UNAVAILABLE');
  });

  it('commits concurrent writes together, in order', async () => {
    const store = openRelayStore({ path: ':memory:', clock });
    const twenty = Array.from({ length: 20 }, (_, seq) => relayMessage(seq));
    await Promise.all(twenty.map((one) => store.accept([one], RELAY_LIMITS)));
    const leased = store.lease(bob.id, { ...lease, max: 20 });
    expect(leased.map(textOf)).toEqual(twenty.map(textOf));
    store.close();
  });

  it('prunes expired messages and their records in batches', async () => {
    const store = openRelayStore({ path: ':memory:', clock });
    await store.accept(
      [relayMessage(0), relayMessage(1), relayMessage(2, 120), relayMessage(3)],
      RELAY_LIMITS,
    );
    const [first] = store.lease(bob.id, { ...lease, max: 1 });
    await store.ack(bob.id, [first?.lease ?? '']);
    expect(store.counts()).toMatchObject({ items: 3, settled: 1 });
    const end = NOW_MS + 60_000;
    expect([await store.prune(end - 1, 2), await store.prune(end, 2)]).toEqual([0, 2]);
    expect([await store.prune(end, 2), await store.prune(end, 2)]).toEqual([1, 0]);
    expect(store.counts()).toMatchObject({ items: 1, settled: 0, inboxes: 1, leased: 0 });
    expect([store.hasMessages(bob.id, end), store.hasMessages(ann.id, end)]).toEqual([true, false]);
    store.close();
  });
});
