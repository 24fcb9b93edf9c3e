import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import * as mycelium from 'mycelium-mesh';
import { createMachine } from 'xstate';

// The app is a static site. Every step below reuses what an earlier run has created.
const home = '.mesh';
mkdirSync('site', { recursive: true });
if (!existsSync('site/index.html')) writeFileSync('site/index.html', '<h1>Hello</h1>');
const { keyPath, publicKeyPath } = await mycelium.generateKey({ name: 'release', reuse: true });
await mycelium.trustKey({ home, publicKey: publicKeyPath });
const { path } = await mycelium.packSpore({ source: './site', key: keyPath });
const { digest } = await mycelium.publishSpore({ home, file: path });

// The Coordinator gives the app its certificate, and the mesh runs it.
await using coordinator = await mycelium.openCoordinator({ home, port: 0, inspect: true });
await mycelium.allowSpore({ home, folder: coordinator.folder, spore: digest });
await using mesh = await mycelium.startMesh({ home, port: 0, coordinator, inspect: true });
await mycelium.deploySpore(mesh, { app: 'site', digest });

// Two peers become contacts through a relay, and Bob fetches Alice's post.
await using relay = await mycelium.startRelay({ path: 'relay.sqlite', inspect: true });
await using alice = await mycelium.startPeer({ home: 'alice', relay: relay.url, inspect: true });
await using bob = await mycelium.startPeer({ home: 'bob', relay: relay.url, inspect: true });
const { invitation } = await mycelium.invitePeer(alice, { name: 'bob', reuse: true });
await mycelium.joinPeer(bob, { invitation, name: 'alice' });
await alice.post({ text: `The site is at ${mesh.edgeUrl}/site/` });
await mycelium.syncPeer(bob, { now: true });
const [news] = await bob.messages({ kind: 'public', limit: 1 });

// Your own actor runs in a tree of its own. One link shows all the trees.
const lamp = createMachine({
  initial: 'off',
  states: { off: { after: { 2_000: 'on' } }, on: { after: { 2_000: 'off' } } },
});
const tree = await mycelium.startTree(
  { id: 'house', children: [{ id: 'lamp', logic: lamp }] },
  { inspect: true, stopOnSignals: true },
);
// With a listener of its own, the script gets as long as it needs to stop the services above.
// `stopOnSignals` makes the tree stop beside that listener.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {});
console.log(`${news?.text}\nOpen ${tree.inspector.url} and press Ctrl-C when you are done.`);
await tree.ended;
