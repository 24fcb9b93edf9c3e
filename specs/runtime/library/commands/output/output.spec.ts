import { describe, expect, it } from 'vitest';
import { CodedError } from '../../../../../machines/kernel/coded-error.ts';
import { asCoded } from '../../../../../runtime/library/commands/errors.ts';
import { runScript } from '../../../../support/script.ts';

const OUTPUT = new URL('../../../../../runtime/library/commands/output/output.ts', import.meta.url)
  .href;
const CONTROL = '\u001B[8m\u001B]0;title\u0007\u009B2J';
const ESCAPED = String.raw`\u001b[8m\u001b]0;title\u0007\u009b2J`;

describe('Output', () => {
  it.each(['true', 'false'])('escapes terminal control characters (json: %s)', async (json) => {
    const { code, stdout, stderr } = await runScript(`
      import { Output } from ${JSON.stringify(OUTPUT)};
      const text = ${JSON.stringify(CONTROL)};
      const out = new Output({ json: ${json}, progress: 'tty' });
      out.data({ text }, (value) => value.text + text.slice(4));
      out.note(text);
      out.line(text);
      out.error(Object.assign(new Error(text), { code: 'MESH_ERR_X', cause: new Error(text) }));
    `);
    expect(code).toBe(0);
    expect(stdout).toContain(ESCAPED);
    expect(stderr).toContain(ESCAPED);
    const drawn = (stdout + stderr).replaceAll('\r\u001B[2K', '');
    expect(drawn).not.toMatch(/(?!\n)\p{Control}/u);
  });
});

describe('asCoded', () => {
  it('turns an error without a mesh code into MESH_ERR_CLI_DEFECT', () => {
    expect(asCoded(new TypeError('x is not a function'))).toMatchObject({
      code: 'MESH_ERR_CLI_DEFECT',
      message: expect.stringContaining('x is not a function'),
    });
    expect(asCoded(Object.assign(new Error('odd'), { code: 'ENOENT' })).code).toBe(
      'MESH_ERR_CLI_DEFECT',
    );
    expect(asCoded(Object.assign(new Error('mkdir'), { code: 'ENOSPC' }))).toMatchObject({
      code: 'MESH_ERR_FILE_NO_SPACE',
      details: { errno: 'ENOSPC' },
    });
    expect(asCoded('thrown text').message).toContain('thrown text');
  });

  it('leaves a coded error unchanged', () => {
    const error = CodedError.fromJSON({ code: 'MESH_ERR_CLI_USAGE', message: 'No.', hint: 'Yes.' });
    expect(asCoded(error)).toBe(error);
    expect(asCoded(error.toJSON())).toMatchObject({ code: 'MESH_ERR_CLI_USAGE', message: 'No.' });
  });
});

describe('CodedError', () => {
  it('falls back to MESH_ERR_KERNEL_UNKNOWN for JSON without a code', () => {
    expect(CodedError.fromJSON({ message: 'Half of it.' }).code).toBe('MESH_ERR_KERNEL_UNKNOWN');
    expect(CodedError.fromJSON(null).code).toBe('MESH_ERR_KERNEL_UNKNOWN');
  });
});
