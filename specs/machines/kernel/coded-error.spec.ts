import { describe, expect, it } from 'vitest';
import {
  CodedError,
  codeOf,
  errorMessage,
  errorsOf,
} from '../../../machines/kernel/coded-error.ts';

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

describe('errorMessage', () => {
  const cyclic = { id: 7 };
  cyclic.self = cyclic;
  const unreadable = new Proxy({}, { get: () => JSON.parse('') });

  it.each(
    [
      [{ status: 502 }, '{ status: 502 }'],
      [{}, '{}'],
      [null, 'null'],
      ['gone', 'gone'],
      [[1n, 'a', { b: [] }], '[1, "a", { b: [] }]'],
      [Object.assign(Object.create(null), { status: 502 }), '{ status: 502 }'],
      [{ toString: 'data' }, '{ toString: "data" }'],
      [cyclic, '{ id: 7, self: (circular) }'],
      [{ status: 502, message: 'Bad gateway' }, '{ message: "Bad gateway", status: 502 }'],
      [{ cause: new Error('No route.') }, '{ cause: Error: No route. }'],
      [{ headers: { authorization: 'abc' } }, '{ headers: { authorization: (secret) } }'],
      [
        { sent: 'Bearer abc123', body: Buffer.from('pin') },
        '{ sent: "Bearer (secret)", body: (3 bytes) }',
      ],
      [new URL('https://ann:hunter2@example.com/'), 'https://ann:(secret)@example.com/'],
      [new Response(null, { status: 502 }), expect.stringContaining('status: 502')],
      [unreadable, '(unreadable)'],
    ].map(([thrown, text]) => [text, () => thrown]),
  )('describes a thrown value as %s', (text, thrown) => {
    expect(errorMessage(thrown())).toEqual(text);
  });

  it('limits the text of a large value', () => {
    const rows = Array.from({ length: 1000 }, () => ({ text: 'row '.repeat(1000) }));
    expect(errorMessage({ rows })).toHaveLength(501);
    expect(errorMessage(rows.map(() => 1))).toBe(`[${'1, '.repeat(40)}…]`);
  });
});
