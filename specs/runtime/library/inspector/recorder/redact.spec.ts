import { describe, expect, it } from 'vitest';
import { createActor, createMachine } from 'xstate';
import { SECRET } from '../../../../../machines/kernel/secrets.ts';
import { payloadOf, shown } from '../../../../../runtime/library/inspector/recorder/redact.ts';

describe('shown, which converts a value to redacted JSON', () => {
  it.each(['token', 'privateKey', 'meshKey', 'password', 'seedShares', 'clientSecret', 'key'])(
    'hides %s, at any depth',
    (name) => {
      expect(shown({ [name]: 'x', inner: [{ [name]: { a: 1 } }] })).toEqual({
        [name]: SECRET,
        inner: [{ [name]: SECRET }],
      });
    },
  );

  it("hides a process's arguments, variable values and output", () => {
    const given = { args: ['--key', 'canary'], env: { STRIPE: 'canary', MODE: 'test' } };
    expect(shown({ runtime: given, logTail: ['the key canary is wrong'] })).toEqual({
      runtime: { args: [SECRET, SECRET], env: { STRIPE: SECRET, MODE: SECRET } },
      logTail: [SECRET],
    });
  });

  it('hides passwords in URLs, even if the text is truncated', () => {
    expect(shown({ db: 'postgres://u:canary@db' })).toEqual({ db: `postgres://u:${SECRET}@db` });
    expect(shown(`${'x'.repeat(480)} postgres://u:canary-canary@db`)).not.toContain('canary');
    expect(shown(new Error('no redis://:canary@cache'))).toBe(`Error: no redis://:${SECRET}@cache`);
  });

  it('shows harmless values under secret-sounding keys', () => {
    const harmless = { token: null, isPrivate: true, tokensLeft: 3, shares: 100, seed: 7 };
    expect(shown({ ...harmless, password: 1234 })).toEqual({ ...harmless, password: SECRET });
  });

  it.each([
    [{ tokenExpiresAt: new Date(0) }, { tokenExpiresAt: '(date 1970-01-01T00:00:00.000Z)' }],
    [
      { tokenExpiresAt: new Temporal.Instant(1n) },
      { tokenExpiresAt: '(Temporal.Instant 1970-01-01T00:00:00.000000001Z)' },
    ],
    [[new Temporal.Duration(0, 0, 0, 3)], ['(Temporal.Duration P3D)']],
    [new Date(Number.NaN), '(date invalid)'],
    [new URL('https://ann:canary@example.com'), `https://ann:${SECRET}@example.com/`],
    [createActor(createMachine({}), { id: 'ann' }), '(actor ann)'],
    [createActor(createMachine({})).getSnapshot(), { value: {}, context: {} }],
    ['-----BEGIN PRIVATE KEY-----', SECRET],
  ])('describes a value that is not plain data: %#', (value, json) => {
    expect(shown(value)).toEqual(json);
  });

  it('survives a getter that throws', () => {
    expect(shown(new Proxy({ a: 1 }, { get: () => expect.fail() }))).toBe('(unreadable)');
  });

  it('replaces bytes, functions and deeply nested values with placeholders', () => {
    const deep = { a: { a: { a: { a: { a: { a: { a: 1 } } } } } } };
    expect(shown({ bytes: new Uint8Array(32), call: () => 1 })).toEqual({
      bytes: '(32 bytes)',
      call: '(function)',
    });
    expect(JSON.stringify(shown(deep))).toContain('(deeper)');
  });

  it('shows the contents of maps and sets', () => {
    expect(shown({ map: new Map([['a', 1]]), set: new Set([1, 2]) })).toEqual({
      map: { a: 1 },
      set: [1, 2],
    });
  });

  it('handles circular references, and truncates long values', () => {
    const circle: { self?: unknown } = {};
    circle.self = circle;
    expect(JSON.stringify(shown(circle)).length).toBeLessThan(1_000);
    expect(
      JSON.stringify(shown(Array.from({ length: 1e4 }, () => 'x'.repeat(1e3)))).length,
    ).toBeLessThan(30_000);
    expect(shown('x'.repeat(501))).toBe(`${'x'.repeat(500)}…`);
  });

  it('converts values that JSON cannot represent to strings', () => {
    expect(shown([undefined, Number.NaN, 1n, Symbol('s'), new Error('e')])).toEqual([
      '(undefined)',
      'NaN',
      '(bigint 1)',
      '(symbol)',
      'Error: e',
    ]);
  });
});

describe('payloadOf', () => {
  it.each([
    [
      { type: 'pay', cents: 5n, by: 'ann', token: 'x' },
      'pay',
      'cents: (bigint 5), by: "ann", token: (secret)',
    ],
    [{ type: 'xstate.done.actor.a', actorId: 'a', output: undefined }, 'done(wait)', ''],
    [{ type: 'xstate.done.actor.a', output: 'x' }, 'done(fetchToken)', 'output: (secret)'],
    [{ type: 'share', guest: 'bob', share: 'x' }, 'share', 'guest: "bob", share: (secret)'],
    [{ type: 'keyShare', value: 'x' }, 'keyShare', 'value: (secret)'],
    [{ type: 'say', text: 'x'.repeat(999) }, 'say', `text: "${'x'.repeat(293)}…`],
  ])('gives one short line without secrets: %#', (event, name, text) => {
    expect(payloadOf(event, name)).toBe(text);
  });
});
