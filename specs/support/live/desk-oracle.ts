/**
 * The model provider and the shop of the example application, which keep their own books. They share no code with the
 * application, so a spec can compare its page with what really happened.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { json } from 'node:stream/consumers';

export const API_KEY = 'key-of-the-oracle-5d1c';
/** The provider sends this much of a reply before it stalls or breaks off. It counts as three tokens. */
export const FRAGMENT = 'One moment…';

/** A long text with markup, which must be stored in parts and shown as text. */
const answerTo = (result) => `<b>${result}</b>${' Grüße.'.repeat(700)}`;

/** What a page must show for a whole turn. */
export const refundTurn = (order, result = `Paid ${order}.`) => [
  `Refund ${order}`,
  'Looking.',
  `Found ${order}.`,
  'Refunding.',
  result,
  answerTo(result),
];

function replyTo(messages) {
  const turn = messages.slice(messages.findLastIndex(({ role }) => role === 'user'));
  const order = Number(turn[0].content.split(' ')[1]);
  const results = turn.filter(
    ({ role }, at) => role === 'tool' && turn[at - 1].tool_calls[0].id === turn[at].tool_call_id,
  );

  if (results.length === 0) return { text: 'Looking.', name: 'find_order', input: { order } };
  if (results.length === 1)
    return { text: 'Refunding.', name: 'refund_order', input: { order, dollars: 5 } };
  return { text: answerTo(results[1].content) };
}

export async function startOracle() {
  const books = {
    /** `up`, `stalling`, `breaking`, or a status. */
    model: 'up' as string | number,
    isShopStalling: false,
    tokensPerReply: 10,
    billed: 0,
    failures: 0,
    stalled: 0,
    refundRequests: 0,
    /** The refunded orders, by idempotency key. */
    refunds: new Map(),
  };

  function complete({ messages }, response) {
    const send = (chunk) => response.write(`: comment\r\ndata: ${JSON.stringify(chunk)}\r\n\r\n`);
    const sendDelta = (delta) => send({ choices: [{ delta, finish_reason: null }], usage: null });

    if (books.model !== 'up') {
      books.failures++;
      if (typeof books.model === 'number')
        return response.writeHead(books.model).end(`No service for ${API_KEY}`);
      sendDelta({ content: FRAGMENT });
      if (books.model === 'breaking') return response.end();
      books.stalled++;
      return response.on('close', () => books.stalled--);
    }

    const { text, name, input } = replyTo(messages);
    for (const content of text.match(/.{1,50}/g)) sendDelta({ content });
    if (name) {
      sendDelta({ content: null, tool_calls: [{ index: 0, id: 'call_0', function: { name } }] });
      for (const letter of JSON.stringify(input))
        sendDelta({ tool_calls: [{ index: 0, function: { arguments: letter } }] });
    }
    send({ choices: [{ delta: {}, finish_reason: name ? 'tool_calls' : 'stop' }] });
    send({ choices: [], usage: { total_tokens: books.tokensPerReply } });
    books.billed += books.tokensPerReply;
    response.end('data: [DONE]\n\n');
  }

  function answer({ url, headers }, body, response) {
    if (headers.authorization !== `Bearer ${API_KEY}`) return response.writeHead(401).end();
    if (url === '/v1/chat/completions') return complete(body, response);
    if (url === '/find_order') return response.end(`Found ${body.order}.`);

    books.refundRequests++;
    books.refunds.set(headers['idempotency-key'] ?? Symbol(), body.order);
    if (!books.isShopStalling) response.end(`Paid ${body.order}.`);
  }

  const server = createServer((request, response) => {
    json(request).then(
      (body) => answer(request, body, response),
      () => response.destroy(),
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');

  const url = `http://127.0.0.1:${server.address().port}`;
  return Object.assign(books, {
    env: {
      MODEL_URL: `${url}/v1/`,
      MODEL_NAME: 'oracle',
      MODEL_API_KEY: API_KEY,
      SHOP_URL: url,
      SHOP_API_KEY: API_KEY,
    },
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  });
}
