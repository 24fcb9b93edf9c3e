import { describe, expect, it } from 'vitest';
import {
  colouredText,
  jsonText,
  logLineText,
  plainText,
  plainValue,
} from '../../../machines/kernel/terminal-text.ts';

/** Clipboard, title, an overwritten line, C1's CSI, a lone return, reversed letters, DEL. */
const ATTACKS = [
  ['\u001B]52;c;Y3Vyb\u0007', String.raw`\u001b]52;c;Y3Vyb\u0007`],
  ['\u001B]0;title\u0007', String.raw`\u001b]0;title\u0007`],
  ['\u001B[1A\u001B[2K', String.raw`\u001b[1A\u001b[2K`],
  ['\u009B2J', String.raw`\u009b2J`],
  ['\u009B31m', String.raw`\u009b31m`],
  ['ok\rnot ok', String.raw`ok\u000dnot ok`],
  ['\u202Egnp.exe', String.raw`\u202egnp.exe`],
  ['\u007F', String.raw`\u007f`],
] as const;

describe('plainText, colouredText', () => {
  it.each(ATTACKS)('escape the control sequences in %j', (text, expected) => {
    expect(plainText(text)).toBe(expected);
    expect(colouredText(text)).toBe(expected);
  });

  it('preserve newlines, tabs and letters of any script', () => {
    const text = 'a\tb\nš 你好 👩‍💻 مرحبا';
    expect([plainText(text), colouredText(text)]).toEqual([text, text]);
  });

  it('differ in that only colouredText keeps colour codes', () => {
    const red = '\u001B[1;31mred\u001B[0m';
    expect(colouredText(red)).toBe(red);
    expect(plainText(red)).toBe(String.raw`\u001b[1;31mred\u001b[0m`);
  });
});

describe('logLineText', () => {
  it('resets colours at the end of a line, and drops the CR of CRLF', () => {
    expect(logLineText('\u001B[8mhidden\r')).toBe('\u001B[8mhidden\u001B[0m');
    expect(logLineText('plain\r')).toBe('plain');
  });
});

describe('jsonText', () => {
  it('escapes every control character without changing the parsed value', () => {
    const value = { text: ATTACKS.map(([text]) => text).join('\n') };
    expect(jsonText(value)).toMatch(/^[\x20-\x7E]*$/);
    expect(JSON.parse(jsonText(value))).toEqual(value);
  });
});

describe('plainValue', () => {
  it('recurses into arrays, objects and their keys', () => {
    expect(plainValue({ '\u0007': ['\u0007', { n: 1, none: null }] })).toEqual({
      [String.raw`\u0007`]: [String.raw`\u0007`, { n: 1, none: null }],
    });
  });
});
