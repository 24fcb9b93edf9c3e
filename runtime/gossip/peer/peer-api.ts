/** Peer operations that need only the store: post, send, list, and manage contacts. */
import { hash } from 'node:crypto';
import type { EnvelopeDraft } from '../../../actors/gossip/ports/envelopes.ts';
import type { PeerRecord, PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import { EVERYBODY } from '../../../machines/gossip/envelope.ts';
import { BODY_BYTES_MAX, TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { isAcceptableKey } from '../../system/ed25519.ts';
import { pastedHex } from '../../system/saved-text.ts';
import { peerIdOf } from '../envelope-crypto.ts';
import { peerError } from '../errors.ts';
import {
  changeGroup,
  groupInfo,
  replaceMember,
  writeToGroup,
  type GroupTarget,
} from '../groups/commands.ts';
import type { GroupParts } from '../groups/draft.ts';
import { greet, sayToGroups } from '../groups/protocol.ts';
import { memberId } from '../groups/wire.ts';
import type { PeerInfo, PeerView, RelayRow } from '../message-view.ts';
import { AFTER_KEY_CHANGE, FILLS_GAPS, positionBytes, type Position } from '../position.ts';
import { SEALED_OVERHEAD_BYTES, sealDirect, sealGroup, toCurve25519 } from '../sealed.ts';
import type { OwnKeys } from '../signer.ts';
import type { GapStore } from '../store/gap-store.ts';
import type { GroupStore } from '../store/group-store.ts';
import type { OwnMessage, UserDataStore } from '../store/user-data.ts';
import { MESSAGES_MAX, findAuthor, findMessage, findMessages, findPeer } from './find.ts';
import { fillsAhead, placeKeyChange } from './gaps.ts';
import { invitationIn } from './groups.ts';
import type { PeerApi, PostRequest, SendRequest } from './peer-control.ts';
import { ensureNextKey, useNextKey, type PeerPaths } from './peer-home.ts';
import { namesIn, rowsOf, deliveryRow, peerRow } from './rows.ts';

export interface PeerApiParts {
  readonly store: PeerStore & UserDataStore & GapStore & GroupStore;
  readonly own: OwnKeys;
  readonly clock: Clock;
  readonly home: string;
  readonly paths: PeerPaths;
  /** Returns the requester's state for a peer ID. */
  readonly stateOf?: (peerId: string) => string;
  readonly relays?: () => readonly RelayRow[];
  readonly tallies?: () => Pick<PeerInfo, 'tallies' | 'refusals'>;
  readonly pid?: number;
}

export const groupPartsOf = (parts: PeerApiParts): GroupParts => ({
  ...parts,
  sealDirect: (request) => sealedMessage(parts, request),
});

/** Creates a peer's API. The caller must close the store. */
export function createPeerApi(parts: PeerApiParts): PeerApi {
  const { store, own } = parts;
  const publish = async (message: OwnMessage) => ({ id: await store.publish(message) });
  const send: PeerApi['send'] = (request) =>
    request.group === undefined
      ? sealedMessage(parts, request).then(publish)
      : writeToGroup(groupPartsOf(parts), request.group, (group) =>
          sealedMessage(parts, request, group).then(publish),
        );
  let changing: Promise<void> | undefined;

  return {
    info: () => infoOf(parts),
    peers: () => peersOf(parts),
    addPeer: (peer) => addPeer(parts, { ...peer, publicKey: pastedHex(peer.publicKey) }),
    removePeer: async (nameOrId) => {
      const record = await findPeer(store, nameOrId);
      await store.removePeer(record.peerId);
      return peerRow(record, stateOf(parts, record), null);
    },
    setRule: async ({ who: nameOrId, rule }) => {
      const peerId = await findAuthor(store, nameOrId);
      await store.setRule(peerId, rule);
      return { peerId };
    },

    group: (request) => changeGroup(groupPartsOf(parts), request),
    rotateKey: async () => {
      // Concurrent calls share one key rotation.
      await (changing ??= changeOwnKey(parts).finally(() => (changing = undefined)));
      return { peerId: own.peerId, publicKey: own.publicKey };
    },
    replacePeer: async ({ who: nameOrId, publicKey: pasted }) => {
      const publicKey = pastedHex(pasted);
      checkPeerKey(parts, publicKey);
      return rowOfPeer(parts, await replaceContactKey(parts, { who: nameOrId, publicKey }));
    },

    post: async (request) => {
      const body = bytesOf(request.text, BODY_BYTES_MAX);
      const to = { kind: 'public', recipientId: EVERYBODY } as const;
      return publish(await ownMessage(parts, request, to, () => body, await contactsOf(store)));
    },
    send,
    reply: async ({ id, ...request }) => {
      const { envelope } = await findMessage(store, id);
      const { kind, message_id: replyTo, sender_id: sender, recipient_id: to } = envelope.header;
      if (kind === 'public') return createPeerApi(parts).post({ ...request, replyTo });
      const [row] = await rowsOf(parts, await store.findMessages(replyTo, 1));
      const group = row?.group ?? null;
      if (group !== null) return send({ ...request, replyTo, group });
      return send({ ...request, replyTo, to: own.isOwn(sender) ? to : sender });
    },

    keep: async ({ id, isKept }) => {
      const { envelope } = await findMessage(store, id);
      await store.keep(envelope.header.message_id, isKept);
      return { id: envelope.header.message_id };
    },
    messages: async (query) => rowsOf(parts, await findMessages(parts, query)),
    markRead: async (row) => {
      await store.setMark('read', row);
      return { row: await store.mark('read') };
    },

    deadLetters: async () => {
      const names = await namesIn(store);
      return (await store.deliveries()).map((delivery) => deliveryRow(delivery, names));
    },
    resend: async (id) => {
      const { envelope } = await findMessage(store, id);
      return { deliveries: await store.resend(envelope.header.message_id) };
    },
  };
}

const stateOf = ({ stateOf: of }: PeerApiParts, { peerId }: Pick<PeerRecord, 'peerId'>): string =>
  of?.(peerId) ?? 'idle';

/** Lists contacts, and authors who are muted or blocked. */
async function peersOf(parts: PeerApiParts): Promise<PeerView[]> {
  const { store } = parts;
  const ruled = await store.rules();
  const rules = new Map(ruled.map(({ peerId, rule }) => [peerId, rule]));
  const records = await store.peers();
  const others = ruled.filter((one) => !records.some(({ peerId }) => peerId === one.peerId));
  return [...records, ...others.map((one) => ({ ...NEVER_QUERIED, ...one }))].map((record) =>
    peerRow(record, stateOf(parts, record), rules.get(record.peerId) ?? null),
  );
}

const NEVER_QUERIED = {
  queriedAtMs: null,
  completedAtMs: null,
  open: null,
  outcome: null,
  misbehaved: 0,
} as const;

/** Resolves `replyTo` to a full message ID. Rejects with MESH_ERR_PEER_MESSAGE_UNKNOWN. */
async function resolveReplyTo(
  { store }: PeerApiParts,
  { replyTo }: PostRequest,
): Promise<Pick<PostRequest, 'replyTo'>> {
  if (replyTo === undefined) return {};
  const { envelope } = await findMessage(store, replyTo);
  return { replyTo: envelope.header.message_id };
}

/** An encrypted message to one peer, to one peer under a group's key, or to a whole group. */
async function sealedMessage(
  parts: PeerApiParts,
  request: SendRequest,
  group?: GroupTarget,
): Promise<OwnMessage> {
  const { store, own } = parts;
  const text = bytesOf(request.text, BODY_BYTES_MAX - SEALED_OVERHEAD_BYTES);
  // A note to self is stored but not sent.
  const isNote = request.to === own.peerId;
  if (isNote) await store.addKey(own.peerId, own.publicKey);
  const peerId = request.to === undefined ? undefined : await findAuthor(store, request.to);
  if (peerId === undefined && group === undefined)
    throw peerError('MESH_ERR_PEER_MESSAGE', 'Cannot send the message: specify a peer or a group.');
  const otherKey = Buffer.from((await store.keysOf([peerId ?? '']))[peerId ?? ''] ?? '', 'hex');
  const directKeys = () => ({ secretKey: own.secretKey, otherKey });
  const seal = (at?: Position): Uint8Array =>
    group ? sealGroup(text, group.key) : sealDirect(text, directKeys(), at && positionBytes(at));
  const recipients = peerId === undefined ? (group?.members ?? []).map(memberId) : [peerId];
  const to = { kind: group ? 'group' : 'direct', recipientId: peerId ?? EVERYBODY } as const;
  return ownMessage(parts, request, to, seal, isNote ? [] : recipients);
}

const contactsOf = async (store: PeerStore): Promise<string[]> =>
  (await store.peers()).map(({ peerId }) => peerId);

/** A message that the store signs, stores and queues in one transaction, unless its `id` has been used. */
async function ownMessage(
  parts: PeerApiParts,
  request: SendRequest,
  to: Pick<EnvelopeDraft, 'kind' | 'recipientId'>,
  bodyAt: (position?: Position) => Uint8Array,
  recipients: readonly string[],
): Promise<OwnMessage> {
  const { own, clock } = parts;
  const { id: key, text, isKept = false } = request;
  const reply = await resolveReplyTo(parts, request);
  const draft = { ...to, ...reply, ttlSeconds: lifetimeOf(request) };
  const digest = hash('sha256', JSON.stringify([to.kind, request.to, request.group, text]));
  return {
    sign: (count, at) => {
      const flags = FILLS_GAPS + (own.keys.length > 1 ? AFTER_KEY_CHANGE : 0);
      const seq = at ? count + flags : count;
      return own.sign({ ...draft, body: bodyAt(at), createdAtMs: clock.now(), seq });
    },
    signFills: await fillsAhead(parts, to.recipientId, draft.ttlSeconds),
    publicKey: own.publicKey,
    recipients,
    // Group updates are repeated until they arrive, so they would disturb the numbering.
    isOrdered: to.kind === 'direct' && recipients.length > 0 && !invitationIn(text),
    isKept,
    ...(key && { request: { key, digest } }),
  };
}

async function infoOf(parts: PeerApiParts): Promise<PeerInfo> {
  const { store, own, home, relays, pid, tallies } = parts;
  return {
    peerId: own.peerId,
    publicKey: own.publicKey,
    meshId: own.meshId,
    home,
    pid: pid ?? null,
    relays: relays?.() ?? [],
    ...(await groupInfo(groupPartsOf(parts))),
    unread: await store.countUnread(
      own.keys.map(({ id }) => id),
      MESSAGES_MAX,
    ),
    counts: { ...(await store.counts()) },
    ...(tallies?.() ?? { tallies: {}, refusals: {} }),
  };
}

async function addPeer(
  parts: PeerApiParts,
  { publicKey, name: givenName }: { readonly publicKey: string; readonly name?: string },
): Promise<PeerView> {
  const name = givenName?.normalize('NFC');
  const { store } = parts;
  const peerId = checkPeerKey(parts, publicKey);
  const named = (await store.peers()).find((one) => one.name === name && one.peerId !== peerId);
  if (name !== undefined && named !== undefined)
    throw keyError(
      publicKey,
      `the name ${name} already belongs to ${named.peerId}; use mesh peer replace to change its key`,
    );
  await store.addPeer({ peerId, publicKey, name: name ?? null });
  return rowOfPeer(parts, peerId);
}

async function rowOfPeer(parts: PeerApiParts, peerId: string): Promise<PeerView> {
  const record = await findPeer(parts.store, peerId);
  return peerRow(record, stateOf(parts, record), null);
}

const keyError = (publicKey: string, found: string): Error =>
  peerError('MESH_ERR_PEER_KEY', `Cannot add the peer ${publicKey.slice(0, 64)}: ${found}.`);

/** Validates another peer's public key and returns its ID. */
function checkPeerKey({ own }: PeerApiParts, publicKey: string): string {
  const raw = Buffer.from(publicKey, 'hex');
  if (!/^[0-9a-f]{64}$/.test(publicKey)) throw keyError(publicKey, 'the key is not 64 hex digits');
  if (!isAcceptableKey(raw)) throw keyError(publicKey, 'the key is not a valid Ed25519 public key');
  const peerId = peerIdOf(raw);
  if (own.isOwn(peerId)) throw keyError(publicKey, "that is this peer's own key");
  return peerId;
}

function bytesOf(text: string, bytesMax: number): Uint8Array {
  const bytes = Buffer.from(text, 'utf8');
  const refused = (found: string): Error =>
    peerError('MESH_ERR_PEER_MESSAGE', `Cannot post the message: ${found}.`);
  if (bytes.length === 0) throw refused('its text is empty');
  if (bytes.length > bytesMax)
    throw refused(`its text is ${bytes.length} bytes, and the limit is ${bytesMax}`);
  if (!text.isWellFormed()) throw refused('its text contains an unpaired surrogate');
  return bytes;
}

/** Returns the lifetime. Throws MESH_ERR_PEER_MESSAGE if it is out of range. */
function lifetimeOf({ ttlSeconds = TTL_SECONDS_MAX }: PostRequest): number {
  if (Number.isInteger(ttlSeconds) && ttlSeconds >= 1 && ttlSeconds <= TTL_SECONDS_MAX)
    return ttlSeconds;
  throw peerError(
    'MESH_ERR_PEER_MESSAGE',
    `Cannot post the message: its lifetime must be 1 to ${TTL_SECONDS_MAX} s, got ${ttlSeconds} s.`,
  );
}

/**
 * Rotates this peer's key, notifying group members and then all contacts. After a crash, the
 * rotation is repeated from the start with the same new key.
 */
async function changeOwnKey(parts: PeerApiParts): Promise<void> {
  const { own, paths, store, clock } = parts;
  const former = { peerId: own.peerId, publicKey: own.publicKey };
  const { publicKey, secretKey } = await ensureNextKey(paths);
  await sayToGroups(groupPartsOf(parts), [Buffer.from(publicKey).toString('hex')]);
  // A message that the key change overtakes has to wait until the new key vouches for it.
  await store.resend();

  own.renew(secretKey);
  const nowMs = clock.now();
  await placeKeyChange(parts, nowMs);
  const sign = () => own.keyChange(former.peerId, nowMs);
  await store.publish({ sign, publicKey: former.publicKey, recipients: await contactsOf(store) });
  await store.setMark('rotated', nowMs);
  await useNextKey(paths);
  await greet(groupPartsOf(parts), 0);
}

/**
 * Replaces a contact's lost key. Its groups also get new keys, which the lost key cannot obtain.
 */
async function replaceContactKey(
  parts: PeerApiParts,
  { who: nameOrId, publicKey }: { readonly who: string; readonly publicKey: string },
): Promise<string> {
  const { store, clock } = parts;
  const { peerId: formerId } = await findPeer(store, nameOrId);
  const peer = peerIdOf(Buffer.from(publicKey, 'hex'));
  if (peer === formerId) return peer;
  // The old key is excluded from the groups first, so a key that cannot be invited must fail before that.
  if ((await store.peers()).some(({ peerId }) => peerId === publicKey))
    throw keyError(publicKey, 'that is the id of a peer, not a public key');
  toCurve25519(Buffer.from(publicKey, 'hex'));
  await replaceMember(groupPartsOf(parts), { formerId, publicKey }, () =>
    store.succeed(formerId, publicKey, clock.now()),
  );
  return peer;
}
