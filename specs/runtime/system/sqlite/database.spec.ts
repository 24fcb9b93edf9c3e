import { readdirSync, statSync } from 'node:fs';
import { expect, it } from 'vitest';
import { Database } from '../../../../runtime/system/sqlite/database.ts';
import { scratch } from '../../../support/scratch.ts';

const STEPS = ['CREATE TABLE notes (text TEXT) STRICT', 'ALTER TABLE notes ADD COLUMN at INTEGER'];
const opened = (path, migrations) =>
  new Database({ path, applicationId: 1, migrations, error: (_, text) => new Error(text) });

it('a database file is backed up before it is migrated', () => {
  using folder = scratch();
  const path = folder.file('notes.sqlite');
  const before = opened(path, STEPS.slice(0, 1));
  before.exec("INSERT INTO notes VALUES ('kept')");
  before.close();
  expect(readdirSync(folder.path)).toEqual(['notes.sqlite']);
  for (let run = 0; run < 2; run++) opened(path, STEPS).close();
  expect(readdirSync(folder.path)).toEqual(['notes.sqlite', 'notes.sqlite.v1']);
  expect(statSync(`${path}.v1`).mode & 0o777).toBe(0o600);
  // The release before opens it.
  const copy = opened(`${path}.v1`, STEPS.slice(0, 1));
  expect(copy.statement('SELECT * FROM notes').all()).toEqual([{ text: 'kept' }]);
  copy.close();
  expect(() => opened(path, STEPS.slice(0, 1))).toThrow('schema 2');
});
