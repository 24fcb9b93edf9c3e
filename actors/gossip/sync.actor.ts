/**
 * Binds the sync loop. The store and the pacer determine which peers are due, and each session gets
 * its own actor.
 */
import { fromPromise } from 'xstate';
import {
  QUERY_INTERVAL_MS,
  REQUESTERS_MAX,
  UNRESPONSIVE_REQUESTERS_MAX,
  START_SPREAD_MS,
  UNRESPONSIVE_INTERVAL_MAX_MS,
} from '../../machines/gossip/session-limits.ts';
import {
  isUnresponsiveOutcome,
  sinceOf,
  backoffMs,
  restOfInterval,
} from '../../machines/gossip/session-rules.ts';
import {
  syncMachine,
  type SyncChoice,
  type SyncStart,
} from '../../machines/gossip/sync.machine.ts';
import type { Clock } from '../../machines/kernel/clock.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { crash } from '../../machines/kernel/unbound.ts';
import { childSpec } from '../../supervisor/index.ts';
import { REQUESTERS_ID, SYNC_ID, requesterPath } from './paths.ts';
import type { OpenSession, PeerRecord } from './ports/peer-store.ts';
import type { GossipPorts } from './ports/services.ts';
import {
  requesterChildSpec,
  type SessionStart,
  type createRequesterLogic,
} from './requester.actor.ts';

type Provided = NonNullable<Parameters<typeof syncMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

/** 128 bits, so that session IDs do not collide. */
const SESSION_ID_BYTES = 16;

/*
 * Tracks when each peer may be queried again, on the monotonic clock. The stored wall-clock time of
 * the last query is used only for peers that this process has not queried yet.
 */

class QuerySchedule {
  readonly #clock: Pick<Clock, 'now' | 'monotonicNow'>;
  readonly #dueAtMs = new Map<string, number>();
  /** Consecutive unanswered queries, by peer. */
  readonly #missedQueries = new Map<string, number>();

  constructor(clock: Pick<Clock, 'now' | 'monotonicNow'>) {
    this.#clock = clock;
  }

  /** Milliseconds until the peer is due; 0 if it is due now. */
  dueInMs({ peerId, queriedAtMs }: Pick<PeerRecord, 'peerId' | 'queriedAtMs'>): number {
    // A contact that was removed and added again may still have an entry here.
    if (queriedAtMs === null) return 0;
    const nowMs = this.#clock.monotonicNow();
    let dueAtMs = this.#dueAtMs.get(peerId);
    if (dueAtMs === undefined) {
      dueAtMs = nowMs + restOfInterval(this.#clock.now(), queriedAtMs);
      this.#dueAtMs.set(peerId, dueAtMs);
    }
    return Math.max(0, dueAtMs - nowMs);
  }

  /** Records a query. The interval doubles after each unanswered one. */
  recordQuery(peerId: string, isUnresponsive: boolean): void {
    const missed = isUnresponsive ? (this.#missedQueries.get(peerId) ?? 0) + 1 : 0;
    this.#missedQueries.set(peerId, missed);
    const intervalMs = backoffMs(missed + 1, QUERY_INTERVAL_MS, UNRESPONSIVE_INTERVAL_MAX_MS);
    this.#dueAtMs.set(peerId, this.#clock.monotonicNow() + intervalMs);
  }

  /** Makes the peer due now, because it is responsive again or a user requested a sync. */
  markSeen(peerId: string): void {
    this.#missedQueries.delete(peerId);
    this.#dueAtMs.set(peerId, this.#clock.monotonicNow());
  }

  /** Forgets peers that are not among these. */
  retainOnly(peerIds: ReadonlySet<string>): void {
    for (const peerId of this.#dueAtMs.keys())
      if (!peerIds.has(peerId)) {
        this.#dueAtMs.delete(peerId);
        this.#missedQueries.delete(peerId);
      }
  }
}

interface Session {
  /** The peer did not answer the last time. */
  readonly isSilent: boolean;
}

/** The sessions that have an actor, by peer. An entry ends with its actor or with that actor's supervisor. */
type Running = Map<string, Session>;

export function createSyncLogic(
  ports: GossipPorts,
  requester: ReturnType<typeof createRequesterLogic>,
) {
  const { clock, store } = ports;
  const schedule = new QuerySchedule(clock);
  const running: Running = new Map();

  const choosePeers = async (seen: readonly string[]): Promise<SyncChoice> => {
    for (const peerId of seen) if (!running.has(peerId)) schedule.markSeen(peerId);
    // The query window depends on the time. The inbox triggers a sync once the relay has confirmed
    // it.
    if (clock.provenNow() === null) return { starts: [], waitMs: QUERY_INTERVAL_MS };
    const records = await store.peers();
    schedule.retainOnly(new Set(records.map(({ peerId }) => peerId)));
    const due: PeerRecord[] = [];
    let waitMs = QUERY_INTERVAL_MS;
    for (const record of records) {
      if (running.has(record.peerId)) continue;
      const dueInMs = record.open === null ? schedule.dueInMs(record) : 0;
      if (dueInMs > 0) waitMs = Math.min(waitMs, dueInMs);
      else due.push(record);
    }
    return { starts: firstOf(due, running), waitMs };
  };

  const actors: Bindings = {
    crash,
    choosePeers: fromPromise(({ input: { heard: seen } }) => choosePeers(seen)),
    startSessions: fromPromise(async ({ input: { starts }, signal }) => {
      for (const one of starts) {
        const session = await openSession(ports, one);
        // After a crash, the next incarnation finds the open session and continues it.
        signal.throwIfAborted();
        schedule.recordQuery(one.peer, one.isSilent);
        await startRequester(
          ports,
          requester,
          running,
          {
            ...session,
            peer: one.peer,
            spreadMs: Math.floor(ports.random.fraction() * START_SPREAD_MS),
            isContinued: one.open !== null,
          },
          one.isSilent,
        );
      }
    }),
  };
  return syncMachine.provide({ actors });
}

/**
 * Picks as many due peers as there is room for: new peers first, then the least recently queried.
 */
function firstOf(due: readonly PeerRecord[], running: Running): readonly SyncStart[] {
  let freeSlots = REQUESTERS_MAX - running.size;
  let unresponsiveSlots =
    UNRESPONSIVE_REQUESTERS_MAX - [...running.values()].filter((one) => one.isSilent).length;
  const starts: SyncStart[] = [];
  for (const record of due.toSorted((a, b) => (a.queriedAtMs ?? 0) - (b.queriedAtMs ?? 0))) {
    const { peerId: peer, completedAtMs, open } = record;
    const wasUnresponsive = isUnresponsiveOutcome(record);
    if (freeSlots === 0) break;
    if (wasUnresponsive && unresponsiveSlots === 0) continue;
    freeSlots--;
    if (wasUnresponsive) unresponsiveSlots--;
    starts.push({ peer, completedAtMs, open, isSilent: wasUnresponsive });
  }
  return starts;
}

/**
 * Stores the session before its first request, so that a crash can skip a query but never repeat
 * one.
 */
async function openSession(
  { clock, random, store, counters }: GossipPorts,
  { peer, completedAtMs, open }: SyncStart,
): Promise<OpenSession> {
  if (open !== null) return open;
  const startedAtMs = clock.now();
  const session = {
    sessionId: random.hex(SESSION_ID_BYTES),
    startedAtMs,
    sinceMs: sinceOf(startedAtMs, completedAtMs),
  };
  await store.openSession(peer, session);
  counters.count('sessionsStarted');
  return session;
}

async function startRequester(
  ports: GossipPorts,
  requester: ReturnType<typeof createRequesterLogic>,
  running: Running,
  start: SessionStart,
  isUnresponsive: boolean,
): Promise<void> {
  const { tree, root, warn } = ports;
  const { peer } = start;
  const supervisor = `${root}/${REQUESTERS_ID}`;
  const forget = (): void => {
    unwatchRequester();
    unwatchSupervisor();
    running.delete(peer);
  };
  const ended = (): void => {
    forget();
    tree
      .deleteChild(supervisor, peer)
      .catch((error: unknown) => warn(`forgetting the requester of ${peer}`, error))
      .finally(() => tree.send(`${root}/${SYNC_ID}`, { type: 'session.ended', peer }));
  };
  const unwatchRequester = tree.watch(requesterPath(root, peer), ({ reason }) => {
    // A crashed requester is restarted, so its session is still running.
    if (reason?.type === 'normal' || reason?.type === 'shutdown') ended();
  });
  // The session is still open in the store, so the sync loop continues it.
  const unwatchSupervisor = tree.watch(supervisor, ({ type }) => {
    if (type === 'down') ended();
  });
  running.set(peer, { isSilent: isUnresponsive });
  let isStarted = false;
  try {
    const spec = requesterChildSpec(requester, start, ports);
    const started = await tree.startChild(supervisor, spec).catch((error: unknown) => {
      if (codeOf(error) !== 'MESH_ERR_SUPERVISOR_SPEC_INVALID') throw error;
      // The tree that hosts this peer has no journal. A session can also continue from the store alone.
      return tree.startChild(supervisor, { ...spec, resume: 'fresh' });
    });
    isStarted = started.ok;
  } finally {
    if (!isStarted) forget();
  }
}

/** Permanent. Running sessions survive its restart. */
export const syncChildSpec = (logic: ReturnType<typeof createSyncLogic>) =>
  childSpec({
    id: SYNC_ID,
    restart: 'permanent',
    logic,
    backoff: { minMs: 100, maxMs: 15_000, factor: 2, jitter: 0.2, resetAfterMs: 60_000 },
  });
