import { describe, expect, it } from 'vitest';
import { cleanValue, formatValue } from '../../../../../runtime/cli/commands/app/env.ts';

describe('cleanValue', () => {
  it.each([
    ['a b\n', 'a b', /^$/],
    ['hush \n', 'hush', /was removed/],
    ['\n\u200Bhush\n\n', 'hush', /was removed/],
    [' hush ', ' hush ', /stored unchanged/],
    [' a\nb\n\n', ' a\nb\n', /stored unchanged/],
  ])('reads %j as %j', (given, value, warned) => {
    const warnings: string[] = [];
    const out = { warn: (text: string) => void warnings.push(text) };
    expect(cleanValue(given, given.endsWith('\n'), 'KEY', out)).toBe(value);
    expect(warnings.join()).toMatch(warned);
    expect(warnings.join()).not.toContain('hush');
  });
});

describe('formatValue', () => {
  it('keeps a value with line breaks on one line of env ls', () => {
    expect(formatValue('a\nADMIN=1\r')).toBe(String.raw`"a\nADMIN=1\r"`);
    expect(formatValue('a "b"\tc\\n')).toBe('a "b"\tc\\n');
  });
});
