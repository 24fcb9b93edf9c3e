import { describe, expect, it } from 'vitest';
import { plainJson, savedText, trimmedLines } from '../../../runtime/system/saved-text.ts';
import { TEXT_ENCODINGS } from '../../support/text-encodings.ts';
import { errorWith, thrownBy } from '../../support/thrown-code.ts';

const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');
const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');

describe('savedText', () => {
  it.each(Object.entries(TEXT_ENCODINGS))('decodes and normalizes %s', (_, save) => {
    const text = 'A=café 🍄\n\nB=日本語\n';
    expect(savedText(save(text), 'it')).toBe(text);
  });

  it('drops the byte order marks of concatenated files', () => {
    expect(savedText(Buffer.from('\uFEFFa\n\uFEFFb\n'), 'it')).toBe('a\nb\n');
  });

  it.each([
    [latin1('A=1\r\nB=caf\u00E9\r\n'), 'line 2 is not UTF-8'],
    [Buffer.concat([latin1('A=1\n'), utf16('B=2\r\n')]), 'line 2 is UTF-16'],
    [Buffer.concat([utf16('\uFEFFA=1\r\n'), latin1('B=2\n')]), 'starts as UTF-16LE'],
    [utf16('\uFEFFA=1').subarray(0, -1), 'starts as UTF-16LE'],
  ])('names the encoding of a file that it cannot read', (bytes, found) => {
    expect(thrownBy(() => savedText(bytes, '.env'))).toEqual(
      errorWith('MESH_ERR_FILE_ENCODING', found),
    );
    expect(savedText(bytes, '.env', { isLenient: true })).toContain('A');
  });

  it('accepts Latin-1 in a comment', () => {
    expect(savedText(latin1('# caf\u00E9\nA=1\n'), 'it')).toBe('# café\nA=1\n');
  });
});

describe('trimmedLines', () => {
  it('trims invisible characters from both ends of each line', () => {
    expect(trimmedLines(' a b\t\n\u200Bc\u00A0')).toEqual(['a b', 'c']);
  });
});

describe('plainJson', () => {
  it('blanks comments and trailing commas, and leaves strings unchanged', () => {
    const text = '{\n // a "b\n "url": "http://a/*,]", /* c\n */ "list": [1, /* d */],\n}';
    expect(JSON.parse(plainJson(text))).toEqual({ url: 'http://a/*,]', list: [1] });
    expect(plainJson(text)).toHaveLength(text.length);
  });

  it('keeps a comma that follows no value', () => expect(plainJson('[ ,]')).toBe('[ ,]'));
});
