import { once } from 'node:events';
import { createServer } from 'node:http';
import { axios } from 'acme-client';
import { describe, expect, it } from 'vitest';
import { assign, createMachine, fromPromise, sendTo, setup } from 'xstate';
import { exploreTree, modelTests, startTestTree } from '../../../runtime/library/testing/index.ts';
import { fromPlainJson, toPlainJson } from '../../../supervisor/durable/plain-json.ts';
import { reply } from '../../../supervisor/index.ts';
import { afterCrash, durable, program } from '../../support/durable-world.ts';
import { journalInMemory, shopOf } from '../../support/keyed/shop.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';

class RateLimitError extends Error {
  response = { status: 429, retryAt: new Date(7) };
}

class PrivateError extends Error {
  #status = 1;
  status() {
    return this.#status;
  }
}

const withFunction = () => Object.assign(new RateLimitError('busy'), { retry() {} });

/** Returns the error of a call to a server that is busy, and that disconnects at `/reset`. */
async function errorOfCall(call) {
  const headers = { 'retry-after': '3', 'set-cookie': 'secret', connection: 'close' };
  await using server = createServer(({ url, socket }, response) =>
    url === '/reset' ? socket.end() : response.writeHead(429, headers).end(),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return await call(`http://127.0.0.1:${server.address().port}`).catch((error) => error);
}

const postWithAxios = (url) =>
  axios.create().post(url, {}, { proxy: false, headers: { 'x-custom': 'secret' } });

async function fetchLikeKy(url) {
  const request = new Request(url, { headers: { 'x-custom': 'secret' } });
  const response = await fetch(request);
  throw Object.assign(new RateLimitError('busy'), { request, response, options: { fetch } });
}

/** Its `onError` keeps the error of the call. */
const payerOf = (charge) =>
  setup({ actors: { charge: fromPromise(charge) } }).createMachine({
    context: {},
    initial: 'open',
    states: {
      open: { on: { pay: 'paying' } },
      paying: {
        invoke: {
          src: 'charge',
          onError: { target: 'failed', actions: assign({ error: ({ event }) => event.error }) },
        },
      },
      failed: {
        after: {
          10: {
            guard: ({ context }) => context.error instanceof RateLimitError,
            target: 'retried',
          },
        },
      },
      retried: {},
    },
  });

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
    ['a field that is not plain data', withFunction, [RateLimitError]],
  ])('is refused with `resume.errors` if it has %s', async (_, make, errors) => {
    await expect(afterRestart(make, errors)).rejects.toMatchObject({
      code:
        path === 'shop/one'
          ? 'MESH_ERR_JOURNAL_SNAPSHOT_UNSERIALISABLE'
          : 'MESH_ERR_JOURNAL_EVENT_REFUSED',
    });
  });

  it.each([
    ['Axios', postWithAxios],
    ['a client that uses `fetch`', fetchLikeKy],
  ])('keeps the listed error of %s, with its response headers', async (_, call) => {
    const error = await errorOfCall(call);
    const { value, warnings } = await afterRestart(() => error, [error.constructor]);

    expect(value).toBeInstanceOf(error.constructor);
    expect(value.response).toMatchObject({ status: 429, headers: { 'retry-after': '3' } });
    expect(JSON.stringify({ ...value })).not.toContain('secret');
    expect(warnings).toEqual([expect.not.stringMatching(/request|config|options/)]);
  });

  it('keeps a network error of `fetch`, whose cause has a class that nobody can list', async () => {
    const error = await errorOfCall((url) => fetch(`${url}/reset`));
    expect((await afterRestart(() => error, [])).value.cause.code).toBe('UND_ERR_SOCKET');
  });

  it.each([
    ['an HTTP error', httpError, true],
    ['an error with a function', withFunction, false],
    ['an error with private members', () => new PrivateError(), false],
  ])('advises listing %s only if that works', async (_, make, isAdvised) => {
    const [warning] = (await afterRestart(make)).warnings;
    expect(warning.includes('resume.errors')).toBe(isAdvised);
  });

  it('stops a call from being repeated if it is refused three times', async () => {
    let calls = 0;
    const logic = payerOf(async () => {
      calls++;
      throw withFunction();
    });
    const child = { logic, resume: { from: 'snapshot', errors: [RateLimitError] } };
    const spec = shopOf({ child, others: [{ id: 'one', ...child }] });
    const suspended = new Set();
    const onReport = (report) => report.suspended && suspended.add(report.path);
    await using tree = await startTestTree(spec, { logger() {}, onReport });

    await tree.sendDurably(path, { type: 'pay' });
    await tree.advance(120_000);
    expect([calls, ...suspended]).toEqual([3, path]);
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

  it('warns that an error loses a large field', async () => {
    const make = () => Object.assign(new Error('large'), { body: ['x'.repeat(9e6)] });
    expect((await afterRestart(make)).warnings).toEqual([expect.stringContaining('body')]);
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

  it('keeps its class in a child that has failed', async () => {
    const fail = assign(() => {
      throw new RateLimitError(3);
    });
    const parent = setup({
      actors: { child: createMachine({ on: { fail: { actions: fail } } }) },
    }).createMachine({
      invoke: { id: 'child', src: 'child', onError: { actions: () => {} } },
      on: { fail: { actions: sendTo('child', { type: 'fail' }) } },
    });
    const children = [durable(parent, { from: 'snapshot', errors: [RateLimitError] })];
    const journal = new MemoryJournal();
    await using first = await program(journal, children);
    await first.tree.sendDurably('root/a', { type: 'fail' });

    await using second = await program(afterCrash(journal), children);
    expect(second.tree.snapshotOf('root/a//child').error).toBeInstanceOf(RateLimitError);
  });

  it('has its listed class in the guards and rules of `exploreTree`', async () => {
    const resume = { from: 'snapshot', errors: [RateLimitError] };
    const children = [{ id: 'payer', logic: payerOf(async () => {}), resume }];
    const error = new RateLimitError('busy');
    const seen = new Set();
    const collect = ({ actors: { 'shop/payer': payer } }) =>
      Boolean(seen.add(`${payer.value} ${payer.context.error instanceof RateLimitError}`));
    const fails = () => {
      throw error;
    };

    await exploreTree(
      { id: 'shop', type: 'supervisor', children },
      {
        events: [{ to: 'shop/payer', event: { type: 'pay' } }],
        effects: { charge: { fails } },
        atRest: { collect },
      },
    );
    expect([...seen]).toContain('retried true');
  });

  it('cannot have a listed class with private members', async () => {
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
