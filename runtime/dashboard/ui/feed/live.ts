/**
 * The feed's data: posting, and a message stream that resumes from its last row after a disconnect.
 */
import { computed, signal } from '@preact/signals';
import { openSocket, request } from '../../../library/inspector/ui/session.ts';
import type { FeedEvent, FeedPeer, FeedMessage, KnownPeer } from './wire.types.ts';

/** The most messages kept in the browser. Older ones remain in the peer's store. */
const MESSAGES_MAX = 2_000;

export const peer = signal<FeedPeer | null>(null);
/** Keyed by id, because a message is sent again once its author becomes known. */
const messages = signal<ReadonlyMap<string, FeedMessage>>(new Map());
export const isLive = signal(false);
export const errorText = signal<string | null>(null);
export const draft = signal('');
/** The recipient: empty for everyone, otherwise `peer:ID` or `group:NAME`. */
export const audience = signal('');
export const replyTarget = signal<FeedMessage | null>(null);
export const isPosting = signal(false);
export const now = signal(Date.now());

/** The search over all of the peer's messages. Empty fields are ignored. */
export const filter = signal({ search: '', from: '', kind: '' });
/** The search results, or null if no search is active. */
export const found = signal<readonly FeedMessage[] | null>(null);

/** The messages to display, newest first by creation time. */
export const shown = computed(() =>
  (found.value ?? [...messages.value.values()]).toSorted(
    (a, b) => b.createdAt.localeCompare(a.createdAt) || b.row - a.row,
  ),
);

/** Merges rows into the list. For a duplicate message, the newer row wins. */
function take(rows: readonly FeedMessage[]): void {
  const next = new Map(messages.value);
  for (const row of rows) if (row.row >= (next.get(row.id)?.row ?? 0)) next.set(row.id, row);
  if (next.size > MESSAGES_MAX)
    for (const { id } of [...next.values()]
      .toSorted((a, b) => a.row - b.row)
      .slice(0, next.size - MESSAGES_MAX))
      next.delete(id);
  messages.value = next;
}

let isSearching = false;
let isOutdated = false;

/** Runs one search at a time. Input or messages that arrive meanwhile trigger another search. */
export async function search(change: Partial<typeof filter.value> = {}): Promise<void> {
  filter.value = { ...filter.value, ...change };
  isOutdated = true;
  if (isSearching) return;
  isSearching = true;
  try {
    while (isOutdated) {
      isOutdated = false;
      const wanted = Object.entries(filter.value).filter(([, value]) => value.trim() !== '');
      const path = `/api/messages?${new URLSearchParams(wanted).toString()}`;
      found.value = wanted.length === 0 ? null : await fetchJson<FeedMessage[]>(path);
    }
  } catch (error) {
    errorText.value = `The search failed: ${error instanceof Error ? error.message : String(error)}`;
  } finally {
    isSearching = false;
  }
}

/** Polls delivery status, because a receipt updates a sent message without giving it a new row. */
async function loadProgress(): Promise<void> {
  const isInFlight = ({ kind, deliveries }: FeedMessage): boolean =>
    deliveries.some(({ state, arrivedAt }) =>
      kind === 'public' ? state === 'waiting' : !arrivedAt,
    );
  const first = shown.value.findLast(isInFlight);
  if (first === undefined) return;
  take(await fetchJson<FeedMessage[]>(`/api/messages?from=me&after=${first.row - 1}`));
  await search();
}

const RECONNECT_MS = 1_000;
const CLOCK_MS = 1_000;
const PEER_PERIOD_MS = 5_000;

/** The newest row received. The next stream starts after it. */
let last = 0;

/** Loads the existing messages, then opens the stream. */
export async function start(): Promise<void> {
  setInterval(() => (now.value = Date.now()), CLOCK_MS);
  // Failures are retried on the next tick. The header already shows a lost connection.
  setInterval(() => void markRead().catch(() => undefined), READ_AFTER_MS);
  // Groups, contacts and the relay can change while the feed is open. Failures are retried.
  setInterval(() => void loadPeer().catch(() => undefined), PEER_PERIOD_MS);
  // Failures are retried here too.
  setInterval(() => void loadProgress().catch(() => undefined), PEER_PERIOD_MS);
  await load();
}

async function load(): Promise<void> {
  try {
    await loadPeer();
    const rows = await fetchJson<FeedMessage[]>('/api/messages');
    take(rows);
    last = rows.at(-1)?.row ?? 0;
    errorText.value = null;
  } catch (error) {
    errorText.value = String(error);
    setTimeout(() => void load(), RECONNECT_MS);
    return;
  }
  open();
}

async function loadPeer(): Promise<void> {
  peer.value = await fetchJson<FeedPeer>('/api/peer');
}

function open(): void {
  const socket = openSocket(`/live?after=${last}`);
  socket.addEventListener('open', () => (isLive.value = true));
  socket.addEventListener('message', ({ data }) => {
    const event = JSON.parse(data as string) as FeedEvent;
    last = Math.max(last, event.seq);
    take([event.message]);
    void search();
  });
  socket.addEventListener('close', () => {
    isLive.value = false;
    setTimeout(open, RECONNECT_MS);
  });
}

/** Posts the draft as this peer. The message then arrives through the stream like any other. */
export async function post(): Promise<void> {
  const text = draft.value.trim();
  if (text === '' || isPosting.value) return;
  isPosting.value = true;
  errorText.value = null;
  try {
    await fetchJson('/api/messages', {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify({ text, ...addressOf() }),
    });
    draft.value = '';
    replyTarget.value = null;
  } catch (error) {
    errorText.value = `The message was not posted: ${error instanceof Error ? error.message : String(error)}`;
  } finally {
    isPosting.value = false;
  }
}

function addressOf(): Readonly<Record<string, string>> {
  if (replyTarget.value !== null) return { replyTo: replyTarget.value.id };
  const [, kind, name = ''] = /^(peer|group):(.*)$/su.exec(audience.value) ?? [];
  if (kind === undefined) return {};
  return kind === 'peer' ? { to: name } : { group: name };
}

/** Sets or clears a mute or block rule, and reloads the list so that it applies immediately. */
export async function setRule(who: string, rule: KnownPeer['rule']): Promise<void> {
  try {
    const headers = { 'Content-Type': 'application/json' };
    await fetchJson('/api/rule', { method: 'POST', headers, body: JSON.stringify({ who, rule }) });
    await loadPeer();
    const rows = await fetchJson<FeedMessage[]>('/api/messages');
    messages.value = new Map();
    take(rows);
    errorText.value = null;
    await search();
  } catch (error) {
    errorText.value = `The rule was not changed: ${error instanceof Error ? error.message : String(error)}`;
  }
}

/** How long a message must be visible before it is marked as read. */
const READ_AFTER_MS = 3_000;
let readRow = 0;

/** Reports the last row read to the peer. The "new" badges stay until the page is reloaded. */
async function markRead(): Promise<void> {
  if (document.visibilityState !== 'visible' || found.value !== null || last <= readRow) return;
  const row = last;
  const headers = { 'Content-Type': 'application/json' };
  await fetchJson('/api/read', { method: 'POST', headers, body: JSON.stringify({ row }) });
  readRow = row;
}

async function fetchJson<Body>(path: string, init: RequestInit = {}): Promise<Body> {
  const response = await request(path, init);
  const body = (await response.json()) as Body & { error?: { code: string; message: string } };
  if (response.ok) return body;
  throw new Error(`${body.error?.message ?? response.statusText} (${body.error?.code ?? ''})`);
}
