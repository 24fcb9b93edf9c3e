/**
 * Customers of the ticket shop at the given URL. Each places an order, then pays or cancels it, and repeats a request
 * that fails. A message from the parent is answered with the counts so far; `end` lets them finish their orders first.
 */
import { getEachMessage, sendMessage } from 'execa';
import { SEAT_CENTS, SEATS } from '../../examples/ticket-shop/machines.ts';
import { until } from '../until.ts';

const ORDERS_MAX = 100_000;
/** A request to the machine whose plug was pulled gets no answer. */
const GIVES_UP_MS = 10_000;
const url = process.argv[2];
const counts = { placed: 0, confirmed: 0, cancelled: 0, failures: [] };
let [payments, isOver] = [0, false];

async function call(method, path) {
  let body;
  await until(async () => {
    try {
      const response = await fetch(url + path, {
        method,
        signal: AbortSignal.timeout(GIVES_UP_MS),
      });
      const text = await response.text();
      if (!response.ok) throw new Error(`${response.status} ${text}`);
      body = JSON.parse(text);
    } catch (error) {
      counts.failures.push(`${method} ${path}: ${error.message}`);
    }
    return body !== undefined;
  }, `an answer to ${method} ${path}`);
  return body;
}

async function customer() {
  while (!isOver && counts.placed < ORDERS_MAX) {
    const order = `/orders/${++counts.placed}`;
    const pays = counts.placed % 5 === 0 && ++payments < SEATS - 50;
    const becomes = (state) =>
      until(async () => (await call('GET', order)).state === state, `${order} is ${state}`);
    await call('PUT', `${order}?show=hamlet&seats=1&email=a@example.com`);
    await becomes('unpaid');
    if (pays) await call('POST', `${order}/pay?payment=first&cents=${SEAT_CENTS}`);
    else await call('DELETE', order);
    const end = pays ? 'confirmed' : 'cancelled';
    await becomes(end);
    counts[end]++;
  }
}

const customers = Promise.all(Array.from({ length: 4 }, customer));
for await (const message of getEachMessage()) {
  isOver = message === 'end';
  if (isOver) await customers;
  await sendMessage(counts);
}
