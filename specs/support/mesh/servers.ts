/** What the scenarios of several machines do with a lab. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LabServer } from './lab.ts';

export const instancesOn = (server: LabServer, app?: string) =>
  JSON.parse(server.mesh('ps', '--json')).filter((row) => app === undefined || row.app === app);
export const serversOn = (server: LabServer) => JSON.parse(server.mesh('node', 'ls', '--json'));
export const statesOn = (server: LabServer) => serversOn(server).map(({ state }) => state);

/** The folder of an app that runs `handler` for each request, with `url`, `response` and `MESH_NODE`. */
export function writeApp({ folder }, handler: string): string {
  const app = join(folder, 'app');
  const code = `const { MESH_NODE, PORT } = process.env;
    require('node:http').createServer(({ url }, response) => { ${handler} }).listen(PORT, '127.0.0.1');`;
  mkdirSync(app, { recursive: true });
  writeFileSync(join(app, 'server.js'), code);
  writeFileSync(join(app, 'package.json'), '{"main":"server.js"}');
  writeFileSync(join(app, 'mesh.json'), '{"health":{"stableMs":20}}');
  return app;
}
