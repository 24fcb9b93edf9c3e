/** @module-tag slow */
import { execFileSync, spawn } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import * as fs from 'node:fs';
import { join, relative } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { generateOwnerKey } from '../../../runtime/coordinator/owner-keys.ts';
import { exportAppData } from '../../../runtime/deploy/app-data.ts';
import { createFolder } from '../../../runtime/deploy/coordinator/init.ts';
import { saveShares } from '../../../runtime/deploy/coordinator/owner-files.ts';
import { packSource } from '../../../runtime/deploy/publish.ts';
import { ensurePeerKey } from '../../../runtime/gossip/peer/peer-home.ts';
import { FORMAT } from '../../../runtime/library/inspector/recording/line.schema.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { lockHome } from '../../../runtime/system/home-lock.ts';
import { createWorkerPool } from '../../../runtime/system/pool/worker-pool.piscina.ts';
import { generateKey, readKey } from '../../../runtime/workload/spore/keys.fs.ts';
import { freePort } from '../../support/mesh/free-port.ts';
import { put, scratch } from '../../support/scratch.ts';
import { newRoot } from '../../../runtime/coordinator/built-in/roots.fs.ts';
import { eventually } from '../../support/until.ts';

const STATIC_SITE = join(import.meta.dirname, '../../../runtime/workload/static-site.cjs');
const MARK = 'planted-secret';

const cleanup = new AsyncDisposableStack();
afterAll(() => cleanup.disposeAsync());
const dir = cleanup.use(scratch());
const pool = cleanup.adopt(createWorkerPool({ threads: 1 }), (one) => one.close());
const site = dir.file('site');

/** A key as OpenSSL writes it, and as 0.6.0 did. */
const plainKey = () =>
  generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' });

/** Each row writes into a folder of its own. Nothing in it is public, except what `PUBLIC` matches. */
const PLANTS: Record<string, (folder: string) => unknown> = {
  'a signing key': (folder) => generateKey('me', folder),
  'a renamed signing key': async (folder) =>
    fs.renameSync((await generateKey('me', folder)).keyPath, join(folder, 'notes.txt')),
  'a signing key of 0.6.0': (folder) => put(folder, { 'me.key': plainKey(), 'me.pub': '' }),
  'a copy of the key that signs the package': (folder) =>
    fs.copyFileSync(dir.file('signer'), join(folder, 'id')),
  'a key in build output': async (folder) => {
    for (const name of ['dist', 'node_modules']) {
      fs.mkdirSync(join(folder, name));
      await generateKey('me', join(folder, name));
    }
  },
  'a key that .meshignore asks for': async (folder) => {
    await generateKey('me', folder);
    put(folder, { '.meshignore': '!me.key' });
  },
  'a state directory': (folder) => {
    lockHome(folder).release();
    put(folder, { 'keys/secrets': MARK, 'logs/shop/1.log': MARK, 'acme/shop.pem': plainKey() });
  },
  'a restored state directory': (folder) =>
    put(folder, { 'fabric.sqlite': MARK, 'keys/secrets': MARK }),
  'the instances of a mesh': (folder) =>
    put(folder, { 'state-folder': '/', 'a/identity/key.pem': plainKey(), '@data/a/db': MARK }),
  'a peer': async (folder) => {
    await ensurePeerKey(folder);
    put(folder, { 'peer/invited/token': MARK });
  },
  'a Coordinator': (folder) => createFolder({ home: dir.file('home'), folder }),
  'a renamed owner key': async (folder) =>
    fs.renameSync((await generateOwnerKey(folder, 'workload-owner')).keyPath, join(folder, 'a')),
  'an owner key of 0.6.0': (folder) => put(folder, { 'seed-share-owner.key': plainKey() }),
  'a seed share': (folder) =>
    saveShares(folder, {
      seedShares: [{ ownerKey: Buffer.of(1), ciphertext: Buffer.from(MARK) }],
      rootCaCert: Buffer.of(2),
    }),
  'a journal': (folder) => openJournal({ path: join(folder, 'orders.db') }).close(),
  'a journal that has had no checkpoint': (folder) => {
    const journal = openJournal({ path: dir.file('open.db') });
    for (const ending of ['', '-wal'])
      fs.copyFileSync(dir.file(`open.db${ending}`), join(folder, `orders.db${ending}`));
    journal.close();
  },
  'a recording': (folder) => put(folder, { night: JSON.stringify({ format: FORMAT, MARK }) }),
  'an exported volume': async (folder) => {
    put(dir.file('home'), { 'data/shop/orders': MARK });
    await exportAppData(dir.file('home'), 'shop', join(folder, 'monday.tgz'));
    execFileSync('tar', ['-tzf', join(folder, 'monday.tgz')]);
  },
  'a copy of the key that encrypts secrets': (folder) =>
    fs.writeFileSync(join(folder, 'secrets'), MARK.padEnd(32).slice(0, 32), { mode: 0o600 }),
  "a copy of a mesh's root secrets": (folder) =>
    put(folder, { 'a.json': JSON.stringify({ version: 1, roots: [{ ...newRoot(), id: MARK }] }) }),
  'env files': (folder) => put(folder, { '.env': MARK, '.env.local': MARK }),
  "files that the project's .gitignore lists": (folder) =>
    put(folder, { 'account.json': MARK, 'dumps/users.sql': MARK }),
  'a file that .meshignore lists': (folder) => put(folder, { 'draft.txt': MARK }),
  'an ignored file among the exceptions of .meshignore': (folder) =>
    put(folder, { '.meshignore': '*\n!*.json', 'account.json': MARK }),
  'an ignored file in a folder of an allow-list': (folder) =>
    put(folder, {
      '.meshignore': '/*\n!/index.html\n!/public\n!/public/**\n!/config',
      'public/account.json': MARK,
      'config/.gitignore': '*',
      'config/prod.json': MARK,
    }),
  'the neighbors of a file that .meshignore brings back': (folder) =>
    put(folder, {
      '.meshignore': '!dumps/old/public.txt',
      'dumps/old/public.txt': '',
      'dumps/old/users.sql': MARK,
      'dumps/dist/users.sql': MARK,
    }),
};
const PUBLIC = /(?:\.pub|\.meshignore|public\.txt)$/;

const filesIn = (folder: string): string[] =>
  fs
    .readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));

async function pack(path: string, name: string): Promise<string> {
  const unpackTo = dir.file(name);
  fs.mkdirSync(unpackTo);
  const key = readKey(dir.file('signer'));
  await packSource({ pool }, { app: name, path, key, outPath: `${unpackTo}.spore`, unpackTo });
  return join(unpackTo, 'app');
}

describe('the package of a static site', () => {
  const folderOf = (kind: string) => join(site, String(Object.keys(PLANTS).indexOf(kind)));
  let [unpacked, url] = ['', ''];

  beforeAll(async () => {
    fs.writeFileSync(dir.file('signer'), plainKey(), { mode: 0o600 });
    put(site, {
      'index.html': 'Hello',
      '.gitignore': 'account.json\ndumps\n',
      '.meshignore': 'draft.txt\n',
    });
    for (const [kind, plant] of Object.entries(PLANTS)) {
      fs.mkdirSync(folderOf(kind));
      await plant(folderOf(kind));
    }

    unpacked = await pack(site, 'unpacked');
    const PORT = String(await freePort());
    url = `http://127.0.0.1:${PORT}`;
    cleanup.use(spawn(process.execPath, [STATIC_SITE, unpacked], { env: { PORT } }));
    await eventually(async () => expect(await (await fetch(url)).text()).toBe('Hello'));
  });

  it.each(Object.keys(PLANTS))('neither contains nor serves %s', async (kind) => {
    const planted = filesIn(folderOf(kind)).filter((path) => !PUBLIC.test(path));
    const packed = filesIn(unpacked).map((path) => fs.readFileSync(path, 'latin1'));
    expect(planted).not.toEqual([]);
    for (const path of planted) {
      const content = fs.readFileSync(path, 'latin1');
      if (content !== '') expect(packed, path).not.toContain(content);
      expect((await fetch(`${url}/${relative(site, path)}`)).status, path).toBe(404);
    }
  });

  it('contains the file that .meshignore brings back from an ignored folder', () => {
    expect(filesIn(unpacked).filter((path) => path.endsWith('/old/public.txt'))).toHaveLength(1);
  });

  it("differs from a program's package, which keeps the program's own keys and databases", async () => {
    const files = { 'server.js': '', 'jwt.key': plainKey(), 'a.db': 'SQLite format 3\0' };
    put(dir.file('program'), files);
    expect(fs.readdirSync(await pack(dir.file('program'), 'own')).toSorted()).toEqual(
      Object.keys(files).toSorted(),
    );
  });

  it('is refused if the folder itself is a state directory', async () => {
    put(folderOf('a state directory'), { 'index.html': '' });
    await expect(pack(folderOf('a state directory'), 'state')).rejects.toMatchObject({
      code: 'MESH_ERR_SPORE_UNREADABLE',
    });
  });
});
