/** The wire format of OpenAI's Chat Completions API, which most providers offer. */
import { z } from 'zod';
import type { Entry, ToolCall } from '../actors/transcript.ts';

/** Cuts off a model that never stops writing. */
const REPLY_CHARS_MAX = 100_000;

export interface Reply {
  text: string;
  calls: ToolCall[];
  /** The tokens of the request and the reply, or 0 if the provider does not report them. */
  tokens: number;
}

const fragment = z.string().nullish();
const callDelta = z.object({
  index: z.int().optional(),
  id: fragment,
  function: z.object({ name: fragment, arguments: fragment }).optional(),
});
const choice = z.object({
  delta: z.object({ content: fragment, tool_calls: z.array(callDelta).nullish() }).optional(),
  finish_reason: fragment,
});
const chunk = z.object({
  choices: z.array(choice).nullish(),
  usage: z.object({ total_tokens: z.int().nonnegative() }).nullish(),
});

export function toMessages(entry: Entry): object[] {
  if (entry.kind === 'notice') return [];
  if (entry.kind !== 'tool') return entry.text ? [{ role: entry.kind, content: entry.text }] : [];

  const { id, ...call } = entry.call;
  return [
    { role: 'assistant', content: '', tool_calls: [{ id, type: 'function', function: call }] },
    { role: 'tool', tool_call_id: id, content: entry.text },
  ];
}

/** Calls `onText` with the text so far. Rejects if the stream ends before the reply does. */
export async function readReply(
  response: Response,
  onText: (text: string) => void,
): Promise<Reply> {
  const calls = new Map<number, ToolCall>();
  let text = '';
  let tokens = 0;
  let isFinished = false;

  for await (const data of readEvents(response)) {
    if (data === '[DONE]') break;
    const { choices, usage } = chunk.parse(JSON.parse(data));
    const { delta, finish_reason } = choices?.[0] ?? {};

    for (const piece of delta?.tool_calls ?? []) extendCall(calls, piece);
    text += delta?.content ?? '';
    tokens = usage?.total_tokens ?? tokens;
    isFinished ||= Boolean(finish_reason);

    if (text.length > REPLY_CHARS_MAX) return { text, calls: [], tokens };
    if (delta?.content) onText(text);
  }

  if (!isFinished) throw new Error('The stream ended in the middle of the reply.');
  return { text, calls: [...calls.values()], tokens };
}

function extendCall(calls: Map<number, ToolCall>, piece: z.infer<typeof callDelta>): void {
  const index = piece.index ?? calls.size;
  const call = calls.get(index) ?? { id: '', name: '', arguments: '' };

  call.id ||= piece.id ?? '';
  call.name ||= piece.function?.name ?? '';
  call.arguments += piece.function?.arguments ?? '';
  calls.set(index, call);
}

/** Yields the data of server-sent events. A network packet can end anywhere in a line. */
async function* readEvents({ body }: Response): AsyncGenerator<string> {
  let unfinished = '';
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const lines = (unfinished + text).split('\n');
    unfinished = lines.pop() ?? '';
    for (const line of lines) if (line.startsWith('data:')) yield line.slice('data:'.length).trim();
  }
}
