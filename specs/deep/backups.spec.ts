import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { describe, expect, it, vi } from 'vitest';
import { Restic } from '../../runtime/mesh/data/restic.ts';
import { findBackup, restoreMesh } from '../../runtime/mesh/data/restore.ts';
import { startMesh } from '../../runtime/mesh/mesh.ts';
import {
  readBackupSettings,
  writeBackupSettings,
} from '../../runtime/mesh/data/backup-settings.ts';
import { programOnPath } from '../../runtime/workload/process/program.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { put, scratch } from '../support/scratch.ts';
import '../support/temporary-apps.ts';
import { errorWith } from '../support/thrown-code.ts';
import { tmpfs } from '../support/tmpfs.ts';
import { eventually, until } from '../support/until.ts';

const variables = { RESTIC_PASSWORD: 'four words of mine' };

describe('a partial backup', needs('restic'), () => {
  it('includes the other apps if one backup command fails or one app is being deployed', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const waits =
      'touch $MESH_BACKUP_DIR/dump; until [ -e $MESH_DATA_DIR/go ]; do sleep 0.05; done';
    const commands = { broken: 'exit 3', changed: undefined, good: waits };
    const run = async (app, version) => {
      const backup = commands[app] && ['sh', '-c', commands[app]];
      const digest = await world.spore({
        name: app,
        version,
        manifest: { data: true, ...(backup && { backup }) },
      });
      await deploy(mesh, digest, { app, min: 1, max: 1 });
    };
    for (const app of Object.keys(commands)) await run(app, '1.0.0');
    const target = world.file('vault');
    const failure = mesh.backup({ target, variables }).catch((error) => error);
    await until(() => existsSync(`${world.home}/data/good/.mesh-backup/dump`));
    await run('changed', '2.0.0');
    writeFileSync(`${world.home}/data/good/go`, '');
    expect(await failure).toEqual(errorWith('MESH_ERR_DATA_COPY', /except broken, changed\./));
    const restic = new Restic(target, variables);
    const [{ id }] = await restic.list();
    await restic.restore(id, world.file('back'), ['/data']);
    expect(readdirSync(world.file('back/data'), { recursive: true })).toEqual([
      'good',
      'good/dump',
    ]);
  });
});

describe('a backup', needs('restic'), () => {
  it('restores a sparse file with its holes, and has an incident until the schedule is chosen', async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    const digest = await world.spore({ version: '1.0.0', manifest: { data: true } });
    await deploy(mesh, digest, { min: 1, max: 1 });
    const name = '-a b\n.mdb';
    writeFileSync(`${world.home}/data/hello/${name}`, '42');
    truncateSync(`${world.home}/data/hello/${name}`, 2 ** 42);
    const access = { target: world.file('vault'), variables };
    await mesh.backup(access);
    const [home, backup] = [world.file('new'), await findBackup(access)];
    expect(backup.format).toBe(3);
    mkdirSync(home, { mode: 0o700 });
    await restoreMesh({ home, access, backup }, {});
    const { size, blocks } = statSync(`${home}/data/hello/${name}`);
    expect([size, blocks > 0 && blocks < 1_000]).toEqual([2 ** 42, true]);

    await mesh.stop();
    const restored = await world.start({ home, nodes: 1 });
    const incidents = async () => (await restored.notices()).troubles.map(({ kind }) => kind);
    await eventually(async () => expect(await incidents()).toContain('backup'));
    expect(await restored.backup({ schedule: null })).toMatchObject({ id: backup.id });
    await eventually(async () => expect(await incidents()).not.toContain('backup'));
  });

  it('is listed and restored while the mesh that made it removes old backups', async () => {
    using dir = scratch();
    const vault = dir.file('vault');
    // The first attempt of each command meets files that are being replaced.
    const flaky = `#!/bin/sh
if mkdir "${dir.path}/$2.done" 2>/dev/null; then case $2 in
  snapshots) echo > ${vault}/snapshots/${'0'.repeat(64)}; trap 'rm ${vault}/snapshots/0000000000*' EXIT;;
  restore) mv ${vault}/data ${vault}/moved; mkdir ${vault}/data;;
esac
elif [ -d ${vault}/moved ]; then rmdir ${vault}/data; mv ${vault}/moved ${vault}/data; fi
[ $2 = restore ] && exec ${programOnPath('restic')} "$@"
${programOnPath('restic')} "$@"`;
    put(dir.path, { 'data/file': 'kept', 'bin/restic': flaky });
    chmodSync(dir.file('bin/restic'), 0o755);
    const writer = new Restic(vault, variables);
    await writer.list(true);
    const { id } = await writer.save(dir.file('data'), {});
    using _ = { [Symbol.dispose]: () => void vi.unstubAllEnvs() };
    vi.stubEnv('PATH', `${dir.file('bin')}:${process.env.PATH}`);
    const reader = new Restic(vault, variables);
    expect(await reader.list()).toMatchObject([{ id }]);
    await reader.restore(id, dir.file('back'));
    expect(readFileSync(dir.file('back/file'), 'utf8')).toBe('kept');
  });

  it('reports progress while it waits, and gives up on a target that stops responding', async () => {
    using dir = scratch();
    await using silent = createServer((socket) => socket.on('error', () => undefined).resume());
    await once(silent.listen(0, '127.0.0.1'), 'listening');
    const restic = Object.assign(
      new Restic(`rest:http://127.0.0.1:${silent.address().port}/`, variables),
      { stallMs: 1_500 },
    );
    const stalled = errorWith('MESH_ERR_BACKUP_TARGET', 'stopped responding');
    const written = [];
    await Promise.all([
      expect(restic.save(dir.path, {})).rejects.toThrow(stalled),
      expect(
        restic.restore('latest', dir.file('back'), [], (bytes) => written.push(bytes)),
      ).rejects.toThrow(stalled),
    ]);
    expect(written).toContainEqual(expect.any(Number));
  });

  it('reports the progress of restoring a mesh, and can be interrupted', async () => {
    using dir = scratch();
    await using silent = createServer((socket) => socket.on('error', () => undefined).resume());
    await once(silent.listen(0, '127.0.0.1'), 'listening');
    const access = { target: `rest:http://127.0.0.1:${silent.address().port}/`, variables };
    const progress = new AbortController();
    const source = { home: dir.path, access, backup: { id: 'latest' }, signal: progress.signal };
    await expect(restoreMesh({ ...source, onWritten: () => progress.abort() }, {})).rejects.toThrow(
      errorWith('MESH_ERR_BACKUP_TARGET', 'interrupted'),
    );
  });
});

describe('Backups', needs('restic', 'mount'), () => {
  it('fails on a full target, reports it, and succeeds on schedule once there is space', async () => {
    using dir = scratch();
    using disk = tmpfs(dir, 'size=256k');
    const home = dir.file('home');
    const mesh = await startMesh({ home, port: 0, nodes: 1 });
    try {
      await expect(
        mesh.backup({ target: disk.path, variables, schedule: 'nightly' }),
      ).rejects.toThrow(errorWith('MESH_ERR_BACKUP_REFUSED', 'cron'));
      writeFileSync(dir.file('home/large'), randomBytes(500_000));
      await expect(
        mesh.backup({ target: disk.path, variables, schedule: '0 3 29 2 *' }),
      ).rejects.toThrow(errorWith('MESH_ERR_BACKUP_TARGET', 'no space left'));
      await eventually(async () =>
        expect((await mesh.notices()).troubles.map(({ kind }) => kind)).toContain('backup'),
      );

      rmSync(dir.file('home/large'));
      const failure = { message: 'Long ago.', at: '2020-01-01T00:00Z' };
      await writeBackupSettings(home, { ...readBackupSettings(home), failure });
      await eventually(async () =>
        expect(await mesh.backupStatus()).toMatchObject({
          failure: null,
          lastGood: { id: expect.any(String) },
        }),
      );
    } finally {
      await mesh.stop();
    }
  });
});
