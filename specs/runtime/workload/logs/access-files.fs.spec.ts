import { readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { AccessFiles } from '../../../../runtime/workload/logs/access-files.fs.ts';
import { createLogFiles } from '../../../../runtime/workload/logs/log-files.fs.ts';
import { needs } from '../../../support/needs.ts';
import { tmpfs } from '../../../support/tmpfs.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

describe('AccessFiles', () => {
  const folder = scratchPerSpec();
  const errors: unknown[] = [];
  const filesIn = (path: string, bytesMax = 1_000): AccessFiles =>
    new AccessFiles({
      folder: path,
      clock: systemClock,
      bytesMax,
      onError: (error) => errors.push(error),
    });
  beforeEach(() => {
    errors.length = 0;
  });

  it('writes a private log file for each app, and one for requests without an app', async () => {
    const files = filesIn(folder.file('access'));
    files.write('shop', '{"a":"é"}');
    files.write(null, '{}');
    files.write('shop', '{"b":1}');
    await files.flush();
    // Bytes pass as the client sent them.
    expect(readFileSync(folder.file('access/shop.log'), 'latin1')).toBe('{"a":"é"}\n{"b":1}\n');
    expect(readFileSync(folder.file('access/no.app.log'), 'utf8')).toBe('{}\n');
    expect(statSync(folder.file('access/shop.log')).mode & 0o777).toBe(0o600);
    await files.discard('shop');
    expect(readdirSync(folder.file('access'))).toEqual(['no.app.log']);
  });

  it('rotates at the size limit without losing a line between files', async () => {
    const files = filesIn(folder.path);
    for (let line = 0; line < 100; line++) {
      files.write('shop', `line ${line} `.padEnd(99, '.'));
      await files.flush();
    }
    const parts = ['shop.log.3', 'shop.log.2', 'shop.log.1', 'shop.log'];
    expect(readdirSync(folder.path).toSorted()).toEqual(parts.slice(0, 3).toReversed());
    const text = parts
      .slice(0, 3)
      .map((part) => readFileSync(folder.file(part), 'utf8'))
      .join('');
    const numbers = [...text.matchAll(/^line (\d+)/gm)].map(([, number]) => Number(number));
    expect(numbers).toEqual(Array.from({ length: 30 }, (_, index) => 70 + index));
  });

  it('loses no line for a follower, even while only rotated files exist', async () => {
    const files = filesIn(folder.file('access'));
    const write = async (line: string): Promise<void> => {
      files.write('shop', line);
      await files.flush();
    };
    await write('first');
    const { signal } = new AbortController();
    const logs = createLogFiles({ folder: folder.path, clock: systemClock });
    const batches = logs.followBatches('access', { lines: 9, signal });
    const nextBatch = async (): Promise<string[]> =>
      ((await batches.next()).value ?? []).map(({ line }: { readonly line: string }) => line);
    expect(await nextBatch()).toEqual(['first']);
    await write(`second ${'.'.repeat(900)}`);
    await write(`third ${'.'.repeat(90)}`);
    expect(readdirSync(folder.file('access'))).toEqual(['shop.log.1']);
    expect((await nextBatch()).map((line) => line.split(' ')[0])).toEqual(['second', 'third']);
    await write('fourth');
    expect(await nextBatch()).toEqual(['fourth']);
  });

  it(
    'survives a full disk, and later logs how many requests are missing',
    needs('mount'),
    async () => {
      using disk = tmpfs(folder, 'size=64k');
      const files = filesIn(disk.path, 1e6);
      const ballast = join(disk.path, 'ballast');
      expect(() => writeFileSync(ballast, 'x'.repeat(100_000))).toThrow(/ENOSPC/);
      for (let round = 0; round < 2; round++) {
        files.write('shop', 'lost');
        await files.flush();
      }
      expect(errors).toMatchObject([{ code: 'ENOSPC' }]);
      rmSync(ballast);
      files.write('shop', 'kept');
      await files.flush();
      expect(readFileSync(join(disk.path, 'shop.log'), 'utf8')).toMatch(
        /^\{.*"2 requests are missing here.*\}\nkept\n$/,
      );
    },
  );

  it('limits its backlog if the disk is slower than the requests', async () => {
    const files = filesIn(folder.path, 1e9);
    const line = 'x'.repeat(1_000_000);
    for (let count = 0; count < 20; count++) files.write('shop', line);
    await files.flush();
    expect(statSync(folder.file('shop.log')).size).toBeLessThan(9e6);
    expect(readFileSync(folder.file('shop.log'), 'utf8')).toContain('12 requests are missing');
  });
});
