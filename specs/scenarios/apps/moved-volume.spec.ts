import { existsSync, lstatSync, mkdirSync, realpathSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { homePaths } from '../../../runtime/system/home.ts';
import { appWorld } from '../../support/apps/app-world.ts';

const SERVER = `const { readFileSync } = require('fs');
  require('http').createServer((q, r) => r.end(readFileSync(process.env.MESH_DATA_DIR + '/notes')))
    .listen(process.env.PORT, '127.0.0.1');`;

it('moves a volume out of the state directory once no app runs', async () => {
  await using world = await appWorld();
  const paths = homePaths(world.file('.mesh'));
  const data = join(paths.data, 'shop');
  mkdirSync(data, { recursive: true, mode: 0o700 });
  writeFileSync(join(data, 'notes'), 'kept');
  const manifest = {
    data: true,
    runtime: { command: 'node', args: ['server.js'] },
    health: { path: '/', stableMs: 20 },
  };
  world.put('shop', { 'mesh.json': JSON.stringify(manifest), 'server.js': SERVER });
  expect(await world.run('run', 'shop', 'shop')).toMatchObject({ exitCode: 0 });
  const pid = await world.pidOf('shop');

  await world.restart('SIGKILL');
  expect(await world.pidOf('shop')).toBe(pid);
  expect(await world.ask('shop')).toBe('kept');
  expect(lstatSync(paths.data).isDirectory()).toBe(true);

  await world.restart('SIGTERM');
  await world.run('restart', 'shop');
  expect(await world.ask('shop')).toBe('kept');
  expect(realpathSync(paths.data)).toContain(paths.instances);
  expect(await world.run('data', 'export', 'shop')).toMatchObject({ exitCode: 0 });
  writeFileSync(join(data, 'notes'), 'changed');
  expect(await world.run('data', 'import', 'shop', 'shop-data.tar.gz')).toMatchObject({
    exitCode: 0,
  });
  expect(await world.ask('shop')).toBe('kept');
  expect(await world.run('rm', 'shop', '--data')).toMatchObject({ exitCode: 0 });
  expect(existsSync(data)).toBe(false);
});
