import { chmodSync, mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { describe, expect, it, beforeEach } from 'vitest';
import { withFileLock } from '../../../../runtime/system/sqlite/file-lock.sqlite.ts';
import {
  TRUST_ENTRIES_MAX,
  createTrustStore,
} from '../../../../runtime/workload/spore/trust.fs.ts';
import { runScript } from '../../../support/script.ts';
import { keyOf, trusting } from '../../../support/spore-kit.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

const [one, two] = [keyOf(1), keyOf(2)];
const MODULE = new URL('../../../../runtime/workload/spore/trust.fs.ts', import.meta.url).href;
const LOCK = new URL('../../../../runtime/system/sqlite/file-lock.sqlite.ts', import.meta.url).href;

const folder = scratchPerSpec();
let file, store;
beforeEach(() => {
  file = folder.file('trust.json');
  store = createTrustStore(file);
});

describe('createTrustStore', () => {
  it('trusts no key and creates no file until a key is added', async () => {
    expect(await store.list()).toEqual([]);
    expect(await store.isTrusted(one.publicKey, 'hello')).toBe(false);
    expect(readdirSync(folder.path)).toEqual([]);
  });

  it('stores keys for one app or all apps, in a file that only the owner can read', async () => {
    file = folder.file('deep/trust.json');
    store = createTrustStore(file);
    await store.add(one.publicKey, { name: 'ci' });
    await store.add(two.publicKey, { name: 'dev', app: 'hello' });
    expect(await createTrustStore(file).list()).toEqual([
      { ...trusting(one), name: 'ci' },
      { ...trusting(two, 'hello'), name: 'dev' },
    ]);
    expect(await store.isTrusted(one.publicKey, 'any')).toBe(true);
    expect(await store.isTrusted(two.publicKey, 'hello')).toBe(true);
    expect(await store.isTrusted(two.publicKey, 'other')).toBe(false);
    for (const name of readdirSync(folder.file('deep')))
      expect(statSync(folder.file(`deep/${name}`)).mode & 0o7777, name).toBe(0o600);
  });

  it('ignores a duplicate entry, and renames an entry that is added under a new name', async () => {
    const added = await store.add(one.publicKey, { name: 'ci' });
    expect(await store.add(one.publicKey, { name: 'ci' })).toEqual(added);
    await store.add(one.publicKey, { name: 'builder' });
    expect((await store.list()).map(({ name }) => name)).toEqual(['builder']);
  });

  it('trusts one key for several apps', async () => {
    await store.add(one.publicKey, { name: 'ci', app: 'a' });
    await store.add(one.publicKey, { name: 'ci', app: 'b' });
    expect((await store.list()).map(({ app }) => app)).toEqual(['a', 'b']);
    expect(await store.remove('ci')).toHaveLength(2);
  });

  it('removes by name or by id', async () => {
    await store.add(one.publicKey, { name: 'ci' });
    await store.add(two.publicKey, { name: 'dev' });
    expect(await store.remove(one.id)).toEqual([{ ...trusting(one), name: 'ci' }]);
    await store.remove('dev');
    expect(await store.list()).toEqual([]);
    await expectRefusal(store.remove('dev'), 'MESH_ERR_TRUST_UNKNOWN');
  });

  it('refuses a name that belongs to another key', async () => {
    await store.add(one.publicKey, { name: 'ci' });
    await expectRefusal(store.add(two.publicKey, { name: 'ci' }), 'MESH_ERR_TRUST_CONFLICT');
  });

  it.each([
    ['a short key', new Uint8Array(31), { name: 'ci' }],
    ['a bad name', one.publicKey, { name: 'C I' }],
    ['a bad app', one.publicKey, { name: 'ci', app: '../x' }],
  ])('refuses %s', async (_, publicKey, about) => {
    await expectRefusal(store.add(publicKey, about), 'MESH_ERR_TRUST_ENTRY');
  });

  it('refuses more than TRUST_ENTRIES_MAX entries', async () => {
    const keys = Array.from({ length: TRUST_ENTRIES_MAX }, (_, index) => ({
      ...trusting(one, `app-${index}`),
      name: 'ci',
    }));
    writeFileSync(file, JSON.stringify({ kind: 'TrustStore', version: 1, keys }));
    await expectRefusal(
      createTrustStore(file).add(two.publicKey, { name: 'x' }),
      'MESH_ERR_TRUST_FULL',
    );
  });

  it.each([
    ['no JSON', 'ssh-ed25519 AAAA'],
    ['an empty file', ''],
    ['another version', '{"kind":"TrustStore","version":2,"keys":[]}'],
    ['an unknown field', '{"kind":"TrustStore","version":1,"keys":[],"x":1}'],
    ['a duplicate key', '{"kind":"TrustStore","version":1,"keys":[],"keys":[]}'],
    [
      'an id of another key',
      JSON.stringify({
        kind: 'TrustStore',
        version: 1,
        keys: [{ ...trusting(one), id: two.id, name: 'ci' }],
      }),
    ],
  ])('trusts no key and changes nothing if it finds %s', async (_, text) => {
    writeFileSync(file, text);
    const malformed = { code: 'MESH_ERR_TRUST_MALFORMED' };
    await expect(store.list()).rejects.toMatchObject(malformed);
    await expect(store.isTrusted(one.publicKey, 'a')).rejects.toMatchObject(malformed);
    await expect(store.add(one.publicKey, { name: 'ci' })).rejects.toMatchObject(malformed);
    expect(readFileSync(file, 'utf8')).toBe(text);
  });

  it('reports a file system error as MESH_ERR_TRUST_IO', async () => {
    mkdirSync(folder.file('trust.json'));
    await expectRefusal(store.list(), 'MESH_ERR_TRUST_IO');
    await expectRefusal(store.add(one.publicKey, { name: 'ci' }), 'MESH_ERR_TRUST_IO');
  });

  it('loses nothing when several processes and callers add at once', async () => {
    const adding = (first: number): string => `
      import { createTrustStore } from ${JSON.stringify(MODULE)};
      const store = createTrustStore(${JSON.stringify(file)});
      await Promise.all([0, 1, 2, 3].map((step) => {
        const key = new Uint8Array(32).fill(${first} + step);
        return store.add(key, { name: 'key-' + (${first} + step) });
      }));`;
    const ends = await Promise.all([0, 10, 20].map((first) => runScript(adding(first))));
    for (const { code, stderr } of ends) expect(stderr + String(code)).toBe('0');
    const names = (await createTrustStore(file).list()).map(({ name }) => name);
    expect(names.toSorted()).toEqual(
      [0, 10, 20].flatMap((first) => [0, 1, 2, 3].map((step) => `key-${first + step}`)).toSorted(),
    );
    expect(readdirSync(folder.path).toSorted()).toEqual(['trust.json', 'trust.json.lock']);
  });

  it('recovers after a process died while holding the lock', async () => {
    const end = await runScript(`
      import { withFileLock } from ${JSON.stringify(LOCK)};
      await withFileLock(${JSON.stringify(file)}, 0, async () => process.kill(process.pid, 9));
    `);
    expect(end.signal).toBe('SIGKILL');
    await store.add(one.publicKey, { name: 'ci' });
    expect(await store.list()).toHaveLength(1);
  });
});

describe('withFileLock', () => {
  it('blocks a change to the trust store, which fails after its lock timeout', async () => {
    store = createTrustStore(file, { lockTimeoutMs: 20 });
    await withFileLock(file, 0, () =>
      expect(store.add(one.publicKey, { name: 'ci' })).rejects.toMatchObject({
        code: 'MESH_ERR_TRUST_BUSY',
        retryable: true,
      }),
    );
    expect(await store.add(one.publicKey, { name: 'ci' })).toMatchObject({ id: one.id });
  });

  it('gives up when the lock is not free in time', async () => {
    const locked = await withFileLock(file, 0, async () => {
      const second = await withFileLock(file, 30, () => Promise.resolve('second'));
      return second ?? 'busy';
    });
    expect(locked).toEqual({ result: 'busy' });
    expect(await withFileLock(file, 0, () => Promise.resolve('free'))).toEqual({ result: 'free' });
  });

  it('releases the lock if the callback fails', async () => {
    const failing = withFileLock(file, 0, () => Promise.reject(new Error('no')));
    await expect(failing).rejects.toThrow('no');
    expect(await withFileLock(file, 0, () => Promise.resolve(1))).toEqual({ result: 1 });
    chmodSync(`${file}.lock`, 0o600);
  });
});
