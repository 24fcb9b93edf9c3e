/**
 * Group operations (create, invite, join, rotate the key, leave), and the handling of updates from
 * other members.
 */
import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { sendReceipts } from '../../../actors/gossip/receipts.ts';
import { EVERYBODY, type Envelope } from '../../../machines/gossip/envelope.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import { peerIdOf } from '../envelope-crypto.ts';
import { peerError } from '../errors.ts';
import type { GroupView } from '../message-view.ts';
import { metaCodec } from '../meta-codec.ts';
import { currentIds, findAuthor } from './find.ts';
import {
  excludedFrom,
  excluding,
  groupsIn,
  invitationIn,
  invitationText,
  KEYS_MAX,
  keyAfter,
  nameOf,
  othersOf,
  readGroup,
  reminderText,
  removeGroup,
  requestText,
  updated,
  writeGroup,
  type Group,
} from './groups.ts';
import type { GroupRequest, PeerApi } from './peer-control.ts';
import { namesIn, rowsOf, decodeText, type RowParts } from './rows.ts';

/** A member is asked for a group's key at most once in this time. */
const ASK_EVERY_MS = 24 * 60 * 60_000;
/** A member who writes with a former key is corrected at most once in this time. */
const CORRECT_EVERY_MS = 60 * 60_000;
/** Messages read per batch. */
const BATCH_MAX = 1_000;

export const memberId = (publicKey: string): string => peerIdOf(Buffer.from(publicKey, 'hex'));

/** Sends an encrypted direct message. */
export type SendDirect = (peerId: string, text: string) => Promise<unknown>;

/** Sends a direct message to every member, including those whose key is not stored yet. */
export async function sendToAll(
  { store }: RowParts,
  { members }: Pick<Group, 'members'>,
  text: string,
  send: SendDirect,
): Promise<void> {
  for (const member of members) {
    await store.addKey(memberId(member), member);
    await send(memberId(member), text);
  }
}

const sharingText = ({ name, keys, members }: Group): string =>
  invitationText({ name, key: Buffer.from(keys[0] ?? []).toString('hex'), members: [...members] });

const leavingText = (name: string): string => invitationText({ name, key: null, members: [] });

/** The keys under which a group lists a peer. The list may have missed the peer's key change. */
export async function memberKeysOf({ store }: RowParts, { members }: Group, peerId: string) {
  const currentId = await currentIds(store);
  return members.filter((member) => currentId(memberId(member)) === peerId);
}

/** A peer that is no longer listed may still have a former group key, so it is excluded too. */
async function keysToExclude(parts: RowParts, group: Group, nameOrId: string): Promise<string[]> {
  // The store does not know a member who is no contact and has never written.
  for (const member of group.members) await parts.store.addKey(memberId(member), member);
  const peerId = await findAuthor(parts.store, nameOrId);

  const listed = await memberKeysOf(parts, group, peerId);
  if (listed.length > 0 || parts.own.isOwn(peerId)) return listed;
  return Object.values(await parts.store.keysOf([peerId]));
}

/** Gives the group a new key, which the `excluded` public keys do not get. */
async function rotate(
  parts: RowParts,
  group: Group,
  excluded: readonly string[],
  send: SendDirect,
): Promise<Group> {
  const { own, paths } = parts;
  const next = { ...excluding(group, excluded), keys: [keyAfter(group.keys), ...group.keys] };
  await writeGroup(paths.groups, next);
  await sendToAll(parts, next, sharingText(next), send);

  if (excluded.length > 0) {
    const members = [own.publicKey, own.publicKey, ...excluded];
    await sendToAll(parts, next, invitationText({ name: group.name, key: null, members }), send);
  }
  return next;
}

const queues = new WeakMap<RowParts['store'], ReturnType<typeof serialize>>();

/** Runs one change of a peer's group files at a time, because each writes back all that it has read. */
function inTurn<Result>({ store }: RowParts, change: () => Promise<Result>): Promise<Result> {
  const queue = queues.get(store) ?? serialize();
  queues.set(store, queue);
  return queue(change);
}

/** Rejects with MESH_ERR_PEER_GROUP, MESH_ERR_PEER_UNKNOWN or MESH_ERR_SEALED_GROUP_KEY. */
export const changeGroup = (
  parts: RowParts,
  request: GroupRequest,
  send: SendDirect,
): Promise<GroupView> => inTurn(parts, () => applyRequest(parts, request, send));

async function applyRequest(
  parts: RowParts,
  { name: requestedName, change, peer = '' }: GroupRequest,
  send: SendDirect,
): Promise<GroupView> {
  const { paths, store } = parts;
  const name = nameOf(requestedName);

  const save = async (group: Group): Promise<Group> => {
    await writeGroup(paths.groups, group);
    return group;
  };

  const existing = groupsIn(paths.groups).find((group) => group.name === name);
  if (existing && (change === 'create' || change === 'join')) {
    // Repeating either command changes nothing, but another group with this name is a conflict.
    const invited = await invitedTo(parts, name).catch((error: unknown) => {
      if (codeOf(error) !== 'MESH_ERR_PEER_GROUP') throw error;
    });
    const isInvitedTo = (key: Uint8Array | undefined): boolean =>
      key !== undefined &&
      invited?.keys.some((invitedKey) => Buffer.compare(invitedKey, key) === 0) === true;
    // The oldest key is one that this peer either generated or was given.
    const isRepeat =
      change === 'join' ? existing.keys.some(isInvitedTo) : !isInvitedTo(existing.keys.at(-1));
    if (isRepeat && existing.error === null) return rowOf(parts, existing);
    throw peerError('MESH_ERR_PEER_GROUP', `This peer is already in a group named ${name}.`);
  }

  switch (change) {
    case 'create':
      return rowOf(parts, await save({ name, keys: [keyAfter([])], members: [], error: null }));
    case 'join': {
      for (let latest = await invitedTo(parts, name); ;) {
        const { row } = latest;
        await refuseIfLeft(parts, latest);
        const group = await save(latest);
        // An update that arrived before the group was saved was ignored, so check again.
        latest = await invitedTo(parts, name);
        if (latest.row === row)
          return confirmReadable(parts, group).then(() => rowOf(parts, group));
      }
    }
    case 'invite': {
      const group = readGroup(paths.groups, name);
      const peerId = await findAuthor(store, peer);
      const { [peerId]: publicKey = '' } = await store.keysOf([peerId]);
      const members = [...new Set([...group.members, publicKey])];
      const next = await save({ ...group, members });
      await sendToAll(parts, next, sharingText(next), send);
      return rowOf(parts, next);
    }
    case 'rotate': {
      const group = readGroup(paths.groups, name);
      const publicKeys = peer === '' ? [] : await keysToExclude(parts, group, peer);
      return rowOf(parts, await rotate(parts, group, publicKeys, send));
    }
    case 'leave': {
      const group = readGroup(paths.groups, name);
      await sendToAll(parts, group, leavingText(name), send);
      removeGroup(paths.groups, name);
      return rowOf(parts, group);
    }
  }
}

/** Verified messages of one kind after a row, oldest first. */
async function* sealedMessages({ store }: RowParts, kind: 'direct' | 'group', after = 0) {
  for (let items; (items = await store.sealedAfter(kind, after, BATCH_MAX)).length > 0;)
    for (const item of items) {
      after = item.row;
      yield item;
    }
}

/** The group invitation in another peer's direct message, with the sender's public key. */
async function invitationOf({ store, own }: RowParts, envelope: Envelope) {
  const { sender_id: sender } = envelope.header;
  if (own.isOwn(sender)) return undefined;
  const keys = await store.keysOf([sender]);
  const invitation = invitationIn(decodeText(envelope, keys, { own, groups: [] }).text);
  const from = keys[sender];
  return invitation && from !== undefined ? { from, invitation } : undefined;
}

/**
 * Returns the group as described by its newest invitation, and that invitation's row. Earlier
 * invitations from members supply former keys, for messages sent in between.
 */
async function invitedTo(parts: RowParts, name: string): Promise<Group & { readonly row: number }> {
  const hidden = (await parts.store.rules()).map(({ peerId }) => peerId);
  const found: { row: number; from: string; key: string; members: readonly string[] }[] = [];
  for await (const { row, envelope } of sealedMessages(parts, 'direct')) {
    if (hidden.includes(envelope.header.sender_id)) continue;
    const { from = '', invitation } = (await invitationOf(parts, envelope)) ?? {};
    if (invitation?.name === name && invitation.key !== null)
      found.unshift({ row, from, key: invitation.key, members: invitation.members });
  }
  const [newest] = found;
  if (newest === undefined)
    throw peerError(
      'MESH_ERR_PEER_GROUP',
      `This peer has not been invited to a group named ${name}.`,
    );
  const members = othersOf(newest.members, newest.from, parts.own.publicKey);
  const ofMembers = found.filter(({ from }) => members.includes(from));
  const keys = [...new Set(ofMembers.map(({ key }) => key))].map((key) => Buffer.from(key, 'hex'));
  return { name, keys, members, error: null, row: newest.row };
}

/** The members dropped this peer when it left, and would send it nothing. */
async function refuseIfLeft(
  parts: RowParts,
  { name, members, row }: Group & { readonly row: number },
): Promise<void> {
  const { store, own } = parts;
  const [inviter] = members.map(memberId);

  for await (const { envelope } of sealedMessages(parts, 'direct', row)) {
    const { sender_id: sender, recipient_id: to } = envelope.header;
    if (!own.isOwn(sender) || to !== inviter) continue;
    const { text } = decodeText(envelope, await store.keysOf([to]), { own, groups: [] });
    if (text === leavingText(name))
      throw peerError(
        'MESH_ERR_PEER_GROUP',
        `This peer has left the group ${name}. Ask a member for a new invitation.`,
      );
  }
}

async function rowOf(parts: RowParts, group: Group): Promise<GroupView> {
  const [row] = groupRows([group], await namesIn(parts.store));
  return row ?? { name: group.name, members: [], error: group.error };
}

export const groupRows = (
  groups: readonly Group[],
  names: ReadonlyMap<string, string>,
): GroupView[] =>
  groups.map(({ name, members, error }) => ({
    name,
    members: members.map(memberId).map((peerId) => ({ peerId, name: names.get(peerId) ?? null })),
    error,
  }));

/**
 * Applies group updates from members (new keys, joins and departures), resuming where the last
 * process stopped. `onDirect` receives every direct message at least once. Returns a stop function
 * that resolves when pending work is done.
 */
export function followGroups(
  parts: RowParts,
  api: Pick<PeerApi, 'send'>,
  onDirect: (envelope: Envelope) => Promise<void>,
  onError: (error: unknown) => void,
): () => Promise<void> {
  const { store } = parts;
  let from: number | undefined;
  let isWaiting = false;
  // A peer that needs only to join a group confirms its messages, too.
  const invited = { name: '', keys: [] as Uint8Array[], members: [], error: null };
  let work = Promise.resolve();
  const sendOnceFor =
    (cause: string | number): SendDirect =>
    (to, text) =>
      api.send({ to, text, id: hash('sha256', `${to} ${cause} ${text}`) });
  const sendOnceIn = (ms: number) => sendOnceFor(Math.floor(parts.clock.now() / ms));
  const scan = async (): Promise<void> => {
    isWaiting = false;
    if (from === undefined) await findMembers(parts);
    from ??= await store.mark('groups');
    for (;;) {
      const items = await store.sealedAfter(null, from, BATCH_MAX);
      for (const { envelope } of items) {
        if (envelope.header.kind === 'group') {
          if (isReadable(parts, envelope, invited)) await confirm(parts, envelope);
          else if (!isReadable(parts, envelope))
            await askForKeys(parts, envelope.header.sender_id, sendOnceIn(ASK_EVERY_MS));
          await inTurn(parts, () => correctAuthor(parts, envelope, sendOnceIn(CORRECT_EVERY_MS)));
          continue;
        }
        const send = sendOnceFor(envelope.header.message_id);
        const key = await inTurn(parts, () => applyUpdate(parts, envelope, send));
        if (key) invited.keys = [Buffer.from(key, 'hex'), ...invited.keys].slice(0, KEYS_MAX);
        await onDirect(envelope);
      }
      const last = items.at(-1);
      if (last === undefined) break;
      from = last.row;
      await store.setMark('groups', from);
    }
  };
  const wake = (): void => {
    if (isWaiting) return;
    isWaiting = true;
    work = work.then(scan).catch(onError);
  };
  const unlisten = store.onFeed(wake);
  wake();
  return async () => {
    unlisten();
    await work;
  };
}

/**
 * Groups from earlier releases have a key but no member list. Anyone who sent or received a message
 * with that key is treated as a member.
 */
async function findMembers(parts: RowParts): Promise<void> {
  const { store, own, paths } = parts;
  const unlisted = groupsIn(paths.groups).filter(
    ({ name, error }) => error === null && !existsSync(join(paths.groups, `${name}.members`)),
  );
  if (unlisted.length === 0) return;
  const rows = await rowsOf(parts, await store.feedTail(BATCH_MAX));
  for (const group of unlisted) {
    const messages = rows.filter((row) => row.group === group.name && row.isVerified);
    const ids = new Set(messages.flatMap(({ author, recipient }) => [author, recipient ?? author]));
    const others = [...ids].filter((id) => !own.isOwn(id));
    await writeGroup(paths.groups, {
      ...group,
      members: Object.values(await store.keysOf(others)),
    });
  }
}

/** False for a group message whose key this peer lacks. */
export const isReadable = ({ own, paths }: RowParts, envelope: Envelope, only?: Group): boolean =>
  envelope.header.kind !== 'group' ||
  decodeText(envelope, {}, { own, groups: only ? [only] : groupsIn(paths.groups) }).group !== null;

/** Returns the group messages whose authors are locked out, but still have a former group key. */
export async function excludedAmong(
  parts: RowParts,
  envelopes: readonly Envelope[],
): Promise<Envelope[]> {
  const messages = envelopes.filter(({ header }) => header.kind === 'group');
  if (messages.length === 0) return [];
  const isExcluded = await exclusionTest(parts);
  return messages.filter((message) => isExcluded(message, message.header.sender_id));
}

/** Returns a test of whether a peer is locked out of the group that a message belongs to. */
export async function exclusionTest(parts: RowParts) {
  const groups = await latestGroups(parts);
  const currentId = await currentIds(parts.store);

  const isExcluded = ({ members, excluded = [] }: Group, peerId: string): boolean => {
    if (excluded.length === 0 || members.map(memberId).includes(peerId)) return false;
    if (excluded.map(memberId).includes(peerId)) return true;
    const isPeer = (key: string) => currentId(memberId(key)) === currentId(peerId);
    return excluded.some(isPeer) && !members.some(isPeer);
  };
  return (message: Envelope, peerId: string): boolean =>
    groups.some((group) => isExcluded(group, peerId) && isReadable(parts, message, group));
}

/** The groups after all stored updates, including those that `followGroups` has yet to apply. */
async function latestGroups(parts: RowParts): Promise<Group[]> {
  const { store, own, paths } = parts;
  const appliedRow = await store.mark('groups');
  let groups = groupsIn(paths.groups);
  for await (const { envelope } of sealedMessages(parts, 'direct', appliedRow)) {
    const update = await invitationOf(parts, envelope);
    if (update)
      groups = groups.map(
        (group) => updated(group, update.from, own.publicKey, update.invitation) ?? group,
      );
  }
  return groups;
}

/** Confirms the messages that waited for these keys, and gives them new rows, so that readers see them. */
async function confirmReadable(parts: RowParts, group: Group): Promise<void> {
  const { store, own, clock } = parts;
  const found: { id: string; envelope: Envelope }[] = [];
  for await (const { envelope } of sealedMessages(parts, 'group'))
    if (!own.isOwn(envelope.header.sender_id) && isReadable(parts, envelope, group))
      found.push({ id: envelope.header.message_id, envelope });
  await store.replace(found, clock.now());
  for (const { envelope } of found) await confirm(parts, envelope);
}

const confirm = ({ store, clock, own: signer }: RowParts, envelope: Envelope): Promise<void> =>
  sendReceipts({ store, clock, signer, meta: metaCodec }, [{ envelope }]);

/** A member used a key that this peer has missed, and the member who made that key may never return. */
async function askForKeys(parts: RowParts, sender: string, send: SendDirect): Promise<void> {
  const author = (await currentIds(parts.store))(sender);
  for (const group of groupsIn(parts.paths.groups))
    if ((await memberKeysOf(parts, group, author)).length > 0)
      await send(sender, requestText(group, parts.own.publicKey));
}

/** A member who writes with a former key may have been restored, and still write to excluded peers. */
async function correctAuthor(parts: RowParts, envelope: Envelope, send: SendDirect): Promise<void> {
  const { store, paths } = parts;
  for (const group of groupsIn(paths.groups)) {
    if (!group.excluded?.length) continue;
    if (!isReadable(parts, envelope, { ...group, keys: group.keys.slice(1) })) continue;

    const author = (await currentIds(store))(envelope.header.sender_id);
    const { [author]: publicKey } = await store.keysOf([author]);
    if (publicKey && (await memberKeysOf(parts, group, author)).length > 0)
      await sendState(parts, group, publicKey, send);
  }
}

/** Sends one member the group's current key, members and exclusions. */
async function sendState({ own }: RowParts, group: Group, member: string, send: SendDirect) {
  await send(memberId(member), sharingText(group));
  if (group.excluded?.length)
    await send(memberId(member), reminderText(group, own.publicKey, member));
}

/** Returns the key of an invitation to a group that this peer has not joined. */
async function applyUpdate(parts: RowParts, envelope: Envelope, send: SendDirect) {
  const { own, paths } = parts;
  const received = await invitationOf(parts, envelope);
  if (!received) return null;
  const { from, invitation } = received;
  const stored = groupsIn(paths.groups).find(({ name }) => name === invitation.name);
  if (!stored) return invitation.key;

  const senderKeys = await memberKeysOf(parts, stored, memberId(from));
  const members = stored.members.map((member) => (senderKeys.includes(member) ? from : member));
  const group = { ...stored, members };
  const isRestored = (await parts.store.mark('restored')) > 0;
  const next = updated(group, from, own.publicKey, invitation, { isRestored });
  if (!next) return null;

  const excluded = excludedFrom(group, invitation);
  if (excluded.some((key) => members.includes(key))) {
    if (await isInvitedAfter(parts, envelope, group, excluded)) return null;
    // The sender's new key has not taken effect here, so the excluded member has the current one.
    await rotate(parts, group, excluded, send);
    return null;
  }
  if (invitation.key === null && invitation.members.length === 2) {
    await sendState(parts, group, from, send);
    return null;
  }

  const added = next.members.filter((member) => !group.members.includes(member));
  // Send before saving, so that after a crash the members still count as new.
  if (added.length > 0) await sendSince(parts, next, added, envelope.header.created_at);
  await writeGroup(paths.groups, next);
  const keys = next.keys.filter((key) => !group.keys.includes(key));
  if (keys.length > 0) await confirmReadable(parts, { ...next, keys });
  return null;
}

/** Whether the author of an exclusion has invited the member again, in a message that overtook it. */
async function isInvitedAfter(
  parts: RowParts,
  { header: exclusion }: Envelope,
  { name }: Group,
  excluded: readonly string[],
): Promise<boolean> {
  for await (const { envelope } of sealedMessages(parts, 'direct')) {
    const { message_id: id, sender_id: sender, seq, created_at: atMs } = envelope.header;
    if (id === exclusion.message_id) break;
    // A restore lowers the numbers, and a repeated update has a new time, so both must agree.
    const isLater = seq > exclusion.seq && atMs >= exclusion.created_at;
    if (sender !== exclusion.sender_id || !isLater) continue;

    const { invitation } = (await invitationOf(parts, envelope)) ?? {};
    const members = invitation?.name === name && invitation.key !== null ? invitation.members : [];
    if (excluded.some((key) => members.includes(key))) return true;
  }
  return false;
}

/**
 * Sends new members the group messages that this peer wrote between their invitation and learning
 * of it.
 */
async function sendSince(
  parts: RowParts,
  group: Group,
  members: readonly string[],
  sinceMs: number,
): Promise<void> {
  const { store, own } = parts;
  for await (const { envelope } of sealedMessages(parts, 'group')) {
    const { sender_id: sender, recipient_id: to, created_at: atMs } = envelope.header;
    if (!own.isOwn(sender) || to !== EVERYBODY || atMs < sinceMs) continue;
    if (decodeText(envelope, {}, { own, groups: [group] }).group !== null)
      await store.addOutgoing(envelope, members.map(memberId));
  }
}
