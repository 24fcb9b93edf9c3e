/** Starts the actors and the web server, and stops them on Ctrl-C or SIGTERM. */
import { mkdirSync } from 'node:fs';
import { serve } from '@hono/node-server';
import { startInspector, startTree } from 'mycelium-actors';
import { desk } from './actors/tree.ts';
import { createApp } from './server/app.ts';
import { Users } from './server/users.ts';
import { settings } from './settings.ts';

const folder = settings.MESH_DATA_DIR;
mkdirSync(folder, { recursive: true, mode: 0o700 });

const journal = `${folder}/actors.sqlite`;
const tree = await startTree(desk, { journal }).catch((error: NodeJS.ErrnoException) => {
  if (error.code !== 'MESH_ERR_JOURNAL_LOCKED') throw error;
  console.error(`Order Desk is already running in ${folder}. Stop it, or set MESH_DATA_DIR.`);
  process.exit(1);
});
const app = createApp(tree, new Users(`${folder}/users.sqlite`));

// The inspector shows every user's runs, so its link must not reach a production log.
const inspector = settings.NODE_ENV === 'production' ? undefined : await startInspector(tree);

const server = serve(
  { fetch: app.fetch, hostname: '127.0.0.1', port: settings.PORT },
  ({ port }) => {
    console.log(`model      ${settings.MODEL_URL ? settings.MODEL_NAME : 'the bundled simulator'}`);
    console.log(`process    ${process.pid}`);
    console.log(`page       http://127.0.0.1:${port}/`);
    if (inspector) console.log(`inspector  ${inspector.invite()}`);
  },
);
server.on('error', ({ message }: Error) => {
  console.error(`${message}. Set PORT to use another port.`);
  process.exitCode = 1;
  void tree.stop();
});

await tree.ended;
server.close();
await inspector?.close();
