import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { listFolder, scanFolder } from '../../../../runtime/workload/spore/list-folder.ts';
import { needs } from '../../../support/needs.ts';
import { TEXT_ENCODINGS } from '../../../support/text-encodings.ts';
import { put } from '../../../support/scratch.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { seeded } from '../../../support/seeded.ts';
import { errorWith, thrownBy } from '../../../support/thrown-code.ts';

const folder = scratchPerSpec();
const empty = (...paths: string[]) => Object.fromEntries(paths.map((path) => [path, '']));
const listed = (below = '', options = {}): string[] =>
  listFolder(folder.file(below), options)
    .map(({ path }) => path)
    .filter((path) => !path.endsWith('ignore'));
const git = (below: string, ...args: string[]): string =>
  execFileSync('git', args, { cwd: folder.file(below), encoding: 'utf8' });

const FOLDERS = ['a', 'A', 'b', 'ab', 'a b', 'é', 'x.d'];
const FILES = [
  'c',
  'C',
  'ac',
  'c.pem',
  'c.PEM',
  '.c',
  '#c',
  '!c',
  'c ',
  '[c]',
  'ü',
  'c-1',
  ']',
  '*',
];
const WILD = String.raw`* ** *** ? ?? a* *c *.pem *.* a** **c [a-c] [!a] [^a]* []] [c-a] [a-] [[:upper:]]* [[:no:]] [a \#c \!c \* \[c] c\ `;
const PARTS = [...FOLDERS, ...FILES, ...WILD.split(/ (?!$)/), '*', '**', '\\'];

function randomTree(seed: number): Record<string, string> {
  const random = seeded(seed);
  const pick = (from: readonly string[]) => from[Math.floor(random() * from.length)] ?? '';
  const some = (most: number, make: () => string) =>
    Array.from({ length: 1 + Math.floor(random() ** 2 * most) }, make);
  const path = () => `${some(3, () => pick(FOLDERS)).join('/')}/`;
  const line = () =>
    pick(['', '', '!', '/', '!/', '**/']) +
    some(3, () => pick(PARTS)).join('/') +
    pick(['', '', '', '/', ' ', '\r']);
  const tree = empty(
    ...Array.from({ length: 60 }, () => pick(['', 'a/', path()]) + path() + pick(FILES)),
  );
  for (const base of ['', 'a/', path(), path()])
    tree[`${base}.gitignore`] = `${some(14, line).join('\n')}\n`;
  return tree;
}

describe('scanFolder', () => {
  it(
    'lists the same files as `git ls-files` in random trees',
    { ...needs('git'), tags: ['slow'] },
    () => {
      let ignored = 0;
      for (let seed = 1; seed <= Number(process.env['MESH_SEEDS'] ?? 25); seed++) {
        const top = String(seed);
        const tree = randomTree(seed);
        put(folder.file(top), { ...tree, 'a/kept': '' });
        git(top, 'init', '-q');
        const forced = ['a/kept', ...Object.keys(tree).slice(0, 3)];
        git(top, '--literal-pathspecs', 'add', '-f', '--', ...forced);
        for (const below of [top, `${top}/a`]) {
          const ofGit = git(below, 'ls-files', '-zco', '--exclude-standard')
            .split('\0')
            .slice(0, -1);
          const { files, byGitignore } = scanFolder(folder.file(below));
          expect(files.map(({ path }) => path).toSorted(), below).toEqual(ofGit.toSorted());
          ignored += byGitignore.length;
        }
      }
      expect(ignored).toBeGreaterThan(100);
    },
  );

  it('applies the ignore files of parent directories, up to the repository root', () => {
    put(folder.path, empty('top/apps/shop/a.js', 'top/apps/shop/tls.pem', 'top/apps/shop/notes'));
    put(folder.path, {
      '.gitignore': '*.js',
      'top/.gitignore': '*.pem',
      'top/.git/info/exclude': 'notes',
    });
    expect(listed('top/apps/shop')).toEqual(['a.js']);
  });

  it.each(['site', 'site/*', '*'])(
    'packs an explicitly chosen directory even if the pattern %s ignores it',
    (line) => {
      put(folder.path, { '.git/HEAD': '', '.gitignore': line, 'site/index.html': '' });
      expect(listed('site')).toEqual(['index.html']);
    },
  );

  it.each(Object.entries(TEXT_ENCODINGS))('reads an ignore file saved as %s', (_, save) => {
    put(folder.path, { '.meshignore': save('clé\nb \n'), ...empty('clé', 'b', 'c') });
    expect(listed()).toEqual(['c']);
  });

  it('does not apply the macOS ignore pattern for icon files to a directory named Icon', () => {
    put(folder.path, { '.gitignore': 'Icon\r\r\n', ...empty('Icon\r', 'Icon/a.jsx') });
    expect(listed()).toEqual(['Icon/a.jsx']);
  });

  it('packs build output without ignored keys, and only the needed files of target/', () => {
    const built = [
      'collected/staticfiles.json',
      'dist/a.js',
      'public/assets/a.css',
      'target/release/shop',
    ];
    put(folder.path, empty(...built, 'dist/tls.pem', 'target/release/a.o', 'target/debug/shop'));
    put(folder.path, { '.gitignore': 'collected\ndist\n/public/assets\ntarget\n*.pem\n' });
    expect(listed('', { needed: ['target/release/shop'] })).toEqual(built);
    expect(listed('', { only: 'dist' })).toEqual(['dist/a.js']);
  });

  it('does not pack paths that only resemble the `only` directory', () => {
    put(folder.path, empty('we', 'web/dis', 'web/dist/a.js', 'web/dist2/b.js', 'web/dist.js'));
    expect(listed('', { only: 'web/dist' })).toEqual(['web/dist/a.js']);
  });

  it('reports ignored paths, and submodules and LFS files that Git has not fetched', () => {
    put(folder.path, {
      '.gitignore': '*.log\ncache\n',
      '.gitmodules': '[submodule "theme"]\n\tpath = theme\n',
      'logo.png': `version https://git-lfs.github.com/spec/v1\noid sha256:${'0'.repeat(64)}\nsize 1\n`,
      'web/.meshignore': 'draft',
      ...empty('logs/a.log', 'cache/a', 'web/draft'),
    });
    for (const path of ['theme', 'uploads/small'])
      mkdirSync(folder.file(path), { recursive: true });
    expect(scanFolder(folder.path)).toMatchObject({
      byGitignore: ['cache/', 'logs/a.log'],
      byMeshignore: ['web/draft'],
      emptyFolders: ['logs/', 'uploads/'],
      submodules: ['theme'],
      lfsPointers: ['logo.png'],
    });
  });

  it('reports a name that is not UTF-8, and suggests an ignore pattern for it', () => {
    writeFileSync(Buffer.from(folder.file('caf\u00E9.txt'), 'latin1'), '');
    const error = thrownBy(listed) as { hint: string };
    expect(error).toEqual(errorWith('MESH_ERR_SPORE_UNREADABLE', 'UTF-8'));
    put(folder.path, { '.gitignore': error.hint.split(': ')[1] ?? '' });
    expect(listed()).toEqual([]);
  });
});
