/**
 * Records each gossip session as a flow. Each peer records what it posts to the relay and what it fetches. If the other
 * peer is in another process, its two arrows are inferred from the signed message that arrived.
 */
import { SYNC_ID, requesterPath, responderPath } from '../../actors/gossip/paths.ts';
import type { PeerStore } from '../../actors/gossip/ports/peer-store.ts';
import type { SyncReport } from '../../actors/gossip/ports/sync-report.ts';
import type { MetaResponse, MetaRequest } from '../../machines/gossip/meta-message.schema.ts';
import type { SessionOutcome } from '../../machines/gossip/session-rules.ts';
import { counted } from '../../machines/kernel/quantities.ts';
import {
  FlowRecord,
  addFlowSource,
  findFlow,
  type FlowSource,
  type StepReport,
} from '../library/flows/flow-log.ts';
import type { FlowOutcome } from '../library/flows/flow.types.ts';

type Message = MetaRequest | MetaResponse;
type Role = 'requester' | 'responder';

const NAMES: Readonly<Record<Message['type'], string>> = {
  message_request: 'MessageRequest',
  mesh_available: 'MeshAvailable',
  mesh_request: 'MeshRequest',
  mesh_delivery: 'MeshDelivery',
};

const OUTCOMES: Readonly<Record<SessionOutcome, readonly [FlowOutcome, string?]>> = {
  done: ['succeeded'],
  refused: ['refused'],
  timedOut: ['failed', 'MESH_ERR_GOSSIP_SILENT'],
  misbehaved: ['failed', 'MESH_ERR_GOSSIP_MISBEHAVED'],
};

const OTHER: Readonly<Record<Role, Role>> = { requester: 'responder', responder: 'requester' };

interface Session {
  readonly flow: FlowRecord;
  readonly names: Record<Role, string>;
  /** The peers that run in this process. */
  readonly local: Set<Role>;
  /** The last message that was posted from this process. */
  posted?: Omit<StepReport, 'from' | 'to'>;
}

/** The relay requests with which peers fetch and post their messages. */
const FETCH = 'GET /inbox';
const posting = ({ name, detail }: { readonly name: string; readonly detail: string }) => ({
  name,
  detail: `POST /envelopes, ${detail}`,
});

const sessions = new WeakMap<FlowRecord, Session>();

const senderOf = ({ type }: Message): Role =>
  type === 'message_request' || type === 'mesh_request' ? 'requester' : 'responder';

/** Counts only: message ids, keys and bodies stay out of the flow. */
function detailOf(message: Message): string {
  if (message.type === 'mesh_delivery')
    return `${counted(message.envelopes.length, 'envelope')}, ${counted(Object.keys(message.sender_keys).length, 'sender key')}`;
  if (message.type !== 'mesh_request' && message.reconcile !== undefined)
    return 'set reconciliation';
  return message.type === 'message_request'
    ? 'by timestamp'
    : counted(message.message_ids.length, 'message id');
}

/** The sync flows of one peer. */
export class SyncFlows {
  readonly #source: FlowSource;
  readonly #root: string;
  readonly #own: { readonly peerId: string };
  /** Contact names by peer id. */
  #names = new Map<string, string>();
  /** What another peer in this process calls this peer. */
  #ownName: string | undefined;

  constructor(source: FlowSource, root: string, own: { readonly peerId: string }) {
    [this.#source, this.#root, this.#own] = [source, root, own];
    addFlowSource(source);
  }

  /** Returns the same store, and learns contact names whenever the actors read them. */
  listenTo(store: PeerStore): PeerStore {
    return {
      ...store,
      peers: async () => {
        const peers = await store.peers();
        this.#names = new Map(peers.flatMap(({ peerId, name }) => (name ? [[peerId, name]] : [])));
        return peers;
      },
    };
  }

  readonly report = (report: SyncReport): void => {
    const { peer } = report;
    switch (report.type) {
      case 'sending':
      case 'received':
      case 'unsent':
        this.#onMessage(report);
        return;
      case 'refused': {
        const session = this.#find('responder', peer, report.session);
        const actors = [responderPath(this.#root, peer, report.session)];
        this.#work(session, 'responder', {
          name: 'Rate limit',
          detail: report.code,
          isFailure: true,
          actors,
        });
        session?.flow.setOutcome('refused', report.code);
        return;
      }
      case 'limited': {
        const session = this.#join(this.#open('requester', peer), 'requester', peer);
        const detail = `not queried again before ${report.nextAt}`;
        this.#work(session, 'requester', {
          name: 'Rate limit',
          detail,
          isFailure: true,
          actors: [`${this.#root}/${SYNC_ID}`],
        });
        session.flow.setOutcome('refused');
        return;
      }
      default:
        this.#onProgress(report);
    }
  };

  #onMessage(report: Extract<SyncReport, { readonly message: Message }>): void {
    const { type, peer, message } = report;
    const role = type === 'received' ? OTHER[senderOf(message)] : senderOf(message);
    const { session_id: id } = message;
    // An answer that nobody asked for starts no flow.
    const mayOpen = senderOf(message) === 'requester';
    const found = this.#find(role, peer, id) ?? (mayOpen ? this.#open(role, peer, id) : undefined);
    if (found === undefined) return;
    const session = this.#join(found, role, peer);
    const { flow, local, posted } = session;
    const other = OTHER[role];
    const actor =
      role === 'requester' ? requesterPath(this.#root, peer) : responderPath(this.#root, peer, id);
    const arrow = { name: NAMES[message.type], detail: detailOf(message) };
    const step = (more: StepReport): void => flow.step(this.#source, more);
    if (report.type === 'unsent') {
      step({
        from: 'relay',
        to: role,
        name: 'Not accepted',
        detail: report.code,
        isFailure: true,
        actors: [actor],
      });
      if (!local.has('requester')) flow.setOutcome('failed', report.code);
    } else if (type === 'sending') {
      session.posted = arrow;
      step({ ...posting(arrow), from: role, to: 'relay', actors: [actor] });
      // A responder is never told that the session is over, so its part is complete with each answer.
      if (!local.has('requester')) flow.setOutcome('succeeded');
    } else {
      if (!local.has(other)) {
        const isResponseToPosted = posted !== undefined && posted.name !== 'MeshDelivery';
        if (isResponseToPosted) {
          step({ name: FETCH, from: other, to: 'relay', isInferred: true });
          step({ ...posted, from: 'relay', to: other, isReply: true, isInferred: true });
        }
        step({ ...posting(arrow), from: other, to: 'relay', isInferred: true });
      }
      step({ name: FETCH, from: role, to: 'relay', actors: [actor] });
      // This records the state in which the message arrives. A busy tree may handle it much later.
      step({ ...arrow, from: 'relay', to: role, isReply: true, actors: [actor] });
    }
  }

  #onProgress(
    report: Extract<SyncReport, { readonly type: 'compared' | 'verified' | 'stored' | 'closed' }>,
  ): void {
    const { peer } = report;
    const path = requesterPath(this.#root, peer);
    const { context } = (this.#source.snapshotOf(path) ?? {}) as {
      context?: { session: string; code: string | null };
    };
    const session = context && this.#find('requester', peer, context.session);
    const work = (name: string, detail: string, more?: { isFailure: true }): void =>
      this.#work(session, 'requester', { name, detail, actors: [path], ...more });
    if (report.type === 'compared') work('Check dedup index', `${report.missing} missing`);
    else if (report.type === 'verified') {
      const strangers = report.authors.filter(
        (id) => id !== peer && id !== this.#own.peerId && !this.#names.has(id),
      );
      const keys = strangers.length === 0 ? '' : `, ${counted(strangers.length, 'unknown author')}`;
      work('Verify signatures', `${report.valid} valid${keys}`);
    } else if (report.type === 'stored') {
      const counts = Object.entries(report.counts).filter(
        ([name, count]) => count > 0 || name === 'stored',
      );
      work('Store messages', counts.map(([name, count]) => `${count} ${name}`).join(', '));
      if (report.backfilled !== undefined)
        work('Backfill signatures', `${counted(report.backfilled, 'earlier message')} verified`);
    } else {
      const [outcome, fallback] = OUTCOMES[report.outcome];
      const code = outcome === 'succeeded' ? undefined : (context?.code ?? fallback);
      if (outcome !== 'succeeded')
        work('Close session', code ?? report.outcome, { isFailure: true });
      session?.flow.setOutcome(outcome, code);
    }
  }

  #work(session: Session | undefined, role: Role, arrow: Omit<StepReport, 'from' | 'to'>): void {
    session?.flow.step(this.#source, { ...arrow, from: role, to: role });
  }

  #idsOf(role: Role, peer: string): readonly [requester: string, responder: string] {
    return role === 'requester' ? [this.#own.peerId, peer] : [peer, this.#own.peerId];
  }

  #find(role: Role, peer: string, id: string): Session | undefined {
    const flow = findFlow('sync', [...this.#idsOf(role, peer), id].join());
    return flow && sessions.get(flow);
  }

  #open(role: Role, peer: string, id?: string): Session {
    const ids = this.#idsOf(role, peer);
    const flow = new FlowRecord().open('sync', '');
    if (id !== undefined) flow.key = [...ids, id].join();
    const names = { requester: ids[0].slice(0, 8), responder: ids[1].slice(0, 8) };
    names[role] = this.#ownName ?? names[role];
    const session = { flow, names, local: new Set<Role>() };
    sessions.set(flow, session);
    return session;
  }

  /** A peer has no name for itself, so each side contributes its name for the other. */
  #join(session: Session, role: Role, peer: string): Session {
    const { flow, names, local } = session;
    local.add(role);
    if (!this.#own.peerId.startsWith(names[role])) this.#ownName = names[role];
    names[OTHER[role]] = this.#names.get(peer) ?? names[OTHER[role]];
    flow.title = `Sync ${names.requester} from ${names.responder}`;
    flow.declare(
      { id: 'requester', name: `Peer ${names.requester}` },
      { id: 'relay', name: 'Relay' },
      { id: 'responder', name: `Peer ${names.responder}` },
    );
    return session;
  }
}
