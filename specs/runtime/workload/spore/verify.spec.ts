/** @module-tag slow */
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { afterAll, describe, expect, it } from 'vitest';
import type { TrustStore } from '../../../../actors/workload/ports/spore.ts';
import { createTrustStore } from '../../../../runtime/workload/spore/trust.fs.ts';
import { createWorkerPool } from '../../../../runtime/system/pool/worker-pool.piscina.ts';
import { extractSpore, verifySpore } from '../../../../runtime/workload/spore/verify.ts';
import { packSpore } from '../../../../runtime/workload/spore/pack.ts';
import { tmpfs } from '../../../support/tmpfs.ts';
import {
  BINARY,
  CREATED_AT,
  SOURCE,
  codesOf,
  keyOf,
  poolWith,
} from '../../../support/spore-kit.ts';
import { needs } from '../../../support/needs.ts';
import { expectRefusal } from '../../../support/thrown-code.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const pool = createWorkerPool({ threads: 2 });
afterAll(() => pool.close());

const key = keyOf(1);

async function world(binary: Uint8Array = BINARY, manifest: object = SOURCE) {
  const binaryPath = folder.file('program');
  writeFileSync(binaryPath, binary);
  const trust: TrustStore = createTrustStore(folder.file('trust.json'));
  await trust.add(key.publicKey, { name: 'ci' });
  const outPath = folder.file('a.spore');
  const packed = await packSpore(pool, {
    manifest,
    binaryPath,
    key,
    outPath,
    createdAt: CREATED_AT,
  });
  const destDir = folder.file('instance');
  return { trust, packed, options: { trust, expectedDigest: packed.digest, destDir } };
}

describe('extractSpore', () => {
  it('extracts the binary into a private folder, executable and read-only', async () => {
    const { packed, options } = await world();
    const extracted = await extractSpore(pool, packed.path, options);
    expect(extracted).toEqual({
      binaryPath: `${options.destDir}/binary`,
      manifest: packed.manifest,
    });
    expect(readFileSync(extracted.binaryPath)).toEqual(BINARY);
    expect(statSync(extracted.binaryPath).mode & 0o7777).toBe(0o500);
    expect(statSync(options.destDir).mode & 0o7777).toBe(0o700);
    expect(readdirSync(options.destDir)).toEqual(['binary']);
  });

  it.each<[string, string, object]>([
    ['another digest', 'DIGEST', { expectedDigest: 'b'.repeat(64) }],
    ['an app that the key may not sign for', 'UNTRUSTED', { trust: 'none' }],
    ['what the policy forbids', 'POLICY', { policy: { memoryMbMax: 1 } }],
    ['a binary over the limit', 'TOO_LARGE', { policy: { binaryBytesMax: 10 } }],
  ])('refuses %s and leaves nothing behind', async (_, reason, change) => {
    const { packed, options } = await world();
    const trust = 'trust' in change ? createTrustStore(folder.file('none.json')) : options.trust;
    await expectRefusal(
      extractSpore(pool, packed.path, { ...options, ...change, trust }),
      `MESH_ERR_SPORE_${reason}`,
    );
    expect(existsSync(options.destDir)).toBe(false);
  });

  it.each([
    ['lsm_profile', { lsm_profile: 'strict' }],
    ['read_only_fs', { read_only_fs: true }],
  ])('refuses security.%s, which the mesh does not enforce', async (field, security) => {
    const { packed, options } = await world(BINARY, { ...SOURCE, security });
    await expect(extractSpore(pool, packed.path, options)).rejects.toMatchObject({
      code: 'MESH_ERR_SPORE_POLICY',
      message: expect.stringContaining(field) as string,
    });
  });

  it('leaves no partial binary if the spore is damaged near its end', async () => {
    const { packed, options } = await world(Buffer.alloc(8_000_000, 'mycelium'));
    const bytes = readFileSync(packed.path);
    bytes[bytes.length - 400] = (bytes[bytes.length - 400] ?? 0) ^ 0xff;
    writeFileSync(packed.path, bytes);
    await expect(extractSpore(pool, packed.path, options)).rejects.toMatchObject({
      code: expect.stringMatching(/^MESH_ERR_SPORE_(DATA|DIGEST)$/) as string,
    });
    expect(existsSync(options.destDir)).toBe(false);
  });

  it('accepts an existing private directory, but never overwrites a binary', async () => {
    const { packed, options } = await world();
    mkdirSync(options.destDir, { mode: 0o700 });
    await extractSpore(pool, packed.path, options);
    await expectRefusal(extractSpore(pool, packed.path, options), 'MESH_ERR_SPORE_WRITE');
    expect(readdirSync(options.destDir)).toEqual(['binary']);
  });

  it('refuses a folder that others may enter, and a link to one', async () => {
    const { packed, options } = await world();
    mkdirSync(folder.file('open'));
    chmodSync(folder.file('open'), 0o755);
    symlinkSync(folder.file('open'), folder.file('link'));
    for (const name of ['open', 'link'])
      await expectRefusal(
        extractSpore(pool, packed.path, { ...options, destDir: folder.file(name) }),
        'MESH_ERR_SPORE_WRITE',
      );
    expect(readdirSync(folder.file('open'))).toEqual([]);
  });

  it('extracts the verified file even if it is replaced meanwhile', async () => {
    const older = await world(Buffer.alloc(6_000_000, 'old '));
    renameSync(older.packed.path, folder.file('old.spore'));
    const { packed, options } = await world(Buffer.alloc(6_000_000, 'new '));
    const swapping = poolWith(pool, {
      run: (task, payload, runOptions) =>
        pool.run(task, payload, {
          ...runOptions,
          onProgress: () => renameSync(folder.file('old.spore'), packed.path),
        }),
    });
    const { binaryPath, manifest } = await extractSpore(swapping, packed.path, options);
    expect(manifest).toEqual(packed.manifest);
    expect(readFileSync(binaryPath).subarray(0, 4).toString()).toBe('new ');
  });

  it('extracts the signed bytes or fails if the file is rewritten in place meanwhile', async () => {
    const binary = randomBytes(6_000_000);
    const { packed, options } = await world(binary);
    const noise = randomBytes(packed.bytes);
    for (let attempt = 0; attempt < 4; attempt++) {
      const whole = readFileSync(packed.path);
      const rewriting = poolWith(pool, {
        run: (task, payload, runOptions) =>
          pool.run(task, payload, {
            ...runOptions,
            onProgress: () => writeFileSync(packed.path, noise, { flag: 'r+' }),
          }),
      });
      const destDir = folder.file(`in-place-${attempt}`);
      const outcome = await extractSpore(rewriting, packed.path, { ...options, destDir }).then(
        ({ binaryPath }) => readFileSync(binaryPath).equals(binary),
        (error: { code?: string }) => error.code,
      );
      expect([true, 'MESH_ERR_SPORE_DATA', 'MESH_ERR_SPORE_DIGEST']).toContain(outcome);
      writeFileSync(packed.path, whole);
    }
  });

  it('leaves no partial file if the disk is full', needs('mount'), async () => {
    const { packed, options } = await world(Buffer.alloc(3_000_000, 'mycelium'));
    using disk = tmpfs(folder, 'size=1m');
    const destDir = `${disk.path}/instance`;
    await expectRefusal(
      extractSpore(pool, packed.path, { ...options, destDir }),
      'MESH_ERR_SPORE_NO_SPACE',
    );
    expect(readdirSync(disk.path)).toEqual([]);
  });

  it('stops and cleans up when it is cancelled', async () => {
    const { packed, options } = await world(Buffer.alloc(200_000_000));
    const controller = new AbortController();
    const extracting = extractSpore(pool, packed.path, { ...options, signal: controller.signal });
    setTimeout(() => controller.abort(), 50);
    await expectRefusal(extracting, 'MESH_ERR_POOL_CANCELLED');
    expect(existsSync(`${options.destDir}/binary.partial`)).toBe(false);
    expect(existsSync(`${options.destDir}/binary`)).toBe(false);
  });
});

describe('verifySpore', () => {
  it('reports a valid spore, and writes nothing', async () => {
    const { packed, trust } = await world();
    const report = await verifySpore(pool, packed.path, { trust });
    expect(report).toMatchObject({ ok: true, digest: packed.digest, manifest: packed.manifest });
    expect(readdirSync(folder.path).toSorted()).toEqual([
      'a.spore',
      'program',
      'trust.json',
      'trust.json.lock',
    ]);
  });

  it('reports an invalid spore instead of throwing', async () => {
    const { packed, trust } = await world();
    const [entry] = await trust.list();
    await trust.remove(entry?.id ?? '');
    const report = await verifySpore(pool, packed.path, { trust });
    expect(codesOf(report)).toMatchObject({ format: 'ok', trust: 'MESH_ERR_SPORE_UNTRUSTED' });
  });

  it.each([
    ['that is not there', () => 'none'],
    ['that is a folder', () => '.'],
    [
      'that is a symbolic link',
      () => {
        symlinkSync(folder.file('a.spore'), folder.file('link'));
        return 'link';
      },
    ],
  ])('rejects for a file %s', async (_, make) => {
    const { trust } = await world();
    await expectRefusal(
      verifySpore(pool, folder.file(make()), { trust }),
      'MESH_ERR_SPORE_UNREADABLE',
    );
  });

  it('rejects for a file that it may not read', needs('ordinary user'), async () => {
    const { packed, trust } = await world();
    chmodSync(packed.path, 0);
    await expectRefusal(verifySpore(pool, packed.path, { trust }), 'MESH_ERR_SPORE_UNREADABLE');
  });
});
