/**
 * Visitors of each machine whose address is an argument, until SIGTERM: they look at `web` and `shop`, and order there.
 * Prints one line of JSON at the end.
 */
import { Agent, request } from 'node:http';
import { setTimeout as wait } from 'node:timers/promises';
import { KEEP_ALIVE } from '../keep-alive.ts';

const PAUSE_MS = 100;
/** Longer than an edge holds a request. */
const GIVE_UP_MS = 90_000;

const agent = new Agent(KEEP_ALIVE);
const seen = { answers: 0, failures: [], orders: [] };
let isOver = false;
let orders = 0;

/** Resolves to why it failed, or to null. */
const ask = (address: string, app: string, method: string, path: string) =>
  new Promise((resolve) => {
    const headers = { host: `${app}.example.com` };
    const signal = AbortSignal.timeout(GIVE_UP_MS);
    request({ host: address, port: 80, method, path, headers, agent, signal }, (response) => {
      let text = '';
      response
        .on('data', (chunk) => (text += chunk))
        .on('error', (error) => resolve(error.message))
        .on('end', () =>
          resolve(response.statusCode === 200 ? null : `${response.statusCode} ${text}`),
        );
    })
      .on('error', (error) => resolve(error.message))
      .end();
  });

async function look(address: string, app: string): Promise<void> {
  for (; !isOver; await wait(PAUSE_MS)) {
    const fromMs = Date.now();
    const why = await ask(address, app, 'GET', '/');
    if (why === null) seen.answers++;
    else seen.failures.push({ address, app, why, fromMs, toMs: Date.now() });
  }
}

async function order(address: string): Promise<void> {
  for (; !isOver; await wait(PAUSE_MS)) {
    const id = String(++orders);
    if ((await ask(address, 'shop', 'POST', `/${id}`)) === null)
      seen.orders.push({ id, atMs: Date.now() });
  }
}

process.once('SIGTERM', () => (isOver = true));
await Promise.all(
  process.argv.slice(2).flatMap((one) => [look(one, 'web'), look(one, 'shop'), order(one)]),
);
process.stdout.write(`${JSON.stringify(seen)}\n`);
agent.destroy();
