import { describe, expect, it } from 'vitest';
import { CodedError, codeOf, errorsOf } from '../../../machines/kernel/coded-error.ts';

const errorOf = errorsOf({ BUSY: { retryable: true, hint: 'Wait.' }, BAD: { hint: 'Fix it.' } });

describe('CodedError', () => {
  it.each([
    [errorOf('BAD', 'm'), { code: 'BAD', message: 'm', hint: 'Fix it.' }],
    [
      errorOf('BUSY', 'm', { retryAfterMs: 5, details: { a: 1 }, cause: new Error('db://u:pw@h') }),
      {
        code: 'BUSY',
        message: 'm',
        hint: 'Wait.',
        retryable: true,
        retryAfterMs: 5,
        details: { a: 1 },
        cause: { message: 'db://u:(secret)@h' },
      },
    ],
  ])('keeps the fields of error %# through JSON, without passwords', (error, json) => {
    expect(error.toJSON()).toStrictEqual(json);
    expect(CodedError.fromJSON(json).toJSON()).toStrictEqual(json);
  });

  it.each([null, 'text', { code: 7, hint: 7, message: 7 }])(
    'treats %j as an unknown error',
    (json) => {
      expect(codeOf(json)).toBeUndefined();
      expect(CodedError.fromJSON(json)).toMatchObject({
        code: 'MESH_ERR_KERNEL_UNKNOWN',
        hint: '',
        retryable: false,
      });
    },
  );

  it('truncates a cycle of causes after eight levels', () => {
    const error = errorOf('BAD', 'm');
    error.cause = error;
    expect(JSON.stringify(error).match(/"cause"/g)).toHaveLength(8);
  });
});
