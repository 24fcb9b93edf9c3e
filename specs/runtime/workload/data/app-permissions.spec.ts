/** @module-tag slow */
import { execFileSync, spawn } from 'node:child_process';
import * as fs from 'node:fs';
import { dirname } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { fromArchive } from '../../../../runtime/deploy/app-data.ts';
import { keyFolders, ownerOf } from '../../../../runtime/workload/data/app-permissions.ts';
import { openCopier } from '../../../../runtime/workload/data/copier.ts';
import { adoptData, chownTree } from '../../../../runtime/workload/data/incoming.ts';
import { snapshot } from '../../../../runtime/workload/data/snapshot.ts';
import { appUser } from '../../../../runtime/workload/process/app-user.ts';
import { removeAppFiles } from '../../../../runtime/workload/remove-app-files.ts';
import { createSecretFiles } from '../../../../runtime/workload/secrets.fs.ts';
import { textIn } from '../../../../runtime/workload/start/found.ts';
import { needs } from '../../../support/needs.ts';
import { put, scratch } from '../../../support/scratch.ts';
import { errorWith } from '../../../support/thrown-code.ts';

afterEach(() => vi.unstubAllEnvs());

function database(path, value) {
  const db = new DatabaseSync(path);
  db.exec(`PRAGMA journal_mode=WAL; CREATE TABLE t(x); INSERT INTO t VALUES('${value}')`);
  return db;
}
function valueIn(path) {
  using db = new DatabaseSync(path);
  return db.prepare('SELECT x FROM t').get().x;
}
const modeOf = (path) => (fs.statSync(path).mode & 0o7777).toString(8);

/** A volume, next to a state directory with a database that the app may not read. */
function volume(brokenTools) {
  const dir = scratch();
  for (const name of ['bin', 'data', 'state']) fs.mkdirSync(dir.file(name), { mode: 0o700 });
  for (const tool of brokenTools)
    fs.writeFileSync(dir.file(`bin/${tool}`), '#!/bin/sh\nexit 1\n', { mode: 0o755 });
  vi.stubEnv('PATH', `${dir.file('bin')}:${process.env['PATH']}`);
  // The mesh opens the parent directories only if it cannot mount.
  if (brokenTools.includes('unshare')) fs.chmodSync(dir.path, 0o711);
  database(dir.file('state/own.db'), 'of the mesh').close();
  const places = async () => {
    const [from, user] = [dir.file('data'), appUser('spec', 'shop')];
    if (user !== null) await chownTree(from, user);
    const permissions = { user: ownerOf(from), hidden: [dir.file('state')] };
    return { from, permissions, staging: dir.file('staging') };
  };
  return { ...dir, places };
}

describe.each([
  ['with bubblewrap', [], needs('bwrap')],
  ['as root without bubblewrap', ['bwrap'], needs('root')],
  ['as root without mounts', ['bwrap', 'unshare'], needs('root')],
])('a copy of a volume %s', (_, brokenTools, need) => {
  it('writes nothing through a link, whatever the link is called', need, async () => {
    using dir = volume(brokenTools);
    using _open = database(dir.file('data/a.db'), 'of the app');
    fs.symlinkSync(dir.file('state/own.db'), dir.file('data/a.db.mesh-merged'));
    let polls = 0;
    // A change during the first pass leads to a pause, after which the journals are merged.
    const writers = async () => {
      if (polls++ === 0) fs.writeFileSync(dir.file('data/log'), '');
      return [];
    };
    await snapshot(dir.file('data'), dir.file('copy'), { ...(await dir.places()), writers });
    expect(valueIn(dir.file('state/own.db'))).toBe('of the mesh');
    expect(fs.readdirSync(dir.file('copy'))).toEqual(['a.db', 'a.db.mesh-merged', 'log']);
    expect(valueIn(dir.file('copy/a.db'))).toBe('of the app');
    expect(fs.statSync(dir.file('copy'))).toMatchObject({ uid: process.getuid(), mode: 0o40_700 });
  });

  it('reads nothing that the app cannot read, and follows no new link', need, async () => {
    using dir = volume(brokenTools);
    put(dir.file('data'), { file: '', 'folder/file': '', 'other/file': 'elsewhere' });
    fs.symlinkSync(dir.file('state'), dir.file('data/state'));
    await using copier = await openCopier(await dir.places());
    const found = copier.call('writtenDatabases', ['state/own.db']);
    // A sandbox hides the file. Without one, the app's user lacks the permission to open it.
    if (brokenTools.length === 0) expect(await found).toEqual([]);
    else await expect(found).rejects.toThrow(errorWith('MESH_ERR_DATA_COPY', 'EACCES'));
    await copier.call('scan');
    for (const [name, target] of Object.entries({ file: 'other/file', folder: 'other' })) {
      fs.renameSync(dir.file(`data/${name}`), dir.file(`data/old-${name}`));
      fs.symlinkSync(target, dir.file(`data/${name}`));
    }
    expect(await copier.call('update', 'paused', [])).toContain('file');
    await copier.moveTo(dir.file('copy'));
    const copied = fs.readdirSync(dir.file('copy'));
    expect(copied).toEqual(['folder', 'other', 'state']);
    expect(fs.readdirSync(dir.file('copy/folder'))).toEqual([]);
  });
});

describe('an import', () => {
  const unpacked = async (dir) => {
    execFileSync('tar', ['-czf', dir.file('data.tar.gz'), '-C', dir.file('from'), '.']);
    await fromArchive(dir.file('data.tar.gz'))(dir.file('to'), 'shop');
  };

  it('sets the volume to mode 0700 and drops setuid bits', async () => {
    using dir = scratch();
    put(dir.file('from'), { tool: '' });
    fs.chmodSync(dir.file('from'), 0o755);
    fs.chmodSync(dir.file('from/tool'), 0o6755);
    await unpacked(dir);
    expect([modeOf(dir.file('to')), modeOf(dir.file('to/tool'))]).toEqual(['700', '755']);
  });

  it.for([
    ['a pipe', 'p'],
    ['a device', 'c 1 3'],
  ])('refuses an archive with %s', async ([kind, args], { skip }) => {
    skip(kind === 'a device' && process.getuid() !== 0, 'only root can create devices');
    using dir = scratch();
    fs.mkdirSync(dir.file('from'));
    execFileSync('mknod', [dir.file('from/odd'), ...args.split(' ')]);
    await expect(unpacked(dir)).rejects.toThrow(errorWith('MESH_ERR_CLI_INPUT', 'odd'));
    const made = fs.lstatSync(dir.file('to/odd'), { throwIfNoEntry: false });
    expect(made?.isCharacterDevice() ?? false).toBe(false);
  });

  it('sanitizes data from a backup or another server in the same way', async () => {
    using dir = scratch();
    put(dir.file('to'), { tool: '' });
    fs.chmodSync(dir.file('to/tool'), 0o4755);
    execFileSync('mknod', [dir.file('to/pipe'), 'p']);
    await adoptData(dir.path, 'shop', dir.file('to'));
    expect(fs.readdirSync(dir.file('to'))).toEqual(['tool']);
    expect([modeOf(dir.file('to')), modeOf(dir.file('to/tool'))]).toEqual(['700', '755']);
  });
});

describe('other files of an app', () => {
  it('are not read if they are special files, such as pipes', () => {
    using dir = scratch();
    execFileSync('mknod', [dir.file('pipe'), 'p']);
    using _writer = spawn('sh', ['-c', 'echo endless > pipe'], { cwd: dir.path });
    fs.symlinkSync('pipe', dir.file('.nvmrc'));
    expect(textIn(dir.path, '.nvmrc')).toBe('');
  });

  it('include secret files, in a directory that the app cannot change', needs('root'), () => {
    using dir = scratch();
    const files = createSecretFiles(
      { secretFiles: dir.file('secrets'), instances: dir.path },
      'spec',
    );
    const path = files.write({ app: 'shop', instance: 'shop-1' }, 'KEY', 'marker');
    const user = appUser('spec', 'shop');
    expect(fs.statSync(path).uid).toBe(user);
    expect(fs.statSync(dirname(path))).toMatchObject({ uid: 0, gid: user, mode: 0o40_750 });
  });
});

describe('removeAppFiles', () => {
  /** Replaces the tools with scripts that record their user. */
  function recordUsers(dir) {
    fs.chmodSync(dir.path, 0o711);
    fs.mkdirSync(dir.file('bin'));
    fs.writeFileSync(dir.file('users'), '');
    fs.chmodSync(dir.file('users'), 0o666);
    for (const tool of ['rm', 'find', 'chmod']) {
      const script = `#!/bin/sh\nid -u >> ${dir.file('users')}\nPATH=/usr/bin:/bin exec ${tool} "$@"`;
      fs.writeFileSync(dir.file(`bin/${tool}`), script, { mode: 0o755 });
    }
    vi.stubEnv('PATH', `${dir.file('bin')}:${process.env['PATH']}`);
    return () => [...new Set(fs.readFileSync(dir.file('users'), 'utf8').match(/\d+/g))].map(Number);
  }

  it.for(['app', 'app/home'])("deletes %s as the app's user, even if read-only", async (own) => {
    using dir = scratch();
    put(dir.file('app'), { passwd: '', 'home/cache/module/file': 'large'.repeat(2 ** 18) });
    const user = appUser('spec', 'shop');
    if (user !== null) await chownTree(dir.file(own), user);
    fs.chmodSync(dir.file('app/home/cache/module'), 0o500);
    for (const folder of ['app/home/cache', own]) fs.chmodSync(dir.file(folder), 0);
    const users = recordUsers(dir);
    await removeAppFiles(dir.file('app'));
    expect(fs.existsSync(dir.file('app'))).toBe(false);
    expect(users()).toEqual([user ?? process.getuid()]);
  });

  it('starts no process for a missing or empty directory', async () => {
    using dir = scratch();
    fs.mkdirSync(dir.file('empty'));
    const users = recordUsers(dir);
    for (const name of ['missing', 'empty']) await removeAppFiles(dir.file(name));
    expect([fs.existsSync(dir.file('empty')), users()]).toEqual([false, []]);
  });

  it('starts no process for a few small files, and follows no link among them', async () => {
    using dir = scratch();
    put(dir.path, { 'app/server.js': '', 'other/file': '' });
    fs.symlinkSync(dir.file('other'), dir.file('app/link'));
    fs.chmodSync(dir.file('app'), 0o700);
    const users = recordUsers(dir);
    await removeAppFiles(dir.file('app'));
    expect([fs.existsSync(dir.file('app')), users()]).toEqual([false, []]);
    expect(fs.readdirSync(dir.file('other'))).toEqual(['file']);
  });

  it("starts no process for an instance's identity files", needs('root'), async () => {
    using dir = scratch();
    put(dir.file('app'), { passwd: '', 'identity/key.pem': '' });
    fs.chmodSync(dir.file('app'), 0o711);
    const users = recordUsers(dir);
    await removeAppFiles(dir.file('app'));
    expect([fs.existsSync(dir.file('app')), users()]).toEqual([false, []]);
  });

  it(
    "starts no process for the sandbox's mount points in an app's directory",
    needs('root'),
    async () => {
      using dir = scratch();
      put(dir.file('app'), { 'tmp/apps/home/package.json': '', 'tmp/cache/file': '' });
      put(dir.path, { 'other/file': '' });
      fs.symlinkSync(dir.file('other'), dir.file('app/tmp/cache/link'));
      const user = appUser('spec', 'shop');
      for (const name of ['tmp', 'tmp/cache']) fs.chownSync(dir.file(`app/${name}`), user, user);
      fs.chmodSync(dir.file('app'), 0o711);
      const users = recordUsers(dir);
      await removeAppFiles(dir.file('app'));
      expect([fs.existsSync(dir.file('app')), users()]).toEqual([false, []]);
      expect(fs.readdirSync(dir.file('other'))).toEqual(['file']);
    },
  );

  it("does not delete another user's file in a root-owned directory", needs('root'), async () => {
    using dir = scratch();
    put(dir.file('app'), { 'old/foreign': '' });
    const user = appUser('spec', 'shop');
    fs.chownSync(dir.file('app'), user, user);
    fs.chownSync(dir.file('app/old/foreign'), 12_345, 12_345);
    await expect(removeAppFiles(dir.file('app'))).rejects.toThrow(
      errorWith('MESH_ERR_DATA_REMOVE', 'old'),
    );
    expect(fs.readdirSync(dir.file('app/old'))).toEqual(['foreign']);
  });

  it.each([
    ['a large file', 'large', 2 ** 21],
    ['a name that is not UTF-8', Buffer.from([0xff]), 0],
  ])('delegates the removal of %s to a child process', async (_, name, size) => {
    using dir = scratch();
    fs.mkdirSync(dir.file('app'), { mode: 0o700 });
    const path = Buffer.concat([`${dir.file('app')}/`, name].map((part) => Buffer.from(part)));
    fs.writeFileSync(path, Buffer.alloc(size));
    const users = recordUsers(dir);
    await removeAppFiles(dir.file('app'));
    expect([fs.existsSync(dir.file('app')), users()]).toEqual([false, [process.getuid()]]);
  });

  it("deletes root's files in a volume, but not another user's", needs('root'), async () => {
    using dir = scratch();
    put(dir.file('app'), { 'old/inner/file': '', 'foreign/file': '' });
    const user = appUser('spec', 'shop');
    for (const name of ['app', 'app/old/inner']) fs.chownSync(dir.file(name), user, user);
    await chownTree(dir.file('app/foreign'), 12_345);
    await expect(removeAppFiles(dir.file('app'))).rejects.toThrow(
      errorWith('MESH_ERR_DATA_REMOVE', 'foreign'),
    );
    expect(fs.readdirSync(dir.file('app'), { recursive: true })).toEqual([
      'foreign',
      'foreign/file',
    ]);
    await chownTree(dir.file('app'), 0);
    await removeAppFiles(dir.file('app'));
    expect(fs.existsSync(dir.file('app'))).toBe(false);
  });

  it('deletes nothing through a link that replaces a directory meanwhile', async () => {
    using dir = scratch();
    const files = Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`${at}/file`, '']));
    for (const folder of ['app/inner', 'other']) put(dir.file(folder), files);
    const watcher = fs.watch(dir.file(`app/inner/${fs.readdirSync(dir.file('app/inner'))[0]}`));
    watcher.once('change', () => {
      watcher.close();
      try {
        fs.renameSync(dir.file('app/inner'), dir.file('moved'));
        fs.symlinkSync(dir.file('other'), dir.file('app/inner'));
      } catch {
        // The removal was faster.
      }
    });
    await removeAppFiles(dir.file('app'));
    expect(fs.readdirSync(dir.file('other'), { recursive: true })).toHaveLength(600);
  });
});

describe('keyFolders', () => {
  it('lists the real directories of the keys, except for those that the owner shows', () => {
    using dir = scratch();
    vi.stubEnv('HOME', dir.path).stubEnv('XDG_CONFIG_HOME', '');
    expect(keyFolders([])).toEqual([]);

    const [ssh, signing] = [dir.file('dotfiles/ssh'), dir.file('.config/mycelium-mesh')];
    for (const folder of [ssh, signing]) fs.mkdirSync(folder, { recursive: true });
    fs.symlinkSync(ssh, dir.file('.ssh'));
    expect(keyFolders([dir.file('dotfiles/ss')])).toEqual([ssh, signing]);
    expect(keyFolders([dir.file('.ssh')])).toEqual([signing]);
  });
});
