/** @module-tag slow */
import { randomBytes } from 'node:crypto';
import {
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { afterAll, describe, expect, it, beforeEach } from 'vitest';
import type { WorkerPool } from '../../../../actors/pool/ports.ts';
import type { Digest } from '../../../../machines/kernel/ids.ts';
import { createRepo } from '../../../../runtime/workload/spore/repo.fs.ts';
import { storedManifests } from '../../../../runtime/workload/spore/stored-manifests.fs.ts';
import { createTrustStore } from '../../../../runtime/workload/spore/trust.fs.ts';
import { createWorkerPool } from '../../../../runtime/system/pool/worker-pool.piscina.ts';
import { packSpore } from '../../../../runtime/workload/spore/pack.ts';
import { tmpfs } from '../../../support/tmpfs.ts';
import { runScript } from '../../../support/script.ts';
import { BINARY, CREATED_AT, SOURCE, keyOf, poolWith } from '../../../support/spore-kit.ts';
import { needs } from '../../../support/needs.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';

const pool = createWorkerPool({ threads: 2 });
afterAll(() => pool.close());

const key = keyOf(1);
const UNKNOWN = 'c'.repeat(64) as Digest;

const folder = scratchPerSpec();
let packed, repo;
beforeEach(async () => {
  packed = await pack();
  repo = await createRepo(folder.file('repo'), pool);
});

async function pack(version = '1.0.0', binary: Uint8Array = BINARY) {
  const binaryPath = folder.file('program');
  writeFileSync(binaryPath, binary);
  return packSpore(pool, {
    manifest: { ...SOURCE, version },
    binaryPath,
    key,
    outPath: folder.file(`${version}.spore`),
    createdAt: CREATED_AT,
  });
}

/** Counts the passes over whole files. */
function counting(): { pool: WorkerPool; hashes: () => number } {
  let hashes = 0;
  const hashFile: WorkerPool['hashFile'] = (...given) => {
    hashes++;
    return pool.hashFile(...given);
  };
  return { pool: poolWith(pool, { hashFile }), hashes: () => hashes };
}

describe('createRepo', () => {
  it('stores a spore under its digest, and returns it', async () => {
    expect(await repo.put(packed.path)).toBe(packed.digest);
    const path = folder.file(`repo/${packed.digest}.spore`);
    expect(await repo.path(packed.digest)).toBe(path);
    expect(readFileSync(path)).toEqual(readFileSync(packed.path));
    expect(await repo.manifest(packed.digest)).toEqual(packed.manifest);
    expect(await repo.ls()).toEqual([
      {
        digest: packed.digest,
        bytes: packed.bytes,
        storedAtMs: Math.floor(statSync(path).mtimeMs),
      },
    ]);
    expect(readdirSync(folder.file('repo'))).toEqual([`${packed.digest}.spore`]);
  });

  it('stores the same spore only once, even for concurrent calls', async () => {
    const digests = await Promise.all([1, 2, 3].map(() => repo.put(packed.path)));
    expect(new Set(digests)).toEqual(new Set([packed.digest]));
    const names = readdirSync(folder.file('repo')).filter((name) => !name.endsWith('.wanted'));
    expect(names).toHaveLength(1);
  });

  it('stores nothing that does not verify', async () => {
    const bytes = readFileSync(packed.path);
    bytes[100] = (bytes[100] ?? 0) ^ 1;
    writeFileSync(packed.path, bytes);
    await expectRefusal(repo.put(packed.path), 'MESH_ERR_SPORE_CONTAINER');
    expect(readdirSync(folder.file('repo'))).toEqual([]);
  });

  it('stores only spores of trusted keys when it is given a trust store', async () => {
    const trust = createTrustStore(folder.file('trust.json'));
    repo = await createRepo(folder.file('repo'), pool, { trust });
    await expectRefusal(repo.put(packed.path), 'MESH_ERR_SPORE_UNTRUSTED');
    await trust.add(key.publicKey, { name: 'ci', app: 'another' });
    expect(await repo.put(packed.path)).toBe(packed.digest);
  });

  it('still describes a stored spore whose key is no longer trusted', async () => {
    const trust = createTrustStore(folder.file('trust.json'));
    await trust.add(key.publicKey, { name: 'ci' });
    await (await createRepo(folder.file('repo'), pool, { trust })).put(packed.path);
    await trust.remove('ci');
    repo = await createRepo(folder.file('repo'), pool, { trust });
    expect(await repo.manifest(packed.digest)).toEqual(packed.manifest);
  });

  it.each(['none', '.'])('fails with MESH_ERR_SPORE_UNREADABLE for the path "%s"', async (name) => {
    await expectRefusal(repo.put(folder.file(name)), 'MESH_ERR_SPORE_UNREADABLE');
  });

  it('checks a digest on first use and when the file changed, and not otherwise', async () => {
    await (await createRepo(folder.file('repo'), pool)).put(packed.path);
    const counted = counting();
    repo = await createRepo(folder.file('repo'), counted.pool);
    const path = await repo.path(packed.digest);
    await Promise.all([repo.path(packed.digest), repo.path(packed.digest)]);
    expect(counted.hashes()).toBe(1);
    utimesSync(path, 1, 1);
    await Promise.all([repo.path(packed.digest), repo.path(packed.digest)]);
    expect(counted.hashes()).toBe(2);
  });

  it.each<[string, (path: string) => void]>([
    ['rewritten', (path) => writeFileSync(path, 'other')],
    [
      'replaced by another file of the same size and time',
      (path) => {
        const { mtime, size } = statSync(path);
        writeFileSync(`${path}.new`, Buffer.alloc(size));
        utimesSync(`${path}.new`, mtime, mtime);
        renameSync(`${path}.new`, path);
      },
    ],
  ])('refuses a stored spore that was %s, until it is published again', async (_, spoil) => {
    await repo.put(packed.path);
    spoil(await repo.path(packed.digest));
    const corrupt = { code: 'MESH_ERR_REPO_CORRUPT' };
    await expect(repo.path(packed.digest)).rejects.toMatchObject(corrupt);
    await expect(repo.manifest(packed.digest)).rejects.toMatchObject(corrupt);
    await repo.put(packed.path);
    expect(await repo.manifest(packed.digest)).toEqual(packed.manifest);
  });

  it('rejects a digest that is unknown, removed or malformed', async () => {
    await repo.put(packed.path);
    await repo.rm(packed.digest);
    const unknown = { code: 'MESH_ERR_REPO_UNKNOWN' };
    for (const digest of [packed.digest, UNKNOWN, '../../etc/passwd' as Digest]) {
      await expect(repo.path(digest)).rejects.toMatchObject(unknown);
      await expect(repo.manifest(digest)).rejects.toMatchObject(unknown);
      await expect(repo.rm(digest)).rejects.toMatchObject(unknown);
    }
  });

  it('garbage-collects unreferenced spores, except recent ones', async () => {
    const digests: Digest[] = [];
    for (const version of ['1.0.0', '2.0.0', '3.0.0'])
      digests.push(await repo.put((await pack(version)).path));
    const [first, second, third] = digests as [Digest, Digest, Digest];
    utimesSync(await repo.path(first), 1, 1);
    const keep = new Set([second]);
    expect(await repo.gc(keep, { minAgeMs: 60_000 })).toEqual([first]);
    expect(await repo.gc(keep)).toEqual([third]);
    expect((await repo.ls()).map(({ digest }) => digest)).toEqual([second]);
  });

  it('removes only the partial files of a process that died', async () => {
    const dir = folder.file('repo');
    const end = await runScript(`
      import { createRepo } from ${address('runtime/workload/spore/repo.fs.ts')};
      import { createWorkerPool } from ${address('runtime/system/pool/worker-pool.piscina.ts')};
      const pool = createWorkerPool({ threads: 1 });
      const dying = { run: async (...given) => {
        await pool.run(...given);
        process.kill(process.pid, 'SIGKILL');
        await new Promise(() => {});
      } };
      const repo = await createRepo(${JSON.stringify(dir)}, dying);
      setInterval(() => {}, 1000);
      await repo.put(${JSON.stringify(packed.path)});`);
    expect(end).toMatchObject({ signal: 'SIGKILL' });
    const living = `.put-${process.ppid}-${'0'.repeat(16)}-${'0'.repeat(16)}.tmp`;
    writeFileSync(folder.file(`repo/${living}`), '');
    writeFileSync(folder.file('repo/notes.txt'), '');
    expect(readdirSync(dir)).toHaveLength(3);
    repo = await createRepo(dir, pool);
    expect(await repo.ls()).toEqual([]);
    expect(readdirSync(dir).toSorted()).toEqual([living, 'notes.txt']);
  });

  it('fails with MESH_ERR_REPO_IO if its directory is a file', async () => {
    await expectRefusal(createRepo(packed.path, pool), 'MESH_ERR_REPO_IO');
  });

  it('fails with MESH_ERR_REPO_IO if its directory has disappeared', async () => {
    rmSync(folder.file('repo'), { recursive: true });
    await expectRefusal(repo.put(packed.path), 'MESH_ERR_REPO_IO');
    await expectRefusal(repo.ls(), 'MESH_ERR_REPO_IO');
  });

  describe('on a file system of its own', needs('mount'), () => {
    it('leaves no partial file if the disk is full', async () => {
      packed = await pack('1.0.0', randomBytes(600_000));
      using disk = tmpfs(folder, 'size=256k');
      repo = await createRepo(disk.path, pool);
      await expect(repo.put(packed.path)).rejects.toMatchObject({
        code: 'MESH_ERR_SPORE_NO_SPACE',
        retryable: true,
      });
      expect(readdirSync(disk.path)).toEqual([]);
      const outPath = `${disk.path}/a.spore`;
      const again = { manifest: SOURCE, binaryPath: folder.file('program'), key, outPath };
      await expectRefusal(
        packSpore(pool, { ...again, createdAt: CREATED_AT }),
        'MESH_ERR_SPORE_NO_SPACE',
      );
      expect(readdirSync(disk.path)).toEqual([]);
    });

    it('fails with MESH_ERR_REPO_DENIED if the file system is read-only', async () => {
      using disk = tmpfs(folder, 'size=1m');
      repo = await createRepo(disk.path, pool);
      const digest = await repo.put(packed.path);
      disk.makeReadOnly();
      const denied = { code: 'MESH_ERR_REPO_DENIED' };
      await expect(repo.put(packed.path)).rejects.toMatchObject(denied);
      await expect(repo.rm(digest)).rejects.toMatchObject(denied);
      expect(await repo.path(digest)).toContain(digest);
    });
  });
});

const address = (path: string): string =>
  JSON.stringify(new URL(`../../../../${path}`, import.meta.url).href);

describe('storedManifests', () => {
  it('reads a stored manifest without the repository', async () => {
    await repo.put(packed.path);
    const manifests = storedManifests(folder.file('repo'), {});
    expect(await manifests.manifest(packed.digest)).toEqual(packed.manifest);
  });

  it('falls back to the repository for a missing or damaged package', async () => {
    const manifests = storedManifests(folder.file('repo'), repo);
    for (const digest of [UNKNOWN, '../1.0.0'])
      await expectRefusal(manifests.manifest(digest), 'MESH_ERR_REPO_UNKNOWN');
    const path = await repo.path(await repo.put(packed.path));
    for (const damaged of [readFileSync(path, 'latin1').replace('1.0.0', '2.0.0'), 'PK']) {
      rmSync(path);
      writeFileSync(path, damaged, 'latin1');
      await expectRefusal(manifests.manifest(packed.digest), 'MESH_ERR_REPO_CORRUPT');
    }
  });
});
