/** Converts stored messages and peers into views for display. */
import type {
  Delivery,
  FeedItem,
  PeerRecord,
  PeerStore,
} from '../../../actors/gossip/ports/peer-store.ts';
import { EVERYBODY, expiresAt, type Envelope } from '../../../machines/gossip/envelope.ts';
import { gossipError } from '../../../machines/gossip/gossip-errors.ts';
import { bodyOf } from '../envelope-crypto.ts';
import { readingKeys } from '../groups/log.ts';
import type { DeliveryView, MessageView, PeerView } from '../message-view.ts';
import { positionOf } from '../position.ts';
import { openDirect, openGroup } from '../sealed.ts';
import { newKeyIn, type OwnKeys } from '../signer.ts';
import type { GroupStore } from '../store/group-store.ts';
import type { UserDataStore } from '../store/user-data.ts';
import { excludedBy, invitationIn, type GroupKeys } from './groups.ts';
import { isAcceptance } from './invitations.ts';
import type { PeerControl } from './peer-control.ts';
import type { PeerPaths } from './peer-home.ts';

/** The keys available for decrypting messages. */
export interface DecryptionKeys {
  readonly own: Pick<OwnKeys, 'peerId' | 'isOwn' | 'secretKeyOf'>;
  readonly groups: readonly GroupKeys[];
}

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
export const iso = (ms: number): string => new Date(ms).toISOString();
const isoOrNull = (ms: number | null): string | null => (ms === null ? null : iso(ms));

/** A message that arrives this long after it was written was missed or forwarded. */
const LATE_MS = 5 * 60_000;

export interface RowParts {
  readonly store: PeerStore & UserDataStore & GroupStore;
  readonly paths: PeerPaths;
  readonly own: OwnKeys;
  readonly clock: { now(): number };
}

/** Characters quoted from the message being replied to. */
const QUOTED_CHARS = 80;

/** Builds message views, reading names, keys and replied-to messages once per batch. */
export async function rowsOf(
  { store, own }: RowParts,
  items: readonly FeedItem[],
): Promise<MessageView[]> {
  if (items.length === 0) return [];

  const quotedItems = await quotedBy(store, items);
  const all = [...items, ...quotedItems];
  const hasGroups = all.some(({ envelope }) => envelope.header.kind === 'group');
  const decryptionKeys = { own, groups: hasGroups ? await readingKeys({ store }) : [] };
  const keys = await keysFor(store, all);

  const names = await namesIn(store);
  const successors = new Map((await store.successors()).map((change) => [change.formerId, change]));
  const contacts = new Set((await store.peers()).map(({ peerId }) => peerId));

  const ids = items.map(({ envelope }) => envelope.header.message_id);
  const readRow = await store.mark('read');
  const kept = await store.keptAmong(ids);
  const quoted = new Map(
    quotedItems.map(({ envelope }) => [
      envelope.header.message_id,
      textLine(decodeText(envelope, keys, decryptionKeys).text)?.slice(0, QUOTED_CHARS) ?? null,
    ]),
  );
  const deliveries = await deliveriesOf(store, items, own, names);

  return items.map((item): MessageView => {
    const { row, envelope, isVerified, storedAtMs, missed = 0 } = item;
    const { header } = envelope;
    const body = bodyOf(envelope);
    const { text, group } = decodeText(envelope, keys, decryptionKeys);
    const isOwn = own.isOwn(header.sender_id);
    const idOf = (id: string): string =>
      own.isOwn(id) ? own.peerId : (successors.get(id)?.peerId ?? id);
    const invitation = invitationIn(text);
    const change = successors.get(header.sender_id);
    const name = names.get(header.sender_id) ?? null;
    // Anyone who obtained the former key could have written messages that arrived after the change.
    const isSuspect = !item.isInSequence && row > (change?.row ?? row);

    return {
      row,
      id: header.message_id,
      kind: header.kind === 'meta' ? 'public' : header.kind,
      author: idOf(header.sender_id),
      authorName: name !== null && isSuspect ? `${name} (former key)` : name,
      recipient: header.recipient_id === EVERYBODY ? null : idOf(header.recipient_id),
      recipientName: names.get(header.recipient_id) ?? null,
      group,
      text: newKeyIn(envelope) === undefined ? textLine(text) : '(has a new key)',
      invitation: (invitation?.key ?? null) === null ? null : (invitation?.name ?? null),
      bytes: body.length,
      createdAt: iso(header.created_at),
      expiresAt: iso(expiresAt(header)),
      storedAt: iso(storedAtMs),
      isVerified,
      isContact: isVerified && !isSuspect && contacts.has(idOf(header.sender_id)),
      sequence: positionOf(envelope)?.sequence ?? null,
      missed,
      isOwn,
      isUnread: !isOwn && row > readRow,
      isLate: !isOwn && storedAtMs - header.created_at > LATE_MS,
      isKept: kept.has(header.message_id),
      replyTo: header.reply_to ?? null,
      replyToText: quoted.get(header.reply_to ?? '') ?? null,
      deliveries: deliveries.get(header.message_id) ?? [],
    };
  });
}

/** Returns the messages being replied to, except those from muted or blocked authors. */
async function quotedBy(store: UserDataStore, items: readonly FeedItem[]): Promise<FeedItem[]> {
  const ids = new Set(items.flatMap(({ envelope }) => envelope.header.reply_to ?? []));
  const found: FeedItem[] = [];
  for (const id of ids) found.push(...(await store.findMessages(id, 1)));
  const hidden = new Set((await store.rules()).map(({ peerId }) => peerId));
  return found.filter(({ envelope }) => !hidden.has(envelope.header.sender_id));
}

export async function keysFor(store: PeerStore, items: readonly FeedItem[]) {
  const counterparts = items
    .filter(({ envelope }) => envelope.header.kind === 'direct')
    .flatMap(({ envelope: { header } }) => [header.sender_id, header.recipient_id]);
  return counterparts.length === 0 ? {} : store.keysOf([...new Set(counterparts)]);
}

async function deliveriesOf(
  store: PeerStore,
  items: readonly FeedItem[],
  own: Pick<OwnKeys, 'isOwn'>,
  names: ReadonlyMap<string, string>,
): Promise<ReadonlyMap<string, readonly DeliveryView[]>> {
  const sentIds = items
    .filter(({ envelope }) => own.isOwn(envelope.header.sender_id))
    .map(({ envelope }) => envelope.header.message_id);
  const sent = sentIds.length === 0 ? [] : await store.deliveries(sentIds);
  return Map.groupBy(
    sent.map((one) => deliveryRow(one, names)),
    ({ id }) => id,
  );
}

/** Contact names, by current and former ID. */
export async function namesIn(
  store: Pick<PeerStore & UserDataStore, 'peers' | 'successors'>,
): Promise<ReadonlyMap<string, string>> {
  const names = new Map<string, string>();
  for (const { peerId, name } of await store.peers()) if (name !== null) names.set(peerId, name);
  for (const { formerId, peerId } of await store.successors()) {
    const name = names.get(peerId);
    if (name !== undefined) names.set(formerId, name);
  }
  return names;
}

/**
 * The display text of a message. Protocol messages are replaced by a description that omits their
 * secrets.
 */
export function textLine(text: string | null): string | null {
  if (isAcceptance(text)) return '(accepts an invitation)';
  const invitation = invitationIn(text);
  if (invitation === undefined) return text;
  const { name, key, members } = invitation;
  if (key !== null) return `(shares the group ${name})`;
  if (excludedBy(invitation).length > 0) return `(excludes a member from ${name})`;
  if (members.length > 1) return `(asks for the key of ${name})`;
  return members.length === 0 ? `(leaves the group ${name})` : `(has a new key in ${name})`;
}

export function decodeText(
  envelope: Envelope,
  keys: Readonly<Record<string, string>>,
  decryptionKeys: DecryptionKeys,
): { readonly text: string | null; readonly group: string | null } {
  try {
    const { body, group = null } = clearBody(envelope, keys, decryptionKeys);
    return { text: utf8.decode(body), group };
  } catch {
    // The body is encrypted for someone else, or is not text.
    return { text: null, group: null };
  }
}

/** A decrypted body and its group's name, if any. */
interface Opened {
  readonly body: Uint8Array;
  readonly group?: string;
}

function clearBody(
  envelope: Envelope,
  keys: Readonly<Record<string, string>>,
  { own, groups }: DecryptionKeys,
): Opened {
  const { kind, sender_id: sender, recipient_id: recipient } = envelope.header;
  const body = bodyOf(envelope);
  if (kind === 'public') return { body };
  if (kind === 'group') return openWithAny(body, groups);
  const [end, other] = own.isOwn(sender) ? [sender, recipient] : [recipient, sender];
  const secretKey = own.secretKeyOf(end) ?? new Uint8Array();
  return { body: openDirect(body, { secretKey, otherKey: Buffer.from(keys[other] ?? '', 'hex') }) };
}

export function openWithAny(body: Uint8Array, groups: readonly GroupKeys[]): Opened {
  for (const { name, keys } of groups)
    for (const key of keys)
      try {
        return { body: openGroup(body, key), group: name };
      } catch {
        // The message may belong to another group or an older key, so try the next key.
      }
  throw new Error('No group key decrypts the message.');
}

export const peerRow = (record: PeerRecord, state: string, rule: PeerView['rule']): PeerView => ({
  peerId: record.peerId,
  name: record.name,
  isInvited: record.isInvited === true,
  rule,
  state,
  outcome: record.outcome,
  queriedAt: isoOrNull(record.queriedAtMs),
  completedAt: isoOrNull(record.completedAtMs),
  misbehaved: record.misbehaved,
});

export const deliveryRow = (
  { messageId, arrivedAtMs, ...delivery }: Delivery,
  names: ReadonlyMap<string, string>,
): DeliveryView => ({
  id: messageId,
  ...delivery,
  arrivedAt: isoOrNull(arrivedAtMs),
  recipientName: names.get(delivery.recipient) ?? null,
});

/** Rows read per batch. */
const PAGE = 200;

/**
 * Yields each message after row `after` once, oldest first, until the signal aborts. Notifications
 * only wake the loop and rows come from the store, so a slow reader misses nothing.
 */
export async function* tailOf(
  parts: RowParts,
  from: Parameters<PeerControl['tail']>[0],
  signal?: AbortSignal,
): AsyncGenerator<MessageView> {
  const { after, isContact } = typeof from === 'number' ? { after: from } : from;
  // Anyone who knows the peer's key can send it a direct message, and a program would act on it.
  const isForeign = ({ kind, isOwn, isVerified }: MessageView): boolean =>
    kind === 'direct' && !(isOwn && isVerified);
  if (!signal?.aborted && after > (await parts.store.lastRow()))
    throw gossipError('MESH_ERR_GOSSIP_CURSOR', `This peer's store has never had row ${after}.`);
  let arrival = Promise.withResolvers<void>();
  const wake = (): void => {
    arrival.resolve();
  };
  const unlisten = parts.store.onFeed(wake);
  signal?.addEventListener('abort', wake);
  const isLeft = (): boolean => signal?.aborted === true;
  try {
    for (let row = after; !isLeft();) {
      // Reset before reading, so that a message that arrives during the read wakes the next
      // iteration.
      arrival = Promise.withResolvers();
      const items = await parts.store.feed(row, PAGE);
      for (const message of await rowsOf(parts, items))
        if (message.isContact || !(isContact ?? isForeign(message))) yield message;
      row = items.at(-1)?.row ?? row;
      if (items.length === 0 && !isLeft()) await arrival.promise;
    }
  } finally {
    unlisten();
    signal?.removeEventListener('abort', wake);
  }
}
