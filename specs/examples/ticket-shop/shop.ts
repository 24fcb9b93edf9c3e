import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { startTree } from 'mycelium-actors';
import { orderMachine, stockMachine } from './machines.ts';

const SHOWS = ['hamlet', 'tosca'];
// A keyed actor starts with its first event, in one of the processes that share the journal.
const pool = { type: 'supervisor', strategy: 'simple_one_for_one', keyed: {} } as const;

const tree = await startTree(
  {
    id: 'shop',
    type: 'supervisor',
    children: [
      { ...pool, id: 'stock', children: [{ id: 'show', logic: stockMachine, resume: 'snapshot' }] },
      { ...pool, id: 'order', children: [{ id: 'one', logic: orderMachine, resume: 'snapshot' }] },
    ],
  },
  { journal: process.env['DATABASE_URL'] ?? 'shop.sqlite' },
);

async function exists(path: `shop/order/${string}`): Promise<boolean> {
  try {
    return (await tree.read(path))?.status === 'active';
  } catch (error) {
    // During a release, a newer process may have stored a state that this machine does not have.
    if ((error as { code?: string }).code === 'MESH_ERR_JOURNAL_SNAPSHOT_REFUSED') return true;
    throw error;
  }
}

/** The client chooses the order and payment ids, so it can safely retry any request. */
async function handle({ method, url = '' }: IncomingMessage): Promise<[number, object]> {
  const { pathname, searchParams } = new URL(url, 'http://localhost');
  const { show = '', email = '', payment, ...numbers } = Object.fromEntries(searchParams);
  const [seats, cents] = [Number(numbers['seats']), Number(numbers['cents'])];
  const [, kind, id = '', action = ''] = /^\/(\w+)\/([\w-]{1,64})(\/pay)?$/.exec(pathname) ?? [];
  const route = `${method} ${kind}${action}`;
  const path = `shop/order/${id}` as const;

  if (route === 'GET shows' && SHOWS.includes(id))
    return [200, await tree.ask(`shop/stock/${id}`, { type: 'get' })];
  if (route === 'PUT orders') {
    if (!SHOWS.includes(show) || !Number.isInteger(seats) || seats < 1 || !email.includes('@'))
      return [400, { error: `Give show (${SHOWS.join(' or ')}), seats and email.` }];
    await tree.sendDurably(path, { type: 'place', show, seats, email });
  } else if (!(await exists(path))) return [404, { error: 'Not found.' }];
  else if (route === 'POST orders/pay') {
    if (!payment || !Number.isInteger(cents)) return [400, { error: 'Give payment and cents.' }];
    await tree.sendDurably(path, { type: 'pay', cents }, { id: payment });
  } else if (route === 'DELETE orders') await tree.sendDurably(path, { type: 'cancel' });
  else if (route !== 'GET orders') return [404, { error: 'Not found.' }];
  return [200, await tree.ask(path, { type: 'get' })];
}

const server = createServer((request, response) => {
  void handle(request)
    .catch((error: Error) => [503, { error: error.message }] as const)
    .then(([status, body]) =>
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body)),
    );
});
server.listen(Number(process.env['PORT'] ?? 3000), '127.0.0.1', () =>
  console.log(`http://127.0.0.1:${(server.address() as AddressInfo).port}`),
);
await tree.ended;
server.close();
