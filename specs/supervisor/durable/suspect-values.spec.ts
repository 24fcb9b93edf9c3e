import { describe, expect, it } from 'vitest';
import { fromCallback, fromObservable, fromPromise, spawnChild } from 'xstate';
import { startTree } from '../../../runtime/actors.ts';
import { secretFieldIn } from '../../../supervisor/durable/suspect-values.ts';
import { ACTOR, machineOf, specOf, wrapped } from '../../support/durable/family.ts';

const inProduction = (spec, logger) => startTree(spec, { logger, journal: ':memory:' });

async function warningsOf(start, spec, use) {
  const warnings: string[] = [];
  const tree = await start(spec, ({ level, message }) => {
    if (level === 'warn') warnings.push(message);
  });
  await use(tree);
  await tree.stop();
  return warnings;
}

const sending =
  (...types) =>
  async (tree) => {
    for (const type of types) await tree.sendDurably(ACTOR, { type }, { until: 'applied' });
  };

describe('secretFieldIn', () => {
  const rows = Array.from({ length: 10_000 }, (_, id) => ({ id, name: 'row' }));

  it.each([
    ['password', { password: 'x' }],
    ['DB_PASSWORD', { env: { DB_PASSWORD: 'x' } }],
    ['clientSecret', { accounts: [{ clientSecret: 'x' }] }],
    ['accessToken', { rows, a: { b: { c: { accessToken: 'x' } } } }],
    ['x-api-key', { headers: new Map([['x-api-key', 'x']]) }],
    ['Authorization', { headers: { Authorization: 'x' } }],
    ['credentials', { credentials: { user: 'ann', pass: 'x' } }],
    ['privateKey', { privateKey: 'x' }],
  ])('finds %s', (name, input) => {
    expect(secretFieldIn(input)).toBe(name);
  });

  it.each([
    undefined,
    'password',
    { key: 'x', share: 'x', seed: 'x', publicKey: 'x', idempotencyKey: 'x', secretName: 'x' },
    { maxTokens: 5, tokens: ['a'], isPrivate: true, hasPassword: true, tokenType: 'Bearer' },
    { token: 5, password: '', apiKey: undefined, secret: null, authorization: { amount: 5 } },
    { nextPageToken: 'x', continuation_token: 'x', credentials: 'include' },
  ])('finds nothing in %j', (input) => {
    expect(secretFieldIn(input)).toBeUndefined();
  });

  it('ends in a cycle, and calls no getter', () => {
    const input = {
      get token() {
        throw new Error('called');
      },
    };
    expect(secretFieldIn(Object.assign(input, { a: input, b: input }))).toBeUndefined();
  });
});

describe('a secret in a stored input', () => {
  const input = { shop: { apiKey: 'sk-123' } };
  const promise = fromPromise(() => new Promise(() => {}));
  const spawning = (work) =>
    machineOf({ on: { 't.go': { actions: spawnChild('work', { input }) } } }, { work });
  const warningAbout = (path) =>
    expect.stringMatching(`^The .input. of ${path} is stored.*"apiKey".*inside the promise`);

  it.each([
    ['durable', 'promise', promise, []],
    ['durable', 'callback', fromCallback(() => {}), []],
    [
      'durable',
      'observable',
      fromObservable(() => ({ subscribe: () => ({ unsubscribe() {} }) })),
      [],
    ],
    ['batched', 'promise', promise, []],
    ['keyed', 'promise', promise, ['invoke']],
  ])('causes one warning in a %s actor with a %s', async (kind, _, work, levels) => {
    const spec = specOf(kind, { a: wrapped(spawning(work), levels) });
    const warnings = await warningsOf(inProduction, spec, sending('t.go', 't.go'));

    expect(warnings).toEqual([warningAbout(`${ACTOR}\\S+`)]);
    expect(warnings[0]).not.toContain('sk-123');
  });

  it('causes one warning for a promise that `calls` manages', async () => {
    const spec = specOf('durable', { a: spawning(promise) });
    Object.assign(spec.children[1].children[0], { calls: { work: {} } });
    expect(await warningsOf(inProduction, spec, sending('t.go'))).toHaveLength(1);
  });

  it.each([
    ['an actor that is not stored', 'plain', promise],
    ['a child machine, which omits it', 'durable', machineOf({})],
  ])('causes no warning in %s', async (_, kind, work) => {
    const spec = specOf(kind, { a: spawning(work) });
    const use = (tree) => (tree.send(ACTOR, { type: 't.go' }), new Promise(setImmediate));
    expect(await warningsOf(inProduction, spec, use)).toEqual([]);
  });

  it.each([
    ['snapshot', input, [warningAbout('app/1')]],
    ['snapshot', () => input, []],
    ['fresh', input, []],
  ])('from startChild with resume: %s and %o', async (resume, given, expected) => {
    const logic = machineOf({});
    const use = async (tree) => {
      for (const id of ['1', '2'])
        await tree.startChild('app', { id, logic, resume, input: given });
    };
    const spec = { id: 'app', type: 'supervisor', children: [] };
    expect(await warningsOf(inProduction, spec, use)).toEqual(expected);
  });
});
