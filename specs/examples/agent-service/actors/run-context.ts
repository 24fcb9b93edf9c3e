/** What a run remembers, and the pure functions that update it. */
import type { Decision, Ref } from './messages.ts';
import { estimateTokens, type Entry, type ToolCall } from './transcript.ts';

const TITLE_CHARS_MAX = 80;

export interface RunContext {
  id: string;
  title: string;
  owner: string;
  /** The users who may watch. */
  guests: string[];
  online: string[];
  transcript: Entry[];

  /** The number of the current turn, and the tokens that it may spend and has spent. */
  turn: number;
  allowance: number;
  spent: number;
  /** The reply that is being streamed, and why its attempt has failed. */
  draft: { text: string; attempt: number; problem?: string } | null;
  /** The tool call in progress, and its machine for as long as it waits for approval. */
  call: ToolCall | null;
  requester: Ref<Decision> | null;
}

type Update = Partial<RunContext>;

/** A run's id is `OWNER.RANDOM`, so a run has its owner even before its first event. */
export const newRun = (id: string): RunContext => ({
  id,
  title: '',
  owner: id.split('.')[0] ?? '',
  guests: [],
  online: [],
  transcript: [],
  turn: 0,
  allowance: 0,
  spent: 0,
  draft: null,
  call: null,
  requester: null,
});

export const beginTurn = (run: RunContext, text: string): Update => ({
  title: run.title || text.slice(0, TITLE_CHARS_MAX),
  transcript: [...run.transcript, { kind: 'user', text }],
  turn: run.turn + 1,
  spent: 0,
});

export const finishReply = (run: RunContext, text: string, tokens: number): Update => ({
  transcript: text ? [...run.transcript, { kind: 'assistant', text }] : run.transcript,
  spent: run.spent + tokens,
  draft: null,
});

export const finishTool = (run: RunContext, entry: Entry): Update => ({
  transcript: [...run.transcript, entry],
  call: null,
  requester: null,
});

export const addNotice = (run: RunContext, text: string | null): Update =>
  text ? { transcript: [...run.transcript, { kind: 'notice', text }] } : {};

/** Moves the reply or tool call that the end of a turn interrupts into the transcript. */
export function keepUnfinishedWork(run: RunContext): Update {
  const { draft, call, requester } = run;
  if (draft) return finishReply(run, draft.text, estimateTokens(draft.text));
  if (!call) return {};

  const outcome = requester ? 'skipped' : 'unconfirmed';
  const text = requester ? 'Stopped before approval.' : 'Stopped, but it may have taken effect.';
  return finishTool(run, { kind: 'tool', call, outcome, text });
}

export const including = (users: string[], user: string) => [...new Set([...users, user])];
export const excluding = (users: string[], user: string) => users.filter((name) => name !== user);
