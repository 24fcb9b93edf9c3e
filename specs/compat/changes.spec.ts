import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { CHANGES, unannounced } from './changes.ts';
import { PREVIOUS_VERSION, ROOT, documented, filesIn } from './releases.ts';

describe('changes.json', () => {
  it('quotes only upgrade steps of the newest section of the changelog', () => {
    const [, newest] = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8').split(/^## /m);
    const heading = `Upgrade from ${PREVIOUS_VERSION}\n`;
    const section = newest.split(/^### /m).find((one) => one.startsWith(heading)) ?? '';
    const steps = section.slice(heading.length).replaceAll(/\s+/g, ' ');
    const isQuoted = (step) => step.split(' ').length >= 3 && steps.includes(step);
    expect(CHANGES.filter(({ step }) => !isQuoted(step))).toEqual([]);
  });

  it('has in each entry only differences that a spec looks for', () => {
    const files = filesIn(documented(), ['names.txt', 'programs/*.ts', '*/*.jsonl']);
    const isChecked = (pattern) => files.some((file) => pattern.startsWith(`${file} `));
    expect(CHANGES.filter(({ differs }) => !differs?.length)).toEqual([]);
    expect(CHANGES.flatMap(({ differs }) => differs).filter((one) => !isChecked(one))).toEqual([]);
  });
});

describe('unannounced', () => {
  const check = (differs, found) => unannounced('a.jsonl', found, [{ step: '', differs }]);

  it.each([
    ['a value', 'a.jsonl count.held'],
    ['a result with its fields', 'a.jsonl count'],
    ['a field of any result', 'a.jsonl *.held'],
  ])('accepts an entry for %s', (_, pattern) => {
    expect(check([pattern], ['count.held: was 0'])).toEqual([]);
  });

  it('reports a sibling with a similar name', () => {
    const found = ['count.held: was 0', 'count.heldCode: was null'];
    expect(check(['a.jsonl count.held'], found)).toEqual(['a.jsonl count.heldCode: was null']);
  });

  it('ignores the entries of other files', () => {
    expect(check(['b.jsonl count'], ['count: was 0'])).toEqual(['a.jsonl count: was 0']);
  });

  it('reports an entry that matches nothing', () => {
    expect(check(['a.jsonl count', 'a.jsonl list'], ['count: was 0'])).toEqual([
      'a.jsonl list: is listed, but does not differ',
    ]);
  });
});
