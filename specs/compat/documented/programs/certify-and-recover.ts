import {
  allowSpore,
  generateKey,
  newMeshCert,
  openCoordinator,
  packSpore,
  trustKey,
} from 'mycelium-mesh';

const home = '.mesh';
const { keyPath, publicKeyPath } = await generateKey({ name: 'release', reuse: true });
await trustKey({ home, publicKey: publicKeyPath });
const { path: spore } = await packSpore({ source: './shop', key: keyPath });

// The first run creates a Coordinator and its manifest. Later runs recover it with its seed share.
await using first = await openCoordinator({ home, port: 0 });
await allowSpore({ home, folder: first.folder, spore });

// NewMeshCert. The result also has `cert`, `key` and `ca` for node:tls.
const { spiffeId } = await newMeshCert({ home, coordinator: first, spore });
console.log(spiffeId);

// Recover. A second Coordinator shares the history, and gets the secrets from the first.
await using second = await openCoordinator({ home, folder: 'second', join: first.folder, port: 0 });
const { state, generation } = await second.view();
console.log(`${state} at generation ${generation}`);
