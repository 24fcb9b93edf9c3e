/** A peer's store in memory: each call is one transaction on its disk, done when the call returns. */
import type {
  FeedItem,
  ItemResult,
  OpenSession,
  PeerRecord,
  PeerStore,
  PublicEnvelopes,
  PublicPage,
  Settlement,
  SettlementResult,
  VerifiedItem,
} from '../../actors/gossip/ports/peer-store.ts';
import {
  canonicalEnvelope,
  expiresAt,
  isAlive,
  isFromFuture,
  type Envelope,
  type EnvelopeHeader,
} from '../../machines/gossip/envelope.ts';
import { gossipError } from '../../machines/gossip/gossip-errors.ts';
import {
  FUTURE_SKEW_MS,
  PROTOCOL_BEGAN_MS,
  QUARANTINE_MAX,
  QUARANTINE_PER_AUTHOR_MAX,
} from '../../machines/gossip/limits.ts';
import { CLOCK_SKEW_MS } from '../../machines/gossip/session-limits.ts';
import type { PeerStoreTime } from '../../runtime/gossip/store/peer-store.sqlite.ts';
import type { BootTime } from '../../runtime/system/boot-time.ts';
import { MemoryMessages } from './memory-messages.ts';
import { pairKey, type PeerDisk, type StoredMessage } from './peer-disk.ts';

const NEW_PEER = {
  name: null,
  queriedAtMs: null,
  completedAtMs: null,
  open: null,
  outcome: null,
  misbehaved: 0,
} as const;

const isOffered = ({ envelope: { header } }: StoredMessage, nowMs: number): boolean =>
  header.kind === 'public' && isAlive(header, nowMs);

export class MemoryPeerStore extends MemoryMessages implements PeerStore {
  readonly #feedListeners = new Set<(row: number) => void>();

  readonly #boot: () => BootTime | null;
  readonly #isTimeKnown: () => boolean;

  constructor(
    disk: PeerDisk,
    { boot = () => null, isTimeKnown = () => false }: PeerStoreTime = {},
  ) {
    super(disk);
    this.#boot = boot;
    this.#isTimeKnown = isTimeKnown;
  }

  async missingOf(ids: readonly string[]): Promise<readonly string[]> {
    return ids.filter((id) => !this.#isKnown(id));
  }

  async tombstonesAmong(
    pairs: readonly { readonly messageId: string; readonly signature: string }[],
  ): Promise<readonly number[]> {
    return pairs.flatMap(({ messageId, signature }, at) =>
      this.disk.tombstones.has(pairKey(messageId, signature)) ? [at] : [],
    );
  }

  async settle(settlement: Settlement): Promise<SettlementResult> {
    const { disk } = this;
    const before = disk.row;
    disk.storedAtMs = Math.max(disk.storedAtMs, settlement.nowMs);
    for (const [peer, key] of Object.entries(settlement.keys)) disk.keys.set(peer, key);
    const result = {
      verified: settlement.verified.map((item) => this.#store(item)),
      quarantined: settlement.quarantined.map((item) => this.#quarantine(item)),
    };
    for (const { messageId, signature, expiresAtMs } of settlement.rejected) {
      const key = pairKey(messageId, signature);
      disk.tombstones.set(key, Math.max(expiresAtMs, disk.tombstones.get(key) ?? 0));
      disk.quarantine.delete(key);
    }
    if (disk.row > before) for (const listener of this.#feedListeners) listener(disk.row);
    return result;
  }

  async keysOf(peerIds: readonly string[]): Promise<Readonly<Record<string, string>>> {
    const found: Record<string, string> = {};
    for (const peer of peerIds) {
      const key = this.disk.keys.get(peer);
      if (key !== undefined) found[peer] = key;
    }
    return found;
  }

  async addKey(peerId: string, publicKey: string): Promise<void> {
    this.disk.keys.set(peerId, publicKey);
  }

  async backfillable(limit: number): Promise<readonly VerifiedItem[]> {
    return [...this.disk.quarantine.values()]
      .filter(({ envelope }) => this.disk.keys.has(envelope.header.sender_id))
      .slice(0, limit)
      .map(({ envelope, from }) => ({ envelope, from }));
  }

  async publicSince({
    sinceMs,
    cursor,
    limit,
    nowMs,
  }: Parameters<PeerStore['publicSince']>[0]): Promise<PublicPage> {
    const after = cursor === null ? 0 : this.#rowOf(cursor);
    const found = [...this.disk.messages.values()].filter(
      (one) =>
        one.row > after &&
        isOffered(one, nowMs) &&
        (one.storedAtMs >= sinceMs || one.envelope.header.created_at >= sinceMs),
    );
    const page = found.slice(0, limit);
    const last = page.at(-1);
    const isMore = found.length > page.length && last !== undefined;
    return {
      ids: page.map(({ envelope }) => envelope.header.message_id),
      next: isMore ? `m${this.disk.epoch}.${last.row}` : null,
    };
  }

  async publicEnvelopes(
    ids: readonly string[],
    { nowMs, bytesMax }: { readonly nowMs: number; readonly bytesMax: number },
  ): Promise<PublicEnvelopes> {
    const envelopes: Envelope[] = [];
    const [gone, left]: [string[], string[]] = [[], []];
    let bytes = 0;
    for (const id of ids) {
      const found = this.disk.messages.get(id);
      if (found === undefined || !isOffered(found, nowMs)) {
        gone.push(id);
        continue;
      }
      bytes += canonicalEnvelope(found.envelope).length;
      if (left.length > 0 || (bytes > bytesMax && envelopes.length > 0)) left.push(id);
      else envelopes.push(found.envelope);
    }
    const senderKeys = await this.keysOf(envelopes.map(({ header }) => header.sender_id));
    return { envelopes, senderKeys, gone, left };
  }

  async publicSet(nowMs: number): Promise<readonly (readonly [string, number])[]> {
    return [...this.disk.messages.values()]
      .filter((one) => isOffered(one, nowMs))
      .map(({ envelope: { header } }) => [header.message_id, header.created_at] as const);
  }

  async feed(
    afterRow: number,
    limit: number,
    notOf: readonly string[] = [],
    kind?: string,
  ): Promise<readonly FeedItem[]> {
    return this.#feed()
      .filter(({ envelope: { header } }) => header.kind === (kind ?? header.kind))
      .filter(({ row, envelope }) => row > afterRow && !notOf.includes(envelope.header.sender_id))
      .slice(0, limit);
  }

  async feedTail(limit: number, before = Infinity, kind?: string): Promise<readonly FeedItem[]> {
    return (await this.feed(0, Infinity, [], kind)).filter(({ row }) => row < before).slice(-limit);
  }

  onFeed(listener: (row: number) => void): () => void {
    this.#feedListeners.add(listener);
    return () => this.#feedListeners.delete(listener);
  }

  async misdated(ownId: string, nowMs: number, limit: number): Promise<readonly Envelope[]> {
    const sent = new Set(
      [...this.disk.outbox.values()]
        .filter(({ state }) => state === 'sent')
        .map((one) => one.messageId),
    );
    return [...this.disk.messages.values()]
      .filter(({ envelope: { header }, storedAtMs }) => {
        const { created_at: createdAt } = header;
        const wasLate =
          createdAt < PROTOCOL_BEGAN_MS ||
          createdAt < storedAtMs - FUTURE_SKEW_MS ||
          this.#isDoubtful(header, nowMs);
        const isNone = isFromFuture(header, nowMs) || (!isAlive(header, nowMs) && wasLate);
        return header.sender_id === ownId && isNone && !sent.has(header.message_id);
      })
      .slice(0, limit)
      .map(({ envelope }) => envelope);
  }

  /** Whether a message with that time may be younger than it says. */
  #isDoubtful({ seq, created_at: createdAt, ttl_seconds: ttl }: EnvelopeHeader, nowMs: number) {
    const [made, boot] = [this.disk.posts.get(seq), this.#boot()];
    if (made === undefined || boot === null) return false;
    return made.bootId === boot.bootId
      ? createdAt < nowMs - (boot.ms - made.ms) - FUTURE_SKEW_MS
      : ttl * 1_000 > boot.ms;
  }

  async replace(
    items: readonly { readonly id: string; readonly envelope: Envelope }[],
    nowMs: number,
  ): Promise<void> {
    const { disk } = this;
    disk.storedAtMs = Math.min(disk.storedAtMs, nowMs);
    for (const [id, one] of disk.messages)
      if (one.storedAtMs > nowMs) disk.messages.set(id, { ...one, storedAtMs: nowMs });
    for (const { id, envelope } of items) {
      disk.messages.delete(id);
      disk.posts.delete(envelope.header.seq);
      for (const [key, item] of disk.outbox) {
        if (item.messageId !== id) continue;
        const messageId = envelope.header.message_id;
        disk.outbox.delete(key);
        disk.outbox.set(pairKey(messageId, item.recipient), {
          ...item,
          envelope,
          messageId,
          state: 'waiting',
          dueAtMs: 0,
          isUnderWay: true,
        });
      }
    }
    const verified = items.map(({ envelope }) => ({ envelope, from: envelope.header.sender_id }));
    await this.settle({ nowMs, keys: {}, verified, quarantined: [], rejected: [] });
    this.notifyMail();
  }

  async peers(): Promise<readonly PeerRecord[]> {
    return [...this.disk.peers.values()].toSorted((a, b) => (a.peerId < b.peerId ? -1 : 1));
  }

  async addPeer(peer: {
    readonly peerId: string;
    readonly publicKey: string;
    readonly name: string | null;
  }): Promise<void> {
    const { peerId, publicKey, name } = peer;
    this.disk.keys.set(peerId, publicKey);
    const known = this.disk.peers.get(peerId) ?? NEW_PEER;
    this.disk.peers.set(peerId, { ...known, peerId, name });
  }

  async removePeer(peerId: string): Promise<void> {
    this.disk.peers.delete(peerId);
  }

  async openSession(peerId: string, session: OpenSession): Promise<void> {
    const known = this.disk.peers.get(peerId);
    if (known === undefined) return;
    const queriedAtMs = session.startedAtMs;
    this.disk.peers.set(peerId, { ...known, queriedAtMs, open: session });
  }

  async closeSession(peerId: string, sessionId: string, outcome: string): Promise<void> {
    const known = this.disk.peers.get(peerId);
    if (known?.open?.sessionId !== sessionId) return;
    this.disk.peers.set(peerId, {
      ...known,
      completedAtMs: outcome === 'done' ? known.open.startedAtMs : known.completedAtMs,
      misbehaved: known.misbehaved + (outcome === 'misbehaved' ? 1 : 0),
      open: null,
      outcome,
    });
  }

  async nextSeq(): Promise<number> {
    const [seq, at] = [++this.disk.seq, this.#isTimeKnown() ? null : this.#boot()];
    if (at !== null) this.disk.posts.set(seq, at);
    return seq;
  }

  async prune(nowMs: number, limit: number): Promise<number> {
    const { messages, quarantine, tombstones, ended, seen, outbox } = this.disk;
    let left = limit;
    const drop = <Row>(
      rows: Map<string, Row>,
      endOf: (row: Row) => number,
      dropped: (key: string, row: Row) => void = () => undefined,
    ): void => {
      for (const [key, row] of rows) {
        if (left === 0) return;
        if (endOf(row) > nowMs) continue;
        rows.delete(key);
        dropped(key, row);
        left--;
      }
    };
    drop(
      messages,
      ({ expiresAtMs }) => expiresAtMs,
      (id, row) => ended.set(id, row.expiresAtMs + 2 * CLOCK_SKEW_MS),
    );
    drop(quarantine, ({ expiresAtMs }) => expiresAtMs);
    for (const times of [tombstones, ended, seen]) drop(times, (atMs) => atMs);
    drop(outbox, ({ envelope }) => expiresAt(envelope.header));
    return limit - left;
  }

  async counts() {
    const { disk } = this;
    return {
      messages: disk.messages.size,
      quarantined: disk.quarantine.size,
      tombstones: disk.tombstones.size,
      seen: disk.seen.size,
      keys: disk.keys.size,
      peers: disk.peers.size,
      outbox: this.count('waiting'),
      deadLetters: this.count('refused'),
    };
  }

  async close(): Promise<void> {
    this.#feedListeners.clear();
    this.forgetListeners();
  }

  #isKnown(id: string): boolean {
    return this.disk.messages.has(id) || this.disk.ended.has(id);
  }

  #store({ envelope }: VerifiedItem): ItemResult {
    const { disk } = this;
    const { message_id: id } = envelope.header;
    for (const key of disk.quarantine.keys()) if (key.startsWith(id)) disk.quarantine.delete(key);
    if (this.#isKnown(id)) return 'duplicate';
    disk.messages.set(id, {
      row: ++disk.row,
      envelope,
      storedAtMs: disk.storedAtMs,
      expiresAtMs: expiresAt(envelope.header),
    });
    return 'stored';
  }

  #quarantine(item: VerifiedItem): ItemResult {
    const { disk } = this;
    const { header, signature } = item.envelope;
    const key = pairKey(header.message_id, signature);
    if (this.#isKnown(header.message_id) || disk.quarantine.has(key)) return 'duplicate';
    let ofAuthor = 0;
    for (const { envelope } of disk.quarantine.values())
      if (envelope.header.sender_id === header.sender_id) ofAuthor++;
    if (ofAuthor >= QUARANTINE_PER_AUTHOR_MAX || disk.quarantine.size >= QUARANTINE_MAX)
      return 'quarantineFull';
    const expiresAtMs = expiresAt(header);
    disk.quarantine.set(key, {
      ...item,
      row: ++disk.row,
      storedAtMs: disk.storedAtMs,
      expiresAtMs,
    });
    return 'quarantined';
  }

  #rowOf(cursor: string): number {
    const [, epoch, row] = /^m(\d{1,12})\.(\d{1,12})$/.exec(cursor) ?? [];
    if (Number(epoch) === this.disk.epoch) return Number(row);
    throw gossipError('MESH_ERR_GOSSIP_CURSOR', 'Reading a page: the cursor is not of this store.');
  }

  #feed(): FeedItem[] {
    const { messages, quarantine } = this.disk;
    return [
      ...[...messages.values()].map((one) => ({ ...one, isVerified: true })),
      ...[...quarantine.values()].map((one) => ({ ...one, isVerified: false })),
    ]
      .toSorted((a, b) => a.row - b.row)
      .map(({ row, envelope, isVerified, storedAtMs }) => ({
        row,
        envelope,
        isVerified,
        storedAtMs,
      }));
  }
}
