import {
  existsSync,
  readFileSync,
  readdirSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import {
  OUTBOX_MAX,
  openPeerStore,
  TOMBSTONES_MAX,
} from '../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { item, settlement } from '../../../compliance/peer-store-world.ts';
import {
  NOW_MS,
  metaMessage,
  publicMessage,
  samplePeer,
} from '../../../support/gossip/envelopes.ts';
import { scratch } from '../../../support/scratch.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const clock = new VirtualClock();
const [ann, bob] = [samplePeer(1), samplePeer(2)];
const codeFrom = async (work: Promise<unknown>): Promise<string | undefined> =>
  work.then(() => 'nothing', codeOf);

describe('openPeerStore', () => {
  it('creates files that only their owner can read', async () => {
    using folder = scratch();
    const store = await openPeerStore({ path: folder.file('peer.sqlite'), clock });
    await store.nextSeq();
    const modes = readdirSync(folder.path).map((name) => statSync(folder.file(name)).mode & 0o777);
    await store.close();
    expect(new Set(modes)).toEqual(new Set([0o600]));
  });

  it('locks the file for one process', async () => {
    using folder = scratch();
    const path = folder.file('peer.sqlite');
    const store = await openPeerStore({ path, clock });
    await store.nextSeq();
    expect(await codeFrom(openPeerStore({ path, clock }))).toBe('MESH_ERR_DATABASE_LOCKED');
    await store.close();
    await (await openPeerStore({ path, clock })).close();
  });

  it.each([
    ['of a later version', 'PRAGMA user_version = 99'],
    ['of another program', 'PRAGMA application_id = 7'],
  ])('rejects a file %s', async (_, sql) => {
    using folder = scratch();
    const path = folder.file('peer.sqlite');
    await (await openPeerStore({ path, clock })).close();
    const db = new DatabaseSync(path);
    db.exec(sql);
    db.close();
    const refused = await codeFrom(openPeerStore({ path, clock }));
    expect(refused).toBe('MESH_ERR_DATABASE_SCHEMA_NEWER');
  });

  it.each<[string, (bytes: Buffer) => Buffer]>([
    ['header', (bytes) => bytes.fill(0, 0, 512)],
    ['pages', (bytes) => bytes.fill(0xff, 8192)],
    ['length', (bytes) => bytes.subarray(0, 8192)],
    ['whole content', () => Buffer.of()],
  ])('rejects a file that has lost its %s, and leaves it until it is moved', async (_, damage) => {
    using folder = scratch();
    const path = folder.file('peer.sqlite');
    await (await openPeerStore({ path, clock })).close();
    const damaged = damage(readFileSync(path));
    writeFileSync(path, damaged);
    for (let start = 0; start < 2; start++)
      expect(await codeFrom(openPeerStore({ path, clock }))).toBe('MESH_ERR_DATABASE_CORRUPT');
    expect(readFileSync(path).equals(damaged)).toBe(true);

    renameSync(path, folder.file('damaged'));
    const store = await openPeerStore({ path, clock });
    expect(await store.nextSeq()).toBe(1);
    await store.close();
  });

  it('fails if the directory does not exist', async () => {
    using folder = scratch();
    const path = folder.file('missing/peer.sqlite');
    expect(await codeFrom(openPeerStore({ path, clock }))).toBe('MESH_ERR_DATABASE_UNAVAILABLE');
    expect(existsSync(path)).toBe(false);
  });
});

describe('a store in SQLite', () => {
  it('rejects a whole write that does not fit into its file, and stays usable', async () => {
    using folder = scratch();
    const path = folder.file('peer.sqlite');
    const store = await openPeerStore({ path, clock, bytesMax: 512 * 1024 });
    const body = Buffer.alloc(60 * 1024, 'x');
    const large = Array.from({ length: 10 }, (_, seq) => publicMessage(ann, seq, { body }));
    const refused = codeFrom(store.settle(settlement({ verified: large.map(item) })));
    expect(await refused).toBe('MESH_ERR_DATABASE_UNAVAILABLE');
    expect((await store.counts()).messages).toBe(0);
    const { verified } = await store.settle(settlement({ verified: [item(publicMessage(ann))] }));
    expect(verified).toEqual(['stored']);
    await store.close();
  });

  it('commits pending writes when it closes, and rejects later calls', async () => {
    using folder = scratch();
    const path = folder.file('peer.sqlite');
    const store = await openPeerStore({ path, clock });
    const asked = store.nextSeq();
    await store.close();
    await store.close();
    expect(await asked).toBe(1);
    const late = [store.nextSeq(), store.peers(), store.publicSet(NOW_MS)].map(codeFrom);
    expect(new Set(await Promise.all(late))).toEqual(new Set(['MESH_ERR_DATABASE_UNAVAILABLE']));
    const next = await openPeerStore({ path, clock });
    expect(await next.nextSeq()).toBe(2);
    await next.close();
  });

  it('fails only the invalid write of a group commit', async () => {
    const store = await openPeerStore({ path: ':memory:', clock });
    const meta = metaMessage(ann, bob);
    const results = await Promise.allSettled([
      store.nextSeq(),
      store.settle(settlement({ verified: [item(publicMessage(ann)), item(meta)] })),
      store.nextSeq(),
    ]);
    expect(results).toMatchObject([
      { value: 1 },
      { reason: { message: expect.stringContaining('never stored') } },
      { value: 2 },
    ]);
    expect((await store.counts()).messages).toBe(0);
    expect(await store.nextSeq()).toBe(3);
    await store.close();
  });

  it('distinguishes ids that share the indexed prefix', async () => {
    using folder = scratch();
    const path = folder.file('peer.sqlite');
    const [first, second] = [publicMessage(ann), publicMessage(ann, 1)];
    const id = first.header.message_id;
    let store = await openPeerStore({ path, clock });
    await store.settle(settlement({ verified: [item(second)] }));
    await store.close();
    const db = new DatabaseSync(path);
    db.exec(`UPDATE messages SET prefix = ${Number.parseInt(id.slice(0, 12), 16)}`);
    db.close();
    store = await openPeerStore({ path, clock });
    expect(await store.missingOf([id])).toEqual([id]);
    const settled = await store.settle(settlement({ verified: [item(first), item(first)] }));
    expect(settled.verified).toEqual(['stored', 'duplicate']);
    const found = await store.publicEnvelopes([id], { nowMs: NOW_MS, bytesMax: 1 });
    expect(found.envelopes).toEqual([first]);
    await store.close();
  });

  it('rejects a cursor from another store', async () => {
    const [one, two] = await Promise.all(
      [1, 2].map(async () => openPeerStore({ path: ':memory:', clock })),
    );
    if (!one || !two) throw new Error('Two stores were opened.');
    const envelopes = [1, 2].map((seq) => item(publicMessage(ann, seq)));
    const query = { sinceMs: 0, cursor: null, limit: 1, nowMs: NOW_MS };
    await one.settle(settlement({ verified: envelopes }));
    const { next } = await one.publicSince(query);
    const refused = await codeFrom(two.publicSince({ ...query, cursor: next }));
    expect(refused).toBe('MESH_ERR_GOSSIP_CURSOR');
    await Promise.all([one.close(), two.close()]);
  });

  it('limits the size of its outbox and its tombstones', async () => {
    using folder = scratch();
    const path = folder.file('peer.sqlite');
    await (await openPeerStore({ path, clock })).close();
    fill(path);
    const store = await openPeerStore({ path, clock });
    const envelope = publicMessage(ann);
    const full = await codeFrom(store.addOutgoing(envelope, [bob.id]));
    expect(full).toBe('MESH_ERR_GOSSIP_OUTBOX_FULL');
    const dead = { type: 'dead', code: 'MESH_ERR_RELAY_INBOX_FULL', reason: '' } as const;
    const messageId = Buffer.from('1').toString('hex');
    await store.settleOutgoing([{ ...dead, messageId, recipient: '' }]);
    const rejected = { signature: 's', from: ann.id, expiresAtMs: NOW_MS, messageId: ann.id };
    await store.settle(settlement({ rejected: [rejected] }));
    expect(await store.counts()).toMatchObject({
      outbox: OUTBOX_MAX - 1,
      deadLetters: 1,
      tombstones: TOMBSTONES_MAX,
    });
    // Receipts leave the room to what people write.
    expect(await codeFrom(store.addOutgoing(metaMessage(ann, bob), [bob.id]))).toBe(full);
    await store.addOutgoing(envelope, [bob.id]);
    await store.close();
  });
});

/** Each of three tables to its bound, with rows that only their number matters of. */
function fill(path: string): void {
  const db = new DatabaseSync(path);
  const upTo = (max: number) =>
    `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${max})`;
  db.exec(`
    ${upTo(OUTBOX_MAX)} INSERT INTO outbox (id, recipient, expires_at, text)
      SELECT CAST(i AS BLOB), x'', 1, '{}' FROM n;
    ${upTo(TOMBSTONES_MAX)} INSERT INTO tombstones (id, signature, via, expires_at)
      SELECT CAST(i AS BLOB), '', '', 1 FROM n;
  `);
  db.close();
}
