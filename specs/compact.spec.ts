import { describe, expect, it } from 'vitest';
import { compact } from '../.ci/compact.ts';

describe('compact', () => {
  it('removes doc comments and wide characters, and keeps other comments', () => {
    const code = "/**\n * Says…\n */\n{\n    /** Why. */\n    import(/* @vite-ignore */ '…');\n}\n";
    expect(compact(code)).toBe("{\n\timport(/* @vite-ignore */ '\\u2026');\n}\n");
  });

  it.each([
    'write(`\n/** Generated. */\n    indented ${1}\n    too`);\n',
    'write(String.raw`…`);\n',
    '/** First. */ write();\n/* Second. */\n',
  ])('does not change %j', (code) => {
    expect(compact(code)).toBe(code);
  });
});
