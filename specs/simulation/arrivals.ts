/** The rules for direct messages in the world with long outages: `arrived` is true, and gaps close. */
import type { MessageView } from '../../runtime/gossip/message-view.ts';
import type { OutagePeer } from './outage-peer.ts';

const GAP_WAIT_MAX_MS = 30_000;

/** A direct or group message. `id` is set once a call has confirmed it. */
export interface Sent {
  readonly from: OutagePeer;
  readonly to: OutagePeer | undefined;
  readonly request: { id: string; text: string; to?: string; group?: string; ttlSeconds?: number };
  id?: string;
  sequence?: number;
  /** Its sender has seen it as `arrived`. */
  isArrived?: boolean;
  /** Its reader deleted it by blocking the sender. */
  isRejected?: boolean;
  /** A restore removed it from its reader's feed, which had reached this row. */
  lostAfter?: number;
  /** A restore removed it from its sender's store. */
  isForgotten?: boolean;
}

export const hasInFeed = async ({ store }: OutagePeer, { id }: Sent): Promise<boolean> =>
  (await store.findMessages(id, 1)).length > 0;

export class Arrivals {
  readonly #sent: readonly Sent[];
  readonly #expect: (holds: boolean, otherwise: string) => void;
  /** When each present gap was first seen while both peers were online. */
  #gapsSinceMs = new Map<string, number>();

  constructor(sent: readonly Sent[], expect: (holds: boolean, otherwise: string) => void) {
    this.#sent = sent;
    this.#expect = expect;
  }

  /** Call it whenever time has passed. `online` has the peers that run and reach the relay. */
  async observe(online: readonly OutagePeer[], nowMs: number): Promise<void> {
    const open = this.#sent.filter(({ to, id, isArrived }) => to && id && !isArrived);
    const changed = open.filter(({ from }) => from.hasCommitted);
    for (const { from } of changed) from.hasCommitted = false;
    for (const sent of changed) {
      const [delivery] = await sent.from.store.deliveries([sent.id]);
      if (!delivery?.arrivedAtMs) continue;
      sent.isArrived = true;
      const isVisible = isAccountedFor(sent, sent.to.read) || (await hasInFeed(sent.to, sent));
      this.#expect(isVisible, `${sent.request.id} has arrived, but ${sent.to.name} cannot see it`);
    }

    const gaps = new Map<string, number>();
    for (const reader of online)
      for (const { author } of await reader.store.gaps(nowMs)) {
        const sender = online.find(({ own }) => own.isOwn(author));
        if (sender === undefined) continue;
        const gap = `${reader.name} holds messages of ${sender.name}`;
        gaps.set(gap, this.#gapsSinceMs.get(gap) ?? nowMs);
        this.#expect(nowMs - gaps.get(gap) <= GAP_WAIT_MAX_MS, `${gap} for more than 30 s`);
      }
    this.#gapsSinceMs = gaps;
  }

  /** Call it in the end. `read` is the `tail` that must yield this sender's messages. */
  check(from: OutagePeer, to: OutagePeer, read: readonly MessageView[]): void {
    const all = this.#sent.filter((sent) => sent.from === from && sent.to === to);
    for (const sent of all.filter(({ isArrived }) => isArrived)) {
      const { request, sequence, lostAfter } = sent;
      this.#expect(
        isAccountedFor(sent, read),
        `${request.id} has arrived, but the tail of ${to.name} skips it`,
      );
      if (lostAfter === undefined || all.some(({ isRejected }) => isRejected)) continue;

      const later = read.filter(
        (message) =>
          message.row > lostAfter && from.own.isOwn(message.author) && message.sequence >= sequence,
      );
      const isCounted = later.some((message) => message.sequence - message.missed <= sequence);
      this.#expect(
        later.length === 0 || isCounted,
        `a restore lost ${request.id}, and no \`missed\` counts it`,
      );
    }
  }
}

const isAccountedFor = ({ request, isRejected, lostAfter }: Sent, read: readonly MessageView[]) =>
  isRejected === true || lostAfter !== undefined || read.some(({ text }) => text === request.text);
