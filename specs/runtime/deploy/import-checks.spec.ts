import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { gzipSync } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { fromArchive } from '../../../runtime/deploy/app-data.ts';
import { checkImport } from '../../../runtime/deploy/import-checks.ts';
import { scratch } from '../../support/scratch.ts';

/** Checks an archive with these paths against a volume with the names in `current`. */
async function check(paths: readonly string[], current: readonly string[]) {
  using dir = scratch();
  for (const path of paths) {
    mkdirSync(dirname(dir.file(`new/${path}x`)), { recursive: true });
    if (!path.endsWith('/')) writeFileSync(dir.file(`new/${path}`), '');
  }
  const events: string[] = [];
  const onProgress = ({ type }) => events.push(type);
  await checkImport(dir.file('new'), { app: 'shop', current }, { onProgress });
  expect(readdirSync(dir.path)).toEqual(['new']);
  return { names: readdirSync(dir.file('new')), events };
}

describe('an imported archive', () => {
  it.for([
    ['nothing', ''],
    ['a short SQL script', 'drop table orders;'],
    ['a long SQL script', 'drop table orders;'.repeat(100)],
    ['no entries', Buffer.alloc(10_240)],
  ])('is refused if it contains %s', async ([, content]) => {
    using dir = scratch();
    writeFileSync(dir.file('a.gz'), gzipSync(content));
    await expect(fromArchive(dir.file('a.gz'))(dir.file('to'), 'shop')).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_INPUT',
    });
  });

  it('can be the export of an empty volume', async () => {
    using dir = scratch();
    mkdirSync(dir.file('empty'));
    execFileSync('tar', ['-czf', dir.file('a.gz'), '-C', dir.file('empty'), '.']);
    await fromArchive(dir.file('a.gz'))(dir.file('to'), 'shop');
    await checkImport(dir.file('to'), { app: 'shop', current: [] }, {});
    expect(readdirSync(dir.file('to'))).toEqual([]);
  });

  it.for([[['db/', 'media/a/']], [['.DS_Store']], [['mesh.json', 'a.js']], [['shop/Procfile']]])(
    'does not replace data if it has only %j',
    async ([paths]) => {
      await expect(check(paths, ['db'])).rejects.toMatchObject({ code: 'MESH_ERR_CLI_INPUT' });
    },
  );

  it.for([
    [['db/a'], ['db'], ['db'], []],
    [['db/db'], ['db'], ['db'], []],
    [['package.json'], ['package.json'], ['package.json'], []],
    [['data/db/a', '._data'], ['db'], ['db'], ['note']],
    [['var/lib/shop/db', 'var/lib/shop/x'], ['db'], ['db', 'x'], ['note']],
    [['dump.sql'], ['db'], ['dump.sql'], ['warning']],
    [['data/db'], [], ['data'], ['warning']],
    [['package.json'], [], ['package.json'], []],
  ])(
    'with the paths %j replaces the entries %j with %j',
    async ([paths, current, names, events]) => {
      expect(await check(paths, current)).toEqual({ names, events });
    },
  );
});
