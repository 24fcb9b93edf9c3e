/** Checks the variations of the wire format that providers use. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { readReply, toMessages } from '../services/chat-completions.ts';

function read(...chunks: object[]) {
  const body = chunks.map((chunk) => `data: ${JSON.stringify(chunk)}\n\n`).join('');
  return readReply(new Response(body), () => {});
}

const end = (finish_reason: string, content = '') => ({
  choices: [{ delta: { content }, finish_reason }],
});

function piece(index: number | undefined, json: string, id?: string) {
  const call = { index, id, function: { name: id && 'find', arguments: json } };
  return { choices: [{ delta: { tool_calls: [call] } }] };
}

const first = { id: 'a', name: 'find', arguments: '{"order":1}' };
const second = { id: 'b', name: 'find', arguments: '{}' };

await it('separates parallel calls, whatever their indexes', async () => {
  for (const pieces of [
    [piece(0, '{"order"', 'a'), piece(1, '', 'b'), piece(0, ':1}')],
    [piece(0, '{"order"', 'a'), piece(0, ':1}'), piece(0, '', 'b')],
    [piece(undefined, '{"order"', 'a'), piece(undefined, ':1}'), piece(undefined, '', 'b')],
  ])
    assert.deepEqual((await read(...pieces, end('tool_calls'))).calls, [first, second]);
});

await it('marks a reply that ends early, and runs none of its calls', async () => {
  const { text, calls } = await read(piece(0, '', 'a'), end('length', 'Pay $12'));
  assert.match(text, /^Pay \$12\s+\[.*cut off/);
  assert.deepEqual(calls, []);

  assert.match((await read(end('content_filter'))).text, /content filter/);
  assert.match((await read(end('stop'))).text, /empty/);
});

await it('rejects with an error that arrives in the stream', async () => {
  await assert.rejects(read({ ...end('error'), error: { message: 'Overloaded' } }), /Overloaded/);
});

await it('sends a text and its call as one message', () => {
  const messages = toMessages([
    { kind: 'assistant', text: 'Looking.' },
    { kind: 'tool', call: first, outcome: 'done', text: 'Found.' },
  ]);
  assert.equal(messages.length, 2);
  assert.partialDeepStrictEqual(messages[0], { content: 'Looking.', tool_calls: [{ id: 'a' }] });
});
