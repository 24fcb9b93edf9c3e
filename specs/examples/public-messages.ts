import { startPeer, startRelay } from 'mycelium-mesh';

// The relay and the two peers would normally run on three different computers.
const relay = await startRelay({ path: 'relay.sqlite' });
const alice = await startPeer({ home: 'alice', relay: relay.url });
await alice.post({ text: 'the door is open' });

// Bob was offline when Alice posted. He syncs with her and prints the result.
const bob = await startPeer({ home: 'bob', relay: relay.url });
const { publicKey } = await alice.info();
await bob.addPeer({ publicKey, name: 'alice' });
for await (const { peers, isEnded } of bob.sync({}))
  if (isEnded) console.log(`alice: ${peers[0]?.outcome}, ${peers[0]?.stored} received`);

for await (const { text, authorName, isVerified } of bob.tail(0)) {
  console.log(`${authorName}: ${text} (${isVerified ? 'verified' : 'not verified'})`);
  break;
}
await bob.stop();
await alice.stop();
await relay.stop();
