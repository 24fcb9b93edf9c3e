/** @module-tag slow */
import { it } from 'vitest';
import { RECEIPT_WAIT_MIN_MS } from '../../../../machines/gossip/session-limits.ts';
import { createPeerKey } from '../../../../runtime/gossip/envelope-crypto.ts';
import { ensurePeerKey } from '../../../../runtime/gossip/peer/peer-home.ts';
import { startPeer } from '../../../../runtime/gossip/peer/start-peer.ts';
import { startRelay } from '../../../../runtime/gossip/relay/relay.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

it('a peer resends a message as soon as its relay restarts with an empty store', async () => {
  using folder = scratch();
  // What waits for long never comes: neither a look into the inbox nor a message that is due again.
  const clock = {
    ...systemClock,
    setTimeout: (act, ms) => systemClock.setTimeout(act, ms < RECEIPT_WAIT_MIN_MS / 4 ? ms : 1e9),
  };
  let relay = await startRelay({ path: folder.file('first.sqlite') });
  const alice = await startPeer({ home: folder.file('alice'), relay: relay.url, clock });
  try {
    const bob = createPeerKey((await ensurePeerKey(folder.file('bob'))).secretKey);
    await alice.addPeer({ publicKey: Buffer.from(bob.publicKey).toString('hex'), name: 'bob' });
    await alice.send({ to: 'bob', text: 'the key is under the mat' });
    const isTaken = async () => (await alice.messages())[0].deliveries[0].state === 'sent';
    await until(isTaken, 'the relay has it');
    await until(async () => /watchers\w* 1$/m.test(await relay.metrics()), 'Alice waits for mail');
    const tries = async () => (await alice.messages())[0].deliveries[0].attempts;
    const before = await tries();
    const { port } = relay;
    await relay.stop();
    relay = await startRelay({ path: folder.file('second.sqlite'), port });
    await until(async () => (await tries()) > before, 'it was handed over again');
  } finally {
    await alice.stop();
    await relay.stop();
  }
});
