/**
 * Packages in pieces that are cut by their content.
 *
 * @module-tag slow
 */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { afterAll, describe, expect, it } from 'vitest';
import { createWorkerPool } from '../../../../runtime/system/pool/worker-pool.piscina.ts';
import { listFolder } from '../../../../runtime/workload/spore/list-folder.ts';
import { packFolder } from '../../../../runtime/workload/spore/pack.ts';
import {
  PIECE_MAX,
  SentFile,
  readUnverifiedManifest,
  groupsOf,
  restoreOffsets,
  type Group,
} from '../../../../runtime/workload/spore/pieces.ts';
import { seeded } from '../../../support/seeded.ts';
import { CREATED_AT, SOURCE, keyOf } from '../../../support/spore-kit.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const pool = createWorkerPool({ threads: 1 });
afterAll(() => pool.close());

async function groupsIn(path: string): Promise<readonly Group[]> {
  await using file = await SentFile.open(path);
  const groups: Group[] = [];
  for await (const group of groupsOf(file)) groups.push(group);
  return groups;
}

/** In hex, with its length. */
const piecesIn = async (path: string): Promise<readonly string[]> =>
  (await groupsIn(path)).flatMap(({ pieces }) =>
    pieces.map(({ digest, length }) => `${digest.toString('hex')} ${length}`),
  );

describe('pieces', () => {
  const folder = scratchPerSpec();

  const random = (seed: number, length: number): Buffer => {
    const next = seeded(seed);
    return Buffer.from(Uint8Array.from({ length }, () => next() * 256));
  };

  /** Packs what lies in `app`. */
  async function pack(name: string): Promise<string> {
    const source = folder.file('app');
    const files = listFolder(source);
    const outPath = folder.file(name);
    const options = {
      manifest: { ...SOURCE, runtime: { command: 'sh' } },
      key: keyOf(1),
      createdAt: CREATED_AT,
    };
    await packFolder(pool, { folder: source, files, outPath, ...options });
    return outPath;
  }

  it('cover a file without a gap, and none is too long', async () => {
    const path = folder.file('file');
    writeFileSync(path, Buffer.concat([random(1, 900_000), Buffer.alloc(300_000)]));
    let position = 0;
    for (const group of await groupsIn(path)) {
      expect(group.position).toBe(position);
      for (const { length } of group.pieces) {
        expect(length).toBeLessThanOrEqual(PIECE_MAX);
        position += length;
      }
      expect(group.position + group.length).toBe(position);
    }
    expect(position).toBe(1_200_000);
  });

  it('have the same boundaries in every release, because releases compare them', async () => {
    writeFileSync(folder.file('file'), random(7, 60_000));
    const lengths = (await piecesIn(folder.file('file'))).map((piece) => piece.split(' ')[1]);
    expect(lengths.join(' ')).toBe('6460 20394 13808 9334 2634 7370');
  });

  it('mostly stay the same if one file of the package grows', async () => {
    mkdirSync(folder.file('app'));
    for (let nth = 0; nth < 300; nth++)
      writeFileSync(folder.file(`app/${nth}.js`), random(nth, 5_000));
    const before = new Set(await piecesIn(await pack('one')));
    writeFileSync(folder.file('app/0.js'), random(1_000, 5_100));
    const after = await piecesIn(await pack('two'));
    expect(after.length).toBeGreaterThan(100);
    expect(after.filter((piece) => !before.has(piece)).length).toBeLessThan(10);
  });

  it('omit the file offsets of a package, which restoreOffsets puts back', async () => {
    mkdirSync(folder.file('app'));
    for (const name of ['a', 'b', 'ü']) writeFileSync(folder.file(`app/${name}`), random(1, 3_000));
    const path = await pack('one');
    await using sent = await SentFile.open(path);
    const bytes = await sent.read(0, sent.bytes);
    expect(sent.hasOffsets).toBe(true);
    expect(bytes.equals(readFileSync(path))).toBe(false);
    writeFileSync(folder.file('copy'), bytes);
    await using copy = await open(folder.file('copy'), 'r+');
    expect(await restoreOffsets(copy, sent.bytes)).toBe(true);
    expect(readFileSync(folder.file('copy')).equals(readFileSync(path))).toBe(true);
    // Read in parts, it is the same.
    const parts = [await sent.read(0, 6_500), await sent.read(6_500, sent.bytes - 6_500)];
    expect(Buffer.concat(parts).equals(bytes)).toBe(true);
  });

  it('leave a file that is not a valid package unchanged', async () => {
    mkdirSync(folder.file('app'));
    writeFileSync(folder.file('app/a'), 'a');
    const path = folder.file('other');
    copyFileSync(await pack('one'), path);
    const bytes = readFileSync(path);
    // The place of the first file.
    bytes.writeUInt32LE(9, bytes.indexOf(Buffer.from('PK\u0001\u0002')) + 42);
    for (const content of [bytes, Buffer.from('text'), random(3, 5_000), Buffer.alloc(200)]) {
      writeFileSync(path, content);
      await using sent = await SentFile.open(path);
      expect(sent.hasOffsets).toBe(false);
      expect((await sent.read(0, sent.bytes)).equals(content)).toBe(true);
    }
  });

  it('are matched by the package name, which is read without verification', async () => {
    mkdirSync(folder.file('app'));
    writeFileSync(folder.file('app/a'), 'a');
    expect(readUnverifiedManifest(await pack('one'))?.name).toBe(SOURCE.name);
    writeFileSync(
      folder.file('text'),
      'PK, but no package at all, for more than forty-three bytes.',
    );
    expect(readUnverifiedManifest(folder.file('text'))).toBeUndefined();
    expect(readUnverifiedManifest(folder.file('nothing'))).toBeUndefined();
  });
});
