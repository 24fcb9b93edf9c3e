/** One round of asking other peers, as somebody who waits for it sees it. */
import { hash } from 'node:crypto';
import type { GossipCounters } from '../../../actors/gossip/counters.ts';
import { SYNC_ID, inboxId, requesterPath } from '../../../actors/gossip/paths.ts';
import type { PeerRecord, PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import type { Supervision } from '../../../actors/gossip/ports/services.ts';
import type { RequesterContext, SessionTally } from '../../../machines/gossip/requester.machine.ts';
import {
  QUERY_INTERVAL_MS,
  SESSIONS_PER_INTERVAL_MAX,
} from '../../../machines/gossip/session-limits.ts';
import { isSilent, restOfInterval } from '../../../machines/gossip/session-rules.ts';
import { pause, type Clock } from '../../../machines/kernel/clock.ts';
import { stateText } from '../../../supervisor/describe.ts';
import type { Tree } from '../../../supervisor/index.ts';
import { relayInUse } from '../message-view.ts';
import { findPeer } from './find.ts';
import type { SyncPeer, SyncStep } from './peer-control.ts';
import type { OpenedRelays } from './relays.ts';
import { iso } from './rows.ts';

/** What a round looks at. */
export interface RoundParts {
  readonly store: PeerStore;
  readonly tree: Pick<Supervision, 'send'>;
  readonly root: string;
  readonly clock: Clock;
  readonly notes: SessionNotes;
  readonly counters: GossipCounters;
  readonly relays: Pick<OpenedRelays, 'watches'>;
}

/** A step shows at most so often. */
const POLL_MS = 50;
/** A session that was due and has not begun by then waits for something that this round cannot know. */
const BEGIN_MS = 60_000;

/**
 * Queries to one peer ahead of its interval, in each such interval of the wall clock. The peer's own count can
 * span two of them and two regular queries, and it answers no more than SESSIONS_PER_INTERVAL_MAX.
 */
const EARLY_QUERIES_MAX = (SESSIONS_PER_INTERVAL_MAX - 2) / 2;

/** Which session a peer had when the round began. */
interface Begin {
  readonly session: string | undefined;
  readonly queriedAtMs: number | null;
  /** That session asked before the round began: `wanted` another one, which is `granted` or not. */
  early: 'wanted' | 'granted' | 'none';
}

/**
 * Steps, each different from the one before, until inbox and outbox are empty and every peer's session has ended.
 */
export async function* syncRound(
  parts: RoundParts,
  { peer, isNow = false }: { readonly peer?: string; readonly isNow?: boolean },
  signal?: AbortSignal,
): AsyncGenerator<SyncStep> {
  const { store, tree, root, clock, notes, counters, relays } = parts;
  const only = peer === undefined ? undefined : (await findPeer(store, peer)).peerId;
  const wanted = async (): Promise<PeerRecord[]> =>
    (await store.peers()).filter(({ peerId }) => only === undefined || peerId === only);
  const begins = new Map<string, Begin>();
  const received = (): number => counters.counts().tallies.messagesStored ?? 0;
  const [receivedBefore, beganAtMs] = [received(), clock.monotonicNow()];
  for (const record of await wanted()) {
    const { peerId, queriedAtMs } = record;
    const wasAsked =
      restOfInterval(clock.now(), queriedAtMs) > 0 && notes.now(peerId)?.state !== 'idle';
    const early = isNow && wasAsked ? 'wanted' : 'none';
    begins.set(peerId, { session: notes.last(peerId)?.session, queriedAtMs, early });
    // A question that waits for its answer may have been lost with the disk of a relay.
    if (isNow && notes.now(peerId)?.state === 'awaitingAvailable')
      tree.send(requesterPath(root, peerId), { type: 'relay.reached', mayHaveLost: true });
    // Whoever wants to know now does not wait for the end of a back-off.
    if (isSilent(record) && restOfInterval(clock.now(), queriedAtMs) === 0)
      tree.send(`${root}/${SYNC_ID}`, { type: 'peer.heard', peer: peerId });
  }
  if (isNow) await store.resend();
  tree.send(`${root}/${SYNC_ID}`, { type: 'sync' });
  for (const index of relays.watches.keys())
    tree.send(`${root}/${inboxId(index)}`, { type: 'relay.woke' });
  const giveUpMs = beganAtMs + BEGIN_MS;
  let last = '';
  for (;;) {
    const isLate = clock.monotonicNow() > giveUpMs;
    const peers: SyncPeer[] = [];
    for (const record of await wanted()) {
      const { peerId, queriedAtMs } = record;
      const begin = begins.get(peerId);
      if (begin === undefined) continue;
      const one = stepOf(parts, record, begin, isLate);
      const isOutdated = one.state === 'ended' && queriedAtMs === begin.queriedAtMs && !isLate;
      if (isOutdated && begin.early === 'wanted')
        begin.early = (await takeEarlyQuery(parts, peerId)) ? 'granted' : 'none';
      if (isOutdated && begin.early === 'granted') {
        tree.send(`${root}/${SYNC_ID}`, { type: 'peer.heard', peer: peerId });
        peers.push({ ...one, state: 'waiting', outcome: null, nextAt: null });
      } else peers.push(one);
    }
    const isRead = relays.watches.every((relay) => relay.isReadSince(beganAtMs));
    // Receipts for what was just read: the program may end with this round.
    const isSent = isLate || (await store.dueOutgoing(clock.now(), 1)).length === 0;
    const step: SyncStep = {
      peers,
      received: received() - receivedBefore,
      relay: relayInUse(relays.watches.map((relay) => relay.row()))?.state ?? 'unknown',
      isEnded: isRead && isSent && peers.every(({ state }) => state === 'ended'),
    };
    const text = JSON.stringify(step);
    if (text !== last) yield step;
    last = text;
    if (step.isEnded || signal?.aborted === true) return;
    await pause(clock, POLL_MS);
  }
}

/** Counted in the store: each `mesh sync` may be a program of its own. */
async function takeEarlyQuery({ store, clock }: RoundParts, peerId: string): Promise<boolean> {
  const interval = Math.floor(clock.now() / QUERY_INTERVAL_MS);
  const expiresAtMs = (interval + 1) * QUERY_INTERVAL_MS;
  for (let count = 0; count < EARLY_QUERIES_MAX; count++) {
    const messageId = hash('sha256', `early query ${peerId} ${interval} ${count}`);
    if ((await store.markSeen([{ messageId, expiresAtMs }])).length > 0) return true;
  }
  return false;
}

function stepOf(
  { notes, clock }: RoundParts,
  { peerId, name, queriedAtMs, open }: PeerRecord,
  begin: Begin,
  isLate: boolean,
): SyncPeer {
  const none = { peerId, name, outcome: null, nextAt: null, stored: 0, missing: 0, refused: 0 };
  const now = notes.now(peerId);
  if (now !== undefined) {
    const { stored, refused } = now.tally;
    return { ...none, state: now.state, stored, refused, missing: now.missing };
  }
  const ended = notes.last(peerId);
  if (open === null && ended !== undefined && ended.session !== begin.session)
    return {
      ...none,
      state: 'ended',
      outcome: ended.outcome,
      stored: ended.tally?.stored ?? 0,
      refused: ended.tally?.refused ?? 0,
    };
  const rest = restOfInterval(clock.now(), queriedAtMs);
  const isRecent = open === null && queriedAtMs === begin.queriedAtMs && rest > 0;
  // One that is open has an actor, or will have one when it is its turn.
  if (isRecent)
    return { ...none, state: 'ended', outcome: 'interval', nextAt: iso(clock.now() + rest) };
  return isLate && open === null
    ? { ...none, state: 'ended', outcome: 'late' }
    : { ...none, state: 'waiting' };
}

/* What the sessions of this program came to: the store keeps how they ended, not how much they brought. */

/** Peers with a note; one more drops the oldest. */
const NOTES_MAX = 4096;

/** A requester that is at work. */
export interface SessionView {
  readonly session: string;
  readonly state: string;
  readonly tally: SessionTally;
  /** Known to be missing now. */
  readonly missing: number;
}

/** The last session of a peer, after its end. */
export interface SessionNote {
  readonly session: string;
  readonly outcome: string;
  readonly tally: SessionTally | null;
}

export class SessionNotes {
  readonly #tree: Pick<Tree, 'snapshotOf'>;
  readonly #root: string;
  readonly #notes = new Map<string, SessionNote>();

  constructor(tree: Pick<Tree, 'snapshotOf'>, root: string) {
    this.#tree = tree;
    this.#root = root;
  }

  /** The store, with an ear for the end of sessions. */
  listenTo(store: PeerStore): PeerStore {
    return {
      ...store,
      closeSession: async (peerId, session, outcome) => {
        // The requester still stands there: closing the session is its last step.
        this.#note(peerId, { session, outcome, tally: this.now(peerId)?.tally ?? null });
        await store.closeSession(peerId, session, outcome);
      },
    };
  }

  /** The requester of that peer, if one is at work. */
  now(peerId: string): SessionView | undefined {
    const snapshot = this.#tree.snapshotOf(requesterPath(this.#root, peerId)) as
      | { readonly value?: unknown; readonly context?: RequesterContext }
      | undefined;
    if (snapshot?.context === undefined || typeof snapshot.value !== 'string') return undefined;
    const { session, tally, missing } = snapshot.context;
    return { session, state: stateText(snapshot.value), tally, missing: missing.length };
  }

  last(peerId: string): SessionNote | undefined {
    return this.#notes.get(peerId);
  }

  #note(peerId: string, note: SessionNote): void {
    this.#notes.delete(peerId);
    this.#notes.set(peerId, note);
    const oldest = this.#notes.keys().next();
    if (this.#notes.size > NOTES_MAX && !oldest.done) this.#notes.delete(oldest.value);
  }
}
