import { readFileSync, readdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { removeData } from '../../../../runtime/workload/data/records.ts';
import {
  listReplaced,
  recordReplaced,
  recoverSwaps,
} from '../../../../runtime/workload/data/replaced.ts';
import { put, scratch } from '../../../support/scratch.ts';

const ID = 'a'.repeat(16);
const [IMPORT, LAST] = [`.import-${ID}`, `.import-${ID}-last`];

it.each([
  ['first', { [LAST]: 'old', [IMPORT]: 'new' }, { db: 'old', [IMPORT]: 'new' }],
  ['second', { [LAST]: 'old', db: 'new' }, { db: 'new', [IMPORT]: 'old' }],
  ['first, if the volume is back', { [LAST]: 'old', [IMPORT]: 'new', db: 'own' }],
])(
  'recoverSwaps loses no data if a swap was killed after a rename: %s',
  async (_, found, settled = found) => {
    using data = scratch();
    for (const [name, text] of Object.entries(found)) put(data.file(name), { rows: text });
    await recordReplaced(data.path, ID, 'db', 0);
    recoverSwaps(data.path);
    const names = readdirSync(data.path).filter((name) => name !== `.replaced-${ID}`);
    const rowsOf = (name) => [name, readFileSync(data.file(`${name}/rows`), 'utf8')];
    expect(Object.fromEntries(names.map(rowsOf))).toEqual(settled);
  },
);

it.each([
  [false, ['d', 'db-2']],
  [true, ['d', 'db', 'db-2']],
])("removeData removes only the volume's own replaced data (moved: %s)", async (isMoved, kept) => {
  using home = scratch();
  const data = home.file('data');
  for (const [at, app] of ['d', 'db', 'db-2'].entries()) {
    const id = String(at).repeat(16);
    put(data, { [`.import-${id}/rows`]: '' });
    await recordReplaced(data, id, app, -at);
  }
  await removeData({ home: home.path, data }, 'db', isMoved);
  expect(listReplaced(data).map(({ app }) => app)).toEqual(kept);
});
