/** The wire format of OpenAI's Chat Completions API, which most providers offer. */
import { z } from 'zod';
import type { Entry, ToolCall } from '../actors/transcript.ts';

/** Cuts off a model that never stops writing. */
const REPLY_CHARS_MAX = 100_000;
const EARLY_ENDS = new Map([
  ['length', 'The reply was cut off at its length limit.'],
  ['content_filter', "The provider's content filter stopped the reply."],
]);

export interface Reply {
  text: string;
  calls: ToolCall[];
  /** The tokens of the request and the reply, or 0 if the provider does not report them. */
  tokens: number;
}

type PartialCall = ToolCall & { index: number | undefined };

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
  error: z.unknown().optional(),
  choices: z.array(choice).nullish(),
  usage: z.object({ total_tokens: z.int().nonnegative() }).nullish(),
});

/** A call shares a message with the text before it, because some providers require roles to alternate. */
export const toMessages = (history: Entry[]) =>
  history.flatMap((entry, position): object[] => {
    if (entry.kind === 'notice') return [];
    if (entry.kind === 'assistant' && history[position + 1]?.kind === 'tool') return [];
    if (entry.kind !== 'tool') return entry.text ? [{ role: entry.kind, content: entry.text }] : [];

    const previous = history[position - 1];
    const content = previous?.kind === 'assistant' ? previous.text : '';
    const { id, ...call } = entry.call;
    return [
      { role: 'assistant', content, tool_calls: [{ id, type: 'function', function: call }] },
      { role: 'tool', tool_call_id: id, content: entry.text },
    ];
  });

/** Calls `onText` with the text so far. Rejects if the stream ends before the reply does. */
export async function readReply(
  response: Response,
  onText: (text: string) => void,
): Promise<Reply> {
  const calls: PartialCall[] = [];
  let text = '';
  let tokens = 0;
  let finishReason = '';

  for await (const data of readEvents(response)) {
    if (data === '[DONE]') break;
    const { choices, usage, error } = chunk.parse(JSON.parse(data));
    if (error) throw new Error(`The stream reported ${JSON.stringify(error)}`);
    const { delta, finish_reason } = choices?.[0] ?? {};

    for (const piece of delta?.tool_calls ?? []) extendCall(calls, piece);
    text += delta?.content ?? '';
    tokens = usage?.total_tokens ?? tokens;
    finishReason ||= finish_reason ?? '';

    if (text.length > REPLY_CHARS_MAX) return toReply('length', { text, calls, tokens });
    if (delta?.content) onText(text);
  }

  const type = response.headers.get('content-type');
  if (!finishReason) throw new Error(`The response (${type}) ended without a complete reply.`);
  return toReply(finishReason, { text, calls, tokens });
}

function toReply(finishReason: string, { text, calls, tokens }: Reply): Reply {
  const isEmpty = !text && calls.length === 0;
  const note = EARLY_ENDS.get(finishReason) ?? (isEmpty && 'The reply was empty.');
  if (note) return { text: `${text}\n\n[${note}]`.trimStart(), calls: [], tokens };

  // A tool without parameters may get no arguments at all.
  const complete = calls.map(({ id, name, arguments: json }) => ({
    id,
    name,
    arguments: json || '{}',
  }));
  return { text, calls: complete, tokens };
}

function extendCall(calls: PartialCall[], piece: z.infer<typeof callDelta>): void {
  const { index } = piece;
  let call = calls.findLast((earlier) => earlier.index === index);

  // Some providers give all calls the same index, or none.
  const hasNewId = piece.id && call?.id && piece.id !== call.id;
  const isNext = piece.function?.name && (hasNewId || index === undefined);
  if (!call || isNext) {
    call = { index, id: '', name: '', arguments: '' };
    calls.push(call);
  }

  call.id ||= piece.id ?? '';
  call.name ||= piece.function?.name ?? '';
  call.arguments += piece.function?.arguments ?? '';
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
