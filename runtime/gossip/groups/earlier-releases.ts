/**
 * Releases up to 0.5.0 keep a group in files, and send `group/1` texts that nobody else can verify. An
 * upgraded peer restates both as updates under its own signature, and accepts what 0.5.0 would accept.
 */
import type { Envelope } from '../../../machines/gossip/envelope.ts';
import { currentIds } from '../peer/find.ts';
import {
  excludedBy,
  generationOf,
  invitationIn,
  MEMBERS_MAX,
  type Group,
  type Invitation,
} from '../peer/groups.ts';
import { decodeText, type RowParts } from '../peer/rows.ts';
import type { GroupLog } from '../store/group-store.ts';
import type { GroupDraft } from './draft.ts';
import { keyFinder, sealedMessages } from './reading.ts';
import { bytesOfHex, hexOf, memberId, secretId } from './wire.ts';

/** A `group/1` text of another peer. */
export interface Text extends Invitation {
  readonly from: string;
  /** The sender is upgraded, and has sent signed updates too. */
  readonly isSigned: boolean;
  readonly envelope: Envelope;
}

export async function textIn(
  { store, own }: RowParts,
  envelope: Envelope,
): Promise<Text | undefined> {
  const { sender_id: sender } = envelope.header;
  if (own.isOwn(sender)) return undefined;
  const keys = await store.keysOf([sender]);
  const { text } = decodeText(envelope, keys, { own, groups: [] });
  const [invitation, from] = [invitationIn(text), keys[sender]];
  if (invitation === undefined || from === undefined) return undefined;
  return { ...invitation, from, isSigned: text?.endsWith('\n') === true, envelope };
}

/** Anyone can name a text's sender in a log. Only the members know the hash of its key. */
export const hasKeyOf = ({ updates }: GroupLog, { key }: Text): boolean => {
  const id = key && secretId(key);
  return updates.some(({ type, subjects }) => type === 'key' && subjects[0] === id);
};

const generationIn = (secret: string): number | undefined => generationOf(bytesOfHex(secret));

/** Starts an empty log from a group's files, or continues a log after an earlier release changed them. */
export function adopt(
  draft: GroupDraft,
  { keys, members, excluded = [] }: Omit<Group, 'error'>,
): void {
  const { publicKey } = draft.parts.own;
  const secrets = keys.map(hexOf);
  const [secret = ''] = secrets;

  if (draft.log.updates.length > 0) {
    // The files also lack the former key of a member who has changed it, and a move supersedes only a leave.
    const removalOf = (key: string) => (excluded.includes(key) ? 'exclude' : 'leave');
    restateKey(draft, publicKey, secret, [publicKey, ...members], { removalOf });
  } else {
    const generation = generationIn(secret) ?? 0;
    draft.issue('adopt', [...new Set([publicKey, ...members])], { generation });
    remind(draft, publicKey, excluded);
    draft.issue('key', [secretId(secret)]);
  }
  remind(draft, publicKey, excluded);
  draft.addSecrets(secrets.toReversed());
}

/** A reminder removes no member, because its sender may have missed a later invitation. */
function remind(draft: GroupDraft, restates: string, keys: readonly string[]): void {
  const isNews = (key: string) => !['member', 'excluded'].includes(draft.state.standingOf(key));
  draft.issue('exclude', keys.filter(isNews), { restates });
}

/** Sends one member the group's current key, members and exclusions. */
export function sendState(draft: GroupDraft, member: string): void {
  const { named, standingOf } = draft.state;
  const excluded = named.filter((key) => standingOf(key) === 'excluded').toReversed();
  const members = [draft.parts.own.publicKey, member, ...excluded].slice(0, MEMBERS_MAX);
  draft.share([member]);
  if (excluded.length > 0) draft.say([member], { key: null, members });
}

/** Applies a member's text. Anyone else's changes nothing. */
export async function restate(draft: GroupDraft, text: Text): Promise<void> {
  const { parts } = draft;
  const { from, key, members } = text;
  const atMs = text.envelope.header.created_at;
  const find = await keyFinder(parts);
  /** The key under which the group lists a peer, if it has only changed its key. */
  const listedAs = (one: string): string => {
    if (parts.own.isOwn(memberId(one))) return parts.own.publicKey;
    if (draft.state.standingOf(one) === 'excluded') return one;
    const listed = draft.state.listedKeyOf(one) ?? find(draft.others, memberId(one))[0];
    return (
      listed ?? successorsOf(draft.log, one).find((next) => draft.others.includes(next)) ?? one
    );
  };
  const changeKey = (former: string, next: string): void => {
    if (draft.state.identityOf(former) === draft.state.identityOf(next)) return;
    if (draft.state.standingOf(next) !== 'member')
      draft.issue('invite', [next], { restates: former, atMs });
    draft.issue('leave', [former], { restates: former, atMs });
  };

  if (!draft.others.includes(listedAs(from))) return;
  const isCurrent = (await currentIds(parts.store))(memberId(from)) === memberId(from);
  if (draft.state.standingOf(from) === 'unknown' && isCurrent) changeKey(listedAs(from), from);
  // Whoever has a member's former key does not speak for that member.
  if (!draft.state.members.has(from)) return;
  const { [from]: _, ...heads } = draft.log.heads;
  draft.set({ heads });

  const [first, second] = members;
  const excluded = excludedBy(text).map(listedAs);
  if (key !== null) {
    const isRestored = (await parts.store.mark('restored')) > 0;
    restateKey(draft, from, key, [from, ...members.map(listedAs)], { atMs, isRestored });
  } else if (first === undefined) restateLeave(draft, text);
  else if (second === undefined) changeKey(from, first);
  else if (excluded.length === 0) sendState(draft, from);
  else if (first !== second || (await isInvitedAfter(parts, text))) remind(draft, from, excluded);
  else {
    const listed = excluded.filter((one) => draft.others.includes(one));
    draft.issue('exclude', listed, { restates: from });
    remind(draft, from, excluded);
    // The sender's new key has not taken effect here, so the excluded member has the current one.
    if (listed.length > 0) draft.rotate();
  }
}

/** The later keys of a peer. One text gave each of them an invitation, and the key before it a leave. */
function successorsOf({ updates }: GroupLog, key: string): string[] {
  const keys = new Set([key]);
  for (const former of keys) {
    const restated = updates.filter(({ restates }) => restates === former);
    const leaves = restated.filter(({ type }) => type === 'leave');
    for (const { id, type, subjects, atMs } of restated)
      if (type === 'invite' && leaves.some((one) => one.atMs === atMs && one.parents.includes(id)))
        for (const next of subjects) keys.add(next);
  }
  return [...keys].slice(1);
}

/** The text's time identifies it, so that a late copy does not cancel the invitation that answered it. */
function restateLeave(draft: GroupDraft, { from, envelope }: Text): void {
  const { created_at: atMs } = envelope.header;
  const isRestated = draft.log.updates.some(
    (update) => update.type === 'leave' && update.restates === from && update.atMs === atMs,
  );
  if (!isRestated) draft.issue('leave', [from], { restates: from, atMs });
}

/**
 * The files have no record of who has left. An invitation must know of these leaves, because a member that
 * was offline restates them later.
 */
export async function restateLeaves(draft: GroupDraft, key: string): Promise<void> {
  const { parts, log, state } = draft;
  if (state.standingOf(key) !== 'unknown' || state.roots.every(({ type }) => type === 'create'))
    return;
  for await (const { envelope } of sealedMessages(parts, 'direct')) {
    const isFromKey = envelope.header.sender_id === memberId(key);
    const text = isFromKey ? await textIn(parts, envelope) : undefined;
    if (text?.name === log.name && !text.isSigned && text.key === null && text.members.length === 0)
      restateLeave(draft, text);
  }
}

/** Restates a key and the list of the peers that have it. */
function restateKey(
  draft: GroupDraft,
  restates: string,
  secret: string,
  listed: readonly string[],
  {
    atMs = draft.parts.clock.now(),
    isRestored = false,
    removalOf = (_key: string): 'exclude' | 'leave' => 'exclude',
  } = {},
): void {
  const { state, log } = draft;
  const id = secretId(secret);
  const generation = generationIn(secret) ?? Infinity;
  const highest = log.secrets.reduce((max, one) => Math.max(max, generationIn(one) ?? 0), 0);
  const isKnown = log.secrets.includes(secret);
  const isLatest = generation >= highest;

  // After a restore it is this peer that is behind, and has forgotten that a member was invited again.
  const isBehind = isRestored && !isKnown && generation > highest;
  const isLockedOut = (key: string): boolean =>
    state.standingOf(key) === 'excluded' && !isBehind && !state.isKeyAfterRemovals(id, key);
  const isLeaked = listed.some(isLockedOut);
  const isNewKey = !isKnown && isLatest && !isLeaked;
  draft.addSecrets([secret]);

  // A list can be weeks late. An unknown peer on it is news, unless the list is older than the log.
  const isRecent = state.roots.every((root) => generation >= (root.generation ?? 0));
  // An excluded peer was invited again, unless the key is leaked.
  const isNews = {
    unknown: isRecent,
    excluded: true,
    left: isLatest,
    void: isLatest,
    member: false,
  };
  const isAdded = (key: string): boolean => isNews[state.standingOf(key)];
  const added = isLeaked ? [] : [...new Set(listed.filter(isAdded))];
  draft.issue('invite', added, { restates, atMs });

  if (isNewKey) {
    // 0.4.0 excludes a member only by leaving it out of a new key's list.
    const identities = new Set(listed.map(state.identityOf));
    const omitted = draft.others.filter((key) => !identities.has(state.identityOf(key)));
    for (const [type, keys] of Map.groupBy(omitted, removalOf))
      draft.issue(type, keys, { restates });
    draft.issue('key', [id]);
    draft.isListOwed ||= added.length + omitted.length > 0 && draft.hasRivalKey;
  } else if (isLeaked && !isKnown && isLatest) draft.rotate();
  else draft.isListOwed ||= !isLatest && added.some((key) => state.standingOf(key) === 'excluded');
}

/** Whether the author of an exclusion has invited the member again, in a message that overtook it. */
async function isInvitedAfter(parts: RowParts, text: Text): Promise<boolean> {
  const { header: exclusion } = text.envelope;
  for await (const { envelope } of sealedMessages(parts, 'direct')) {
    const { message_id: id, sender_id: sender, seq, created_at: atMs } = envelope.header;
    if (id === exclusion.message_id) break;
    // A restore lowers the numbers, and a repeated update has a new time, so both must agree.
    const isLater = seq > exclusion.seq && atMs >= exclusion.created_at;
    if (sender !== exclusion.sender_id || !isLater) continue;

    const later = await textIn(parts, envelope);
    const members = later?.name === text.name && later.key !== null ? later.members : [];
    if (excludedBy(text).some((key) => members.includes(key))) return true;
  }
  return false;
}
