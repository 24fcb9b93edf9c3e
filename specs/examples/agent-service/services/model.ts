/** Asks the language model, and streams its reply to the run. */
import { callOf } from 'mycelium-actors';
import { fromPromise } from 'xstate';
import type { Progress, Ref } from '../actors/messages.ts';
import { estimateTokens, type Entry } from '../actors/transcript.ts';
import { settings } from '../settings.ts';
import { readReply, toMessages, type Reply } from './chat-completions.ts';
import { post, reportFailure } from './post.ts';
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
  const draft = { type: 'reply.streamed', text: '', attempt } as const;
  input.run.send(draft);

  const json = {
    model: settings.MODEL_NAME,
    messages: [{ role: 'system', content: INSTRUCTIONS }, ...toMessages(input.history)],
    tools: toolDefinitions,
    stream: true,
    stream_options: { include_usage: true },
  };

  let text = '';
  let shownAtMs = 0;
  function show(textSoFar: string): void {
    signal.throwIfAborted();
    text = textSoFar;
    if (performance.now() - shownAtMs < BATCH_MS) return;
    shownAtMs = performance.now();
    input.run.send({ ...draft, text });
  }

  try {
    const response = await post('model', '/chat/completions', { json, signal });
    const reply = await readReply(response, show);
    return { ...reply, tokens: reply.tokens || estimateTokens(JSON.stringify([json, reply])) };
  } catch (error) {
    const failure = reportFailure('model', error);
    if (!signal.aborted) input.run.send({ ...draft, text, problem: failure.message });
    throw failure;
  }
});
