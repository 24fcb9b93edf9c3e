/** Plays the model provider and the shop, so that the service runs without an account anywhere. */
import { Hono } from 'hono';
import { streamSSE } from 'hono/streaming';
import { estimateTokens } from '../actors/transcript.ts';
import { nextLine, type Message } from './script.ts';

const WORD_MS = 35;
const PRODUCTS = ['Desk lamp', 'Ceramic teapot', 'Wool blanket'];
/** The requests to the model take these turns. */
const FATES = [
  'ok',
  'ok',
  'overloaded',
  'ok',
  'ok',
  'cut off',
  'ok',
  'ok',
  'rate limited',
] as const;

let requests = 0;

export const simulator = new Hono();

simulator.post('/chat/completions', async (c) => {
  const fate = FATES[requests++ % FATES.length];
  if (fate === 'overloaded') return c.text('This outage is simulated.', 503);
  if (fate === 'rate limited')
    return c.text('This limit is simulated.', 429, { 'retry-after': '2' });

  const { messages } = await c.req.json<{ messages: Message[] }>();
  const { text, call } = nextLine(messages);

  return streamSSE(c, async (stream) => {
    const send = (chunk: object) => stream.writeSSE({ data: JSON.stringify(chunk) });

    for (const [index, content] of text.split(/(?= )/).entries()) {
      if (stream.aborted || (fate === 'cut off' && index === 5)) return;
      await send({ choices: [{ delta: { content } }] });
      await stream.sleep(WORD_MS);
    }

    const delta = { tool_calls: call && [{ index: 0, id: crypto.randomUUID(), function: call }] };
    const usage = { total_tokens: estimateTokens(JSON.stringify(messages) + text) };
    await send({ choices: [{ delta, finish_reason: call ? 'tool_calls' : 'stop' }], usage });
    await stream.writeSSE({ data: '[DONE]' });
  });
});

simulator.post('/find_order', async (c) => {
  const { order } = await c.req.json<{ order: number }>();
  const product = PRODUCTS.at(order % PRODUCTS.length);
  return c.text(`${product}, $${20 + (order % 60)}, delivered on Monday (simulated).`);
});

simulator.post('/refund_order', async (c) => {
  const { order, dollars } = await c.req.json<{ order: number; dollars: number }>();
  return c.text(`Refunded $${dollars} for order ${order} (simulated).`);
});
