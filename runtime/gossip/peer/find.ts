/** Looks up peers, authors and messages by name, ID prefix or search. */
import { existsSync } from 'node:fs';
import { setImmediate as turn } from 'node:timers/promises';
import type { FeedItem, PeerRecord, PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import { peerError } from '../errors.ts';
import type { PeopleStore } from '../store/people.ts';
import { groupsIn, readGroup } from './groups.ts';
import type { MessageQuery } from './peer-control.ts';
import { keysFor, textLine, textOf, type RowParts } from './rows.ts';

/** An ID prefix needs at least six digits. */
const PREFIX = /^[0-9a-f]{6,64}$/;

/** Finds a contact. Rejects with MESH_ERR_PEER_UNKNOWN. */
export async function findPeer(store: Pick<PeerStore, 'peers'>, who: string): Promise<PeerRecord> {
  const all = await store.peers();
  const meant = matching(all, who);
  const [only] = meant;
  if (only !== undefined && meant.length === 1) return only;
  throw unknown(who, `among ${all.length} contacts`, meant.length);
}

/**
 * Like `findPeer`, but also finds blocked peers by name and any author whose key is known. A former
 * ID resolves to the current one.
 */
export async function findAuthor(store: PeerStore & PeopleStore, who: string): Promise<string> {
  const [added, ...more] = matching(await store.peers(), who);
  if (added !== undefined && more.length === 0) return added.peerId;
  const blocked = (await store.rules()).findLast(({ name }) => name === who.normalize('NFC'));
  if (added === undefined && blocked !== undefined) return presentId(store, blocked.peerId);
  const authors = PREFIX.test(who) ? await store.findAuthors(who, 2) : [];
  const [only] = authors;
  if (only !== undefined && authors.length === 1) return presentId(store, only);
  throw unknown(who, 'among all authors', authors.length);
}

const presentId = async (store: PeopleStore, id: string): Promise<string> =>
  (await store.successors()).find(({ formerId }) => formerId === id)?.peerId ?? id;

function matching(all: readonly PeerRecord[], who: string): readonly PeerRecord[] {
  const said = who.normalize('NFC');
  const exact = all.filter(({ peerId, name }) => peerId === said || name === said);
  return exact.length === 0 && PREFIX.test(said)
    ? all.filter(({ peerId }) => peerId.startsWith(said))
    : exact;
}

function unknown(who: string, where: string, count: number): Error {
  const found = count === 0 ? 'none' : 'several';
  const what = `Looking for the peer ${who.slice(0, 80)} ${where}: found ${found}.`;
  return peerError('MESH_ERR_PEER_UNKNOWN', what);
}

/** Finds a message by ID prefix. Rejects with MESH_ERR_PEER_MESSAGE_UNKNOWN. */
export async function findMessage(store: PeopleStore, id: string): Promise<FeedItem> {
  const items = PREFIX.test(id) ? await store.findMessages(id, 2) : [];
  const [only] = items;
  if (only !== undefined && items.length === 1) return only;
  throw peerError(
    'MESH_ERR_PEER_MESSAGE_UNKNOWN',
    `Looking for the message ${id.slice(0, 80)}: found ${items.length === 0 ? 'none' : 'several'}.`,
  );
}

/** The most rows that a query returns, and that a search reads before yielding. */
export const MESSAGES_MAX = 1_000;
const MESSAGES_DEFAULT = 50;

/**
 * Returns matching messages, oldest first. There is no full-text index, because it would store
 * encrypted messages in plain text. Rejects with MESH_ERR_PEER_UNKNOWN or a group key error.
 */
export async function findMessages(
  parts: RowParts,
  query: MessageQuery = {},
): Promise<readonly FeedItem[]> {
  const { store, own } = parts;
  const count = Math.min(query.limit ?? MESSAGES_DEFAULT, MESSAGES_MAX);
  const after = query.isUnread ? Math.max(query.after ?? 0, await store.mark('read')) : query.after;
  const notOf = query.isUnread ? own.keys.map(({ id }) => id) : [];
  const page = (size: number, from: number | undefined): Promise<readonly FeedItem[]> =>
    after === undefined
      ? store.feedTail(size, from, query.kind)
      : store.feed(from ?? after, size, notOf, query.kind);
  if (!isSearch(query) && !existsSync(parts.paths.announcing)) return page(count, undefined);
  // Once a mesh announces publicly, hide the notes that it wrote to itself earlier.
  const withoutNotes = async (items: readonly FeedItem[]): Promise<readonly FeedItem[]> =>
    items.filter(({ envelope: { header } }) => header.sender_id !== header.recipient_id);
  const meantAmong = isSearch(query) ? await filterOf(parts, query) : withoutNotes;
  const size = isSearch(query) ? MESSAGES_MAX : Math.max(count, MESSAGES_DEFAULT);
  const found: FeedItem[] = [];
  for (let from: number | undefined; found.length < count; await turn()) {
    const items = await page(size, from);
    const meant = await meantAmong(items);
    found.push(...(after === undefined ? meant.toReversed() : meant));
    if (items.length < size) break;
    from = items.at(after === undefined ? 0 : -1)?.row;
  }
  return found.slice(0, count).toSorted((a, b) => a.row - b.row);
}

export const isSearch = ({ search, from, kind, group }: MessageQuery): boolean =>
  (search ?? from ?? kind ?? group) !== undefined;

const folded = (text: string): string => text.normalize('NFKC').toLowerCase();

async function filterOf(parts: RowParts, { search = '', from, group }: MessageQuery) {
  const { store, own, paths } = parts;
  const words = folded(search).split(/\s+/).filter(Boolean);
  const authors = from === undefined ? undefined : await idsOf(parts, from);
  const groups = group === undefined ? groupsIn(paths.groups) : [readGroup(paths.groups, group)];
  return async (items: readonly FeedItem[]): Promise<readonly FeedItem[]> => {
    const fitting = items.filter(
      ({ envelope: { header } }) => authors?.includes(header.sender_id) ?? true,
    );
    if (words.length === 0 && group === undefined) return fitting;
    const keys = await keysFor(store, fitting);
    return fitting.filter(({ envelope }) => {
      const opened = textOf(envelope, keys, { own, groups });
      const text = folded(textLine(opened.text) ?? '');
      const isInGroup = group === undefined || opened.group !== null;
      return isInGroup && words.every((word) => text.includes(word));
    });
  };
}

/** An author's current and former IDs. */
async function idsOf({ store, own }: RowParts, who: string): Promise<readonly string[]> {
  if (who === 'me') return own.keys.map(({ id }) => id);
  const id = await findAuthor(store, who);
  const former = (await store.successors()).filter(({ peerId }) => peerId === id);
  return [id, ...former.map(({ formerId }) => formerId)];
}
