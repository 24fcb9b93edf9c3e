/** @module-tag slow */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync, readdirSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { afterAll, describe, expect, it } from 'vitest';
import { createWorkerPool } from '../../../../../runtime/system/pool/worker-pool.piscina.ts';
import { packSpore, type PackOptions } from '../../../../../runtime/workload/spore/pack.ts';
import {
  BINARY,
  CREATED_AT,
  SOURCE,
  draftOf,
  examine,
  keyOf,
  manifestFor,
  poolWith,
  trusting,
  zipOf,
} from '../../../../support/spore-kit.ts';
import { needs } from '../../../../support/needs.ts';
import { scratchPerSpec } from '../../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const MEBIBYTE = 1024 * 1024;
const pool = createWorkerPool({ threads: 2 });
afterAll(() => pool.close());

const key = keyOf(1);
const trusted = [trusting(key)];

function optionsFor(binary: Uint8Array): PackOptions {
  const binaryPath = folder.file('program');
  writeFileSync(binaryPath, binary);
  const outPath = folder.file('out.spore');
  return { manifest: SOURCE, binaryPath, key, outPath, createdAt: CREATED_AT };
}

/** Half random, half repeating, so that blocks deflate to very different sizes. */
function mixed(bytes: number): Buffer {
  const half = Math.floor(bytes / 2);
  return Buffer.concat([randomBytes(half), Buffer.alloc(bytes - half, 'mycelium ')]);
}

describe('packSpore', () => {
  it.each([
    ['one byte', 1],
    ['less than a block', MEBIBYTE - 1],
    ['exactly a block', MEBIBYTE],
    ['one byte more than a block', MEBIBYTE + 1],
    ['exactly a segment', 4 * MEBIBYTE],
    ['several segments', 9 * MEBIBYTE + 7],
  ])('packs %s so that all checks pass', async (_, bytes) => {
    const options = optionsFor(mixed(bytes));
    const packed = await packSpore(pool, options);
    const whole = readFileSync(packed.path);
    expect(whole).toHaveLength(packed.bytes);
    const report = await examine(folder.file('copy'), whole, { trusted });
    expect(report).toMatchObject({ ok: true, digest: packed.digest, manifest: packed.manifest });
  });

  it('packs incompressible data', async () => {
    const packed = await packSpore(pool, optionsFor(randomBytes(5 * MEBIBYTE)));
    const report = await examine(folder.file('copy'), readFileSync(packed.path), { trusted });
    expect(report.ok).toBe(true);
  });

  it('writes the documented layout, byte for byte', async () => {
    const packed = await packSpore(pool, optionsFor(Buffer.of(7)));
    const draft = draftOf(manifestFor(Buffer.of(7), key), Buffer.of(7));
    expect(readFileSync(packed.path).toString('hex')).toBe(zipOf(draft).toString('hex'));
  });

  it('produces the same bytes with any number of workers', async () => {
    const options = optionsFor(mixed(5 * MEBIBYTE + 5));
    const files = await Promise.all(
      [1, 2, 7].map(async (parallel) => {
        const outPath = folder.file(`${parallel}.spore`);
        const { digest } = await packSpore(pool, { ...options, outPath, parallel });
        return { digest, bytes: readFileSync(outPath) };
      }),
    );
    expect(files[1]).toEqual(files[0]);
    expect(files[2]).toEqual(files[0]);
  });

  it('produces different bytes for a different time, key or manifest', async () => {
    const options = optionsFor(BINARY);
    const changes = [
      {},
      { createdAt: '2026-01-01T00:00:01Z' },
      { key: keyOf(2) },
      { manifest: { ...SOURCE, version: '1.0.1' } },
    ];
    const digests = [];
    for (const change of changes)
      digests.push((await packSpore(pool, { ...options, ...change })).digest);
    expect(new Set(digests).size).toBe(changes.length);
  });

  it.each<[string, string, (options: PackOptions) => Partial<PackOptions>]>([
    ['a bad manifest', 'MANIFEST', () => ({ manifest: { name: 'X' } })],
    ['a bad time', 'MANIFEST', () => ({ createdAt: 'yesterday' })],
    ['no binary', 'UNREADABLE', () => ({ binaryPath: folder.file('none') })],
    ['a folder', 'UNREADABLE', () => ({ binaryPath: folder.path })],
    ['an empty binary', 'UNREADABLE', ({ binaryPath }) => (truncateSync(binaryPath), {})],
    ['a binary over the limit', 'TOO_LARGE', () => ({ binaryBytesMax: 10 })],
    ['no folder to write to', 'WRITE', () => ({ outPath: folder.file('no/out') })],
  ])('refuses %s and writes nothing', async (_, reason, change) => {
    const options = optionsFor(BINARY);
    const changed = { ...options, ...change(options) } as PackOptions;
    await expect(packSpore(pool, changed)).rejects.toMatchObject({
      code: `MESH_ERR_SPORE_${reason}`,
    });
    expect(readdirSync(folder.path)).toEqual(['program']);
  });

  it('detects that the binary changes while it is packed', async () => {
    const options = optionsFor(mixed(6 * MEBIBYTE));
    const meddling = poolWith(pool, {
      run: (task, payload, runOptions) => {
        if (task.name === 'spore-digest') writeFileSync(options.binaryPath, mixed(6 * MEBIBYTE));
        return pool.run(task, payload, runOptions);
      },
    });
    await expect(packSpore(meddling, options)).rejects.toMatchObject({
      code: 'MESH_ERR_SPORE_INPUT_CHANGED',
      retryable: true,
    });
    expect(readdirSync(folder.path)).toEqual(['program']);
  });

  it('replaces an existing spore only when the new spore is complete', async () => {
    const options = optionsFor(BINARY);
    await packSpore(pool, options);
    const before = readFileSync(options.outPath);
    const outOf = { ...options, manifest: { name: 'X' } };
    await expect(packSpore(pool, outOf)).rejects.toMatchObject({ code: 'MESH_ERR_SPORE_MANIFEST' });
    expect(readFileSync(options.outPath)).toEqual(before);
  });

  it('stops when it is cancelled', async () => {
    const options = optionsFor(mixed(24 * MEBIBYTE));
    const controller = new AbortController();
    const packing = packSpore(pool, {
      ...options,
      signal: controller.signal,
      onProgress: () => controller.abort(),
    });
    await expect(packing).rejects.toMatchObject({ code: 'MESH_ERR_POOL_CANCELLED' });
    expect(readdirSync(folder.path)).toEqual(['program']);
  });

  it('reports its progress', async () => {
    const seen: number[] = [];
    const options = optionsFor(mixed(9 * MEBIBYTE));
    await packSpore(pool, { ...options, onProgress: (done) => seen.push(done) });
    expect(seen.at(-1)).toBe(9 * MEBIBYTE);
    expect(seen).toEqual(seen.toSorted((a, b) => a - b));
  });

  it('follows a symlink to the binary', async () => {
    const options = optionsFor(BINARY);
    symlinkSync(options.binaryPath, folder.file('link'));
    const packed = await packSpore(pool, { ...options, binaryPath: folder.file('link') });
    expect(packed.manifest).toEqual(manifestFor(BINARY, key));
  });

  for (const [program, ...args] of [
    ['unzip', '-tqq'],
    ['python3', '-m', 'zipfile', '-t'],
  ] as const)
    it(`writes a zip that ${program} can read`, needs(program), async () => {
      const packed = await packSpore(pool, optionsFor(mixed(6 * MEBIBYTE)));
      execFileSync(program, [...args, packed.path], { stdio: 'pipe' });
    });
});
