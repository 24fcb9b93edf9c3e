/** An output option replaces only a file of its own format, and writes no text under another format's name. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { beforeAll, describe, expect, it, vi } from 'vitest';
import { COMMANDS } from '../../../runtime/cli/command-table.ts';
import { generateKey } from '../../../runtime/workload/spore/keys.fs.ts';
import { PROGRAMS } from '../../support/in-process.ts';
import { put, scratch } from '../../support/scratch.ts';

const DOOR = `import { createMachine } from '${import.meta.resolve('xstate')}';
export const door = createMachine({ initial: 'shut', states: { shut: { on: { open: 'ajar' } }, ajar: {} } });
`;
const SOURCES = {
  'other.ts': DOOR,
  'package.json': '{\n  "name": "shop",\n  "root": true\n}\n',
  'README.md': '# Shop\n\n```mermaid\nstateDiagram-v2\n```\n',
  Makefile: 'all:\n',
  'app.jar': `PK\u0003\u0004${'\0'.repeat(26)}META-INF/`,
};
const FOREIGN_NAMES = ['new.png', 'new.PDF', 'new.ts', 'new.yaml', 'new.tar.gz'];

/** `./` is the spec's folder. `names` can be written, and `foreign` adds to FOREIGN_NAMES. */
const WRITERS = {
  'machine graph --out': [
    { line: './door.mjs --out', names: ['a.mmd', 'a.json', 'a.md', 'tmp.X1a', 'chart'] },
    { line: 'edge --format svg --out', names: ['a.svg'], foreign: ['b.json', 'b.mmd'] },
    { line: './door.mjs --format json --out', names: ['a.json.new'], foreign: ['b.svg'] },
  ],
  'machine test --coverage': [
    { line: './door.mjs --coverage', names: ['c.json', 'c.info'], foreign: ['c.lcov', 'c.xml'] },
  ],
  'machine test --snapshot': [{ line: './door.mjs --snapshot', names: ['door.behaviour'] }],
  'build --out': [
    { line: './server.mjs --key ./me.key --out', names: ['a.spore'], isBinary: true },
  ],
  // These two need a server to write anything, but refuse a file before they connect.
  'coordinator set-manifest --prepare': [{ line: './next.json --prepare', names: [] }],
  'inspect record --out': [{ line: '--out', names: [], isNewOnly: true }],
};

const OTHER_FILE_OPTIONS = [
  // It writes an archive, and never replaces a file.
  /^data export --out$/,
  // These are read.
  / --(key|manifest|signature|share|config|(env|from|password|acme-eab-key)-file)$/,
];

let dir;
beforeAll(async () => {
  dir = scratch();
  // The commands run in this process, whose test runner writes no snapshots in CI.
  vi.stubEnv('CI', '');
  vi.stubEnv('UPDATE_SNAPSHOTS', '1');
  vi.stubEnv('MESH_HOME', dir.file('home'));
  put(dir.path, {
    ...SOURCES,
    'door.mjs': DOOR,
    'server.mjs': 'process.exit();',
    'next.json': '{}',
  });
  await generateKey('me', dir.path);
  return () => (vi.unstubAllEnvs(), dir[Symbol.dispose]());
});

it('has a row for each option that names a file', () => {
  const options = COMMANDS.flatMap(({ name, options = [] }) =>
    options.flatMap(({ flags }) => {
      const [, option] = /(--[\w-]+) [<[]file[>\]]/.exec(flags) ?? [];
      return option ? `${name} ${option}` : [];
    }),
  );
  const writers = options.filter((one) => !OTHER_FILE_OPTIONS.some((other) => other.test(one)));
  expect(writers.toSorted()).toEqual(Object.keys(WRITERS).toSorted());
});

describe.each(
  Object.entries(WRITERS).flatMap(([option, rows]) =>
    rows.map((row) => ({ command: `${option.replace(/ --.*/, '')} ${row.line}`, ...row })),
  ),
)('mesh $command', ({ command, names, foreign = [], isBinary, isNewOnly }) => {
  const words = () => command.split(' ').map((word) => word.replace(/^\.\//, `${dir.path}/`));
  const write = (name) => PROGRAMS.mesh(...words(), dir.file(name));
  const REFUSED = { exitCode: 1, stderr: expect.stringMatching(/CLI_OUTPUT|BEHAVIOUR_FILE/) };

  if (!isNewOnly)
    it.each(Object.entries(SOURCES))('keeps %s', async (name, content) => {
      put(dir.path, SOURCES);
      expect(await write(name)).toMatchObject(REFUSED);
      expect(readFileSync(dir.file(name), 'utf8')).toBe(content);
    });

  if (!isBinary)
    it.each([...FOREIGN_NAMES, ...foreign])('does not create %s', async (name) => {
      expect(await write(name)).toMatchObject(REFUSED);
      expect(existsSync(dir.file(name))).toBe(false);
    });

  if (names.length > 0)
    it.each(names)('writes %s, and can do so again', async (name) => {
      expect([await write(name), await write(name)]).toMatchObject([
        { exitCode: 0 },
        { exitCode: 0 },
      ]);
    });
});

describe('mycelium-actors', () => {
  const run = PROGRAMS['mycelium-actors'];

  it('does not take the first of two machines for the coverage file', async () => {
    put(dir.path, SOURCES);
    const files = ['other.ts', 'door.mjs'].map(dir.file);
    expect(await run('machine', 'test', '--coverage', ...files)).toMatchObject({ exitCode: 1 });
    expect(readFileSync(files[0], 'utf8')).toBe(DOOR);
  });

  it('fills an empty file, and reads an extension in capitals', async () => {
    writeFileSync(dir.file('CHART.JSON'), '');
    await run('machine', 'graph', dir.file('door.mjs'), '-o', dir.file('CHART.JSON'));
    expect(JSON.parse(readFileSync(dir.file('CHART.JSON'), 'utf8'))).toHaveProperty('root');
  });
});
