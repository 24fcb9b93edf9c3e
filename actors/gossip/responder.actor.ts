/** Binds the responder machine, and manages a bounded set of responders, one per session. */
import { fromPromise } from 'xstate';
import { AVAILABLE_IDS_MAX, DELIVERY_BYTES_MAX } from '../../machines/gossip/limits.ts';
import type {
  MetaRequest,
  MeshAvailable,
  MeshDelivery,
  MeshRequest,
  MessageRequest,
  MetaResponse,
} from '../../machines/gossip/meta-message.schema.ts';
import { responderMachine } from '../../machines/gossip/responder.machine.ts';
import {
  RESPONDERS_MAX,
  RESPONDERS_PER_PEER_MAX,
  COUNTED_PEERS_MAX,
  QUERY_INTERVAL_MS,
  SESSIONS_PER_INTERVAL_MAX,
} from '../../machines/gossip/session-limits.ts';
import type { Clock } from '../../machines/kernel/clock.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import type { SupervisorSpec } from '../../supervisor/index.ts';
import { RESPONDERS_ID, responderId, responderPath } from './paths.ts';
import type { GossipPorts } from './ports/services.ts';
import { sendMeta } from './send-meta.ts';

type Provided = NonNullable<Parameters<typeof responderMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;

export function createResponderLogic(
  ports: GossipPorts,
  sessions: Pick<SessionCounts, 'admit'> = new SessionCounts(ports.clock),
) {
  const { counters } = ports;
  const actors: Bindings = {
    admitQuestion: fromPromise(async ({ input: { peer, session, hasAnswersLeft: canRespond } }) => {
      if (canRespond && sessions.admit(peer, session)) return { isAdmitted: true };
      const code = canRespond ? 'MESH_ERR_GOSSIP_SESSIONS' : 'MESH_ERR_GOSSIP_ANSWERS';
      counters.refuse(code, peer);
      ports.report?.({ type: 'refused', peer, session, code });
      return { isAdmitted: false };
    }),
    readAnswer: fromPromise(async ({ input: { peer, question: request } }) => ({
      answer: request === null ? null : await buildResponse(ports, peer, request),
    })),
    sendAnswer: fromPromise(async ({ input: { peer, answer: response }, signal }) => {
      if (response === null) return { type: 'posted' };
      const posted = await sendMeta(ports, peer, response, signal);
      if (posted.type !== 'posted') counters.refuse(posted.code);
      return posted;
    }),
  };
  return responderMachine.provide({ actors });
}

/** Responders are temporary: if one crashes, its requester retries. */
export const respondersSpec = (logic: ReturnType<typeof createResponderLogic>): SupervisorSpec => ({
  id: RESPONDERS_ID,
  type: 'supervisor',
  strategy: 'simple_one_for_one',
  // A stopping responder may briefly coexist with its replacement.
  maxChildren: 2 * RESPONDERS_MAX,
  children: [{ id: 'responder', logic, restart: 'temporary' }],
});

/**
 * Returns a function that passes a request to its session's responder, starting one if necessary.
 */
export function createResponderManager({ tree, root, counters, report }: GossipPorts) {
  const supervisor = `${root}/${RESPONDERS_ID}`;
  /** Each peer's sessions, oldest first, with their cleanup functions. */
  const running = new Map<string, Map<string, () => void>>();
  let total = 0;
  const start = async (peer: string, session: string): Promise<boolean> => {
    const own = running.get(peer) ?? new Map<string, () => void>();
    // Another inbox is starting this responder, or it is stopping. The requester will retry.
    if (own.has(session)) return false;
    const [oldest] = own;
    if (oldest !== undefined && own.size >= RESPONDERS_PER_PEER_MAX) {
      oldest[1]();
      await tree.terminateChild(supervisor, responderId(peer, oldest[0]));
      return start(peer, session);
    }
    if (total >= RESPONDERS_MAX) {
      counters.refuse('MESH_ERR_GOSSIP_SESSIONS', peer);
      return false;
    }
    const unwatch = tree.watch(responderPath(root, peer, session), ({ type }) => {
      if (type !== 'up') forget();
    });
    const forget = (): void => {
      if (own.get(session) !== forget) return;
      unwatch();
      total--;
      own.delete(session);
      if (own.size === 0) running.delete(peer);
    };
    total++;
    running.set(peer, own.set(session, forget));
    const child = { id: responderId(peer, session), input: { peer, session } };
    const started = await tree.startChild(supervisor, child);
    if (!started.ok) forget();
    return started.ok;
  };
  return async (request: MetaRequest): Promise<void> => {
    const { peer_id: peer, session_id: session } = request;
    const path = responderPath(root, peer, session);
    const isRunning = tree.snapshotOf(path)?.status === 'active' || (await start(peer, session));
    if (!isRunning) return;
    report?.({ type: 'received', peer, message: request });
    tree.send(path, { type: 'question.received', question: request });
  };
}

/* Responses: a page, a frame or messages. Only verified, unexpired public messages are shared. */

/** Errors caused by the requester. Such requests get no response. */
const REFUSED: ReadonlySet<string> = new Set([
  'MESH_ERR_GOSSIP_CURSOR',
  'MESH_ERR_RECONCILE_FRAME',
]);

/** Counts an invalid request and returns null. Rejects if the store fails. */
async function buildResponse(
  ports: GossipPorts,
  peer: string,
  request: MetaRequest,
): Promise<MetaResponse | null> {
  try {
    return request.type === 'mesh_request'
      ? await delivery(ports, request)
      : await available(ports, request);
  } catch (error) {
    const code = codeOf(error);
    if (code === undefined || !REFUSED.has(code)) throw error;
    ports.counters.refuse(code, peer);
    return null;
  }
}

async function available(
  { clock, store, signer, reconciler }: GossipPorts,
  { session_id, since_timestamp, cursor, reconcile }: MessageRequest,
): Promise<MeshAvailable> {
  const nowMs = clock.now();
  const response = {
    type: 'mesh_available',
    peer_id: signer.peerId,
    session_id,
    since_timestamp,
    answers: cursor,
    as_of: nowMs,
  } as const;
  if (reconcile !== undefined && reconciler !== null) {
    const frame = await reconciler.respond(session_id, reconcile);
    return { ...response, message_ids: [], cursor: null, end: true, reconcile: frame };
  }
  const { ids, next } = await store.publicSince({
    sinceMs: since_timestamp,
    cursor,
    limit: AVAILABLE_IDS_MAX,
    nowMs,
  });
  return { ...response, message_ids: [...ids], cursor: next, end: next === null };
}

async function delivery(
  { clock, store, signer, counters }: GossipPorts,
  { session_id, message_ids, cursor }: MeshRequest,
): Promise<MeshDelivery> {
  const options = { nowMs: clock.now(), bytesMax: DELIVERY_BYTES_MAX };
  const found = await store.publicEnvelopes([...new Set(message_ids)], options);
  counters.count('messagesServed', found.envelopes.length);
  return {
    type: 'mesh_delivery',
    peer_id: signer.peerId,
    session_id,
    envelopes: [...found.envelopes],
    sender_keys: { ...found.senderKeys },
    cursor,
    end: found.left.length === 0,
    gone: [...found.gone],
  };
}

/* Per-peer session rate limiting. A normal peer starts one session per query interval. */

interface Window {
  readonly beganAtMs: number;
  readonly sessions: Set<string>;
}

/** Kept in memory, so a restart resets the limits. */
class SessionCounts {
  readonly #clock: Pick<Clock, 'monotonicNow'>;
  readonly #windows = new Map<string, Window>();

  constructor(clock: Pick<Clock, 'monotonicNow'>) {
    this.#clock = clock;
  }

  /** Admits a known session, or a new one if the peer is below its limit. */
  admit(peer: string, session: string): boolean {
    const nowMs = this.#clock.monotonicNow();
    let window = this.#windows.get(peer);
    if (window === undefined || nowMs - window.beganAtMs >= QUERY_INTERVAL_MS) {
      this.#windows.delete(peer);
      window = { beganAtMs: nowMs, sessions: new Set() };
      this.#windows.set(peer, window);
      this.#forgetOldest();
    }
    if (window.sessions.has(session)) return true;
    if (window.sessions.size >= SESSIONS_PER_INTERVAL_MAX) return false;
    window.sessions.add(session);
    return true;
  }

  #forgetOldest(): void {
    const [oldest] = this.#windows.keys();
    if (this.#windows.size > COUNTED_PEERS_MAX && oldest !== undefined)
      this.#windows.delete(oldest);
  }
}
