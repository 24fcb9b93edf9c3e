/**
 * Data commands and backups work on the mesh, whichever machine has the data.
 * @module-tag nightly
 */
import { readFileSync, readdirSync, writeFileSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { connectControl } from '../../runtime/mesh/control/client.ts';
import { mesh } from '../support/mesh/command.ts';
import { openLab } from '../support/mesh/lab.ts';
import { needs } from '../support/needs.ts';
import { put } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';

const SHOP = `const fs = require('fs'), file = process.env.MESH_DATA_DIR + '/orders';
require('http').createServer((q, r) => {
  fs.appendFileSync(file, q.url.split('?')[1] ?? '');
  r.end(fs.readFileSync(file));
}).listen(process.env.PORT, '127.0.0.1');`;

/** It creates its database at the first sale, and locks it as the actor library does. */
const TILL = `let db;
require('http').createServer((q, r) => {
  const isSale = q.url.endsWith('?sell');
  if (!isSale && !require('fs').existsSync('till.db')) return r.end();
  db ??= new (require('node:sqlite').DatabaseSync)('till.db');
  db.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS sales (x)');
  if (isSale) db.exec('INSERT INTO sales VALUES (1)');
  r.end(db.prepare('SELECT * FROM sales').all().length + ' on ' + process.env.MESH_NODE);
}).listen(process.env.PORT, '127.0.0.1');`;

it(
  'backs up the data of another server, and restores it when that server is lost',
  needs('root', 'ip', 'etcd', 'curl', 'restic'),
  async () => {
    await using lab = openLab(3);
    const [alpha, beta, empty] = lab.machines;
    const [shop, file, target] = ['shop', 'shop.tar.gz', 'vault'].map((name) =>
      join(lab.folder, name),
    );
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    const control = connectControl(alpha.home);
    await beta.up('up', '--join', (await control.invite()).invitation, '--name', 'beta');
    mkdirSync(shop);
    writeFileSync(join(shop, 'server.js'), SHOP);
    writeFileSync(join(shop, 'mesh.json'), '{"data":true,"health":{"stableMs":20}}');
    beta.mesh('run', 'shop', shop);
    beta.get('/shop/?good');

    alpha.mesh('data', 'export', 'shop', '-o', file);
    beta.get('/shop/?spoilt');
    alpha.mesh('data', 'import', 'shop', file);
    expect(readFileSync(join(beta.home, 'data/shop/orders'), 'utf8')).toBe('good');

    const appends = 'cat >> "$MESH_DATA_DIR/note"; echo "$MESH_NODE"';
    expect(await alpha.feed('typed', 'exec', 'shop', '--', 'sh', '-c', appends)).toBe('beta\n');
    const release = ['sh', '-c', 'echo " released" >> "$MESH_DATA_DIR/note"'];
    writeFileSync(
      join(shop, 'mesh.json'),
      JSON.stringify({ data: true, health: { stableMs: 20 }, release }),
    );
    alpha.mesh('run', 'shop', shop);
    expect(readFileSync(join(beta.home, 'data/shop/note'), 'utf8')).toBe('typed released\n');

    // The volume for `keep` is created where the database is, whichever server deploys.
    const till = join(lab.folder, 'till');
    const PATH = `${dirname(process.execPath)}:/usr/bin:/bin`;
    const plain = {
      runtime: { command: 'node', args: ['server.js'], env: { PATH } },
      health: { stableMs: 20 },
    };
    put(till, { 'server.js': TILL, 'mesh.json': JSON.stringify(plain) });
    alpha.mesh('run', 'till', till);
    const sold = alpha.get('/till/?sell');
    const other = sold === '1 on alpha' ? beta : alpha;
    put(till, { 'new-version': '' });
    expect(() => other.mesh('run', 'till', till)).toThrow('"keep": ["till.db"]');
    other.mesh('restart', 'till');
    put(till, { 'mesh.json': JSON.stringify({ ...plain, data: true, keep: ['till.db'] }) });
    other.mesh('run', 'till', till);
    expect(other.get('/till/')).toBe(sold);
    await control.remove('till', true);

    const report = join(lab.folder, 'report');
    const runtime = { command: 'sleep', args: ['600'] };
    const job = { runtime, schedule: '0 0 29 2 *', data: true, dataName: 'shop' };
    mkdirSync(report);
    writeFileSync(join(report, 'mesh.json'), JSON.stringify(job));
    alpha.mesh('run', 'report', report);
    const jobRuns = async () => (await control.ps()).filter(({ kind }) => kind === 'job');
    for (const command of [
      ['data', 'move', 'shop', 'alpha'],
      ['data', 'move', 'shop', 'beta'],
      ['rm', 'report'],
    ]) {
      const steps = Array.fromAsync(control.runJob('report'));
      await eventually(async () => expect(await jobRuns()).toMatchObject([{ state: 'running' }]));
      const second = Array.fromAsync(control.runJob('report'));
      await expect(second).rejects.toMatchObject({ code: 'MESH_ERR_FABRIC_JOB_RUNNING' });
      alpha.mesh(...command);
      expect(await jobRuns()).toEqual([]);
      expect((await steps).at(-1)).toMatchObject({ signal: 'SIGTERM' });
    }

    await control.backup({ target, variables: { RESTIC_PASSWORD: 'words' } });
    beta.get('/shop/?+new');
    await eventually(async () =>
      expect(await connectControl(beta.home).backup({})).toMatchObject({ machine: 'alpha' }),
    );
    expect((await control.describeData('shop')).replaced).toHaveLength(1);
    alpha.mesh('data', 'prune', 'shop');
    expect(readdirSync(join(beta.home, 'data'))).toEqual(['shop']);

    beta.kill('');
    await expect(control.backup({})).rejects.toThrow('beta');
    await eventually(async () =>
      expect((await control.status('shop')).why).toContain('beta, which is unreachable'),
    );
    await control.removeMachine('beta');
    expect(await control.status('shop')).toMatchObject({
      why: expect.stringContaining('mesh restore --app shop'),
      instances: [],
    });
    alpha.mesh('restore', '--app', 'shop');
    expect(alpha.get('/shop/')).toBe('good+new');

    const env = { MESH_HOME: empty.home, MESH_APPS_DIR: join(lab.folder, 'apps-3') };
    const restore = (...args) =>
      mesh(['restore', target, ...args], { cwd: lab.folder, env, input: 'words' });
    const { id } = (await control.backupStatus()).lastGood;
    expect((await restore()).stderr).toMatch(`--id ${id}`);
    expect(await restore('--id', id)).toMatchObject({ exitCode: 0 });
    await empty.up('up', '--address', empty.address, '--name', 'new');
    await eventually(() => expect(empty.get('/shop/')).toBe('good+new'));
  },
);
