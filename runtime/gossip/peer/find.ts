/** Looks up peers, authors and messages by name, ID prefix or search. */
import { existsSync } from 'node:fs';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { FeedItem, PeerRecord, PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import { peerError } from '../errors.ts';
import { readingKeys } from '../groups/log.ts';
import type { UserDataStore } from '../store/user-data.ts';
import { nameOf, noGroupKey } from './groups.ts';
import type { MessageQuery } from './peer-control.ts';
import { keysFor, textLine, decodeText, type RowParts } from './rows.ts';

/** An ID prefix needs at least six digits. */
const PREFIX = /^[0-9a-f]{6,64}$/;

/** Finds a contact. Rejects with MESH_ERR_PEER_UNKNOWN. */
export async function findPeer(
  store: Pick<PeerStore, 'peers'>,
  nameOrId: string,
): Promise<PeerRecord> {
  const all = await store.peers();
  const matches = matching(all, nameOrId);
  const [only] = matches;
  if (only !== undefined && matches.length === 1) return only;
  throw unknown(nameOrId, `among ${all.length} contacts`, matches.length);
}

/**
 * Like `findPeer`, but also finds blocked peers by name and any author whose key is known. A former
 * ID resolves to the current one.
 */
export async function findAuthor(
  store: PeerStore & UserDataStore,
  nameOrId: string,
): Promise<string> {
  const [added, ...more] = matching(await store.peers(), nameOrId);
  if (added !== undefined && more.length === 0) return added.peerId;
  const blocked = (await store.rules()).findLast(({ name }) => name === nameOrId.normalize('NFC'));
  if (added === undefined && blocked !== undefined) return presentId(store, blocked.peerId);
  const authors = PREFIX.test(nameOrId) ? await store.findAuthors(nameOrId, 2) : [];
  const [only] = authors;
  if (only !== undefined && authors.length === 1) return presentId(store, only);
  throw unknown(nameOrId, 'among all authors', authors.length);
}

const presentId = async (store: UserDataStore, id: string): Promise<string> =>
  (await currentIds(store))(id);

/** Returns a function that maps a former ID to the current one, and any other ID to itself. */
export async function currentIds(store: UserDataStore): Promise<(id: string) => string> {
  const changes = new Map(
    (await store.successors()).map(({ formerId, peerId }) => [formerId, peerId]),
  );
  return (id) => changes.get(id) ?? id;
}

function matching(all: readonly PeerRecord[], nameOrId: string): readonly PeerRecord[] {
  const normalized = nameOrId.normalize('NFC');
  const exact = all.filter(({ peerId, name }) => peerId === normalized || name === normalized);
  return exact.length === 0 && PREFIX.test(normalized)
    ? all.filter(({ peerId }) => peerId.startsWith(normalized))
    : exact;
}

function unknown(nameOrId: string, where: string, count: number): Error {
  const found = count === 0 ? 'none' : 'several';
  const what = `Looking for the peer ${nameOrId.slice(0, 80)} ${where}: found ${found}.`;
  return peerError('MESH_ERR_PEER_UNKNOWN', what);
}

/** Finds a message by ID prefix. Rejects with MESH_ERR_PEER_MESSAGE_UNKNOWN. */
export async function findMessage(store: UserDataStore, id: string): Promise<FeedItem> {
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
  const matchesAmong = isSearch(query) ? await filterOf(parts, query) : withoutNotes;
  const size = isSearch(query) ? MESSAGES_MAX : Math.max(count, MESSAGES_DEFAULT);
  const found: FeedItem[] = [];
  for (let from: number | undefined; found.length < count; await nextTurn()) {
    const items = await page(size, from);
    const matches = await matchesAmong(items);
    found.push(...(after === undefined ? matches.toReversed() : matches));
    if (items.length < size) break;
    from = items.at(after === undefined ? 0 : -1)?.row;
  }
  return found.slice(0, count).toSorted((a, b) => a.row - b.row);
}

export const isSearch = ({ search, from, kind, group }: MessageQuery): boolean =>
  (search ?? from ?? kind ?? group) !== undefined;

const folded = (text: string): string => text.normalize('NFKC').toLowerCase();

async function filterOf(parts: RowParts, { search = '', from, group }: MessageQuery) {
  const { store, own } = parts;
  const words = folded(search).split(/\s+/).filter(Boolean);
  const authors = from === undefined ? undefined : await idsOf(parts, from);
  const all = await readingKeys(parts);
  const groups = all.filter(({ name }) => group === undefined || name === nameOf(group));
  if (group !== undefined && groups.length === 0) throw noGroupKey(nameOf(group));
  return async (items: readonly FeedItem[]): Promise<readonly FeedItem[]> => {
    const fitting = items.filter(
      ({ envelope: { header } }) => authors?.includes(header.sender_id) ?? true,
    );
    if (words.length === 0 && group === undefined) return fitting;
    const keys = await keysFor(store, fitting);
    return fitting.filter(({ envelope }) => {
      const opened = decodeText(envelope, keys, { own, groups });
      const text = folded(textLine(opened.text) ?? '');
      const isInGroup = group === undefined || opened.group !== null;
      return isInGroup && words.every((word) => text.includes(word));
    });
  };
}

/** An author's current and former IDs. */
async function idsOf({ store, own }: RowParts, nameOrId: string): Promise<readonly string[]> {
  if (nameOrId === 'me') return own.keys.map(({ id }) => id);
  const id = await findAuthor(store, nameOrId);
  const former = (await store.successors()).filter(({ peerId }) => peerId === id);
  return [id, ...former.map(({ formerId }) => formerId)];
}
