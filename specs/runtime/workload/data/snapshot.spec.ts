import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  mkdirSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it, vi } from 'vitest';
import { snapshot } from '../../../../runtime/workload/data/snapshot.ts';
import { scratch } from '../../../support/scratch.ts';
import { needs } from '../../../support/needs.ts';
import { nextOutput, until } from '../../../support/until.ts';
import { readStat } from '../../../../runtime/workload/process/proc.ts';

describe('snapshot', () => {
  it('copies a SQLite database with its committed WAL content, and without the WAL file', async () => {
    using dir = scratch();
    const from = dir.file('data');
    mkdirSync(join(from, 'inner'), { recursive: true });
    using database = new DatabaseSync(join(from, 'inner/notes.db'));
    database.exec('PRAGMA journal_mode=WAL; CREATE TABLE notes (text TEXT)');
    database.exec("INSERT INTO notes VALUES ('kept'); BEGIN; INSERT INTO notes VALUES ('open')");
    expect(readdirSync(join(from, 'inner'))).toContain('notes.db-wal');

    expect(await snapshot(from, dir.file('copy'))).toBe(0);

    expect(readdirSync(dir.file('copy/inner'))).toEqual(['notes.db']);
    using copy = new DatabaseSync(dir.file('copy/inner/notes.db'));
    expect(copy.prepare('SELECT text FROM notes').all()).toEqual([{ text: 'kept' }]);
  });

  it('takes no lock on a SQLite database with a rollback journal', async () => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    const program = `const db = new (require('node:sqlite').DatabaseSync)('a.db');
      db.exec('PRAGMA synchronous=OFF; CREATE TABLE big AS SELECT zeroblob(3e7); CREATE TABLE t (n)');
      console.log();
      setInterval(() => db.exec('INSERT INTO t VALUES (1)'), 1);
      process.stdin.on('end', () => process.exit(0)).resume();`;
    using writer = spawn(process.execPath, ['-e', program], { cwd: dir.file('data') });
    const exit = once(writer, 'exit');
    await nextOutput(writer.stdout);
    await snapshot(dir.file('data'), dir.file('copy'), { writers: async () => [writer.pid] });
    writer.stdin.end();
    expect(await exit).toEqual([0, null]);
    using copy = new DatabaseSync(dir.file('copy/a.db'));
    expect(copy.prepare('PRAGMA quick_check').get()).toEqual({ quick_check: 'ok' });
  });

  it.for(['with', 'without'])('preserves the holes of a sparse file %s GNU cp', async (how) => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    const content = Buffer.concat([Buffer.from('head'), Buffer.alloc(8e6)]);
    writeFileSync(dir.file('data/a'), 'head');
    truncateSync(dir.file('data/a'), content.length);
    writeFileSync(dir.file('data/a'), 'tail', { flag: 'a' });
    // Reading these holes would take hours.
    const size = how === 'with' ? 2 ** 42 : 2e7;
    truncateSync(dir.file('data/a'), size);
    symlinkSync('/usr/bin/find', dir.file('find'));
    if (how === 'without') vi.stubEnv('PATH', dir.path);
    await snapshot(dir.file('data'), dir.file('copy')).finally(() => vi.unstubAllEnvs());
    expect(statSync(dir.file('copy/a')).size).toBe(size);
    expect(statSync(dir.file('copy/a')).blocks).toBeLessThan(1_000);
    truncateSync(dir.file('copy/a'), content.length + 4);
    expect(
      readFileSync(dir.file('copy/a')).equals(Buffer.concat([content, Buffer.from('tail')])),
    ).toBe(true);
  });

  it('copies other files and symlinks unchanged', async () => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    writeFileSync(dir.file('data/a-wal'), 'not of SQLite');
    symlinkSync('a-wal', dir.file('data/link'));
    await snapshot(dir.file('data'), dir.file('copy'));
    expect(readFileSync(dir.file('copy/a-wal'), 'utf8')).toBe('not of SQLite');
    expect(readlinkSync(dir.file('copy/link'))).toBe('a-wal');
  });

  it('copies a file whose name is not UTF-8', async () => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    writeFileSync(Buffer.from(dir.file('data/caf\u00E9'), 'latin1'), '');
    await snapshot(dir.file('data'), dir.file('copy'));
    expect(readdirSync(dir.file('copy'), 'latin1')).toEqual(['caf\u00E9']);
  });

  it('waits for a slow program that has emptied a file and not yet written to it', async () => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    using writer = spawn('sh', ['-c', 'exec 3>state.json; echo; read end'], {
      cwd: dir.file('data'),
    });
    await nextOutput(writer.stdout);
    // A file counts as being rewritten only for 3 s, which a busy machine could exceed.
    using _ = vi.spyOn(Date, 'now').mockReturnValue(Date.now());
    await snapshot(dir.file('data'), dir.file('copy'), {
      writers: async () => [writer.pid],
      onPause: (isPaused) => void (isPaused && writeFileSync(dir.file('data/state.json'), 'whole')),
    });
    expect(readFileSync(dir.file('copy/state.json'), 'utf8')).toBe('whole');
  });

  it('never captures a file while it is truncated for a rewrite', async () => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    const program = `const fs = require('node:fs');
      const wait = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
      for (let n = 0; ; n++) {
        const fd = fs.openSync('state.json', 'w');
        wait(6);
        fs.writeSync(fd, 'whole');
        fs.closeSync(fd);
        if (n === 0) fs.writeSync(1, 'begun');
        wait(3);
      }`;
    using writer = spawn(process.execPath, ['-e', program], { cwd: dir.file('data') });
    await nextOutput(writer.stdout);
    for (const copy of 'abcde') {
      await snapshot(dir.file('data'), dir.file(copy), { writers: async () => [writer.pid] });
      expect(readFileSync(dir.file(`${copy}/state.json`), 'utf8')).toBe('whole');
    }
  });

  it('fails if a writer cannot be paused', async () => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    const writers = async () => {
      writeFileSync(dir.file('data/log'), 'more', { flag: 'a' });
      return [];
    };
    await expect(snapshot(dir.file('data'), dir.file('copy'), { writers })).rejects.toMatchObject({
      code: 'MESH_ERR_DATA_COPY',
    });
  });

  it(
    'copies memory-mapped files and a database at a single point in time',
    { ...needs('python3'), tags: ['slow'] },
    async () => {
      using dir = scratch();
      mkdirSync(dir.file('data'));
      for (const name of 'az') writeFileSync(dir.file(`data/${name}`), Buffer.alloc(8));
      const program = `
import mmap, os, sqlite3
maps = [memoryview(mmap.mmap(os.open(name, os.O_RDWR), 8)).cast('i') for name in 'az']
db = sqlite3.connect('m.db', isolation_level=None)
db.executescript('pragma journal_mode=wal; pragma synchronous=off; create table t(n); insert into t values(0)')
for n in range(1, 10**8):
    for one in maps: one[0] = n
    db.execute('update t set n = ?', (n,))
    if n == 1: print(flush=True)`;
      using writer = spawn('python3', ['-c', program], { cwd: dir.file('data') });
      await nextOutput(writer.stdout);
      await snapshot(dir.file('data'), dir.file('copy'), { writers: async () => [writer.pid] });
      expect(readStat(writer.pid).state).not.toBe('T');
      writer.kill();
      await once(writer, 'exit');
      expect(readdirSync(dir.file('copy'))).toEqual(['a', 'm.db', 'z']);
      using copy = new DatabaseSync(dir.file('copy/m.db'));
      const { n } = copy.prepare('SELECT n FROM t').get();
      for (const name of 'az')
        expect([0, 1]).toContain(readFileSync(dir.file(`copy/${name}`)).readInt32LE() - n);
    },
  );

  it('resumes the paused writers if it is killed', { tags: ['slow'] }, async () => {
    using dir = scratch();
    mkdirSync(dir.file('data'));
    using writer = spawn('cat');
    const module = new URL('../../../../runtime/workload/data/snapshot.ts', import.meta.url);
    const program = `import('${module.href}').then(({ snapshot }) => snapshot('data', 'copy', { async writers() {
      fs.appendFileSync('data/log', 'more');
      if (fs.readFileSync('/proc/${writer.pid}/stat', 'utf8').includes(') T')) process.kill(process.pid, 'SIGKILL');
      return [${writer.pid}];
    } }))`;
    expect(await once(spawn(process.execPath, ['-e', program], { cwd: dir.path }), 'exit')).toEqual(
      [null, 'SIGKILL'],
    );
    await until(() => readStat(writer.pid).state === 'S', 'the writer goes on');
  });
});
