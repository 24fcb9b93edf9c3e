/** One mesh with PostgreSQL and a wiki is saved, loses data, and is brought back. The steps build on each other. */
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { execa } from 'execa';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connectControl } from '../../../runtime/mesh/control/client.ts';
import { appWorld } from '../../support/apps/app-world.ts';
import { mesh, startMeshCommand } from '../../support/mesh/command.ts';
import { needs } from '../../support/needs.ts';
import { initdb } from '../../support/postgres.ts';
import { eventually } from '../../support/until.ts';

const need = needs('restic', 'postgres', 'bwrap');
const PASSPHRASE = 'four words of mine';
const bin = initdb && dirname(realpathSync(initdb));

const database = (more = {}) => ({
  'mesh.json': JSON.stringify({
    type: 'tcp',
    data: true,
    stopSignal: 'SIGINT',
    runtime: { command: 'sh', args: ['start.sh'] },
    health: { stableMs: 20, startTimeoutMs: 120_000 },
    ...more,
  }),
  'start.sh': `[ -d "$MESH_DATA_DIR/db" ] || ${bin}/initdb -U app --auth=trust --no-sync --wal-segsize=1 "$MESH_DATA_DIR/db"
exec ${bin}/postgres -D "$MESH_DATA_DIR/db" -h 127.0.0.1 -p "$PORT" -k "" -F -c shared_buffers=1MB -c min_wal_size=2MB -c max_wal_size=4MB`,
});

/** It stores the path of its page at the first start. */
const WIKI = {
  'mesh.json': JSON.stringify({ data: true, health: { stableMs: 20 } }),
  'server.js': `const fs = require('fs'), ini = process.env.MESH_DATA_DIR + '/app.ini';
if (!fs.existsSync(ini)) fs.writeFileSync(ini, process.env.MESH_DATA_DIR + '/page');
const page = fs.readFileSync(ini, 'utf8');
require('http').createServer((q, r) => {
  fs.appendFileSync(page, q.url.split('?')[1] ?? '');
  r.end(fs.readFileSync(page) + ' ' + process.env.TOKEN);
}).listen(process.env.PORT, '127.0.0.1');`,
};

describe('a backup', need, () => {
  let world;
  let env;
  let committed;
  const run = (...args) => mesh(args, { cwd: world.file('.'), input: PASSPHRASE });
  const ok = async (...args) => {
    const { exitCode, stderr } = await run(...args);
    expect(exitCode, stderr).toBe(0);
    return stderr;
  };
  const fails = async (...args) => {
    const { exitCode, stderr } = await run(...args);
    expect(exitCode, stderr).toBe(1);
    return stderr;
  };
  const sql = async (query) => (await execa(join(bin, 'psql'), ['-Atc', query], { env })).stdout;
  const transfers = async () => Number(await sql('SELECT count(*) FROM pgbench_history'));
  async function expectWholeDatabase() {
    await eventually(() => sql('SELECT 1'));
    expect(await transfers()).toBeGreaterThanOrEqual(committed);
    const sums =
      await sql(`SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(bbalance) FROM pgbench_branches
      UNION SELECT sum(tbalance) FROM pgbench_tellers UNION SELECT sum(delta) FROM pgbench_history`);
    expect(sums).toMatch(/^-?\d+$/);
    await execa(
      join(bin, 'pg_amcheck'),
      ['--install-missing', '--heapallindexed', '--schema=public'],
      { env },
    );
  }

  beforeAll(async () => {
    if (!('skip' in need)) world = await appWorld();
  });
  afterAll(() => world?.[Symbol.asyncDispose]());

  it('is made while PostgreSQL is under load, without client errors', async () => {
    world.put('db', database());
    world.put('wiki', WIKI);
    await world.mesh().control.configure({ app: 'wiki', secrets: { TOKEN: 'sealed' } });
    for (const app of ['db', 'wiki']) await ok('run', app, app);
    await world.ask('wiki', '/?handbook');
    const port = readFileSync(world.file('.mesh/services/db'), 'utf8');
    env = { PGHOST: '127.0.0.1', PGPORT: port, PGUSER: 'app', PGDATABASE: 'postgres' };
    await eventually(() => sql('SELECT 1'));
    await execa(join(bin, 'pgbench'), ['-i'], { env });
    const load = execa(join(bin, 'pgbench'), ['-n', '-c4', '-R500', '-T600'], {
      env,
      reject: false,
    });
    try {
      await eventually(async () => expect((committed = await transfers())).toBeGreaterThan(200));
      await ok('backup', './vault', '--schedule', '0 3 29 2 *');
    } finally {
      load.kill();
    }
    expect(await load).toMatchObject({ signal: 'SIGTERM', stderr: '' });
    expect(await ok('status')).toContain('The last good backup is');
    expect(readFileSync(world.file('.mesh/backup.json'), 'utf8')).not.toContain(PASSPHRASE);
  });

  it('fails if its target is unavailable, and is reported until a backup succeeds', async () => {
    renameSync(world.file('vault'), world.file('away'));
    expect(await fails('backup')).toContain('MESH_ERR_BACKUP_TARGET');
    expect(existsSync(world.file('vault'))).toBe(false);
    renameSync(world.file('away'), world.file('vault'));
    expect(await ok('status')).toMatch(/The last backup failed[^]*The last good backup is/);
  });

  it('restores the data of an app that does not start without it', async () => {
    // Pause the app, which would otherwise crash by itself when its data disappears.
    const pid = await world.pidOf('wiki');
    process.kill(pid, 'SIGSTOP');
    rmSync(world.file('.mesh/data/wiki'), { recursive: true });
    process.kill(pid, 'SIGKILL');
    await eventually(async () =>
      expect(await ok('status', 'wiki')).toContain('mesh restore --app wiki'),
    );
    expect(await fails('data', 'export', 'wiki')).toContain('MESH_ERR_DATA_MISSING');
    await ok('restore', '--app', 'wiki');
    expect(await world.ask('wiki')).toBe('handbook sealed');
  });

  it("uses an app's backup command if it has one", async () => {
    const backup = [
      'sh',
      '-c',
      `${bin}/pg_basebackup -h 127.0.0.1 -p $PORT -U app -c fast -N -D $MESH_BACKUP_DIR/db`,
    ];
    world.put('db', database({ backup }));
    await ok('run', 'db', 'db');
    await eventually(() => sql('SELECT 1'));
    expect(await ok('data', 'export', 'db')).toContain('by its backup command');
    await sql('DROP TABLE pgbench_history');
    await ok('data', 'import', 'db', 'db-data.tar.gz');
    await expectWholeDatabase();
  });

  it('is not restored over existing apps, if truncated, or if made by a newer release', async () => {
    expect(await fails('restore')).toMatch(/MESH_ERR_BACKUP_REFUSED/);
    cpSync(world.file('vault'), world.file('bad'), { recursive: true });
    const [pack] = globSync(world.file('bad/data/*/*')).toSorted(
      (a, b) => statSync(b).size - statSync(a).size,
    );
    await execa('chmod', ['u+w', pack]);
    truncateSync(pack, 1_000);
    expect(await fails('restore', './bad', '--home', 'new')).toMatch(
      /damaged[^]*MESH_ERR_BACKUP_TARGET/,
    );
    await execa(
      'restic',
      [
        '-r',
        world.file('bad'),
        '--no-cache',
        'tag',
        '--set',
        'mycelium-mesh,format=99,fabric=1,release=9.0.0',
      ],
      { env: { RESTIC_PASSWORD: PASSPHRASE } },
    );
    expect(await fails('restore', './bad', '--home', 'new')).toMatch(
      /9\.0\.0[^]*MESH_ERR_BACKUP_REFUSED/,
    );
  });

  it('restores everything into an empty running mesh', async () => {
    await world.mesh().stop();
    const up = startMeshCommand(['up', '--home', 'new', '--port', '0', '--nodes', '1'], {
      cwd: world.file('.'),
    });
    const ended = once(up, 'exit');
    for (const stream of [up.stdout, up.stderr]) stream.resume();
    try {
      const control = connectControl(world.file('new'));
      await eventually(() => control.info());
      expect(await fails('backup', './vault', '--home', 'new')).toMatch(
        /another mesh[^]*MESH_ERR_BACKUP_REFUSED/,
      );
      expect(await ok('restore', './vault', '--home', 'new')).toContain('Restored: db, wiki.');
      const { edgeUrl } = await control.info();
      expect(await (await fetch(`${edgeUrl}/wiki/`)).text()).toBe('handbook sealed');
      await expectWholeDatabase();
      expect(await control.backupStatus()).toMatchObject({ schedule: null, failure: null });
    } finally {
      up.kill();
      await ended;
    }
  });
});

describe('the data of an app', () => {
  it('is not silently abandoned by a new version', async () => {
    await using world = await appWorld();
    // The Node of the machine may have no SQLite.
    const env = { PATH: `${dirname(process.execPath)}:/usr/bin:/bin` };
    const runtime = { command: 'node', args: ['server.js'], env };
    const deploy = (more) => {
      world.put('shop', {
        'mesh.json': JSON.stringify({ runtime, health: { stableMs: 20 }, ...more }),
      });
      return world.run('run', 'shop', 'shop');
    };
    world.put('shop', {
      'server.js': `require('http').createServer((q, r) => {
  if (q.url === '/health') return r.end();
  const db = new (require('node:sqlite').DatabaseSync)('shop.db');
  db.exec('CREATE TABLE IF NOT EXISTS orders (x)');
  if (q.url === '/add') db.exec('INSERT INTO orders VALUES (1)');
  r.end(db.prepare('SELECT * FROM orders').all().length + ' orders');
  db.close();
}).listen(process.env.PORT, '127.0.0.1');`,
    });
    const keepLine = '"data": true, "keep": ["shop.db"]';
    // This health check makes the app create its database.
    expect(await deploy({ health: { path: '/', stableMs: 20 } })).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining(keepLine),
    });
    await deploy({});
    expect(await world.ask('shop', '/add')).toBe('1 orders');
    await world.run('restart', 'shop');
    expect((await world.run('scale', 'shop', '2')).stderr).toContain('another instance would');
    expect(await deploy({})).toMatchObject({
      exitCode: 1,
      stderr: expect.stringContaining(keepLine),
    });
    const { stderr } = await deploy({ data: true, keep: ['shop.db'], backup: ['true'] });
    expect(stderr).toContain('wrote shop.db to its program directory');
    const [, file] = /A copy was saved to (\S+);/.exec(stderr) ?? expect.fail(stderr);
    expect(await world.ask('shop', '/add')).toBe('2 orders');
    await world.run('data', 'import', 'shop', file);
    expect((await deploy({})).stderr).toContain('lacks "data": true');
    expect((await world.run('data', 'export', 'shop')).stderr).toContain('wrote nothing');
    expect((await world.run('data', 'init', 'shop')).stderr).toContain('is not missing');
    expect(await world.ask('shop')).toBe('1 orders');

    // What a disk that is not mounted leaves.
    renameSync(world.file('.mesh/data/shop'), world.file('.mesh/data/.disk'));
    mkdirSync(world.file('.mesh/data/shop'));
    expect((await world.run('restart', 'shop')).stderr).toContain('MESH_ERR_DATA_MISSING');
    await world.run('data', 'init', 'shop');
    expect(await world.ask('shop')).toBe('0 orders');
  });
});
