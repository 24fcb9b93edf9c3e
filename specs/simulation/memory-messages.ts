/** What a peer has to send and what it has handled, in memory; see `memory-peer-store.ts`. */
import type { Delivery, OutboxResult } from '../../actors/gossip/ports/peer-store.ts';
import { isAlive, type Envelope } from '../../machines/gossip/envelope.ts';
import { pairKey, type PeerDisk } from './peer-disk.ts';

export class MemoryMessages {
  readonly disk: PeerDisk;
  readonly #mailListeners = new Set<() => void>();

  constructor(disk: PeerDisk) {
    this.disk = disk;
  }

  async markSeen(
    entries: readonly { readonly messageId: string; readonly expiresAtMs: number }[],
  ): Promise<readonly string[]> {
    const { seen } = this.disk;
    const fresh: string[] = [];
    for (const { messageId, expiresAtMs } of entries) {
      if (seen.has(messageId)) continue;
      seen.set(messageId, expiresAtMs);
      fresh.push(messageId);
    }
    return fresh;
  }

  async addOutgoing(envelope: Envelope, recipients: readonly string[]): Promise<void> {
    const { outbox } = this.disk;
    const messageId = envelope.header.message_id;
    for (const recipient of recipients) {
      const key = pairKey(messageId, recipient);
      if (outbox.has(key)) continue;
      const fresh = {
        state: 'waiting',
        arrivedAtMs: null,
        isUnderWay: true,
        attempts: 0,
        dueAtMs: 0,
        code: null,
        reason: null,
      } as const;
      outbox.set(key, { envelope, messageId, recipient, ...fresh });
    }
    this.notifyMail();
  }

  async dueOutgoing(nowMs: number, limit: number) {
    return this.#waiting(nowMs)
      .filter(({ dueAtMs }) => dueAtMs <= nowMs)
      .toSorted((a, b) => a.dueAtMs - b.dueAtMs)
      .slice(0, limit);
  }

  async nextOutgoingAtMs(nowMs: number): Promise<number | null> {
    const due = this.#waiting(nowMs).map(({ dueAtMs }) => dueAtMs);
    return due.length === 0 ? null : Math.min(...due);
  }

  async settleOutgoing(results: readonly OutboxResult[]): Promise<void> {
    const { outbox } = this.disk;
    for (const result of results) {
      const key = pairKey(result.messageId, result.recipient);
      const item = outbox.get(key);
      if (!item?.isUnderWay) continue;
      const next = ({ sent: 'sent', retry: 'waiting', dead: 'refused' } as const)[result.type];
      const state = item.state === 'sent' ? 'sent' : next;
      const { code, reason } = result.type === 'sent' ? { code: null, reason: null } : result;
      const dueAtMs = result.type === 'dead' ? undefined : result.dueAtMs;
      const again = { dueAtMs: dueAtMs ?? 0, isUnderWay: dueAtMs !== undefined };
      outbox.set(key, { ...item, ...again, state, attempts: item.attempts + 1, code, reason });
    }
  }

  async markArrived(recipient: string, ids: readonly string[], nowMs: number): Promise<void> {
    for (const key of ids.map((id) => pairKey(id, recipient))) {
      const item = this.disk.outbox.get(key);
      if (!item || (item.state === 'sent' && !item.isUnderWay)) continue;
      const arrived = { state: 'sent', isUnderWay: false, code: null, reason: null } as const;
      this.disk.outbox.set(key, { ...item, ...arrived, arrivedAtMs: nowMs });
    }
  }

  async heldAmong(ids: readonly string[]): Promise<readonly string[]> {
    return ids.filter((id) => this.disk.messages.has(id));
  }

  async deliveries(messageIds?: readonly string[]): Promise<readonly Delivery[]> {
    const all = [...this.disk.outbox.values()].map(
      ({ messageId, recipient, state, arrivedAtMs, attempts, code, reason }): Delivery => ({
        messageId,
        recipient,
        state,
        arrivedAtMs,
        attempts,
        code,
        reason,
      }),
    );
    if (messageIds === undefined)
      return all.filter(({ state }) => state === 'refused').toReversed();
    return messageIds.flatMap((id) => all.filter(({ messageId }) => messageId === id));
  }

  async resend(messageId?: string): Promise<number> {
    let count = 0;
    for (const [key, item] of this.disk.outbox) {
      const isMeant =
        messageId === undefined
          ? item.isUnderWay && item.dueAtMs > 0
          : item.messageId === messageId && (item.isUnderWay || item.state === 'refused');
      if (!isMeant) continue;
      const state = item.state === 'sent' ? 'sent' : 'waiting';
      this.disk.outbox.set(key, { ...item, state, dueAtMs: 0, isUnderWay: true });
      count++;
    }
    if (count > 0) this.notifyMail();
    return count;
  }

  onOutgoing(listener: () => void): () => void {
    this.#mailListeners.add(listener);
    return () => this.#mailListeners.delete(listener);
  }

  protected count(wanted: Delivery['state']): number {
    return [...this.disk.outbox.values()].filter(({ state }) => state === wanted).length;
  }

  protected notifyMail(): void {
    for (const listener of this.#mailListeners) listener();
  }

  protected forgetListeners(): void {
    this.#mailListeners.clear();
  }

  #waiting(nowMs: number) {
    return [...this.disk.outbox.values()].filter(
      ({ isUnderWay, envelope }) => isUnderWay && isAlive(envelope.header, nowMs),
    );
  }
}
