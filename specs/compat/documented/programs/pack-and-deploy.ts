import {
  deploySpore,
  generateKey,
  packSpore,
  publishSpore,
  startMesh,
  trustKey,
} from 'mycelium-mesh';

const home = '.mesh';

// Build and publish. These calls need no running mesh.
const { keyPath, publicKeyPath } = await generateKey({ name: 'release', reuse: true });
await trustKey({ home, publicKey: publicKeyPath });
const { path } = await packSpore({ source: './shop', key: keyPath });
const { digest } = await publishSpore({ home, file: path });

// Deploy on two agents. A later call with another digest is a blue/green update.
await using mesh = await startMesh({ home, nodes: 2, port: 0 });
await mesh.setBudget({ app: 'shop', maxInstances: 4 });
await deploySpore(mesh, {
  app: 'shop',
  digest,
  min: 2,
  onProgress: (event) => event.type === 'deployment.started' && console.log('deploying'),
});

const endpoints = await mesh.endpoints('shop');
const response = await fetch(`${mesh.edgeUrl}/shop/`);
console.log(`${endpoints.length} endpoints, status ${response.status}`);
