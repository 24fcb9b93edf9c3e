/** @module-tag slow */
import {
  appendFileSync,
  readdirSync,
  readFileSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { beforeEach, describe, expect, it } from 'vitest';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { LogAppender } from '../../../../runtime/workload/logs/log-appender.ts';
import { LogCursor } from '../../../../runtime/workload/logs/log-cursor.ts';
import {
  createLogFiles,
  LOGS_RETAINED,
  type LogFilesOnDisk,
} from '../../../../runtime/workload/logs/log-files.fs.ts';
import { errorWith } from '../../../support/thrown-code.ts';
import { until } from '../../../support/until.ts';
import { tmpfs } from '../../../support/tmpfs.ts';
import { needs } from '../../../support/needs.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const APP = 'shop';
const lines = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, index) => `line ${from + index}`);
const textOf = (all: readonly string[]): string => all.map((line) => `${line}\n`).join('');

describe('LogFiles', () => {
  const folder = scratchPerSpec();
  let logs: LogFilesOnDisk;
  beforeEach(() => {
    logs = createLogFiles({ folder: folder.file('logs'), clock: systemClock, bytesMax: 1_000 });
  });

  async function logWith(text: string): Promise<string> {
    const path = await logs.prepare(APP, 'shop-1');
    writeFileSync(path, text);
    return path;
  }

  const errors: unknown[] = [];
  /** Looks at the size once. */
  const rotate = (): void => {
    logs.limit(APP, 'shop-1', (error) => errors.push(error))();
    expect(errors.splice(0)).toEqual([]);
  };

  describe('prepare', () => {
    it('creates a private directory, and returns the path of the log', async () => {
      expect(await logs.prepare(APP, 'shop-1')).toBe(folder.file('logs/shop/shop-1.log'));
      expect(statSync(folder.file('logs/shop')).mode & 0o777).toBe(0o700);
      expect(await logs.prepare(APP, 'shop-1')).toBe(folder.file('logs/shop/shop-1.log'));
    });

    it.each(['../x', 'a/b', '', '.hidden'])('refuses %j as an instance name', async (instance) => {
      await expect(logs.prepare(APP, instance)).rejects.toThrow(
        errorWith('ERR_ASSERTION', 'instance'),
      );
    });

    it('refuses a path as an app name', async () => {
      await expect(logs.prepare('../x', 'shop-1')).rejects.toThrow(
        errorWith('ERR_ASSERTION', 'app'),
      );
    });

    it('fails with MESH_ERR_LOGS_FAILED if the directory cannot be created', async () => {
      writeFileSync(folder.file('logs'), 'a file');
      const code = 'MESH_ERR_LOGS_FAILED';
      const refused = { code, details: { errno: 'ENOTDIR' } };
      await expect(logs.prepare(APP, 'shop-1')).rejects.toMatchObject(refused);
    });
  });

  describe('tail', () => {
    it('returns nothing for a missing or empty log', async () => {
      expect(await logs.tail(APP, 'shop-1', 5)).toEqual([]);
      await logWith('');
      expect(await logs.tail(APP, 'shop-1', 5)).toEqual([]);
    });

    it.each([
      [0, []],
      [1, ['unfinished']],
      [3, ['two', '', 'unfinished']],
      [9, ['one', 'two', '', 'unfinished']],
    ])('returns the last %i lines', async (count, expected) => {
      await logWith('one\r\ntwo\n\nunfinished');
      expect(await logs.tail(APP, 'shop-1', count)).toEqual(expected);
    });

    it('truncates lines at 1,000 characters without splitting a character', async () => {
      await logWith(`${'😀'.repeat(2_000)}\n${'x'.repeat(200_000)}\nend\n`);
      const expected = ['😀'.repeat(1_000), 'x'.repeat(1_000), 'end'];
      expect(await logs.tail(APP, 'shop-1', 3)).toEqual(expected);
    });

    it('reads across rotated files, even if a line spans two files', async () => {
      const path = await logs.prepare(APP, 'shop-1');
      writeFileSync(`${path}.2`, textOf(lines(0, 20_000)));
      writeFileSync(`${path}.1`, `${textOf(lines(20_000, 20_010))}line `);
      writeFileSync(path, `20010\n${textOf(lines(20_011, 20_015))}`);
      expect(await logs.tail(APP, 'shop-1', 9_000)).toEqual(lines(11_015, 20_015));
    });

    it('never returns more than 10,000 lines', async () => {
      await logWith(textOf(lines(0, 12_000)));
      expect(await logs.tail(APP, 'shop-1', 1e9)).toEqual(lines(2_000, 12_000));
    });
  });

  describe('limit, for a log without a pipe', () => {
    it('does not rotate a missing or small log', async () => {
      rotate();
      await logWith('x'.repeat(999));
      rotate();
      expect(readdirSync(folder.file('logs/shop'))).not.toContain('shop-1.log.1');
    });

    it('retains three rotated files with mode 0600', async () => {
      const path = await logs.prepare(APP, 'shop-1');
      for (let round = 0; round < 5; round++) {
        appendFileSync(path, `${String(round).repeat(1_200)}\n`);
        rotate();
      }
      const files = readdirSync(folder.file('logs/shop')).toSorted();
      expect(files.pop()).toBe('shop-1.log.times');
      expect(files).toEqual(['shop-1.log', 'shop-1.log.1', 'shop-1.log.2', 'shop-1.log.3']);
      expect(
        files.map((name) => readFileSync(folder.file(`logs/shop/${name}`), 'utf8')[0]),
      ).toEqual([undefined, '4', '3', '2']);
      expect(statSync(`${path}.1`).mode & 0o777).toBe(0o600);
    });

    it('drops the start of a burst that exceeded the limit between checks, and notes the gap', async () => {
      const path = await logs.prepare(APP, 'shop-1');
      const all = lines(0, 10_000);
      writeFileSync(path, textOf(all));
      rotate();
      const [note, ...kept] = readFileSync(`${path}.1`, 'utf8').trimEnd().split('\n');
      expect(note).toMatch(/^\[mesh\] \d+ bytes of output were dropped here/);
      expect(kept).toEqual(all.slice(-kept.length));
      expect(textOf(kept).length).toBeLessThanOrEqual(1_000);
      expect(statSync(path).size).toBe(0);
    });

    it(
      'truncates a log that has filled the disk, and reports the error once',
      needs('mount'),
      async () => {
        using disk = tmpfs(folder, 'size=64k');
        logs = createLogFiles({ folder: disk.path, clock: systemClock, bytesMax: 1_000 });
        const path = await logs.prepare(APP, 'shop-1');
        expect(() => writeFileSync(path, 'x'.repeat(100_000))).toThrow(/ENOSPC/);
        logs.limit(APP, 'shop-1', (error) => errors.push(error))();
        expect(errors.splice(0)).toMatchObject([{ code: 'MESH_ERR_LOGS_FAILED' }]);
        expect(statSync(path).size).toBe(0);
        writeFileSync(path, 'it goes on\n');
      },
    );

    it('leaves a log that has a pipe to the log writer', async () => {
      const path = await logWith('x'.repeat(1_000));
      const pipes = { leadsTo: (log: string) => log === path };
      logs = createLogFiles({
        folder: folder.file('logs'),
        clock: systemClock,
        bytesMax: 9,
        pipes,
      });
      rotate();
      expect(readdirSync(dirname(path))).toEqual(['shop-1.log']);
    });
  });

  describe('follow', () => {
    /** Follows in the background; what it saw so far. */
    function following(options: { readonly lines?: number } = {}) {
      const abort = new AbortController();
      const seen: string[] = [];
      const done = (async () => {
        for await (const { instance, line } of logs.follow(APP, {
          ...options,
          signal: abort.signal,
        }))
          seen.push(`${instance} ${line}`);
      })();
      return {
        seen,
        async [Symbol.asyncDispose]() {
          abort.abort();
          await done;
        },
      };
    }

    it('yields the last existing lines, then new lines', async () => {
      const path = await logWith('one\ntwo\nunfin');
      await using follow = following({ lines: 2 });
      await until(() => follow.seen.length === 1, 'the old line');
      appendFileSync(path, 'ished\nthree\n');
      await until(() => follow.seen.length === 3, 'the new lines');
      expect(follow.seen).toEqual(['shop-1 two', 'shop-1 unfinished', 'shop-1 three']);
    });

    it('follows a new instance from its first line', async () => {
      const old = await logs.prepare(APP, 'shop-1');
      writeFileSync(old, 'old\n');
      await using follow = following({ lines: 1 });
      await until(() => follow.seen.length === 1, 'the first');
      appendFileSync(await logs.prepare(APP, 'shop-2'), 'first\nsecond\n');
      await until(() => follow.seen.length === 3, 'the others');
      expect(follow.seen).toEqual(['shop-1 old', 'shop-2 first', 'shop-2 second']);
    });

    it('loses no line if the log is rotated between two polls', async () => {
      const path = await logWith('start\n');
      await using follow = following({ lines: 1 });
      await until(() => follow.seen.length === 1, 'the start');
      for (let round = 0; round < 3; round++) {
        appendFileSync(path, textOf(lines(round * 130, (round + 1) * 130)));
        rotate();
      }
      appendFileSync(path, 'end\n');
      await until(() => follow.seen.at(-1) === 'shop-1 end', 'the end');
      const expected = ['start', ...lines(0, 390), 'end'].map((line) => `shop-1 ${line}`);
      expect(follow.seen).toEqual(expected);
    });

    it('loses no line while the log writer rotates the log', async () => {
      const log = new LogAppender(await logWith('start\n'), 1_000);
      await using follow = following({ lines: 1 });
      await until(() => follow.seen.length === 1, 'the start');
      for (let from = 0; from < 600; from += 200) {
        for (const line of lines(from, from + 200)) {
          for (const part of [line, '\n']) log.write(Buffer.from(part));
          // Lets the follower take a step.
          await logs.tail(APP, 'other', 0);
        }
        await until(() => follow.seen.length > from + 200, 'the lines');
      }
      expect(follow.seen.slice(1)).toEqual(lines(0, 600).map((line) => `shop-1 ${line}`));
    });

    it('says so if lines were rotated away before it could read them', async () => {
      const log = new LogAppender(await logWith(''), 1);
      const cursor = new LogCursor(await logs.prepare(APP, 'shop-1'));
      await cursor.read();
      for (const line of lines(0, 5)) log.write(Buffer.from(`${line}\n`));
      const text = (await Array.fromAsync(cursor.rest())).join('');
      expect(text).toMatch(/^\n\[mesh\] .*\nline 2\nline 3\nline 4\n$/);
    });

    it('dates the lines that the log writer appends, even after a rotation', async () => {
      const path = await logs.prepare(APP, 'shop-1');
      for (const [text, seconds] of [['a', 1_000], ['b', 2_000], ['c'.repeat(1_000)], ['d']]) {
        new LogAppender(path, 1_000).write(Buffer.from(`${text}\n`));
        if (seconds) utimesSync(path, seconds, seconds);
      }
      const found = await Array.fromAsync(logs.follow(APP, { lines: 9 }));
      const recent = expect.toSatisfy((atMs) => atMs > 1e12);
      expect(found.map(({ atMs }) => atMs)).toEqual([1e6, 2e6, recent, recent]);
    });

    it('estimates the time of lines without a timestamp, even after rotations', async () => {
      const path = await logs.prepare(APP, 'shop-1');
      const write = (text: string, seconds: number) => {
        appendFileSync(path, text);
        utimesSync(path, seconds, seconds);
        rotate();
      };
      write('a\nb\n', 1_000);
      write('c\n', 2_000);
      write(`${'d'.repeat(1_200)}\n`, 3_000);
      write(`e\n${'e'.repeat(1_000)}\n`, 4_000);
      write(textOf(lines(0, 1_000)), 5_000);
      write('f\n', 6_000);
      const other = await logs.prepare(APP, 'shop-2');
      writeFileSync(other, 'between\n');
      utimesSync(other, 2_500, 2_500);
      const found: string[] = [];
      for await (const { line, atMs } of logs.follow(APP, { lines: 9_999, sinceMs: 1_500_000 }))
        found.push(`${line[0]} ${atMs / 1_000}`);
      const numbered = found.filter((line) => line === 'l 5000').length;
      expect(numbered).toBeGreaterThan(10);
      expect(found.filter((line) => line !== 'l 5000')).toEqual([
        'c 2000',
        'b 2500',
        'd 3000',
        'e 4000',
        'e 4000',
        '[ 5000',
        'f 6000',
      ]);
    });

    it('continues after the file is truncated', async () => {
      const path = await logWith('a longer start\n');
      await using follow = following({ lines: 1 });
      await until(() => follow.seen.length === 1, 'the start');
      writeFileSync(path, 'short\n');
      await until(() => follow.seen.length === 2, 'the rest');
      expect(follow.seen).toEqual(['shop-1 a longer start', 'shop-1 short']);
    });

    it('fails with MESH_ERR_LOGS_FAILED if the directory cannot be read', async () => {
      writeFileSync(folder.file('logs'), 'a file');
      const { signal } = new AbortController();
      const first = logs.follow(APP, { signal })[Symbol.asyncIterator]().next();
      await expect(first).rejects.toMatchObject({ code: 'MESH_ERR_LOGS_FAILED' });
    });
  });

  describe('prune', () => {
    it('removes the oldest logs of exited instances, with their rotated files', async () => {
      for (let index = 0; index < LOGS_RETAINED + 3; index++) {
        const path = await logs.prepare(APP, `shop-${index}`);
        for (const name of [path, `${path}.1`]) {
          writeFileSync(name, 'x\n');
          utimesSync(name, 1_000 + index, 1_000 + index);
        }
      }
      await logs.prune(APP, new Set(['shop-0']));
      const left = new Set(readdirSync(folder.file('logs/shop')));
      expect(left.size).toBe(2 * (LOGS_RETAINED + 1));
      expect(left).not.toContain('shop-1.log');
      expect(left).not.toContain('shop-2.log.1');
      for (const name of ['shop-0.log', 'shop-3.log', 'shop-3.log.1']) expect(left).toContain(name);
    });

    it('does nothing for an app without logs', async () => {
      await logs.prune(APP, new Set());
      await logs.discard(APP);
      expect(() => statSync(join(folder.path, 'logs'))).toThrow(/ENOENT/);
    });
  });

  describe('discard', () => {
    it('removes all logs of that app, and no others', async () => {
      const path = await logs.prepare(APP, 'shop-1');
      for (const name of [path, `${path}.1`]) writeFileSync(name, 'x\n');
      const other = await logs.prepare('other', 'other-1');
      writeFileSync(other, 'x\n');
      await logs.discard(APP);
      expect(readdirSync(folder.file('logs'))).toEqual(['other']);
      expect(await logs.tail('other', 'other-1', 1)).toEqual(['x']);
    });
  });
});
