/**
 * Admits other peers' envelopes to the store. `examine` checks each envelope separately: format and
 * ID, whether it is wanted, whether it is a duplicate, key, and signature. It returns a plain JSON
 * settlement that `settle` can store later.
 */
import {
  expiresAt,
  isAlive,
  type Envelope,
  type EnvelopeHeader,
} from '../../machines/gossip/envelope.ts';
import type { GossipErrorCode } from '../../machines/gossip/gossip-errors.ts';
import type { StoredCounts } from '../../machines/gossip/requester.machine.ts';
import type { Settlement, Tombstone, VerifiedItem } from './ports/peer-store.ts';
import type { GossipPorts } from './ports/services.ts';

/** A batch of received envelopes. */
export interface Delivered {
  /** The verified ID of the delivering peer. */
  readonly from: string;
  readonly items: readonly unknown[];
  /** Unverified keys, by peer ID. */
  readonly senderKeys: Readonly<Record<string, string>>;
  /** Returns the reason to reject an envelope, or null to accept it. */
  readonly refusalOf: (header: EnvelopeHeader) => GossipErrorCode | null;
}

/** The result of examining a batch. */
export interface Examined {
  readonly settlement: Settlement;
  /** IDs that are now resolved, whether accepted or rejected. */
  readonly settled: readonly string[];
  readonly refused: number;
  readonly duplicates: number;
}

type Ports = Pick<GossipPorts, 'clock' | 'store' | 'verifier' | 'counters'>;

/** Rejects only if the store or the worker pool fails. Invalid items are just counted. */
export async function examine(
  ports: Ports,
  delivered: Delivered,
  signal?: AbortSignal,
): Promise<Examined> {
  const { clock, store, verifier, counters } = ports;
  const { from, items, senderKeys, refusalOf } = delivered;
  const nowMs = clock.now();
  const settled = new Set<string>();
  let [refused, wanted] = [0, 0];
  const refuse = (code: string, count = 1): void => {
    refused += count;
    counters.refuse(code, from, count);
  };

  // The id does not cover the signature, so a bad copy must not hide a good one beside it.
  const copies = new Map<string, Envelope>();
  for (const opened of await verifier.open(items, nowMs)) {
    if (!opened.ok) {
      refuse(opened.code);
      if (opened.messageId !== undefined) settled.add(opened.messageId);
      continue;
    }
    const { header, signature } = opened.envelope;
    const refusal = refusalOf(header);
    if (refusal === null) {
      wanted++;
      settled.add(header.message_id);
      copies.set(`${header.message_id} ${signature}`, opened.envelope);
    } else refuse(refusal);
  }

  // Skip messages that are stored or expired, and copies already known to be forged.
  const ids = new Set(copies.values().map(({ header }) => header.message_id));
  const missing = new Set(ids.size === 0 ? [] : await store.missingOf([...ids]));
  const fresh = [...copies.values()].filter(({ header }) => missing.has(header.message_id));
  const duplicates = wanted - fresh.length;
  counters.count('duplicates', duplicates);
  const tombstoned = new Set(ids.size === 0 ? [] : await store.tombstonesAmong(fresh.map(pairOf)));
  refuse('MESH_ERR_ENVELOPE_SIGNATURE', tombstoned.size);
  const left = fresh.filter((_, at) => !tombstoned.has(at));

  // Prefer known keys. Accept a supplied key only if it hashes to the author's ID.
  const authors = [...new Set(left.map(({ header }) => header.sender_id))];
  const known = { ...(await store.keysOf(authors)) };
  for (const author of authors) {
    const given = senderKeys[author];
    if (known[author] !== undefined || given === undefined) continue;
    if (verifier.peerIdOf(given) === author) known[author] = given;
    else refuse('MESH_ERR_ENVELOPE_KEY');
  }

  const keys: Record<string, string> = {};
  const verified: VerifiedItem[] = [];
  const quarantined: VerifiedItem[] = [];
  const rejected: Tombstone[] = [];
  const checks = [];
  for (const envelope of left) {
    const publicKey = known[envelope.header.sender_id];
    if (publicKey === undefined) quarantined.push({ envelope, from });
    else checks.push({ envelope, publicKey });
  }
  const areValid = checks.length === 0 ? [] : await verifier.verify(checks, signal);
  for (const [at, { envelope, publicKey }] of checks.entries())
    if (areValid[at] === true) {
      verified.push({ envelope, from });
      keys[envelope.header.sender_id] = publicKey;
    } else rejected.push({ ...pairOf(envelope), from, expiresAtMs: expiresAt(envelope.header) });
  refuse('MESH_ERR_ENVELOPE_SIGNATURE', rejected.length);
  const settlement = { nowMs, keys, verified, quarantined, rejected };
  return { settlement, settled: [...settled], refused, duplicates };
}

const pairOf = ({ header, signature }: Envelope) => ({ messageId: header.message_id, signature });

/** Quarantined messages verified per transaction. */
const BACKFILL_BATCH = 64;

const countOf = <Item>(items: readonly Item[], wanted: Item): number =>
  items.filter((item) => item === wanted).length;

/** Stores a settlement, omitting messages that have expired since it was made. Idempotent. */
export async function settle(
  { clock, store, counters }: Pick<Ports, 'clock' | 'store' | 'counters'>,
  settlement: Settlement,
): Promise<StoredCounts> {
  const nowMs = clock.now();
  const unexpired = settlement.verified.filter(({ envelope }) => isAlive(envelope.header, nowMs));
  const quarantined = settlement.quarantined.filter(({ envelope }) =>
    isAlive(envelope.header, nowMs),
  );
  const result = await store.settle({ ...settlement, nowMs, verified: unexpired, quarantined });
  const counts = {
    stored: countOf(result.verified, 'stored'),
    duplicates: countOf([...result.verified, ...result.quarantined], 'duplicate'),
    quarantined: countOf(result.quarantined, 'quarantined'),
    refused: countOf(result.quarantined, 'quarantineFull'),
  };
  counters.count('messagesStored', counts.stored);
  counters.count('messagesQuarantined', counts.quarantined);
  for (const [at, { from }] of unexpired.entries())
    if (result.verified[at] === 'unwanted') counters.refuse('MESH_ERR_GOSSIP_UNWANTED', from);
  for (const [at, { from }] of quarantined.entries())
    if (result.quarantined[at] === 'quarantineFull')
      counters.refuse('MESH_ERR_GOSSIP_QUARANTINE', from);
  return counts;
}

/**
 * Verifies one batch of quarantined messages whose author's key has arrived. Returns true if more
 * are ready.
 */
export async function backfill(
  ports: Ports,
  signal?: AbortSignal,
  onStored?: (count: number) => void,
): Promise<boolean> {
  const waiting = await ports.store.backfillable(BACKFILL_BATCH);
  if (waiting.length === 0) return false;
  const [first] = waiting;
  const { settlement } = await examine(
    ports,
    {
      from: first?.from ?? '',
      items: waiting.map(({ envelope }) => envelope),
      senderKeys: {},
      refusalOf: () => null,
    },
    signal,
  );
  const counts = await settle(ports, settlement);
  ports.counters.count('messagesBackfilled', counts.stored);
  onStored?.(counts.stored);
  const isProgress = counts.stored + settlement.rejected.length > 0;
  return isProgress && waiting.length === BACKFILL_BATCH;
}
