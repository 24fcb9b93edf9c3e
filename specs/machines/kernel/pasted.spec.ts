import { describe, expect, it } from 'vitest';
import { parseStrictJson } from '../../../machines/workload/strict-json.ts';

describe('parseStrictJson on pasted text', () => {
  it.each([
    ['```json\n{}\n```', 'code fence'],
    ['{\n"a":\u00A01}', 'no-break space'],
    ['{}\u200B', 'invisible character'],
    ['{“a”: 1}', 'curly quotes'],
    ['{"“a”": 1,\n"b"}', /expected ":"\.$/],
  ])('identifies what was pasted into the invalid line: %j', (text, found) => {
    expect(() => parseStrictJson(text)).toThrow(found);
  });
});
