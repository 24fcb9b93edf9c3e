/** @module-tag slow */
import { execFileSync, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  statSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { basename, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { afterAll, describe, expect, it } from 'vitest';
import type { Digest } from '../../../../../machines/kernel/ids.ts';
import { createWorkerPool } from '../../../../../runtime/system/pool/worker-pool.piscina.ts';
import {
  endBytes,
  pathProblem,
  isInnerTarget,
  readEnd,
} from '../../../../../runtime/workload/spore/layout.ts';
import { listFolder } from '../../../../../runtime/workload/spore/list-folder.ts';
import { packFolder } from '../../../../../runtime/workload/spore/pack.ts';
import { createRepo } from '../../../../../runtime/workload/spore/repo.fs.ts';
import { createTrustStore } from '../../../../../runtime/workload/spore/trust.fs.ts';
import {
  copyFiles,
  moveInPlace,
  partialIn,
  removeAbandoned,
  removeTree,
  removeUnused,
  unpackedIn,
  unpackedName,
} from '../../../../../runtime/workload/spore/unpacked.fs.ts';
import { unpackSpore, verifySpore } from '../../../../../runtime/workload/spore/verify.ts';
import { CREATED_AT, keyOf } from '../../../../support/spore-kit.ts';
import { seededRandom } from '../../../../support/supervised.ts';
import { errorWith, expectRefusal } from '../../../../support/thrown-code.ts';
import { needs } from '../../../../support/needs.ts';
import { scratchPerSpec } from '../../../../support/scratch-per-spec.ts';
import { put } from '../../../../support/scratch.ts';

const folder = scratchPerSpec();
const pool = createWorkerPool({ threads: 1 });
afterAll(() => pool.close());
const key = keyOf(1);

/** Paths, modes and contents of all files below `app`. */
const treeOf = (folder: string): readonly string[] =>
  readdirSync(join(folder, 'app'), { recursive: true, encoding: 'utf8' })
    .toSorted()
    .map((path) => {
      const place = join(folder, 'app', path);
      const stat = lstatSync(place);
      const content = stat.isFile() && createHash('sha256').update(readFileSync(place));
      const what = stat.isSymbolicLink() ? readlinkSync(place) : content && content.digest('hex');
      return `${path} ${stat.mode.toString(8)} ${what || ''}`;
    });

const FILES = {
  'server.js': 'console.log("hello");\n'.repeat(50),
  'empty.txt': '',
  'public/ä b.html': '<h1>hello</h1>',
  'node_modules/a/index.js': 'module.exports = 1;\n',
  'middle.bin': Buffer.alloc(3 * 1024 * 1024, 'large and compressible '),
  'large.bin': Buffer.alloc(9 * 1024 * 1024, 'deflated on all threads '),
};

async function world(files: Readonly<Record<string, string | Buffer>> = FILES) {
  const app = folder.file('app');
  put(app, files);
  const trust = createTrustStore(folder.file('trust.json'));
  await trust.add(key.publicKey, { name: 'ci' });
  const manifest = { name: 'shop', version: '1.0.0', runtime: { command: 'node' } };
  const pack = (outPath: string, unpackTo?: string, listed = listFolder(app)) =>
    packFolder(pool, {
      ...(unpackTo !== undefined && { unpackTo }),
      folder: app,
      files: listed,
      manifest,
      key,
      outPath,
      createdAt: CREATED_AT,
    });
  return { app, trust, pack };
}

describe('a spore of a folder', () => {
  it('unpacks every file read-only, with its executable bit and symlinks', async () => {
    const { app, trust, pack } = await world();
    writeFileSync(join(app, 'start.sh'), '#!/bin/sh\n', { mode: 0o755 });
    mkdirSync(join(app, 'node_modules/.bin'));
    symlinkSync('../a/index.js', join(app, 'node_modules/.bin/a'));
    const { path, digest, manifest } = await pack(folder.file('a.spore'));
    expect(manifest.integrity.files).toBe(8);
    const destDir = folder.file('unpacked');
    await unpackSpore(pool, path, { trust, expectedDigest: digest, destDir });
    const out = join(destDir, 'app');
    for (const [name, content] of Object.entries(FILES))
      expect(readFileSync(join(out, name)).equals(Buffer.from(content)), name).toBe(true);
    expect(readlinkSync(join(out, 'node_modules/.bin/a'))).toBe('../a/index.js');
    const modes = ['start.sh', 'server.js', 'public'].map(
      (name) => statSync(join(out, name)).mode & 0o777,
    );
    expect(modes).toEqual([0o555, 0o444, 0o555]);
    await removeTree(destDir);
  });

  it('is a reproducible zip that other programs read', needs('python3'), async () => {
    const { pack } = await world();
    const [a, b] = [await pack(folder.file('a.spore')), await pack(folder.file('b.spore'))];
    expect(a.digest).toBe(b.digest);
    const script = 'import sys,zipfile; print(*zipfile.ZipFile(sys.argv[1]).namelist(), sep="\\n")';
    const names = execFileSync('python3', ['-c', script, a.path], { encoding: 'utf8' });
    expect(names.trim().split('\n')).toEqual([
      'manifest.json',
      ...Object.keys(FILES)
        .map((name) => `app/${name}`)
        .toSorted(),
    ]);
  });

  it.each([
    [
      'a small one',
      { 'server.js': FILES['server.js'].repeat(9), 'empty.txt': '', 'c:/ä b.html': '<h1>' },
    ],
    ['a large one', { ...FILES, 'huge.bin': Buffer.alloc(17 * 1024 * 1024, 'on all threads ') }],
  ])(
    'can be unpacked during packing or publishing, and is not unpacked again: %s',
    async (_, files) => {
      const { app, trust, pack } = await world(files);
      writeFileSync(join(app, 'start.sh'), '#!/bin/sh\n', { mode: 0o755 });
      if ('huge.bin' in files) symlinkSync('a/index.js', join(app, 'node_modules/b'));
      const partial = partialIn(folder.path);
      mkdirSync(partial);
      const { path, digest } = await pack(folder.file('a.spore'), partial);
      const [existing, fresh] = [folder.file('there'), folder.file('anew')];
      moveInPlace(partial, existing);
      const published = folder.file('published');
      mkdirSync(published);
      const repo = await createRepo(folder.file('repo'), pool, { trust });
      expect(await repo.put(path, { unpackTo: published })).toBe(digest);
      const inodes = () =>
        [existing, published].map((it) => statSync(join(it, 'app/server.js')).ino);
      const before = inodes();
      for (const destDir of [existing, published, fresh])
        await unpackSpore(pool, path, { trust, expectedDigest: digest, destDir });
      expect(inodes()).toEqual(before);
      expect(treeOf(existing)).toEqual(treeOf(fresh));
      expect(treeOf(published)).toEqual(treeOf(fresh));
      await removeTree(folder.path);
    },
  );

  it('needs no second signature check once it is unpacked, but must still be trusted and allowed', async () => {
    const { trust, pack } = await world({ 'server.js': FILES['server.js'] });
    const { path, digest, manifest } = await pack(folder.file('a.spore'));
    const options = {
      trust,
      expectedDigest: digest,
      destDir: folder.file('unpacked'),
      verified: manifest,
    };
    await unpackSpore(pool, path, options);
    expect(await unpackSpore(pool, path, options)).toBe(manifest);
    const emptyTrust = createTrustStore(folder.file('nobody.json'));
    await expect(unpackSpore(pool, path, { ...options, trust: emptyTrust })).rejects.toMatchObject({
      code: 'MESH_ERR_SPORE_UNTRUSTED',
    });
    const root = { ...manifest, security: { ...manifest.security, root: true } };
    expect(await unpackSpore(pool, path, { ...options, verified: root })).not.toBe(root);
    await removeTree(options.destDir);
  });

  it('is unpacked again if the unpacked files were modified', async () => {
    const { trust, pack } = await world();
    const { path, digest } = await pack(folder.file('a.spore'));
    const options = { trust, expectedDigest: digest, destDir: folder.file('unpacked') };
    await unpackSpore(pool, path, options);
    const place = join(options.destDir, 'app/server.js');
    const { ino } = statSync(place);
    await unpackSpore(pool, path, options);
    expect(statSync(place).ino).toBe(ino);
    chmodSync(place, 0o644);
    writeFileSync(place, 'somebody else');
    await unpackSpore(pool, path, options);
    expect(readFileSync(place, 'utf8')).toBe(FILES['server.js']);
    await removeTree(folder.path);
  });

  it('is unpacked once for concurrent callers', async () => {
    const { trust, pack } = await world();
    const { path, digest } = await pack(folder.file('a.spore'));
    const options = { trust, expectedDigest: digest, destDir: folder.file('unpacked/it') };
    const gone = AbortSignal.abort();
    const [cancelled, ...others] = await Promise.allSettled([
      unpackSpore(pool, path, { ...options, signal: gone }),
      unpackSpore(pool, path, options),
      unpackSpore(pool, path, options),
    ]);
    expect(cancelled).toMatchObject({ reason: { code: 'MESH_ERR_POOL_CANCELLED' } });
    expect(others.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled']);
    expect(readdirSync(folder.file('unpacked'))).toEqual(['it']);
    await removeTree(folder.path);
  });

  it('leaves nothing unpacked if the files differ from the signed files', async () => {
    const { trust, pack } = await world({ 'a.js': 'a();', 'b.js': 'b();' });
    const { path } = await pack(folder.file('a.spore'));
    const bytes = readFileSync(path);
    // All headers agree with what was changed.
    const [due, other] = [crc32('b();'), crc32('c();')].map((sum) => {
      const crc = Buffer.alloc(4);
      crc.writeUInt32LE(sum);
      return crc;
    }) as [Buffer, Buffer];
    bytes.write('c();', bytes.indexOf('b();'));
    for (let at = bytes.indexOf(due); at !== -1; at = bytes.indexOf(due)) other.copy(bytes, at);
    writeFileSync(path, bytes);
    const expectedDigest = createHash('sha256').update(bytes).digest('hex') as Digest;
    const options = { trust, expectedDigest, destDir: folder.file('unpacked/it') };
    await expectRefusal(unpackSpore(pool, path, options), 'MESH_ERR_SPORE_DIGEST');
    expect(readdirSync(folder.file('unpacked'))).toEqual([]);
    const repo = await createRepo(folder.file('repo'), pool, { trust });
    for (const unpackTo of [undefined, folder.file('unpacked')])
      await expectRefusal(
        repo.put(path, unpackTo === undefined ? {} : { unpackTo }),
        'MESH_ERR_SPORE_DIGEST',
      );
    expect(await repo.ls()).toEqual([]);
  });

  it('fails verification if any byte is changed', async () => {
    const { trust, pack } = await world({ 'a.js': 'a();', 'b/c.txt': 'c'.repeat(200) });
    const { path } = await pack(folder.file('a.spore'));
    const good = readFileSync(path);
    expect((await verifySpore(pool, path, { trust })).ok).toBe(true);
    const random = seededRandom(7);
    const expectedDigest = (await verifySpore(pool, path, { trust })).digest;
    for (let nth = 0; nth < 150; nth++) {
      const bad = Buffer.from(good);
      const at = Math.floor(random.fraction() * bad.length);
      bad[at] = (bad[at] as number) ^ (1 << Math.floor(random.fraction() * 8));
      writeFileSync(path, bad);
      // The digest of the whole file is not asked for: each part has to be proved by itself.
      const report = await verifySpore(pool, path, { trust });
      expect(report.ok, `byte ${at}`).toBe(false);
      expect(report.digest).not.toBe(expectedDigest);
    }
    for (const bad of [good.subarray(0, -1), Buffer.concat([good, Buffer.from('x')])]) {
      writeFileSync(path, bad);
      expect((await verifySpore(pool, path, { trust })).ok).toBe(false);
    }
  });

  it.each([
    ['server.js', 'longer than before'.repeat(100)],
    ['server.js', FILES['server.js'].replace('hello', 'other')],
    ['large.bin', 'shorter than before'],
  ])('is not created if a file changes during packing: %s', async (name, content) => {
    const { app, pack } = await world();
    const files = listFolder(app);
    writeFileSync(join(app, name), content);
    utimesSync(join(app, name), 1, 1);
    const outPath = folder.file('a.spore');
    const packing = pack(outPath, undefined, files);
    await expectRefusal(packing, 'MESH_ERR_SPORE_INPUT_CHANGED');
    expect(existsSync(outPath)).toBe(false);
  });
});

describe('unpacked folders', () => {
  it('are removed when no instance, plan or process uses them', async () => {
    const unpacked = unpackedIn(folder.path);
    const [old, used, last] = ['a', 'b', 'c'].map((digit) => digit.repeat(64)) as string[];
    const of = (digest = '', app = 'shop') => unpackedName(digest, app);
    const ended = spawnSync('true').pid;
    const left = `.put-${ended}-${'0'.repeat(16)}-${'0'.repeat(16)}.tmp`;
    const filling = basename(partialIn(unpacked));
    const names = [of(old), of(used), of(last), of(old, 'my-shop'), left, filling];
    for (const name of names) mkdirSync(join(unpacked, name, 'app'), { recursive: true });
    mkdirSync(folder.file('shop-1'));
    symlinkSync(join(unpacked, of(used), 'app'), folder.file('shop-1/app'));
    await removeUnused(folder.path, new Set([of(last)]), 'shop');
    const kept = [filling, of(old, 'my-shop'), of(used), of(last)];
    expect(readdirSync(unpacked).toSorted()).toEqual(kept.toSorted());
    await removeUnused(folder.path, new Set());
    expect(readdirSync(unpacked).toSorted()).toEqual([filling, of(used)].toSorted());
  });

  it('are removed with their state directory, but the data next to them is not', async () => {
    const homes = ['own', 'gone', 'with-data', 'in-use'];
    for (const name of homes) {
      mkdirSync(folder.file(`home-${name}`));
      mkdirSync(join(unpackedIn(folder.file(`apps/${name}`)), 'some-app', 'app'), {
        recursive: true,
      });
      await removeAbandoned(folder.file(`apps/${name}`), folder.file(`home-${name}`));
    }
    mkdirSync(folder.file('apps/with-data/@data-1'));
    mkdirSync(folder.file('apps/in-use/shop-5868b716'));
    for (const name of homes.slice(1)) await removeTree(folder.file(`home-${name}`));
    await removeAbandoned(folder.file('apps/own'), folder.file('home-own'));
    expect(existsSync(unpackedIn(folder.file('apps/with-data')))).toBe(false);
    expect(existsSync(unpackedIn(folder.file('apps/in-use')))).toBe(true);
    expect(readdirSync(folder.file('apps')).toSorted()).toEqual(['in-use', 'own', 'with-data']);
  });
});

describe('copyFiles', () => {
  it('gives an instance writable copies of its files, and links to the shared packages', () => {
    const [from, to] = [folder.file('from'), folder.file('to')];
    put(from, { 'run.sh': '', 'db/notes.db': 'old', 'node_modules/x/index.js': '' });
    truncateSync(join(from, 'run.sh'), 65 * 1024 * 1024);
    chmodSync(join(from, 'run.sh'), 0o555);
    chmodSync(join(from, 'db/notes.db'), 0o444);
    symlinkSync('db/notes.db', join(from, 'latest'));
    copyFiles({ from, to, user: null });
    expect(statSync(join(to, 'db/notes.db')).mode & 0o777).toBe(0o644);
    writeFileSync(join(to, 'latest'), 'new');
    expect(readFileSync(join(to, 'db/notes.db'), 'utf8')).toBe('new');
    expect(readFileSync(join(from, 'db/notes.db'), 'utf8')).toBe('old');
    for (const shared of ['node_modules/x', 'run.sh'])
      expect(readlinkSync(join(to, shared))).toBe(join(from, shared));
  });

  it('lets an instance write caches inside node_modules', () => {
    const [from, to] = [folder.file('from'), folder.file('to')];
    put(from, { 'node_modules/.vite/deps': 'old', 'node_modules/.pnpm/x/index.js': 'x' });
    symlinkSync('.pnpm/x', join(from, 'node_modules/x'));
    copyFiles({ from, to, user: null });
    put(to, { 'node_modules/.vite/deps': 'new', 'node_modules/.cache/lock': '' });
    expect(readFileSync(join(from, 'node_modules/.vite/deps'), 'utf8')).toBe('old');
    expect(existsSync(join(from, 'node_modules/.cache'))).toBe(false);
    expect(readFileSync(join(to, 'node_modules/x/index.js'), 'utf8')).toBe('x');
    expect(lstatSync(join(to, 'node_modules/.pnpm')).isSymbolicLink()).toBe(true);
  });

  it('links files instead of copying them once the size limit is reached', () => {
    const [from, to] = [folder.file('from'), folder.file('to')];
    put(from, { 'one.mp4': '12345', 'two.mp4': '12345', 'server.js': '1' });
    copyFiles({ from, to, user: null, bytesMax: 7 });
    const links = readdirSync(to).filter((name) => lstatSync(join(to, name)).isSymbolicLink());
    expect(links).toHaveLength(1);
    expect(links[0]).toMatch(/mp4$/);
  });
});

describe('a folder that is too large', () => {
  it('is refused with a hint that names its largest part', async () => {
    const { app, pack } = await world({ 'server.js': '', 'uploads/film': '' });
    truncateSync(join(app, 'uploads/film'), 2 * 1024 ** 3 + 1);
    await expect(pack(folder.file('a.spore'))).rejects.toMatchObject({
      code: 'MESH_ERR_SPORE_TOO_LARGE',
      message: expect.stringContaining('2 GiB') as string,
      hint: expect.stringContaining('uploads') as string,
    });
  });
});

describe('the paths of a folder', () => {
  it.each([
    '',
    '../a',
    'a/../b',
    './a',
    'a//b',
    '/a',
    'a\\b',
    'a\0b',
    'a\nb',
    `a${'b'.repeat(1024)}`,
  ])('must not be %j', (path) => {
    expect(pathProblem(path)).toBeDefined();
  });

  it.each([
    ['a/b', '../c', true],
    ['a/b', '../../c', false],
    ['b', 'a/../../c', false],
    ['b', '/etc/passwd', false],
    ['b', '', false],
  ])(
    'allow a symlink from %s to %s only if it stays inside the folder',
    (path, target, isInner) => {
      expect(isInnerTarget(path, target)).toBe(isInner);
    },
  );

  it('may exceed the entry limit of a zip without ZIP64', () => {
    for (const entries of [3, 65_534, 65_535, 100_001]) {
      const end = endBytes(entries, 4_000, 90_000);
      const read = Buffer.concat([Buffer.alloc(100), end]).subarray(-98);
      expect(readEnd(read)).toEqual({ entries, bytes: 4_000, offset: 90_000 });
    }
  });
});

describe('listFolder', () => {
  const listed = (folder: string): string[] => listFolder(folder).map(({ path }) => path);

  it('obeys .gitignore, includes installed packages, and never includes .env or .git', () => {
    put(folder.path, {
      '.gitignore': 'node_modules\n*.log\n!keep.log\n/tmp\n',
      'sub/.gitignore': 'only-here\n',
      '.git/config': '',
      '.env': 'PASSWORD=1',
      'a.log': '',
      'keep.log': '',
      'tmp/a': '',
      'sub/tmp/b': '',
      'sub/only-here': '',
      'node_modules/x/.gitignore': '*',
      'node_modules/x/index.js': '',
      'node_modules/.cache/a.json': '',
    });
    expect(listed(folder.path)).toEqual([
      '.gitignore',
      'keep.log',
      'node_modules/x/.gitignore',
      'node_modules/x/index.js',
      'sub/.gitignore',
      'sub/tmp/b',
    ]);
    writeFileSync(folder.file('.meshignore'), 'sub\n*.log\ntmp\n.*ignore\n');
    expect(listed(folder.path)).toEqual(['node_modules/x/index.js']);
  });

  it("includes build output and the command's files even if .gitignore lists them", () => {
    put(folder.path, {
      '.gitignore': 'dist\nlib\nshop\nnotes\n',
      'dist/a.js': '',
      'lib/server.js': '',
      'lib/more.js': '',
      notes: '',
      shop: '',
    });
    const needed = ['lib/server.js', 'shop'];
    expect(listFolder(folder.path, { needed }).map(({ path }) => path)).toEqual([
      '.gitignore',
      'dist/a.js',
      'lib/more.js',
      'lib/server.js',
      'shop',
    ]);
    const only = listFolder(folder.path, { only: 'dist' });
    expect(only.map(({ path }) => path)).toEqual(['dist/a.js']);
  });

  it('leaves out the socket of a program that runs in the folder', async () => {
    put(folder.path, { 'server.js': '' });
    const server = createServer().listen(folder.file('app.sock'));
    await once(server, 'listening');
    const listed = listFolder(folder.path).map(({ path }) => path);
    server.close();
    expect(listed).toEqual(['server.js']);
  });

  it('refuses a symlink that points outside the folder', () => {
    symlinkSync('/etc/passwd', folder.file('users'));
    expect(() => listFolder(folder.path)).toThrow(
      errorWith('MESH_ERR_SPORE_UNREADABLE', /users.*link/),
    );
  });
});
