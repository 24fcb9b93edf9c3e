/** Read-only queries for sync sessions and the feed. */
import type { FeedItem, FeedKind, PeerStore } from '../../../actors/gossip/ports/peer-store.ts';
import type { Envelope } from '../../../machines/gossip/envelope.ts';
import { gossipError } from '../../../machines/gossip/gossip-errors.ts';
import { FUTURE_SKEW_MS } from '../../../machines/gossip/limits.ts';
import type { GroupDatabase } from '../../system/sqlite/group-database.ts';
import {
  counter,
  envelopeOf,
  hasMessage,
  hexIn,
  numberIn,
  octets,
  prefixOf,
  textIn,
  type Row,
} from './rows.ts';
import { KINDS, ORIGIN } from './schema.ts';

/** Rows read before yielding to the event loop: a few milliseconds of work. */
const SLICE_ROWS = 4096;
const PUBLIC = KINDS.indexOf('public');

const PUBLIC_ONE =
  'SELECT text, keys.public_key AS public_key FROM messages ' +
  'JOIN envelopes ON envelopes.row = messages.row LEFT JOIN keys ON keys.peer_id = messages.sender ' +
  'WHERE prefix = ? AND id = ? AND kind = ? AND messages.expires_at > ?';

const IN_FEED = `SELECT 1 FROM messages WHERE prefix = ? AND id = ? AND origin <> ${ORIGIN.doubtful}`;

const HIDDEN = '(SELECT peer_id FROM rules UNION ALL SELECT unhex(value) FROM json_each(:notOf))';
const FEED =
  'SELECT messages.row AS row, text, stored_at, 1 AS verified, missed, origin FROM messages ' +
  'JOIN envelopes ON envelopes.row = messages.row WHERE messages.row > :after AND messages.row < :before ' +
  `AND (:kind IS NULL OR kind = :kindAt) AND sender NOT IN ${HIDDEN} ` +
  'UNION ALL SELECT row, text, stored_at, 0, 0, 0 FROM quarantine WHERE row > :after AND row < :before ' +
  `AND (:kind IS NULL OR text ->> '$.header.kind' = :kind) AND sender NOT IN ${HIDDEN} `;

const ofKind = (kind: FeedKind | undefined) =>
  kind === undefined ? { kind: null, kindAt: null } : { kind, kindAt: KINDS.indexOf(kind) };

/** `epoch` identifies this file, so that cursors from another file are rejected. */
export const queriesOf = (db: GroupDatabase, epoch: string) =>
  ({
    missingOf: async (ids) =>
      db.read(() =>
        ids.filter((id) => {
          const bytes = octets(id);
          if (hasMessage(db, id, bytes)) return false;
          return db.get('SELECT 1 AS one FROM ended WHERE id = ?', bytes) === undefined;
        }),
      ),

    heldAmong: async (ids) =>
      db.read(() => ids.filter((id) => db.get(IN_FEED, prefixOf(id), octets(id)))),

    tombstonesAmong: async (pairs) =>
      db.read(() =>
        pairs.flatMap(({ messageId, signature }, index) =>
          db.get(
            'SELECT 1 AS one FROM tombstones WHERE id = ? AND signature = ?',
            octets(messageId),
            signature,
          ) === undefined
            ? []
            : [index],
        ),
      ),

    backfillable: async (limit) =>
      db.read(() =>
        db
          .all(
            'SELECT text, via FROM quarantine JOIN keys ON keys.peer_id = quarantine.sender ' +
              'ORDER BY row LIMIT +?',
            limit,
          )
          .map((row) => ({ envelope: envelopeOf(row['text']), from: textIn(row, 'via') })),
      ),

    publicSince: async ({ sinceMs, cursor, limit, nowMs }) =>
      db.read(() => {
        const after =
          cursor === null ? firstRowSince(db, sinceMs - FUTURE_SKEW_MS) - 1 : rowOf(epoch, cursor);
        const rows = db.lists(
          'SELECT lower(hex(id)), row FROM messages WHERE row > ? AND kind = ? AND expires_at > ? ' +
            'AND (stored_at >= ? OR created_at >= ?) ORDER BY row LIMIT +?',
          after,
          PUBLIC,
          nowMs,
          sinceMs,
          sinceMs,
          limit + 1,
        );
        const page = rows.slice(0, limit);
        const last = page.at(-1);
        const isEnd = rows.length <= limit || last === undefined;
        return {
          ids: page.map(([id]) => String(id)),
          next: isEnd ? null : `${epoch}.${Number(last[1])}`,
        };
      }),

    publicEnvelopes: async (ids, { nowMs, bytesMax }) =>
      db.read(() => {
        const envelopes: Envelope[] = [];
        const senderKeys: Record<string, string> = {};
        const gone: string[] = [];
        let bytes = 0;
        for (const [at, id] of ids.entries()) {
          const row = db.get(PUBLIC_ONE, prefixOf(id), octets(id), PUBLIC, nowMs);
          if (row === undefined) {
            gone.push(id);
            continue;
          }
          const text = textIn(row, 'text');
          bytes += text.length;
          if (bytes > bytesMax && envelopes.length > 0)
            return { envelopes, senderKeys, gone, left: ids.slice(at) };
          const envelope = envelopeOf(text);
          envelopes.push(envelope);
          if (row['public_key'] !== null)
            senderKeys[envelope.header.sender_id] = hexIn(row, 'public_key');
        }
        return { envelopes, senderKeys, gone, left: [] };
      }),

    // Read in slices, yielding to the event loop in between.
    publicSet: async (nowMs) => {
      const all: (readonly [string, number])[] = [];
      for (let after = 0; ;) {
        const slice = db.read(() =>
          db.lists(
            'SELECT lower(hex(id)), created_at, row FROM messages ' +
              'WHERE row > ? AND kind = ? AND expires_at > ? ORDER BY row LIMIT +?',
            after,
            PUBLIC,
            nowMs,
            SLICE_ROWS,
          ),
        );
        for (const [id, createdAt] of slice) all.push([String(id), Number(createdAt)]);
        const last = slice.at(-1);
        if (last === undefined || slice.length < SLICE_ROWS) return all;
        after = Number(last[2]);
        await new Promise((resolve) => {
          setImmediate(resolve);
        });
      }
    },

    feed: async (after, limit, notOf = [], kind?) =>
      db.read(() =>
        db
          .statement(`${FEED} ORDER BY row LIMIT +:limit`)
          .all({
            after,
            before: Number.MAX_SAFE_INTEGER,
            limit,
            notOf: JSON.stringify(notOf),
            ...ofKind(kind),
          })
          .map(feedItemOf),
      ),

    feedTail: async (limit, before = Number.MAX_SAFE_INTEGER, kind?) =>
      db.read(() =>
        db
          .statement(`${FEED} ORDER BY row DESC LIMIT +:limit`)
          .all({ after: 0, before, limit, notOf: '[]', ...ofKind(kind) })
          .map(feedItemOf)
          .toReversed(),
      ),
  }) satisfies Partial<PeerStore>;

function rowOf(epoch: string, cursor: string): number {
  const [own, row] = cursor.split('.');
  if (own === epoch && row !== undefined && /^[0-9]{1,15}$/.test(row)) return Number(row);
  throw gossipError(
    'MESH_ERR_GOSSIP_CURSOR',
    `The cursor ${JSON.stringify(cursor.slice(0, 60))} does not belong to this store.`,
  );
}

/**
 * Binary search for the first row stored at or after `storedAtMs`. Returns one past the last row if
 * there is none.
 */
function firstRowSince(db: GroupDatabase, storedAtMs: number): number {
  let [low, high] = [0, counter(db, 'row') + 1];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const next = db.get(
      'SELECT row, stored_at FROM messages WHERE row >= ? ORDER BY row LIMIT 1',
      middle,
    );
    if (next !== undefined && numberIn(next, 'stored_at') < storedAtMs)
      low = numberIn(next, 'row') + 1;
    else high = middle;
  }
  return low;
}

export const feedItemOf = (row: Row): FeedItem => ({
  row: numberIn(row, 'row'),
  envelope: envelopeOf(row['text']),
  isVerified: row['verified'] === 1,
  storedAtMs: numberIn(row, 'stored_at'),
  ...(Boolean(row['missed']) && { missed: numberIn(row, 'missed') }),
  ...((row['origin'] === ORIGIN.proven || row['origin'] === ORIGIN.vouched) && {
    isInSequence: true,
  }),
});
