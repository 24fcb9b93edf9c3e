/** Asks the language model, and streams its reply to the run. */
import { callOf } from 'mycelium-actors';
import { fromPromise } from 'xstate';
import type { Progress, Ref } from '../actors/messages.ts';
import { estimateTokens, type Entry } from '../actors/transcript.ts';
import { settings } from '../settings.ts';
import { readReply, toMessages, type Reply } from './chat-completions.ts';
import { post } from './post.ts';
import { toolDefinitions } from './tools.ts';

const INSTRUCTIONS =
  "You help a shop's support team. Look up an order before you refund it. Answer in plain text.";
/** Each event is a commit, so words are sent in batches. */
const BATCH_MS = 80;

interface Question {
  run: Ref<Progress>;
  history: Entry[];
}

export const askModel = fromPromise<Reply, Question>(async ({ input, self, signal }) => {
  const { attempt } = callOf(self);
  const show = (text: string) => input.run.send({ type: 'reply.streamed', text, attempt });
  show('');

  const json = {
    model: settings.MODEL_NAME,
    messages: [{ role: 'system', content: INSTRUCTIONS }, ...input.history.flatMap(toMessages)],
    tools: toolDefinitions,
    stream: true,
    stream_options: { include_usage: true },
  };
  const response = await post('model', '/chat/completions', { json, signal });

  let shownAtMs = 0;
  const reply = await readReply(response, (text) => {
    signal.throwIfAborted();
    if (performance.now() - shownAtMs < BATCH_MS) return;
    shownAtMs = performance.now();
    show(text);
  });

  return { ...reply, tokens: reply.tokens || estimateTokens(JSON.stringify([json, reply])) };
});
