import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { findLfsPointers, removeUnsafeFiles } from '../../../../runtime/deploy/git/pushed-files.ts';
import { scratch } from '../../../support/scratch.ts';

describe('removeUnsafeFiles', () => {
  it('removes pipes, and symlinks that could expose a file outside the directory', () => {
    using folder = scratch();
    const root = folder.file('pushed');
    const at = (name: string): string => `${root}/${name}`;
    writeFileSync(folder.file('secret'), 'x');
    mkdirSync(at('a/b'), { recursive: true });
    writeFileSync(at('a/file'), 'x');
    const links = {
      Procfile: '../secret',
      absolute: '/etc/passwd',
      dangling: folder.file('nothing-is-here'),
      itself: 'itself',
      'a/b/up': '..',
      // Looks as if it stayed inside.
      trick: 'a/b/up/../../secret',
      second: 'Procfile',
      inner: 'a/file',
      whole: '.',
    };
    for (const [name, target] of Object.entries(links)) symlinkSync(target, at(name));
    execFileSync('mkfifo', [at('package.json')]);
    expect(removeUnsafeFiles(root).toSorted()).toEqual(
      ['Procfile', 'absolute', 'dangling', 'itself', 'package.json', 'second', 'trick'].toSorted(),
    );
    expect(readdirSync(root).toSorted()).toEqual(['a', 'inner', 'whole']);
    expect(existsSync(at('a/b/up'))).toBe(true);
    expect(removeUnsafeFiles(root)).toEqual([]);
  });
});

describe('findLfsPointers', () => {
  it('finds Git LFS pointers without following symlinks', () => {
    using folder = scratch();
    const text = 'version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 1\n';
    mkdirSync(folder.file('a'));
    writeFileSync(folder.file('a/logo.psd'), text);
    writeFileSync(folder.file('README.md'), `A pointer: ${text}`);
    writeFileSync(folder.file('long'), text.padEnd(2_000));
    symlinkSync('.', folder.file('loop'));
    expect(findLfsPointers(folder.path)).toEqual(['a/logo.psd']);
  });
});
