import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { shellWord } from '../../../machines/kernel/shell-word.ts';

describe('shellWord', () => {
  it('quotes a word so that a shell reads it back unchanged', () => {
    const words = ['My Shop (2)', "it's", '', '~', '$HOME', '*', 'a;b', '#', 'a\\b', '`x`', 'é"'];
    const line = `printf '%s\\n' ${words.map(shellWord).join(' ')}`;
    expect(execFileSync('sh', ['-c', line], { encoding: 'utf8' })).toBe(`${words.join('\n')}\n`);
  });

  it('leaves a plain path unquoted', () => {
    expect(shellWord('../café/shop-2.spore')).toBe('../café/shop-2.spore');
  });
});
