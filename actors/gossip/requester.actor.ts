/** Binds the requester machine to the relay, the store, the verifier and the reconciler. */
import { fromPromise } from 'xstate';
import { CodedError, codeOf } from '../../machines/kernel/coded-error.ts';
import { crash } from '../../machines/kernel/unbound.ts';
import {
  NEGENTROPY,
  type MeshAvailable,
  type MeshDelivery,
  type MeshRequest,
  type MessageRequest,
} from '../../machines/gossip/meta-message.schema.ts';
import {
  requesterMachine,
  type Accepted,
  type AvailableRequest,
  type Missing,
  type StoredCounts,
} from '../../machines/gossip/requester.machine.ts';
import type { Posted, SessionOutcome } from '../../machines/gossip/session-rules.ts';
import { childSpec } from '../../supervisor/index.ts';
import type { GossipTally } from './counters.ts';
import { examine, backfill, settle, type Delivered } from './intake.ts';
import type { OpenSession, Settlement } from './ports/peer-store.ts';
import type { GossipPorts } from './ports/services.ts';
import { sendMeta } from './send-meta.ts';

type Provided = NonNullable<Parameters<typeof requesterMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

/** A session to start or resume. */
export interface SessionStart extends OpenSession {
  readonly peer: string;
  readonly spreadMs: number;
  /** The session was open when the program exited. */
  readonly isContinued: boolean;
}

const TALLY_OF: Readonly<Record<SessionOutcome, GossipTally>> = {
  done: 'sessionsDone',
  refused: 'sessionsRefused',
  timedOut: 'sessionsTimedOut',
  misbehaved: 'sessionsMisbehaved',
};

/** The result for a delivery that could not be verified now. Its messages are requested again. */
const UNDECIDED: Accepted = { settlement: {}, settled: [], refused: 0, duplicates: 0 };

async function findMissing(
  { store, reconciler, counters, warn }: GossipPorts,
  session: string,
  page: MeshAvailable | null,
): Promise<Missing> {
  if (page === null) return { type: 'found', missing: [], frame: null };
  if (page.reconcile === undefined) {
    const missing = await store.missingOf([...new Set(page.message_ids)]);
    return { type: 'found', missing, frame: null };
  }
  try {
    if (reconciler === null) return { type: 'malformed', code: 'MESH_ERR_GOSSIP_UNSOLICITED' };
    const { need, next } = await reconciler.reconcile(session, page.reconcile);
    return { type: 'found', missing: await store.missingOf([...new Set(need)]), frame: next };
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_RECONCILE_FRAME') throw error;
    counters.refuse('MESH_ERR_RECONCILE_FRAME', page.peer_id);
    warn(`reconciling with ${page.peer_id}`, error);
    return { type: 'malformed', code: 'MESH_ERR_RECONCILE_FRAME' };
  }
}

async function requestAvailable(
  ports: GossipPorts,
  { peer, session, cursor, since, frame, reconciles }: AvailableRequest,
  signal: AbortSignal,
): Promise<Posted> {
  const { reconciler, signer } = ports;
  const sent =
    reconciles && reconciler !== null ? (frame ?? (await reconciler.initiate(session))) : undefined;
  const request: MessageRequest = {
    type: 'message_request',
    peer_id: signer.peerId,
    session_id: session,
    since_timestamp: since,
    cursor,
    capabilities: reconciler === null ? [] : [NEGENTROPY],
    ...(sent === undefined ? {} : { reconcile: sent }),
  };
  return sendMeta(ports, peer, request, signal);
}

async function verifyDelivery(
  ports: GossipPorts,
  peer: string,
  { asked, delivery }: { readonly asked: readonly string[]; readonly delivery: MeshDelivery },
  signal: AbortSignal,
): Promise<Accepted> {
  const wanted = new Set(asked);
  const delivered: Delivered = {
    from: peer,
    items: delivery.envelopes,
    senderKeys: delivery.sender_keys,
    refusalOf: ({ message_id: id, kind }) => {
      if (kind !== 'public') return 'MESH_ERR_GOSSIP_NOT_PUBLIC';
      return wanted.has(id) ? null : 'MESH_ERR_GOSSIP_UNSOLICITED';
    },
  };
  try {
    const examined = await examine(ports, delivered, signal);
    const { verified, keys } = examined.settlement;
    ports.report?.({ type: 'verified', peer, valid: verified.length, authors: Object.keys(keys) });
    return examined;
  } catch (error) {
    if (!isPoolBusy(error)) throw error;
    ports.warn(`verifying a delivery from ${peer}`, error);
    return UNDECIDED;
  }
}

async function storeAccepted(
  ports: GossipPorts,
  { settlement, refused, duplicates }: Accepted,
  signal: AbortSignal,
): Promise<{ readonly counts: StoredCounts; readonly backfilled?: number }> {
  if (!isSettlement(settlement))
    return { counts: { stored: 0, quarantined: 0, duplicates, refused } };
  const counts = await settle(ports, settlement);
  const hasKeys = Object.keys(settlement.keys).length > 0;
  let backfilled = 0;
  const onStored = (count: number): void => void (backfilled += count);
  for (let isMore = hasKeys; isMore && !signal.aborted;)
    isMore = await backfill(ports, signal, onStored);
  return {
    counts: {
      ...counts,
      duplicates: counts.duplicates + duplicates,
      refused: counts.refused + refused,
    },
    ...(hasKeys && { backfilled }),
  };
}

export function createRequesterLogic(ports: GossipPorts) {
  const { store, signer, reconciler, counters } = ports;
  const actors: Bindings = {
    crash,
    askAvailable: fromPromise(({ input, signal }) => requestAvailable(ports, input, signal)),
    findMissing: fromPromise(async ({ input: { session, page } }) => {
      const found = await findMissing(ports, session, page);
      if (page !== null && found.type === 'found')
        ports.report?.({ type: 'compared', peer: page.peer_id, missing: found.missing.length });
      return found;
    }),
    askMessages: fromPromise(({ input: { peer, session, cursor, ids }, signal }) => {
      const request: MeshRequest = {
        type: 'mesh_request',
        peer_id: signer.peerId,
        session_id: session,
        cursor,
        message_ids: [...ids],
      };
      return sendMeta(ports, peer, request, signal);
    }),
    verifyDelivery: fromPromise(async ({ input: { peer, asked, delivery }, signal }) =>
      delivery === null ? UNDECIDED : verifyDelivery(ports, peer, { asked, delivery }, signal),
    ),
    storeAccepted: fromPromise(async ({ input: { peer, accepted }, signal }) => {
      const stored = await storeAccepted(ports, accepted ?? UNDECIDED, signal);
      ports.report?.({ type: 'stored', peer, ...stored });
      return stored.counts;
    }),
    closeSession: fromPromise(async ({ input: { peer, session, outcome } }) => {
      ports.report?.({ type: 'closed', peer, outcome });
      await store.closeSession(peer, session, outcome);
      reconciler?.forget(session);
      counters.count(TALLY_OF[outcome]);
      if (outcome === 'timedOut') counters.refuse('MESH_ERR_GOSSIP_SILENT', peer);
      if (outcome === 'misbehaved') counters.refuse('MESH_ERR_GOSSIP_MISBEHAVED', peer);
    }),
  };
  return requesterMachine.provide({ actors });
}

/**
 * This binding created the settlement, so it only needs to be told apart from the empty
 * placeholder.
 */
const isSettlement = (settlement: object): settlement is Settlement => 'verified' in settlement;

/** A busy pool is not worth a crash, because a restart would only repeat the request anyway. */
const isPoolBusy = (error: unknown): boolean =>
  error instanceof CodedError && error.retryable && error.code.startsWith('MESH_ERR_POOL_');

/**
 * Transient, and resumed from the journal. Up to half a second of progress may be lost. The session
 * then repeats a request or closes as `timedOut`, but the store loses nothing.
 */
export const requesterChildSpec = (
  logic: ReturnType<typeof createRequesterLogic>,
  { peer, sessionId, startedAtMs, sinceMs, spreadMs, isContinued }: SessionStart,
  { reconciler }: Pick<GossipPorts, 'reconciler'>,
) =>
  childSpec({
    id: peer,
    logic,
    input: ({ incarnation }) => ({
      peer,
      session: sessionId,
      startedAtMs,
      sinceMs,
      spreadMs,
      reconciles: reconciler !== null,
      isContinued: isContinued || incarnation > 1,
    }),
    restart: 'transient',
    resume: {
      from: 'snapshot',
      remember: false,
      durability: { everyMs: 500, everyEvents: 64 },
      // Do not resume from the snapshot of a different session that ended just before the program
      // exited. Non-numeric versions must match exactly.
      version: `session-${sessionId}`,
      failuresMax: 1,
    },
    backoff: { minMs: 200, maxMs: 30_000, factor: 2, jitter: 0.2, resetAfterMs: 60_000 },
  });
