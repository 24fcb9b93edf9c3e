/** Both sides of the protocol that closes gaps between direct messages. See the folder's README. */
import { examine, settle } from '../../../actors/gossip/intake.ts';
import type { Signer } from '../../../actors/gossip/ports/envelopes.ts';
import type { PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import type { GapProtocol, GossipPorts } from '../../../actors/gossip/ports/services.ts';
import { queueMeta, sendReceipts } from '../../../actors/gossip/receipts.ts';
import type { Envelope } from '../../../machines/gossip/envelope.ts';
import {
  FILL_ITEMS_MAX,
  REQUESTED_IDS_MAX,
  TTL_SECONDS_MAX,
} from '../../../machines/gossip/limits.ts';
import type { Gap, GapFill } from '../../../machines/gossip/meta-message.schema.ts';
import { INBOX_BATCH_MAX } from '../../../machines/gossip/session-limits.ts';
import { metaCodec } from '../meta-codec.ts';
import { keyChangeTime, newKeyIn, type OwnKeys } from '../signer.ts';
import type { Fill, GapStore } from '../store/gap-store.ts';
import type { VoidRange } from '../store/ordering.ts';
import type { UserDataStore } from '../store/user-data.ts';

interface Parts {
  readonly store: PeerStore & UserDataStore & GapStore;
  readonly own: OwnKeys;
  readonly clock: { now(): number };
}

/**
 * A gap is reported often for an author who is online, with a lifetime just above the clock skew,
 * and rarely for one who returns within a week. Neither fills the author's inbox.
 */
const REPORTS = [
  { everyMs: 10_000, ttlSeconds: 150 },
  { everyMs: 60 * 60_000, ttlSeconds: TTL_SECONDS_MAX },
];

/** Equal arguments give an equal envelope, which the outbox queues only once. */
function signMeta(
  signer: Signer,
  recipientId: string,
  message: Gap | GapFill,
  createdAtMs: number,
  ttlSeconds: number,
) {
  const body = metaCodec.encode(message);
  return signer.sign({ kind: 'meta', recipientId, body, createdAtMs, seq: 0, ttlSeconds });
}

/** Returns a function that signs fills. Each fill also carries this peer's key changes. */
async function fillSigner({ store, own }: Parts, rotatedAtMs: number) {
  const empty = { stream: await store.ownStream(), envelopes: [], vouched: [], voids: [] };

  return (to: string, fill: Partial<Fill>, nowMs: number, ttlSeconds = TTL_SECONDS_MAX) => {
    const keys = own.keys.slice(0, 1 + FILL_ITEMS_MAX);
    const message: GapFill = {
      type: 'gap_fill',
      peer_id: own.peerId,
      key_changes: keys
        .slice(1)
        .map(({ id }) => own.keyChange(id, keyChangeTime(rotatedAtMs, nowMs))),
      sender_keys: Object.fromEntries(
        keys.map(({ id, publicKey }) => [id, Buffer.from(publicKey).toString('hex')]),
      ),
      ...empty,
      ...fill,
    };
    return signMeta(own, to, message, nowMs, ttlSeconds);
  };
}

/** Returns a function that signs what a reader needs to release the next message without asking. */
export async function fillsAhead(parts: Parts, to: string, ttlSeconds: number) {
  const { store, own, clock } = parts;
  const rotatedAtMs = await store.mark('rotated');
  const sign = await fillSigner(parts, rotatedAtMs);

  return (voids: VoidRange[]): Envelope[] => {
    if (voids.length > 0) return [sign(to, { voids }, clock.now(), ttlSeconds)];
    return own.keys.length > 1 ? [sign(to, {}, keyChangeTime(rotatedAtMs, clock.now()))] : [];
  };
}

/** Gives a key change its place in each sequence: the new key lists the messages that come before it. */
export async function vouchForInFlight(parts: Parts, rotatedAtMs: number): Promise<void> {
  const sign = await fillSigner(parts, rotatedAtMs);
  const byRecipient = Map.groupBy(await parts.store.inFlight(), ({ recipient }) => recipient);

  for (const [to, messages] of byRecipient)
    while (messages.length > 0) {
      const vouched = messages.splice(0, REQUESTED_IDS_MAX).map(({ id }) => id);
      await queueMeta(parts, sign(to, { vouched }, rotatedAtMs));
    }
}

export const gapProtocol = (parts: Parts): GapProtocol => ({
  confirm: (ports, received) => confirm(parts, ports, received),
  report: (ports) => report(parts, ports),
  answer: async (ports, gap) => {
    const { store, clock } = parts;
    const sign = await fillSigner(parts, await store.mark('rotated'));
    await queueMeta(ports, sign(gap.peer_id, await store.fillFor(gap, clock.now()), clock.now()));
  },
  accept: (ports, fill, createdAtMs, signal) => accept(parts, ports, fill, createdAtMs, signal),
});

async function confirm(
  { store }: Parts,
  ports: GossipPorts,
  received: readonly { readonly envelope: Envelope }[],
) {
  for (let others = received; ; others = []) {
    const released = await store.unconfirmed(INBOX_BATCH_MAX);
    await sendReceipts(ports, [...others, ...released]);

    const last = released.at(-1);
    if (last === undefined) return;
    await store.markConfirmed(last.row);
  }
}

async function report(parts: Parts, ports: GossipPorts): Promise<void> {
  const { store, own, clock } = parts;
  const nowMs = clock.now();
  if ((await store.gaps(nowMs)).length > 0) await store.releaseHeld(nowMs);
  await confirm(parts, ports, []);

  const reports = (await store.gaps(nowMs)).flatMap(({ author, ...gap }) => {
    // The author may not know this peer's current key yet.
    const signer = own.signerOf(gap.peer_id) ?? own;
    const message = { ...gap, peer_id: signer.peerId };
    return REPORTS.map(({ everyMs, ttlSeconds }) =>
      signMeta(signer, author, message, nowMs - (nowMs % everyMs), ttlSeconds),
    );
  });
  await Promise.all(reports.map((envelope) => queueMeta(ports, envelope)));
}

async function accept(
  { store, own, clock }: Parts,
  ports: GossipPorts,
  fill: GapFill,
  createdAtMs: number,
  signal: AbortSignal,
) {
  const changes = await verifyKeyChanges(ports, fill, createdAtMs, signal);
  const authorIds = new Set([fill.peer_id, ...changes.map(({ formerId }) => formerId)]);
  const contacts = new Set((await store.peers()).map(({ peerId }) => peerId));

  // A contact's key change is shown in the feed, like one that arrives by itself.
  const shown = changes
    .filter(({ formerId }) => contacts.has(formerId))
    .map(({ envelope }) => envelope);
  const { settlement } = await examine(
    ports,
    {
      from: own.peerId,
      items: [...shown, ...fill.envelopes],
      senderKeys: fill.sender_keys,
      refusalOf: ({ kind, message_id: id, sender_id: sender, recipient_id: recipient }) => {
        const isRepeat = kind === 'direct' && authorIds.has(sender) && own.isOwn(recipient);
        const isShown = shown.some(({ header }) => header.message_id === id);
        return isRepeat || isShown ? null : 'MESH_ERR_GOSSIP_UNSOLICITED';
      },
    },
    signal,
  );
  await settle(ports, settlement);
  await store.applyFill(fill, changes, clock.now());
}

/** Returns the fill's valid key changes that lead to its author. */
async function verifyKeyChanges(
  { verifier, counters }: GossipPorts,
  fill: GapFill,
  createdAtMs: number,
  signal: AbortSignal,
) {
  const changes = [];
  for (const opened of await verifier.open(fill.key_changes, createdAtMs)) {
    const publicKey = opened.ok ? newKeyIn(opened.envelope) : undefined;
    if (!opened.ok || !publicKey || verifier.peerIdOf(publicKey) !== fill.peer_id) continue;

    const { envelope } = opened;
    const formerId = envelope.header.sender_id;
    const check = { envelope, publicKey: fill.sender_keys[formerId] ?? '' };
    const [isValid] = await verifier.verify([check], signal);
    if (isValid) changes.push({ formerId, publicKey, envelope });
  }
  const invalid = fill.key_changes.length - changes.length;
  if (invalid > 0) counters.refuse('MESH_ERR_GOSSIP_META', fill.peer_id, invalid);
  return changes;
}
