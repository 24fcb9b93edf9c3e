/** The program that `startMeshProcess` starts. Arguments: HOME NODES [COORDINATOR]. Prints the URL of its proxy. */
import { serveControl } from '../../../runtime/mesh/control/server.ts';
import { startMesh } from '../../../runtime/mesh/mesh.ts';

const [home, nodes, link] = process.argv.slice(2);
const coordinator = link === undefined ? {} : { coordinator: JSON.parse(link) };
const mesh = await startMesh({ home, port: 0, nodes: Number(nodes), ...coordinator });
const server = await serveControl(mesh, { home });
process.once('SIGTERM', () => {
  server
    .close()
    .then(() => mesh.stop())
    .then(() => process.exit(0))
    .catch((error: unknown) => {
      console.error(error);
      process.exit(1);
    });
});
console.log(mesh.edgeUrl);
