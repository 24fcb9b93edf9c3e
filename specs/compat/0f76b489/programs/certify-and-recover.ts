import {
  allowSpore,
  generateKey,
  initCoordinator,
  newMeshCert,
  packSpore,
  setManifest,
  startCoordinator,
  trustKey,
  waitForCoordinator,
} from 'mycelium-mesh';

const home = '.mesh';
const { keyPath, publicKeyPath } = await generateKey({ name: 'release' });
await trustKey({ home, publicKey: publicKeyPath });
const { path: spore } = await packSpore({ source: './shop', key: keyPath });

// The owner creates a Coordinator, sets its first manifest, and allows the package.
const { folder, options } = await initCoordinator({ home, port: 0 });
await using first = await startCoordinator(options);
await setManifest({ folder });
await allowSpore({ home, folder, spore });

// NewMeshCert. The result also has `cert`, `key` and `ca` for node:tls.
const { spiffeId } = await newMeshCert({ home, coordinator: first, spore });
console.log(spiffeId);

// Recover. A second Coordinator shares the history, and gets the secrets from the first.
const joined = await initCoordinator({ home, folder: 'second', join: folder, port: 0 });
await using second = await startCoordinator({ ...joined.options, recoveryWaitMs: 100 });
const { state, generation } = await waitForCoordinator(second);
console.log(`${state} at generation ${generation}`);
