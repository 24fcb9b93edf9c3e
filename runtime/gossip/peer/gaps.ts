/** Both sides of the protocol that closes gaps between direct messages. See the folder's README. */
import { examine, settle } from '../../../actors/gossip/intake.ts';
import type { Signer } from '../../../actors/gossip/ports/envelopes.ts';
import type { PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import type { GapProtocol, GossipPorts } from '../../../actors/gossip/ports/services.ts';
import { queueMeta, sendReceipts } from '../../../actors/gossip/receipts.ts';
import type { Envelope } from '../../../machines/gossip/envelope.ts';
import { gossipError } from '../../../machines/gossip/gossip-errors.ts';
import {
  FILL_ITEMS_MAX,
  REQUESTED_IDS_MAX,
  TTL_SECONDS_MAX,
} from '../../../machines/gossip/limits.ts';
import type { Gap, GapFill, KeyReplaced } from '../../../machines/gossip/meta-message.schema.ts';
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
  message: Gap | GapFill | KeyReplaced,
  createdAtMs: number,
  ttlSeconds: number,
) {
  const body = metaCodec.encode(message);
  return signer.sign({ kind: 'meta', recipientId, body, createdAtMs, seq: 0, ttlSeconds });
}

/** Returns a function that signs fills. Each also carries this peer's key changes, and their place. */
async function fillSigner({ store, own }: Parts, to: string, rotatedAtMs: number) {
  const empty = { ...(await store.placeFor(to)), envelopes: [], vouched: [], voids: [] };

  return (fill: Partial<Fill>, nowMs: number, ttlSeconds = TTL_SECONDS_MAX) => {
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
  const sign = await fillSigner(parts, to, rotatedAtMs);

  return (voids: VoidRange[]): Envelope[] => {
    if (voids.length > 0) return [sign({ voids }, clock.now(), ttlSeconds)];
    return own.keys.length > 1 ? [sign({}, keyChangeTime(rotatedAtMs, clock.now()))] : [];
  };
}

/** Gives a key change its place in each sequence, and vouches for the unconfirmed messages before it. */
export async function placeKeyChange(parts: Parts, rotatedAtMs: number): Promise<void> {
  for (const [to, { vouched, voids }] of await parts.store.placeKeyChange(rotatedAtMs)) {
    const sign = await fillSigner(parts, to, rotatedAtMs);
    while (vouched.length > 0) {
      const fill = { vouched: vouched.splice(0, REQUESTED_IDS_MAX), voids };
      await queueMeta(parts, sign(fill, rotatedAtMs));
    }
  }
}

export const gapProtocol = (parts: Parts): GapProtocol => ({
  confirm: (ports, received) => confirm(parts, ports, received),
  report: (ports) => report(parts, ports),
  answer: async (ports, gap) => {
    const { store, clock } = parts;
    const sign = await fillSigner(parts, gap.peer_id, await store.mark('rotated'));
    await queueMeta(ports, sign(await store.fillFor(gap, clock.now()), clock.now()));
  },
  accept: (ports, fill, createdAtMs, signal) => accept(parts, ports, fill, createdAtMs, signal),
  tellFormerKeys: (ports, envelopes) => tellFormerKeys(parts, ports, envelopes),
  noteReplaced: (ports, replaced) => noteReplaced(parts, ports, replaced),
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
  const hasGaps = (await store.gaps(nowMs)).length > 0;
  if (hasGaps) await store.releaseHeld(nowMs);
  await confirm(parts, ports, []);
  if (!hasGaps) return;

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
  parts: Parts,
  ports: GossipPorts,
  fill: GapFill,
  createdAtMs: number,
  signal: AbortSignal,
) {
  const { store, own, clock } = parts;
  const changes = await verifyKeyChanges(ports, fill, createdAtMs, signal);
  const authorIds = new Set([fill.peer_id, ...changes.map(({ formerId }) => formerId)]);
  const contacts = new Set((await store.peers()).map(({ peerId }) => peerId));

  // A contact's key change takes effect now, and enters the feed at its place.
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
  const place = { stream: fill.stream, after: fill.key_changed_after };
  const verified = settlement.verified.map((item) =>
    item.envelope.header.kind === 'public' ? { ...item, place } : item,
  );
  await settle(ports, { ...settlement, verified });
  await store.applyFill(fill, changes, clock.now());

  // Readers have skipped these messages, so they get new rows.
  const late = await store.vouchedLate(fill.vouched);
  const items = late.map((envelope) => ({ id: envelope.header.message_id, envelope }));
  if (items.length > 0) await store.replace(items, clock.now());

  // A key that was already replaced cannot name another successor, so this author stays a stranger.
  const formerIds = changes.map(({ formerId }) => formerId);
  if (formerIds.length === 0 || (await contactOf(store, [fill.peer_id]))) return;
  if (await contactOf(store, formerIds))
    await sendKeyReplaced(parts, ports, fill.peer_id, fill.peer_id, fill.vouched);
}

/** Finds a contact that has one of these IDs, or had it before. */
async function contactOf(store: Parts['store'], ids: readonly string[]) {
  const changes = (await store.successors()).filter(({ formerId }) => ids.includes(formerId));
  const wanted = new Set([...ids, ...changes.map(({ peerId }) => peerId)]);
  return (await store.peers()).find(({ peerId }) => wanted.has(peerId));
}

function sendKeyReplaced(
  { own, clock }: Parts,
  ports: GossipPorts,
  to: string,
  formerId: string,
  ids: string[],
) {
  const replaced: KeyReplaced = {
    type: 'key_replaced',
    peer_id: own.peerId,
    former_id: formerId,
    message_ids: ids,
  };
  return queueMeta(ports, signMeta(own, to, replaced, clock.now(), TTL_SECONDS_MAX));
}

async function tellFormerKeys(parts: Parts, ports: GossipPorts, envelopes: readonly Envelope[]) {
  if (envelopes.length === 0) return;
  const formerIds = new Set((await parts.store.successors()).map(({ formerId }) => formerId));
  const headers = envelopes
    .map(({ header }) => header)
    .filter((one) => formerIds.has(one.sender_id));

  for (const [sender, signed] of Map.groupBy(headers, (header) => header.sender_id)) {
    // A blocked author is no contact, and gets no answer.
    if (!(await contactOf(parts.store, [sender]))) continue;
    const ids = signed.filter(({ kind }) => kind === 'direct').map(({ message_id: id }) => id);
    await sendKeyReplaced(parts, ports, sender, sender, ids);
  }
}

/** A peer that has rotated its key ignores the message, which answers one that was still on its way. */
async function noteReplaced(parts: Parts, ports: GossipPorts, replaced: KeyReplaced) {
  const { store, own } = parts;
  const { peer_id: sender, former_id: formerId } = replaced;
  const contact = await contactOf(store, [sender]);
  if (contact === undefined) return;
  const isOwn = formerId === own.peerId;
  if (!isOwn && (formerId !== sender || contact.peerId === sender)) return;

  const name = contact.name ?? contact.peerId;
  const error = gossipError(
    'MESH_ERR_GOSSIP_KEY_REPLACED',
    isOwn
      ? `${name} has replaced this peer's key. If this peer was restored from a backup, ${name} must run mesh peer replace.`
      : `${name} still uses a replaced key. If that peer was restored from a backup, run mesh peer replace.`,
  );
  ports.counters.refuse(error.code, sender);
  ports.warn(`exchanging messages with ${name}`, error);
  if (!isOwn) return;

  await store.markRefused(contact.peerId, replaced.message_ids, error);
  await sendKeyReplaced(parts, ports, sender, formerId, []);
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
