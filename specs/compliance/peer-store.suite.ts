import { describe, expect, it, beforeEach } from 'vitest';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import {
  FUTURE_SKEW_MS,
  QUARANTINE_PER_AUTHOR_MAX,
  TTL_SECONDS_MAX,
} from '../../machines/gossip/limits.ts';
import { expiresAt } from '../../machines/gossip/envelope.ts';
import { CLOCK_SKEW_MS } from '../../machines/gossip/session-limits.ts';
import { NOW_MS, metaMessage, publicMessage, samplePeer } from '../support/gossip/envelopes.ts';
import {
  VIA,
  idsOf,
  item,
  settlement,
  tombstoneOf,
  type MakePeerStoreWorld,
} from './peer-store-world.ts';

const [ann, bob] = [samplePeer(1), samplePeer(2)];
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const keys = { [ann.id]: hex(ann.publicKey) };
const MINUTE_MS = 60_000;
const EVERYTHING = { sinceMs: 0, cursor: null, limit: 100, nowMs: NOW_MS };
const messages = (count: number, author = ann) =>
  Array.from({ length: count }, (_, seq) => publicMessage(author, seq));
const forgeryOf = (seq: number) => ({
  ...publicMessage(bob, seq),
  signature: publicMessage(ann, seq).signature,
});

const peerOf = (peer: typeof ann, name: string | null = null) => ({
  peerId: peer.id,
  publicKey: hex(peer.publicKey),
  name,
});
const SESSION = { sessionId: '5'.repeat(32), startedAtMs: NOW_MS, sinceMs: NOW_MS - 1000 };
const asked = { queriedAtMs: NOW_MS, open: null, name: null, peerId: ann.id, misbehaved: 0 };

/** All that a peer's store owes, whatever it is kept in. */
export function peerStoreSuite(name: string, create: MakePeerStoreWorld): void {
  describe(`PeerStore (${name})`, () => specify(create));
}

function specify(create: MakePeerStoreWorld): void {
  let world, store;
  beforeEach(async () => {
    world = create();
    store = await world.open();
    return () => world[Symbol.asyncDispose]();
  });

  describe('settling messages', () => {
    it('stores a message once, with its author, and keeps it across a restart', async () => {
      const [first, second] = messages(2);
      const batch = settlement({ keys, verified: [item(first), item(first)] });
      expect(await store.settle(batch)).toEqual({
        verified: ['stored', 'duplicate'],
        quarantined: [],
      });
      const next = await world.open();
      const again = await next.settle(settlement({ verified: [item(first), item(second)] }));
      expect(again.verified).toEqual(['duplicate', 'stored']);
      expect(await next.keysOf([ann.id, bob.id])).toEqual(keys);
      const third = publicMessage(ann, 3).header.message_id;
      expect(await next.missingOf([third, ...idsOf([first, second])])).toEqual([third]);
      expect((await next.counts()).messages).toBe(2);
    });

    it('quarantines messages from unknown authors until their key arrives', async () => {
      const letter = publicMessage(bob);
      const { quarantined } = await store.settle(
        settlement({ quarantined: [item(letter), item(letter)] }),
      );
      expect(quarantined).toEqual(['quarantined', 'duplicate']);
      expect(await store.missingOf(idsOf([letter]))).toEqual(idsOf([letter]));
      expect((await store.publicSince(EVERYTHING)).ids).toEqual([]);
      expect(await store.backfillable(10)).toEqual([]);
      await store.addKey(bob.id, hex(bob.publicKey));
      const next = await world.open();
      expect(await next.backfillable(10)).toEqual([{ envelope: letter, from: VIA }]);
      const settled = await next.settle(settlement({ verified: [item(letter)] }));
      expect(settled.verified).toEqual(['stored']);
      expect(await next.backfillable(10)).toEqual([]);
      expect(await next.counts()).toMatchObject({ messages: 1, quarantined: 0, keys: 1 });
    });

    it('finds messages to backfill when the key arrives in another settlement', async () => {
      const letters = messages(3, bob);
      await store.settle(settlement({ quarantined: letters.map(item) }));
      await store.settle(settlement({ keys: { [bob.id]: hex(bob.publicKey) } }));
      expect(await store.backfillable(2)).toEqual(letters.slice(0, 2).map(item));
    });

    it('limits the quarantine space of each unknown author', async () => {
      const flood = messages(QUARANTINE_PER_AUTHOR_MAX + 1, bob).map(item);
      const stranger = item(publicMessage(samplePeer(3)));
      const { quarantined } = await store.settle(settlement({ quarantined: [...flood, stranger] }));
      expect(quarantined.slice(-3)).toEqual(['quarantined', 'quarantineFull', 'quarantined']);
    });

    it('remembers a rejected forgery, and accepts the genuine message with the same id', async () => {
      const [forgery, truth] = [forgeryOf(0), publicMessage(bob)];
      await store.settle(settlement({ quarantined: [item(forgery)] }));
      await store.settle(settlement({ rejected: [tombstoneOf(forgery)] }));
      const next = await world.open();
      const pairs = [tombstoneOf(truth), tombstoneOf(forgery)];
      expect(await next.tombstonesAmong(pairs)).toEqual([1]);
      expect(await next.counts()).toMatchObject({ quarantined: 0, tombstones: 1 });
      expect(await next.missingOf(idsOf([truth]))).toEqual(idsOf([truth]));
      const { verified } = await next.settle(settlement({ verified: [item(truth)] }));
      expect(verified).toEqual(['stored']);
    });

    it('drops quarantined forgeries when the genuine message with their id is stored', async () => {
      const waiting = [item(forgeryOf(0)), item(publicMessage(bob))];
      const { quarantined } = await store.settle(settlement({ quarantined: waiting }));
      expect(quarantined).toEqual(['quarantined', 'quarantined']);
      await store.settle(settlement({ verified: [item(publicMessage(bob))] }));
      expect(await store.counts()).toMatchObject({ messages: 1, quarantined: 0 });
      const late = await store.settle(settlement({ quarantined: waiting }));
      expect(late.quarantined).toEqual(['duplicate', 'duplicate']);
    });
  });

  describe('serving other peers', () => {
    it('lists only public, verified, unexpired messages, in the order they were stored', async () => {
      const [first, second] = [publicMessage(ann, 9), publicMessage(ann, 1)];
      const short = publicMessage(ann, 2, { ttlSeconds: 60 });
      const direct = metaMessage(ann, bob, 3, { kind: 'direct' });
      const group = metaMessage(ann, bob, 4, { kind: 'group' });
      const mine = [first, short, direct, group, second].map(item);
      const strange = publicMessage(bob);
      await store.settle(settlement({ keys, verified: mine, quarantined: [item(strange)] }));
      const nowMs = NOW_MS + MINUTE_MS;
      expect((await store.publicSince({ ...EVERYTHING, nowMs })).ids).toEqual(
        idsOf([first, second]),
      );
      const stored = idsOf([first, short, second]);
      expect((await store.publicSince({ ...EVERYTHING, nowMs: nowMs - 1 })).ids).toEqual(stored);
      const set = await store.publicSet(nowMs);
      expect(set.toSorted()).toEqual(
        idsOf([first, second])
          .map((id) => [id, NOW_MS])
          .toSorted(),
      );
      const asked = idsOf([second, strange, direct, short, first]);
      const room = { nowMs, bytesMax: 1_000_000 };
      expect(await store.publicEnvelopes(asked, room)).toEqual({
        envelopes: [second, first],
        senderKeys: keys,
        gone: idsOf([strange, direct, short]),
        left: [],
      });
    });

    it('returns as many messages as fit the size limit, and at least one', async () => {
      const three = messages(3);
      await store.settle(settlement({ keys, verified: three.map(item) }));
      const one = await store.publicEnvelopes(idsOf(three), { nowMs: NOW_MS, bytesMax: 1 });
      expect([one.envelopes, one.left]).toEqual([three.slice(0, 1), idsOf(three.slice(1))]);
      const room = { nowMs: NOW_MS, bytesMax: 2 * JSON.stringify(three[0]).length };
      const two = await store.publicEnvelopes(idsOf(three), room);
      expect([two.envelopes, two.left]).toEqual([three.slice(0, 2), idsOf(three.slice(2))]);
    });

    it('paginates across new writes and across a restart', async () => {
      const five = messages(5);
      await store.settle(settlement({ verified: five.slice(0, 4).map(item) }));
      const one = await store.publicSince({ ...EVERYTHING, limit: 2 });
      expect(one.ids).toEqual(idsOf(five.slice(0, 2)));
      await store.settle(settlement({ verified: five.slice(4).map(item) }));
      const next = await world.open();
      const two = await next.publicSince({ ...EVERYTHING, limit: 2, cursor: one.next });
      const three = await next.publicSince({ ...EVERYTHING, limit: 2, cursor: two.next });
      expect([...two.ids, ...three.ids]).toEqual(idsOf(five.slice(2)));
      expect(three.next).toBe(null);
    });

    it('includes a message that arrived late, even if it was created long before', async () => {
      const old = publicMessage(ann, 0, { createdAtMs: NOW_MS - 60 * MINUTE_MS });
      const fresh = publicMessage(ann, 1, { createdAtMs: NOW_MS - 6 * MINUTE_MS });
      const ahead = publicMessage(ann, 2, { createdAtMs: NOW_MS + FUTURE_SKEW_MS });
      const early = settlement({ nowMs: NOW_MS - 10 * MINUTE_MS, verified: [item(fresh)] });
      await store.settle(early);
      await store.settle(settlement({ verified: [item(old), item(ahead)] }));
      const since = async (sinceMs: number) =>
        (await store.publicSince({ ...EVERYTHING, sinceMs })).ids;
      expect(await since(NOW_MS - 6 * MINUTE_MS)).toEqual(idsOf([fresh, old, ahead]));
      expect(await since(NOW_MS)).toEqual(idsOf([old, ahead]));
      expect(await since(NOW_MS + 1)).toEqual(idsOf([ahead]));
      // A clock that was set back hides nothing.
      const back = publicMessage(ann, 3, { createdAtMs: NOW_MS - 90 * MINUTE_MS });
      const behind = settlement({ nowMs: NOW_MS - 80 * MINUTE_MS, verified: [item(back)] });
      await store.settle(behind);
      expect(await since(NOW_MS - 80 * MINUTE_MS)).toEqual(idsOf([fresh, old, ahead, back]));
    });

    it.each(['', 'x', '0.1', `${'0'.repeat(12)}.1`, 'é'.repeat(200)])(
      'returns nothing for the invalid cursor %j',
      async (cursor) => {
        const refused = store.publicSince({ ...EVERYTHING, cursor });
        expect(await refused.catch(codeOf)).toBe('MESH_ERR_GOSSIP_CURSOR');
      },
    );
  });

  describe('feeds', () => {
    it('finds messages of one kind after any number of others, including unverified ones', async () => {
      const direct = (author: typeof ann) =>
        metaMessage(author, samplePeer(3), 9, { kind: 'direct' });
      const [mine, strange] = [direct(ann), direct(bob)];
      await store.settle(settlement({ verified: messages(3).map((one) => item(one)) }));
      await store.settle(settlement({ quarantined: [item(publicMessage(bob))] }));
      await store.settle(settlement({ verified: [item(mine)], quarantined: [item(strange)] }));
      await store.settle(settlement({ verified: [item(publicMessage(ann, 4))] }));
      const both = [{ envelope: mine }, { envelope: strange }];
      expect(await store.feed(0, 2, [], 'direct')).toMatchObject(both);
      expect(await store.feedTail(2, undefined, 'direct')).toMatchObject(both);
      expect(await store.feed(0, 10, [], 'group')).toEqual([]);
    });

    it('gives messages increasing row numbers, and a new row once they are verified', async () => {
      const told: number[] = [];
      const stop = store.onFeed((row) => told.push(row));
      const [mine, strange] = [publicMessage(ann), publicMessage(bob)];
      const first = settlement({ verified: [item(mine)], quarantined: [item(strange)] });
      await store.settle(first);
      const before = await store.feed(0, 10);
      expect(before.map(({ envelope, isVerified }) => [envelope, isVerified])).toEqual([
        [mine, true],
        [strange, false],
      ]);
      const last = before.at(-1)?.row ?? 0;
      expect(told.at(-1)).toBe(last);
      await store.settle(settlement({ verified: [item(strange)] }));
      const after = await store.feed(last, 10);
      expect(after).toMatchObject([{ envelope: strange, isVerified: true, storedAtMs: NOW_MS }]);
      expect(await store.feed(0, 1)).toMatchObject([{ envelope: mine }]);
      expect(await store.feedTail(1)).toEqual(after);
      stop();
      await store.settle(settlement({ verified: [item(publicMessage(ann, 1))] }));
      expect(told.at(-1)).toBe(after.at(-1)?.row);
    });

    it('never reuses a row number, even if the newest was removed and the process died', async () => {
      await store.settle(settlement({ verified: [item(publicMessage(ann))] }));
      const [{ row } = { row: 0 }] = await store.feed(0, 10);
      await store.prune(expiresAt(publicMessage(ann).header), 10);
      const next = await world.open();
      await next.settle(settlement({ verified: [item(publicMessage(ann, 1))] }));
      const [later] = await next.feed(0, 10);
      expect(later?.row).toBeGreaterThan(row);
    });
  });

  describe('correcting timestamps', () => {
    it('finds and replaces its own unsent messages that have a wrong timestamp', async () => {
      const old = publicMessage(ann, 1, { createdAtMs: 1_000 });
      const future = publicMessage(ann, 2, { createdAtMs: NOW_MS + TTL_SECONDS_MAX * 1_000 });
      const others = [publicMessage(ann, 3), publicMessage(bob, 1, { createdAtMs: 1_000 })];
      const sent = publicMessage(ann, 4, { createdAtMs: 2_000 });
      const verified = [old, future, ...others, sent].map(item);
      await store.settle(settlement({ verified }));
      await store.addOutgoing(old, [bob.id]);
      await store.addOutgoing(sent, [bob.id]);
      const result = {
        messageId: sent.header.message_id,
        recipient: bob.id,
        type: 'sent',
      } as const;
      await store.settleOutgoing([result]);
      expect(idsOf(await store.misdated(ann.id, NOW_MS, 10))).toEqual(idsOf([old, future]));
      const fresh = publicMessage(ann, 1);
      await store.replace([{ id: old.header.message_id, envelope: fresh }], NOW_MS);
      const next = await world.open();
      expect(idsOf(await next.misdated(ann.id, NOW_MS, 10))).toEqual(idsOf([future]));
      expect(await next.dueOutgoing(NOW_MS, 10)).toMatchObject([{ envelope: fresh }]);
      expect((await next.feedTail(1))[0]?.envelope).toEqual(fresh);
      expect(idsOf((await next.feed(0, 10)).map(({ envelope }) => envelope))).not.toContain(
        old.header.message_id,
      );
    });
  });

  describe('detecting misdated messages', () => {
    const boot = { bootId: 'first', ms: 60_000 };
    const [dayMs, ttlSeconds] = [86_400_000, 3_600];

    it.each([
      ['since the last boot', false, boot, true],
      ['before the last boot, at an unconfirmed time', false, { ...boot, bootId: 'second' }, true],
      ['at a confirmed time', true, { ...boot, bootId: 'second' }, false],
      ['longer ago than its lifetime', false, { bootId: 'second', ms: dayMs }, false],
    ])('classifies a message created %s', async (_, isTimeKnown, later, isMisdated) => {
      store = await world.open({ boot: () => boot, isTimeKnown: () => isTimeKnown });
      const createdAtMs = NOW_MS - dayMs;
      const message = publicMessage(ann, await store.nextSeq(), { createdAtMs, ttlSeconds });
      await store.settle(settlement({ nowMs: createdAtMs, verified: [item(message)] }));
      const next = await world.open({ boot: () => later });
      const found = idsOf(await next.misdated(ann.id, NOW_MS, 10));
      expect(found).toEqual(isMisdated ? idsOf([message]) : []);
    });
  });

  describe('contacts', () => {
    it('adds, names, lists and removes peers, and keeps their keys', async () => {
      for (const peer of [peerOf(ann, 'Ann'), peerOf(bob), peerOf(ann)]) await store.addPeer(peer);
      const next = await world.open();
      const all = await next.peers();
      expect(all.map(({ peerId }) => peerId)).toEqual([ann.id, bob.id].toSorted());
      const found = all.find(({ peerId }) => peerId === ann.id);
      const fresh = { queriedAtMs: null, completedAtMs: null, outcome: null };
      expect(found).toEqual({ ...asked, ...fresh });
      await next.removePeer(ann.id);
      await next.removePeer(ann.id);
      expect((await next.peers()).map(({ peerId }) => peerId)).toEqual([bob.id]);
      expect(Object.keys(await next.keysOf([ann.id]))).toEqual([ann.id]);
    });

    it('remembers the open session and the outcome of each session', async () => {
      await store.addPeer(peerOf(ann));
      await store.openSession(ann.id, SESSION);
      const next = await world.open();
      const record = async () => (await next.peers())[0];
      expect(await record()).toMatchObject({ queriedAtMs: NOW_MS, open: SESSION });
      await next.closeSession(ann.id, '6'.repeat(32), 'done');
      expect(await record()).toMatchObject({ completedAtMs: null, open: SESSION });
      await next.closeSession(ann.id, SESSION.sessionId, 'done');
      await next.closeSession(ann.id, SESSION.sessionId, 'misbehaved');
      expect(await record()).toEqual({ ...asked, completedAtMs: NOW_MS, outcome: 'done' });
      const later = { ...SESSION, sessionId: '7'.repeat(32), startedAtMs: NOW_MS + 5 };
      await next.openSession(ann.id, later);
      await next.closeSession(ann.id, later.sessionId, 'misbehaved');
      expect(await record()).toMatchObject({
        queriedAtMs: NOW_MS + 5,
        completedAtMs: NOW_MS,
        outcome: 'misbehaved',
        misbehaved: 1,
      });
    });

    it('opens no session with a peer that is not a contact', async () => {
      await store.openSession(bob.id, SESSION);
      await store.closeSession(bob.id, SESSION.sessionId, 'done');
      expect(await store.peers()).toEqual([]);
    });
  });

  describe('outgoing messages', () => {
    it('stores a message until it is sent, and lists the most overdue first', async () => {
      let told = 0;
      store.onOutgoing(() => told++);
      const mail = [1, 2, 3].map((seq) => metaMessage(ann, bob, seq));
      const [first, second, third] = idsOf(mail);
      for (const envelope of [...mail, ...mail]) await store.addOutgoing(envelope, [bob.id]);
      expect(told).toBeGreaterThan(0);
      await store.settleOutgoing([
        {
          messageId: first,
          type: 'retry',
          dueAtMs: NOW_MS + 9,
          code: 'MESH_ERR_RELAY_UNAVAILABLE',
          reason: 'It is away.',
          recipient: bob.id,
        },
        { messageId: second, recipient: bob.id, type: 'sent' },
      ]);
      const next = await world.open();
      expect(await next.dueOutgoing(NOW_MS, 10)).toMatchObject([
        { envelope: mail[2], attempts: 0 },
      ]);
      const due = await next.dueOutgoing(NOW_MS + 9, 10);
      expect(due.map(({ envelope, attempts }) => [idsOf([envelope])[0], attempts])).toEqual([
        [third, 0],
        [first, 1],
      ]);
      await next.settleOutgoing([{ messageId: third, recipient: bob.id, type: 'sent' }]);
      expect(await next.nextOutgoingAtMs(NOW_MS)).toBe(NOW_MS + 9);
      expect(await next.nextOutgoingAtMs(Number.MAX_SAFE_INTEGER)).toBe(null);
      expect(await next.resend()).toBe(1);
      expect(await next.resend()).toBe(0);
      expect(await next.nextOutgoingAtMs(NOW_MS)).toBe(0);
      expect(await next.dueOutgoing(NOW_MS + 9, 0)).toEqual([]);
    });

    it('sends a message to each recipient separately', async () => {
      const post = publicMessage(ann);
      const [messageId = ''] = idsOf([post]);
      const cat = samplePeer(3);
      await store.addOutgoing(post, [bob.id, cat.id]);
      expect(await store.counts()).toMatchObject({ outbox: 2 });
      await store.settleOutgoing([{ messageId, recipient: bob.id, type: 'sent' }]);
      const next = await world.open();
      expect(await next.dueOutgoing(NOW_MS, 10)).toMatchObject([
        { envelope: post, recipient: cat.id },
      ]);
      const fresh = { messageId, code: null, reason: null, arrivedAtMs: null };
      expect(await next.deliveries([messageId])).toEqual([
        { ...fresh, recipient: bob.id, state: 'sent', attempts: 1 },
        { ...fresh, recipient: cat.id, state: 'waiting', attempts: 0 },
      ]);
      expect(await next.resend(messageId)).toBe(1);
    });

    it('resends a message that the relay accepted until the recipient’s receipt arrives', async () => {
      const envelope = publicMessage(ann);
      const [messageId = ''] = idsOf([envelope]);
      const pair = { messageId, recipient: bob.id };
      const dueAt = async (ms) => (await store.dueOutgoing(ms, 10)).map((one) => one.envelope);
      await store.addOutgoing(envelope, [bob.id]);
      await store.settleOutgoing([{ ...pair, type: 'sent', dueAtMs: NOW_MS + 60 }]);
      expect([await dueAt(NOW_MS), await dueAt(NOW_MS + 60)]).toEqual([[], [envelope]]);
      const away = { code: 'MESH_ERR_RELAY_UNAVAILABLE', reason: '' };
      await store.settleOutgoing([{ ...pair, ...away, type: 'retry', dueAtMs: NOW_MS + 90 }]);
      expect(await store.nextOutgoingAtMs(NOW_MS)).toBe(NOW_MS + 90);
      await store.markArrived(ann.id, [messageId], NOW_MS);
      expect(await store.deliveries([messageId])).toMatchObject([
        { state: 'sent', arrivedAtMs: null },
      ]);
      expect([await store.resend(messageId), await dueAt(NOW_MS)]).toEqual([1, [envelope]]);
      await store.markArrived(bob.id, [messageId], NOW_MS + 1);
      // The relay's answer may come after the receipt, and a receipt twice.
      await store.settleOutgoing([{ ...pair, type: 'sent', dueAtMs: NOW_MS + 60 }]);
      await store.markArrived(bob.id, [messageId], NOW_MS + 2);
      const next = await world.open();
      expect(await next.deliveries([messageId])).toMatchObject([
        { state: 'sent', arrivedAtMs: NOW_MS + 1, code: null },
      ]);
      expect([await next.resend(messageId), await next.nextOutgoingAtMs(NOW_MS)]).toEqual([
        0,
        null,
      ]);
    });

    it('keeps an undeliverable message with the reason until it is resent', async () => {
      const mail = [1, 2].map((seq) => metaMessage(ann, bob, seq));
      for (const envelope of mail) await store.addOutgoing(envelope, [bob.id]);
      const dead = {
        type: 'dead',
        recipient: bob.id,
        code: 'MESH_ERR_RELAY_INBOX_FULL',
        reason: 'It is full.',
      } as const;
      for (const messageId of idsOf(mail)) await store.settleOutgoing([{ messageId, ...dead }]);
      const next = await world.open();
      const [, last = ''] = idsOf(mail);
      const { type: _, ...told } = dead;
      const refused = {
        ...told,
        messageId: last,
        state: 'refused',
        attempts: 1,
        arrivedAtMs: null,
      };
      expect((await next.deliveries())[0]).toEqual(refused);
      expect(await next.nextOutgoingAtMs(NOW_MS)).toBe(null);
      expect(await next.counts()).toMatchObject({ outbox: 0, deadLetters: 2 });
      expect(await next.resend(last)).toBe(1);
      expect(await next.dueOutgoing(NOW_MS, 10)).toMatchObject([{ envelope: mail[1] }]);
    });

    it('marks each id as seen once, and never reuses a sequence number', async () => {
      const [a, b] = idsOf([publicMessage(ann), publicMessage(bob)]);
      const entry = (messageId: string) => ({ messageId, expiresAtMs: NOW_MS });
      expect(await store.markSeen([entry(a), entry(a)])).toEqual([a]);
      const numbers = await Promise.all([store.nextSeq(), store.nextSeq()]);
      const next = await world.open();
      expect(await next.markSeen([entry(b), entry(a)])).toEqual([b]);
      numbers.push(await next.nextSeq());
      expect(new Set(numbers).size).toBe(3);
      expect(numbers).toEqual(numbers.toSorted((x, y) => x - y));
    });
  });

  describe('pruning', () => {
    it('deletes all expired data in batches, and nothing else', async () => {
      const end = expiresAt(publicMessage(ann).header);
      const mine = [publicMessage(ann), publicMessage(ann, 1)];
      const lasting = publicMessage(ann, 2, { ttlSeconds: TTL_SECONDS_MAX });
      await store.settle(
        settlement({
          verified: [...mine, lasting].map(item),
          quarantined: [item(publicMessage(bob))],
          rejected: [tombstoneOf(publicMessage(bob, 1))],
        }),
      );
      await store.markSeen([{ messageId: 'd'.repeat(64), expiresAtMs: end }]);
      await store.addOutgoing(metaMessage(ann, bob), [bob.id]);
      expect(await store.prune(end - 1, 100)).toBe(0);
      const portions = [await store.prune(end, 4), await store.prune(end, 4)];
      expect(portions).toEqual([4, 2]);
      expect(await store.counts()).toMatchObject({
        messages: 1,
        quarantined: 0,
        tombstones: 0,
        seen: 0,
        outbox: 0,
      });
      expect((await store.feed(0, 10)).map(({ envelope }) => envelope)).toEqual([lasting]);
    });

    it('remembers the ids of expired messages while a peer with a slow clock may offer them', async () => {
      const ended = publicMessage(ann);
      await store.settle(settlement({ verified: [item(ended)] }));
      const end = expiresAt(ended.header);
      await store.prune(end, 10);
      const next = await world.open();
      expect(await next.missingOf(idsOf([ended]))).toEqual([]);
      const again = await next.settle(settlement({ verified: [item(ended)] }));
      expect(again.verified).toEqual(['duplicate']);
      expect(await next.prune(end + CLOCK_SKEW_MS - 1, 10)).toBe(0);
      for (let left = 1; left > 0;) left = await next.prune(end + 3 * CLOCK_SKEW_MS, 10);
      expect(await next.missingOf(idsOf([ended]))).toEqual(idsOf([ended]));
    });
  });
}
