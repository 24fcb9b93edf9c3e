import { globSync, symlinkSync } from 'node:fs';
import { matchesGlob } from 'node:path';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { covers, globsOf, pathsMatching } from '../../../../runtime/system/patterns/glob.ts';
import { put, scratch } from '../../../support/scratch.ts';

const joined = (item: fc.Arbitrary<string>, maxLength: number, between = '') =>
  fc.array(item, { minLength: 1, maxLength }).map((items) => items.join(between));
const isName = (text: string): boolean => !/^\.+$/.test(text);

const PIECES =
  'a b . - * * ? [ab] [!a] [a-c] [.] {a,b} {a,.b*} {1..2} @(a|b) +(a|b.) a?(b) a*(ab|b)';
const segment = fc.oneof(
  { weight: 4, arbitrary: joined(fc.constantFrom(...PIECES.split(' ')), 3) },
  fc.constantFrom('**', '*', '!(a)', '!(a|b*)', 'a!(b)', '!(a)b', '[[:alpha:]]*', '@(.a|*)'),
);
const pattern = joined(
  segment.filter((one) => isName(one.replaceAll('[.]', '.'))),
  3,
  '/',
);
const path = joined(joined(fc.constantFrom(...Array.from('aaabb.-1')), 3).filter(isName), 3, '/');
const RUNS = { seed: 1, numRuns: Number(process.env['MESH_SEEDS'] ?? 200) };

describe('covers', () => {
  it('agrees with path.matchesGlob', async () => {
    const agrees = fc.property(pattern, fc.array(path, { minLength: 10 }), (one, paths) => {
      const [glob] = globsOf([one]);
      expect(paths.filter((each) => covers(glob, each))).toEqual(
        paths.filter((each) => matchesGlob(each, one) || matchesGlob(each, `${one}/**`)),
      );
    });
    await fc.assert(agrees, RUNS);
  });
});

describe('pathsMatching', () => {
  it('agrees with fs.globSync', async () => {
    using folder = scratch();
    const names = ['a', 'b', 'ab', '.b', 'a.1'];
    for (const first of names)
      for (const second of names) put(folder.file(`${first}/${second}`), { a: '', '.a': '' });
    put(folder.path, { ba: '', '1': '' });
    const found = (one: string) => pathsMatching(globsOf([one])[0], folder.path);
    const agrees = (one: string) => {
      expect(found(one)).toEqual(globSync(one, { cwd: folder.path }).toSorted());
    };
    // After `**`, Node's result for hidden folders depends on the order of the entries.
    const plain = pattern.filter((one) => !/\*\*(?:$|\/.*\.)/.test(one));
    await fc.assert(fc.property(plain, agrees), RUNS);
    symlinkSync('a', folder.file('link'));
    symlinkSync('..', folder.file('a/up'));
    for (const one of ['*', '*/', '*/a', 'link/*', '*/a/a', '{.,a}/*', './a/../b/*', '**/ab/a'])
      agrees(one);
  });
});

describe('globsOf', () => {
  it.each([
    ['a long pattern', ['a'.repeat(4_097)]],
    ['braces that multiply', ['{a,b}'.repeat(40)]],
    ['a long range', ['{1..999999999}']],
    ['a long list', Array.from({ length: 100 }, () => 'a{1..1000}')],
    ['deep groups', [`${'@('.repeat(17)}a${')'.repeat(17)}`]],
    ['a negated group after a star', ['*!(a)']],
  ])('refuses %s', (_, patterns) => {
    expect(() => globsOf(patterns)).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_SPORE_UNREADABLE' }),
    );
  });

  it('accepts any other text', async () => {
    const text = joined(fc.constantFrom(...Array.from('a/*?[]^-+@()|{},.\\:$é😀\n')), 12);
    await fc.assert(
      fc.property(text, text, (one, name) => void covers(globsOf([one])[0], name)),
      RUNS,
    );
  });
});
