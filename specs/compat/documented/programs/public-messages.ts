import { invitePeer, joinPeer, startPeer, startRelay, syncPeer } from 'mycelium-mesh';

// The relay and the two peers would normally run on three different computers.
await using relay = await startRelay({ path: 'relay.sqlite' });
await using alice = await startPeer({ home: 'alice', relay: relay.url });
await alice.post({ text: 'the door is open' });

// Bob was offline when Alice posted. He accepts her invitation and syncs with her.
await using bob = await startPeer({ home: 'bob', relay: relay.url });
const { invitation } = await invitePeer(alice, { name: 'bob', reuse: true });
await joinPeer(bob, { invitation, name: 'alice' });
const { peers } = await syncPeer(bob, { now: true });
console.log(`alice: ${peers[0]?.outcome}`);

for (const { text, authorName, isVerified } of await bob.messages({ kind: 'public', limit: 1 }))
  console.log(`${authorName}: ${text} (${isVerified ? 'verified' : 'not verified'})`);
