/** A payment flow without options keeps a bank's ledger right, whatever happens to its real processes. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { needs } from '../../support/needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import { until } from '../../support/until.ts';

const PROGRAM = new URL('../../support/keyed/payment-program.ts', import.meta.url);
/** Enough for both processes to own some. */
const ORDERS = Array.from({ length: 20 }, (_, number) => `rolling-${number}`);

/** Books each idempotency key once, as soon as it arrives. After `hold`, it answers only on `answer`. */
async function startBank() {
  const ledger = new Map();
  const requests = [];
  let gate;
  async function book(request, response) {
    const transfer = await text(request);
    ledger.set(request.headers['idempotency-key'], transfer);
    requests.push(transfer);
    await gate?.promise;
    response.end();
  }
  const server = createServer((request, response) => void book(request, response));
  await once(server.listen(0, '127.0.0.1'), 'listening');

  return {
    url: `http://127.0.0.1:${server.address().port}`,
    booked: () => [...ledger.values()].sort(),
    requestsFor: (key) => requests.filter((transfer) => transfer === `charge ${key}`).length,
    hold: () => void (gate = Promise.withResolvers()),
    answer: () => gate.resolve(),
    [Symbol.dispose]: () => void server.close().closeAllConnections(),
  };
}

async function startShop(stack, ...args) {
  const child = fork(PROGRAM, args, { execArgv: [], stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
  const exited = once(child, 'exit');
  const log = text(child.stderr);
  stack.defer(() => (child.kill('SIGKILL'), exited));

  const waiting = new Map();
  child.on('message', ([id, result]) => waiting.get(id)(result));
  const answerTo = (id) =>
    Promise.race([
      new Promise((resolve) => waiting.set(id, resolve)),
      exited.then(async () => Promise.reject(new Error(`The shop has exited. ${await log}`))),
    ]);
  const request = (...call) => (child.send([waiting.size, ...call]), answerTo(waiting.size));
  await answerTo('ready');

  return {
    apply: (key, type) => request('apply', key, type),
    reach: (key, state) => until(async () => (await request('state', key)) === state),
    kill: () => (child.kill('SIGKILL'), exited),
    /** Calls `meanwhile` once the tree has begun to stop. */
    async terminate(meanwhile) {
      child.kill('SIGTERM');
      if (meanwhile) await until(() => request('isStopping'));
      meanwhile?.();
      await exited;
    },
  };
}

describe('a payment flow without options', needs('postgres'), () => {
  it('books each transfer once', async () => {
    await using database = await startPostgres();
    using bank = await startBank();
    await using stack = new AsyncDisposableStack();
    const start = (...release) => startShop(stack, database.url, bank.url, ...release);
    let shop = await start();

    async function beginToPay(...keys) {
      bank.hold();
      await Promise.all(keys.map((key) => shop.apply(key, 'pay')));
      await until(() => keys.every((key) => bank.requestsFor(key) === 1));
    }

    // After kill -9, the charge is repeated with its key.
    await beginToPay('killed');
    await shop.kill();
    bank.answer();
    shop = await start();
    await shop.reach('killed', 'paid');
    expect(bank.requestsFor('killed')).toBe(2);

    // A bad event leaves the running charge alone.
    await beginToPay('disturbed');
    expect(await shop.apply('disturbed', 'note')).toHaveProperty('error');
    bank.answer();
    await shop.reach('disturbed', 'paid');
    expect(bank.requestsFor('disturbed')).toBe(1);

    // SIGTERM waits for the answer, and stores it.
    await beginToPay('terminated');
    await shop.terminate(bank.answer);
    shop = await start();
    await shop.reach('terminated', 'paid');
    expect(bank.requestsFor('terminated')).toBe(1);

    // A release with a new event joins during the charges, and sends that event beside the old one.
    await beginToPay(...ORDERS);
    const next = await start('refunds');
    bank.answer();
    for (const key of ORDERS) await next.reach(key, 'paid');
    const refunds = Promise.all(ORDERS.map((key) => next.apply(key, 'refund')));
    await until(() => bank.booked().some((transfer) => transfer.startsWith('refund')));
    await shop.terminate();
    await refunds;
    for (const key of ORDERS) await next.reach(key, 'refunded');

    const charges = ['killed', 'disturbed', 'terminated', ...ORDERS].map((key) => `charge ${key}`);
    expect(bank.booked()).toEqual([...charges, ...ORDERS.map((key) => `refund ${key}`)].sort());
  });
});
