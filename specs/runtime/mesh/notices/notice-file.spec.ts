import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { NEW_PACE } from '../../../../runtime/mesh/notices/delivery-pace.ts';
import {
  NOTHING_NOTED,
  readNotices,
  writeNotices,
  type NoticeState,
} from '../../../../runtime/mesh/notices/notice-file.ts';
import { noteTroubles } from '../../../../runtime/mesh/notices/trouble-ledger.ts';
import { scratch } from '../../../support/scratch.ts';

const never = (): never => {
  throw new Error('nothing is wrong');
};

describe('readNotices', () => {
  it('gives back what was written, and nothing where nothing was', async () => {
    using dir = scratch();
    const paths = { home: dir.path };
    expect(readNotices(paths, never)).toEqual(NOTHING_NOTED);
    const trouble = {
      key: 'down shop',
      kind: 'crash',
      app: 'shop',
      text: 'shop does not run',
      command: 'mesh status shop',
      isShared: true,
      graceMs: 60_000,
    } as const;
    const found = { troubles: [trouble], unsure: new Set<string>(), ends: new Map() };
    const state: NoticeState = {
      receivers: [
        { name: 'ops', kind: 'json', address: 'a', sealed: 'b', only: ['disk'], addedMs: 1 },
      ],
      episodes: noteTroubles([], found, 0),
      paces: { ops: NEW_PACE },
    };
    await writeNotices(paths, state);
    expect(readNotices(paths, never)).toEqual(state);
  });

  it.each(['', '{"format":1}', '{"format":99}'])('sets a file aside that has "%s"', (text) => {
    using dir = scratch();
    const file = dir.file('notices.json');
    writeFileSync(file, text);
    const warned: string[] = [];
    expect(readNotices({ home: dir.path }, (about) => warned.push(about))).toEqual(NOTHING_NOTED);
    expect(warned).toEqual([expect.stringContaining('notices.json.unreadable')]);
    expect(existsSync(file)).toBe(false);
    expect(readFileSync(`${file}.unreadable`, 'utf8')).toBe(text);
  });
});
