import { statSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it, beforeEach } from 'vitest';
import { openJournal } from '../../runtime/library/storage/journal/journal.sqlite.ts';
import {
  EVENT_IDS_MAX,
  QUARANTINED_MAX,
  type Journal,
  type JournalWrite,
} from '../../supervisor/index.ts';
import { MemoryJournal, diskFull } from '../support/memory-journal.ts';
import { scratch } from '../support/scratch.ts';
import { VirtualClock } from '../support/virtual-clock.ts';
import { codeThrownBy } from '../support/thrown-code.ts';

/** A disk, and programs that have their journal on it one after the other. */
interface JournalWorld extends Disposable {
  /** The journal of the next program; the one before it died without closing. */
  open(): Journal;
  /** Changes a byte of the newest record of that path. */
  damage(path: string): void;
  /** The journal of the next program, which finds no room for more than a few pages. */
  openOnFullDisk(): Journal;
}

function inMemory(): JournalWorld {
  let last = new MemoryJournal();
  return {
    open: () => (last = new MemoryJournal(last.image())),
    damage: (path) => last.tear(path),
    openOnFullDisk: () => {
      last = new MemoryJournal(last.image());
      last.onCommit = (moment) => {
        if (moment === 'before') throw diskFull();
      };
      return last;
    },
    [Symbol.dispose]: () => {},
  };
}

function inFile(): JournalWorld {
  const folder = scratch();
  const path = folder.file('journal.sqlite');
  const clock = new VirtualClock();
  let last: Journal | undefined;
  return {
    open: () => {
      // The lock of a program that died is free at once; here it lives, so it must let go.
      last?.close();
      return (last = openJournal({ path, clock }));
    },
    damage: (of) => {
      last?.close();
      const db = new DatabaseSync(path);
      db.prepare("UPDATE journal SET record = replace(record, '1', '2') WHERE path = ?").run(of);
      db.close();
    },
    openOnFullDisk: () => {
      last?.close();
      const { size } = statSync(path);
      return (last = openJournal({ path, clock, bytesMax: size + 8192 }));
    },
    [Symbol.dispose]: () => {
      last?.close();
      folder[Symbol.dispose]();
    },
  };
}

const write = (path: string, record: string | null, ...ids: string[]): JournalWrite => ({
  path,
  record,
  ids,
});

/** What every journal keeps. */
describe.each([
  ['in memory', inMemory],
  ['in a file', inFile],
])('Journal (%s)', (_name, create) => {
  let world, journal;
  beforeEach(() => {
    world = create();
    journal = world.open();
    return () => world[Symbol.dispose]();
  });

  it('returns the newest record, even after a process restart', () => {
    journal.commit([write('a', '{"n":1}'), write('b', '{"n":1}')]);
    journal.commit([write('a', '{"n":2}')]);
    const found = [journal.load('a')?.record, journal.load('b')?.record, journal.load('c')];
    expect(found).toEqual(['{"n":2}', '{"n":1}', undefined]);
    const next = world.open();
    expect([next.load('a')?.record, next.load('b')?.record]).toEqual(['{"n":2}', '{"n":1}']);
  });

  it('accumulates ids across commits, even after the record is deleted', () => {
    journal.commit([write('a', '{}', 'one', 'two')]);
    journal.commit([write('a', null, 'three, "and"')]);
    const expected = { record: null, ids: ['one', 'two', 'three, "and"'], isSound: true };
    expect(journal.load('a')).toEqual(expected);
    expect(world.open().load('a')).toEqual(expected);
  });

  it('remembers only the newest ids', () => {
    for (let batch = 0; batch < 12; batch++)
      journal.commit([
        write('a', '{}', ...Array.from({ length: 1000 }, (_, at) => `${batch * 1000 + at}`)),
      ]);
    const ids = journal.load('a')?.ids ?? [];
    expect(ids.slice(-EVENT_IDS_MAX)).toEqual(
      Array.from({ length: EVENT_IDS_MAX }, (_, at) => `${12_000 - EVENT_IDS_MAX + at}`),
    );
    expect(ids.length).toBeLessThan(EVENT_IDS_MAX + 1000);
  });

  it('deletes a path together with its ids', () => {
    journal.commit([write('a', '{}', 'one')]);
    journal.forget('a');
    journal.forget('never seen');
    expect([journal.load('a'), world.open().load('a')]).toEqual([undefined, undefined]);
  });

  it('lists paths in order of their first write, and deletes paths within a commit', () => {
    journal.commit(['x/b', 'x/a', 'x/c', 'y/a'].map((path) => write(path, '{}', 'one')));
    journal.commit([write('x/b', '{}'), { ...write('x/a', null), isForgotten: true }]);
    expect(journal.paths('x/')).toEqual(['x/b', 'x/c']);
    expect(world.open().paths()).toEqual(['x/b', 'x/c', 'y/a']);
  });

  it('writes a commit atomically', () => {
    journal.commit([write('a', '{"n":1}')]);
    journal = world.openOnFullDisk();
    const more = [write('b', '{"n":1}', 'x'), write('a', 'x'.repeat(300_000), 'y')];
    expect(codeThrownBy(() => journal.commit(more))).toBe('MESH_ERR_JOURNAL_UNAVAILABLE');
    const next = world.open();
    expect([next.load('a'), next.load('b')]).toEqual([
      { record: '{"n":1}', ids: [], isSound: true },
      undefined,
    ]);
  });

  it('detects a byte that changed on disk', () => {
    journal.commit([write('a', '{"n":1}', 'one'), write('b', '{"n":1}')]);
    world.damage('a');
    const next = world.open();
    expect([next.load('a')?.isSound, next.load('b')?.isSound]).toEqual([false, true]);
  });

  it('quarantines a record, and keeps the newest quarantined records of each path', () => {
    const count = QUARANTINED_MAX + 3;
    for (let at = 0; at < count; at++) {
      journal.commit([write('a', `{"n":${at}}`, `${at}`)]);
      journal.quarantine('a', 'MESH_ERR_JOURNAL_SNAPSHOT_NEWER', 1000 + at);
    }
    const others = Array.from({ length: 100 }, (_, at) => `b${at}`);
    journal.commit(others.map((path) => write(path, '{}')));
    for (const path of others) journal.quarantine(path, 'MESH_ERR_JOURNAL_SNAPSHOT_NEWER', 1);
    journal.quarantine('never seen', 'MESH_ERR_JOURNAL_SNAPSHOT_NEWER', 1);
    expect(journal.load('a')).toBeUndefined();
    const all = world.open().quarantined();
    expect(all).toHaveLength(QUARANTINED_MAX + others.length);
    const kept = all.filter(({ path }) => path === 'a');
    expect([kept[0], kept.at(-1)]).toEqual(
      [3, count - 1].map((at) => ({
        path: 'a',
        code: 'MESH_ERR_JOURNAL_SNAPSHOT_NEWER',
        atMs: 1000 + at,
        record: `{"n":${at}}`,
      })),
    );
  });

  it('restores a quarantined record with its ids, and keeps the record that it replaces', () => {
    journal.commit([write('a', '{"n":1}', 'one')]);
    journal.quarantine('a', 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED', 1);
    journal.commit([write('a', '{"n":2}', 'two')]);
    expect([journal.restore('b', 2), journal.restore('a', 2)]).toEqual([false, true]);
    expect(journal.load('a')).toEqual({ record: '{"n":1}', ids: ['one'], isSound: true });
    expect(journal.quarantined()).toEqual([
      { path: 'a', code: 'replaced', atMs: 2, record: '{"n":2}' },
    ]);
    journal.restore('a', 3);
    expect(world.open().load('a')).toEqual({ record: '{"n":2}', ids: ['two'], isSound: true });
  });

  it('refuses all calls after it is closed', () => {
    journal.close();
    journal.close();
    const codes = [() => journal.load('a'), () => journal.commit([write('a', '{}')])];
    expect(codes.map(codeThrownBy)).toEqual(Array(2).fill('MESH_ERR_JOURNAL_UNAVAILABLE'));
  });
});
