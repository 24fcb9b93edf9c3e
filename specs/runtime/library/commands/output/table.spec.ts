import { describe, expect, it } from 'vitest';
import { table } from '../../../../../runtime/library/commands/output/table.ts';

describe('table', () => {
  it('aligns columns despite colour codes, and prints each row on one line', () => {
    const rows = [
      ['shop', '\u001B[32mserving\u001B[39m', 3],
      ['blog', 'failed', 'exit code 1\nsee logs'],
    ];
    expect(table(['app', 'state', 'more'], rows)).toBe(
      [
        'APP   STATE    MORE',
        'shop  \u001B[32mserving\u001B[39m  3',
        'blog  failed   exit code 1 see logs',
      ].join('\n'),
    );
  });
});
