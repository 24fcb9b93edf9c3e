import {
  copyFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { createMinimumGenerationFile } from '../../../runtime/coordinator/history/minimum-generation.fs.ts';
import { createSqliteHistory } from '../../../runtime/coordinator/history/history.sqlite.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { sha256 } from '../../support/coordinator/memory-history.ts';
import { scratch } from '../../support/scratch.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const UNAVAILABLE = { code: 'MESH_ERR_HISTORY_UNAVAILABLE' };
const record = (name: string) => ({ transition: sha256(bytes(name)), signature: 'ab'.repeat(96) });

describe('createSqliteHistory', () => {
  it('creates a file that only its owner can read', async () => {
    using folder = scratch();
    const path = folder.file('history.sqlite');
    const history = createSqliteHistory({ path, clock: systemClock });
    await history.put('manifests', bytes('one'));
    for (const suffix of ['', '-wal', '-shm'])
      expect(statSync(path + suffix).mode & 0o777).toBe(0o600);
    await history.close();
  });

  it('keeps all data across a restart', async () => {
    using folder = scratch();
    const path = folder.file('history.sqlite');
    const first = createSqliteHistory({ path, clock: systemClock });
    const digest = await first.put('manifests', bytes('one'));
    await first.compareAndSwap(null, record('1'));
    await first.close();
    const second = createSqliteHistory({ path, clock: systemClock });
    expect(await second.latest()).toEqual(record('1'));
    expect(Buffer.from(await second.get('manifests', digest)).toString()).toBe('one');
    await second.close();
  });

  it("refuses another program's database, a newer one, a folder and garbage", () => {
    using folder = scratch();
    const open = (path: string) => () => createSqliteHistory({ path, clock: systemClock });
    const other = folder.file('other.sqlite');
    const newer = folder.file('newer.sqlite');
    for (const [path, sql] of [
      [other, 'CREATE TABLE a (b)'],
      [newer, 'CREATE TABLE a (b); PRAGMA application_id = 1298483305; PRAGMA user_version = 2'],
    ] as const) {
      using database = new DatabaseSync(path);
      database.exec(sql);
    }
    const garbage = folder.file('garbage.sqlite');
    writeFileSync(garbage, 'x'.repeat(10_000));
    for (const path of [other, newer, garbage, folder.path, folder.file('no/such/folder')])
      expect(open(path)).toThrow(expect.objectContaining(UNAVAILABLE));
    expect(readFileSync(garbage, 'utf8')).toBe('x'.repeat(10_000));
  });

  it('is unavailable while its file is missing, and writes to the restored copy', async () => {
    using folder = scratch();
    const path = folder.file('history.sqlite');
    const history = createSqliteHistory({ path, clock: systemClock });
    await history.compareAndSwap(null, record('1'));
    const files = ['', '-wal', '-shm'].filter((suffix) => existsSync(path + suffix));
    for (const suffix of files) copyFileSync(path + suffix, folder.file(`copy${suffix}`));
    for (const suffix of files) rmSync(path + suffix);
    await expect(history.latest()).rejects.toMatchObject(UNAVAILABLE);
    expect(existsSync(path)).toBe(false);
    for (const suffix of files) copyFileSync(folder.file(`copy${suffix}`), path + suffix);
    const { transition } = record('1');
    expect(await history.compareAndSwap(transition, record('2'))).toEqual({ type: 'swapped' });
    await history.close();
    const again = createSqliteHistory({ path, clock: systemClock });
    expect(await again.latest()).toEqual(record('2'));
    await again.close();
  });

  it('reads a damaged file again once it is repaired', async () => {
    using folder = scratch();
    const path = folder.file('history.sqlite');
    const first = createSqliteHistory({ path, clock: systemClock });
    await first.compareAndSwap(null, record('1'));
    await first.close();
    const whole = readFileSync(path);
    const history = createSqliteHistory({ path, clock: systemClock });
    writeFileSync(path, Buffer.from(whole).fill(0x55, 4096));
    await expect(history.latest()).rejects.toMatchObject(UNAVAILABLE);
    writeFileSync(path, whole);
    expect(await history.latest()).toEqual(record('1'));
    await history.close();
  });

  it('reports that it is unavailable while another process locks it for too long', async () => {
    using folder = scratch();
    const path = folder.file('history.sqlite');
    const history = createSqliteHistory({ path, clock: systemClock });
    using other = new DatabaseSync(path);
    other.exec('BEGIN IMMEDIATE');
    const result = await history.compareAndSwap(null, record('1'));
    expect(result).toMatchObject({ type: 'unavailable', cause: UNAVAILABLE });
    expect(await history.latest()).toBeNull();
    other.exec('ROLLBACK');
    expect(await history.compareAndSwap(null, record('1'))).toEqual({ type: 'swapped' });
    await history.close();
  });
});

describe('createMinimumGenerationFile', () => {
  const minimum = (generation: number) => ({
    generation,
    transition: sha256(bytes(`${generation}`)),
  });

  it('starts as null, keeps its raised value across a restart, and never decreases', async () => {
    using folder = scratch();
    const path = folder.file('minimum-generation.json');
    expect(await createMinimumGenerationFile(path).read()).toBeNull();
    await createMinimumGenerationFile(path).raise(minimum(2));
    await createMinimumGenerationFile(path).raise(minimum(1));
    expect(await createMinimumGenerationFile(path).read()).toEqual(minimum(2));
    await createMinimumGenerationFile(path).raise(minimum(3));
    expect(await createMinimumGenerationFile(path).read()).toEqual(minimum(3));
    expect(statSync(path).mode & 0o777).toBe(0o600);
  });

  it('adds the signing key to a file of an earlier version', async () => {
    using folder = scratch();
    const path = folder.file('minimum-generation.json');
    writeFileSync(path, JSON.stringify(minimum(2)));
    await createMinimumGenerationFile(path).raise({ ...minimum(2), signingKey: 'ab' });
    await createMinimumGenerationFile(path).raise({ ...minimum(2), signingKey: 'cd' });
    expect(await createMinimumGenerationFile(path).read()).toEqual({
      ...minimum(2),
      signingKey: 'ab',
    });
  });

  it('keeps the highest value when raised concurrently', async () => {
    using folder = scratch();
    const path = folder.file('minimum-generation.json');
    const all = Array.from({ length: 12 }, (_, index) => index + 1);
    await Promise.all(
      all.map((generation) => createMinimumGenerationFile(path).raise(minimum(generation))),
    );
    expect(await createMinimumGenerationFile(path).read()).toEqual(minimum(12));
  });

  it.each(['', '{', '{}', '{"generation":0,"transition":"ab"}', '[]', 'null'])(
    'treats the content %j as corrupt, and neither trusts nor replaces it',
    async (text) => {
      using folder = scratch();
      const path = folder.file('minimum-generation.json');
      writeFileSync(path, text);
      const corrupt = { code: 'MESH_ERR_HISTORY_CORRUPT' };
      await expect(createMinimumGenerationFile(path).read()).rejects.toMatchObject(corrupt);
      await expect(createMinimumGenerationFile(path).raise(minimum(1))).rejects.toMatchObject(
        corrupt,
      );
      expect(readFileSync(path, 'utf8')).toBe(text);
    },
  );

  it('is unavailable if the file cannot be read or written', async () => {
    using folder = scratch();
    mkdirSync(folder.file('minimum-generation.json'));
    await expect(
      createMinimumGenerationFile(folder.file('minimum-generation.json')).read(),
    ).rejects.toMatchObject(UNAVAILABLE);
    const nowhere = createMinimumGenerationFile(folder.file('no/minimum-generation.json'));
    await expect(nowhere.raise(minimum(1))).rejects.toMatchObject(UNAVAILABLE);
  });
});
