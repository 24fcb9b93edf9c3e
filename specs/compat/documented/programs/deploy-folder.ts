import { deployFolder, startMesh } from 'mycelium-mesh';

const mesh = await startMesh({ home: '.mesh', nodes: 1, port: 0 });
try {
  const { deployment } = await deployFolder(mesh, {
    app: 'shop',
    folder: './shop',
    onProgress: (event) => event.type === 'note' && console.log(event.message),
  });
  console.log(`generation ${deployment.generation} ${deployment.outcome}`);
} finally {
  await mesh.stop();
}
