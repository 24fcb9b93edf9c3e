// Receipts, and keyed actors over HTTP: what `expose` sends to the pages that a browser has cached, and what `connect` shows.
import { expose, keyed, startTree } from 'mycelium-mesh';
import { connect } from 'mycelium-mesh/client';
import { PATIENT, order } from './lib/shop.mjs';
import { show, until } from './lib/show.mjs';

const tree = await startTree(keyed({ id: 'order', logic: order }), { journal: 'shop.sqlite' });
const apply = (event, id) =>
  tree.sendDurably('order/a', event, { ...PATIENT, id, until: 'applied' });
const list = async (id) => (await tree.ask('order/a', { type: 'list' }, { ...PATIENT, id })).items;

await show('a receipt', () => apply({ type: 'add', item: 'tea' }, 'one'));
await show('a repeated receipt', () => apply({ type: 'add', item: 'tea' }, 'one'));
await show('an ignored event', () => apply({ type: 'unknown' }, 'two'));
await show('a crash', () => apply({ type: 'crash' }, 'three'));
await show('ask with an id', () => list('four'));
await apply({ type: 'add', item: 'milk' }, 'five');
await show('a repeated ask', () => list('four'));

const schema = (validate) => ({ '~standard': { version: 1, vendor: 'shop', validate } });
const empty = schema(() => ({ value: {} }));
const handler = expose(tree, 'order', {
  user: (request) => new URL(request.url).searchParams.get('user'),
  events: {
    add: schema(({ item }) => (item ? { value: { item } } : { issues: [{ message: 'No item.' }] })),
    place: empty,
    close: empty,
    crash: empty,
  },
  view: ({ items }, user) => ({ items, user }),
});
const serve = (request) =>
  handler.handle(request, { key: new URL(request.url).pathname.split('/').at(-1) });
const urlOf = (key, user = 'ann') => `http://shop.test/orders/${key}?user=${user}`;

async function post(url, event, id = crypto.randomUUID()) {
  const headers = { 'content-type': 'application/json', 'idempotency-key': id };
  const body = JSON.stringify(event);
  const response = await serve(new Request(url, { method: 'POST', headers, body }));
  return [response.status, await response.json()];
}

const id = crypto.randomUUID();
await show('POST', () => post(urlOf('b'), { type: 'add', item: 'tea' }, id));
await show('POST again', () => post(urlOf('b'), { type: 'add', item: 'tea' }, id));
await show('POST without a user', () => post(urlOf('b', ''), { type: 'place' }));
await show('POST an unlisted type', () => post(urlOf('b'), { type: 'pay' }));
await show('POST an invalid event', () => post(urlOf('b'), { type: 'add' }));
await show('POST a crash', () => post(urlOf('b'), { type: 'crash' }));

const stream = (await serve(new Request(urlOf('b')))).body
  .pipeThrough(new TextDecoderStream())
  .getReader();
async function nextUpdate() {
  for (let text = ''; ; text += (await stream.read()).value) {
    const data = /^data: ?(.*)\n/m.exec(text)?.[1];
    if (data) return JSON.parse(data);
  }
}
await show('the first update', nextUpdate);
await post(urlOf('b'), { type: 'add', item: 'milk' });
await show('a later update', nextUpdate);
await stream.cancel();

const ref = connect(urlOf('c'), { fetch: (...request) => serve(new Request(...request)) });
const shown = () => {
  const { connection, status, value, context } = ref.getSnapshot();
  return { connection, status, value, context };
};
await show('before the first state', shown);
const subscription = ref.subscribe(() => {});
await until(() => shown().connection === 'live');
await show('a new key', shown);
await show('send', async () => [await ref.send({ type: 'add', item: 'tea' }), shown()]);
await show('send an invalid event', () => ref.send({ type: 'add' }));
await ref.send({ type: 'close' });
await until(() => shown().connection === 'closed');
await show('a finished actor', shown);
await show('send to a finished actor', () => ref.send({ type: 'place' }));
subscription.unsubscribe();
await tree.stop();
