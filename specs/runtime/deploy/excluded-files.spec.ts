import { mkdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { parseProject } from '../../../runtime/deploy/apps-file.ts';
import { formatExcluded } from '../../../runtime/deploy/excluded-files.ts';
import { publishProject } from '../../../runtime/deploy/sources.ts';
import { scanFolder } from '../../../runtime/workload/spore/list-folder.ts';
import { put, scratch } from '../../support/scratch.ts';

const empty = (paths) => Object.fromEntries(paths.map((path) => [path, '']));
const many = (count, pathAt) => Array.from({ length: count }, (_, at) => pathAt(at));

describe('formatExcluded', () => {
  it('lists every excluded path, and groups similar paths into a pattern', () => {
    using folder = scratch();
    const single = [...many(12, (at) => `secret${at}`), 'api/.env', '.env.local'];
    put(folder.path, {
      '.gitignore': 'secret*\n*.o\n',
      ...empty([...single, 'api/a.js', 'src/a.c', 'node_modules/.cache/a', 'dist/a.js']),
      ...empty(many(6, (at) => `src/${at}.o`)),
      ...empty(many(5, (at) => [`p${at}/a.py`, `p${at}/__pycache__/a.pyc`]).flat()),
    });
    mkdirSync(folder.file('dist/uploads'));
    const text = formatExcluded(scanFolder(folder.path));
    const folders = ['node_modules/.cache/', 'dist/uploads/'];
    for (const name of [...single, ...folders, 'src/*.o (6)', '**/__pycache__/ (5)'])
      expect(text).toContain(name);
    expect(formatExcluded(scanFolder(folder.path, { only: 'dist' }), 'dist')).toContain(
      'outside dist/',
    );
  });
});

describe('a Procfile line that will not run', () => {
  const BOTH = 'web: true\nmails: true';
  it.each([
    ['"web:"', 'web: true\nWEB: false', {}, ''],
    ['a_b', 'web: true\na_b: true\na-b: false', {}, ''],
    ['runtime.command', BOTH, { runtime: { command: 'true' } }, ''],
    ['mails', BOTH, { processes: {} }, ''],
    ['mails', BOTH, { schedule: '0 0 * * *' }, ''],
    ['mails', BOTH, {}, 'schedule = "0 0 * * *"'],
    ['own command', BOTH, {}, 'command = "true"'],
    ['web', BOTH, {}, 'process = "mails"'],
    [undefined, `${BOTH}\nrelease: true`, {}, '[apps.b]\nsource = "."\ncommand = "true"'],
  ])(
    'is reported with a note that mentions %s: %j, %j, %j',
    async (name, Procfile, manifest, fields) => {
      using folder = scratch();
      put(folder.path, { Procfile, 'mesh.json': JSON.stringify(manifest) });
      const notes = [];
      const project = parseProject(`[apps.a]\nsource = "."\n${fields}`, '');
      await publishProject(project, folder.file('apps.toml'), ({ start }) =>
        notes.push(...(start.notes ?? [])),
      );
      expect(notes).toEqual(name === undefined ? [] : [expect.stringContaining(name)]);
    },
  );
});
