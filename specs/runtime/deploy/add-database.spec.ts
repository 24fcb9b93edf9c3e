/** Adding a database never takes over, or deletes, what it did not create. */
import { expect, it } from 'vitest';
import { TerminalError } from '../../../machines/kernel/coded-error.ts';
import { addDatabase } from '../../../runtime/deploy/add-database.ts';
import { PRESETS } from '../../../runtime/deploy/database-presets.ts';
import { put, scratch } from '../../support/scratch.ts';

const { env, passwords } = PRESETS.get('postgres');
const OURS = { env, secrets: passwords };
const CONFLICT = 'MESH_ERR_DEPLOY_DATABASE';
const stopped = { app: 'shop-db', plan: { digest: 'a'.repeat(64), intent: 'stop' } };

it.each([
  ['another app has its name', { apps: [stopped] }, CONFLICT],
  ['that app only has the same secret', { apps: [stopped], own: { ...OURS, env: {} } }, CONFLICT],
  [
    'that app only has the same variables',
    { apps: [stopped], own: { env, secrets: [] } },
    CONFLICT,
  ],
  ['a removed app has left data', { entries: ['rows'] }, CONFLICT],
  ['the app has the variable', { shop: { env: { DATABASE_URL: '' }, secrets: [] } }, CONFLICT],
  ['the app has the secret', { shop: { env: {}, secrets: ['DATABASE_URL'] } }, CONFLICT],
  ['its earlier database does not start', { apps: [stopped], own: OURS }, 'MESH_ERR_TEST'],
])('addDatabase changes nothing if %s', async (_, { apps = [], entries = [], own, shop }, code) => {
  using home = scratch();
  const changes = [];
  const mesh = {
    home: home.path,
    info: async () => ({}),
    apps: async () => apps,
    openRequest: () => [],
    settings: async (app) => (app === 'shop' ? shop : own) ?? { env: {}, secrets: [] },
    describeData: async () => ({ entries }),
    run: () => Promise.reject(new TerminalError('MESH_ERR_TEST', 'It failed.')),
    configure: async (change) => void changes.push(change),
    remove: async (app) => void changes.push(app),
  };
  // This is not a real image, so no bug can cause a download.
  put(home.path, { 'image/oci-layout': '', 'image/index.json': '' });
  const image = home.file('image');
  await expect(addDatabase(mesh, { kind: 'postgres', app: 'shop', image })).rejects.toMatchObject({
    code,
  });
  expect(changes).toEqual([]);
});
