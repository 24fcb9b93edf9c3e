import { describe, expect, it } from 'vitest';
import { assign, createMachine, sendTo, setup } from 'xstate';
import { modelTests, startTestTree } from '../../../runtime/charts/testing/index.ts';
import { fromPlainJson, toPlainJson } from '../../../supervisor/durable/plain-json.ts';
import { reply } from '../../../supervisor/index.ts';
import { afterCrash, contextOf, durable, program } from '../../support/durable-world.ts';
import { journalInMemory, shopOf } from '../../support/keyed/shop.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';

class RateLimitError extends Error {
  response = { status: 429, retryAt: new Date(7) };
}

/** Shaped like an error of Axios: it has the request's headers twice, a function and a cycle. */
function httpError() {
  const config = { url: '/pay', headers: { 'X-Custom': 'secret' }, auth: { password: 'secret' } };
  const response = { status: 429, headers: { 'retry-after': '3' }, config, abort() {} };
  Object.assign(response, { self: response });
  return Object.assign(new RateLimitError('busy'), { config, response });
}

const keeperOf = (make) =>
  createMachine({
    id: 'keeper',
    context: { value: null },
    on: {
      make: { actions: assign({ value: () => make() }) },
      keep: { actions: assign({ value: ({ event }) => event.value }) },
      get: { actions: reply(({ context }) => ({ type: 'value', ...context })) },
    },
  });

describe.each([
  ['keyed', 'shop/order/1'],
  ['durable', 'shop/one'],
])('a value in a %s actor', (_, path) => {
  async function afterRestart(make, errors, event = { type: 'make' }) {
    using journal = journalInMemory();
    const warnings = [];
    const logger = ({ level, message }) => level === 'warn' && warnings.push(message);
    const child = { logic: keeperOf(make), resume: { from: 'snapshot', errors } };
    const spec = shopOf({ child, others: [{ id: 'one', ...child }] });

    {
      await using first = await startTestTree(spec, { journal, logger });
      for (const id of ['a', 'b']) await first.sendDurably(path, event, { id, until: 'applied' });
    }
    await using second = await startTestTree(spec, { journal, logger: () => {} });
    const { value } = (await second.read(path)).context;
    return { value, warnings, replied: (await second.ask(path, { type: 'get' })).value };
  }

  it('keeps a listed class in the context, in an event and in a reply', async () => {
    const error = new AggregateError([new RateLimitError('busy', { cause: 'load' })], 'all');
    const { value, replied, warnings } = await afterRestart(null, [RateLimitError], {
      type: 'keep',
      value: error,
    });

    for (const restored of [value, replied]) {
      expect(restored).toBeInstanceOf(AggregateError);
      expect(restored.errors[0]).toBeInstanceOf(RateLimitError);
      expect(Object.entries(restored.errors[0])).toEqual(Object.entries(error.errors[0]));
      expect(restored.errors[0].cause).toBe('load');
    }
    expect(warnings).toEqual([]);
  });

  it('keeps the plain fields of an HTTP error but no request headers, and warns once', async () => {
    const { value, warnings } = await afterRestart(httpError);

    expect(value.response).toEqual({
      status: 429,
      headers: { 'retry-after': '3' },
      config: { url: '/pay' },
    });
    expect(warnings).toEqual([expect.stringMatching(/RateLimitError.*response\.abort/)]);
    expect(JSON.stringify([value, warnings])).not.toContain('secret');
  });

  it.each([
    ['an unlisted class', () => new RateLimitError('busy'), []],
    ['a field that is not plain data', httpError, [RateLimitError]],
  ])('is refused with `resume.errors` if it has %s', async (_, make, errors) => {
    await expect(afterRestart(make, errors)).rejects.toMatchObject({
      code:
        path === 'shop/one'
          ? 'MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE'
          : 'MESH_ERR_JOURNAL_EVENT_REFUSED',
    });
  });

  it('keeps -0, nested undefined, a null prototype and a DOMException', async () => {
    const make = () => ({
      zero: -0,
      patch: { note: undefined },
      groups: Object.groupBy([1], String),
      timeout: new DOMException('late', 'TimeoutError'),
    });
    const { value, warnings } = await afterRestart(make);

    expect(value).toStrictEqual(make());
    expect([Object.getPrototypeOf(value.groups), value.timeout.code, warnings]).toEqual([
      null,
      23,
      [],
    ]);
  });

  it.each([
    ['Symbol(tag)', () => ({ [Symbol('tag')]: 1 })],
    ['index', () => /a/.exec('a')],
    ['Stack', () => new (class Stack extends Array {})()],
    ['zone', () => Object.assign(new Date(0), { zone: 'UTC' })],
    ['body', () => Object.assign(new Error('large'), { body: ['x'.repeat(9e6)] })],
  ])('warns that it loses %s', async (part, make) => {
    expect((await afterRestart(make)).warnings).toEqual([expect.stringContaining(part)]);
  });
});

describe('a stored error', () => {
  it('can be read in the form of earlier releases, and is written in that form too', () => {
    const value = {
      code: 'E1',
      name: 'TypeError',
      message: 'a',
      cause: { name: 'Error', message: 'b' },
    };
    const error = fromPlainJson(JSON.stringify({ $type: 'Error', value }));

    expect([error, error.cause]).toEqual([expect.any(TypeError), expect.any(Error)]);
    expect(JSON.parse(toPlainJson('a', error))).toMatchObject({ $type: 'Error', value });
  });

  it('reaches `onError` unchanged if the parent had not read it before a restart', async () => {
    const fail = assign(() => {
      throw new RateLimitError('busy');
    });
    const parentOf = (actions) =>
      setup({
        actors: { child: createMachine({ on: { fail: { actions: fail } } }) },
      }).createMachine({
        id: 'parent',
        context: {},
        invoke: { id: 'child', src: 'child', onError: { actions } },
        on: { fail: { actions: sendTo('child', { type: 'fail' }) } },
      });
    const resume = { from: 'snapshot', errors: [RateLimitError] };
    const journal = new MemoryJournal();
    {
      await using first = await program(journal, [durable(parentOf(fail), resume)]);
      first.tree.send('root/a', { type: 'fail' });
      await new Promise(setImmediate);
    }

    const fixed = parentOf(assign({ error: ({ event }) => event.error }));
    await using second = await program(afterCrash(journal), [durable(fixed, resume)]);
    expect(contextOf(second).error).toBeInstanceOf(RateLimitError);
  });

  it('cannot have a listed class with private members', async () => {
    class PrivateError extends Error {
      #status = 1;
      status = () => this.#status;
    }
    const spec = shopOf({ child: { resume: { from: 'snapshot', errors: [PrivateError] } } });
    await expect(startTestTree(spec)).rejects.toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    });
  });

  it.each([
    ['is listed', [RateLimitError], () => new RateLimitError('busy'), RateLimitError],
    [
      'only loses parts',
      undefined,
      () => Object.assign(new Error('busy'), { toJSON: () => 1 }),
      Error,
    ],
  ])('fails no restore test if it %s', async (_, errors, make, Class) => {
    const machine = createMachine({
      context: () => ({ error: make() }),
      initial: 'failed',
      states: {
        failed: {
          on: {
            decide: { guard: ({ context }) => context.error instanceof Class, target: 'retried' },
          },
        },
        retried: { type: 'final' },
      },
    });
    const { cases } = modelTests(machine, { durable: true, errorClasses: errors });

    expect(cases).not.toEqual([]);
    for (const { run } of cases) await run();
  });
});
