/** What a program relies on. The simulation checks the same rules under kills and long outages. */
import { cpSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { sendReceipts } from '../../../../../actors/gossip/receipts.ts';
import { metaCodec } from '../../../../../runtime/gossip/meta-codec.ts';
import { progressOf } from '../../../../../runtime/gossip/message-view.ts';
import { withCheckedArguments } from '../../../../../runtime/gossip/peer/arguments.ts';
import { createPeerApi } from '../../../../../runtime/gossip/peer/peer-api.ts';
import { openOwnKeys, peerPaths } from '../../../../../runtime/gossip/peer/peer-home.ts';
import { renew } from '../../../../../runtime/gossip/peer/renewal.ts';
import { tailOf } from '../../../../../runtime/gossip/peer/rows.ts';
import { startPeer } from '../../../../../runtime/gossip/peer/start-peer.ts';
import {
  OUTBOX_MAX,
  openPeerStore,
} from '../../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { systemClock } from '../../../../../runtime/system/clock.system.ts';
import {
  publicMessage,
  samplePeer,
  signWithoutFlags,
} from '../../../../support/gossip/envelopes.ts';
import { relayWorld } from '../../../../support/gossip/relay-world.ts';
import { scratch } from '../../../../support/scratch.ts';
import { until } from '../../../../support/until.ts';
import { VirtualClock } from '../../../../support/virtual-clock.ts';

const DAY = 24 * 60 * 60_000;
const OTHER_KEY = Buffer.from(samplePeer(9).publicKey).toString('hex');
const coded = (code: string) => expect.objectContaining({ code });

/** Ann and Bob are contacts without a relay: a spec carries each message itself. All fills are lost. */
async function contacts(bytesMax?: number) {
  const stack = new AsyncDisposableStack();
  const folder = stack.use(scratch());
  const clock = new VirtualClock(Date.UTC(2026, 5, 1));
  const open = async (name: string) => {
    const home = folder.file(name);
    const [own, paths] = [await openOwnKeys(home, 'mesh'), peerPaths(home)];
    const store = await openPeerStore({ path: paths.store, clock, bytesMax, boot: () => null });
    stack.defer(() => store.close());
    const parts = { store, own, clock, home, paths };
    return { ...parts, ...createPeerApi(parts) };
  };
  const [ann, bob] = [await open('ann'), await open('bob')];
  await ann.addPeer({ publicKey: bob.own.publicKey, name: 'bob' });
  await bob.addPeer({ publicKey: ann.own.publicKey, name: 'ann' });
  const due = async (peer = ann) =>
    (await peer.store.dueOutgoing(clock.now(), 99))
      .map(({ envelope }) => envelope)
      .filter(
        ({ header, body }) => header.kind !== 'meta' || metaCodec.decode(body).type !== 'gap_fill',
      );
  const give = (envelope, to = bob) => {
    const key = ann.own.signerOf(envelope.header.sender_id).publicKey;
    const item = { verified: [{ envelope, from: bob.own.peerId }], quarantined: [], rejected: [] };
    return to.store.settle({
      nowMs: clock.now(),
      keys: { [envelope.header.sender_id]: key },
      ...item,
    });
  };
  const read = async () =>
    (await bob.messages({ kind: 'direct' })).map((one) => [one.text, one.sequence, one.missed]);
  const pass = async (ms: number) => {
    await clock.advance(ms);
    for (const peer of [ann, bob]) {
      await renew(peer, clock.now());
      await peer.store.prune(clock.now(), 1000);
    }
  };
  const dispose = () => stack.disposeAsync();
  return { ann, bob, folder, open, due, give, read, pass, [Symbol.asyncDispose]: dispose };
}

describe('a request id', () => {
  it('deduplicates sends, even concurrently, after a restart and after the message expired', async () => {
    await using at = await contacts();
    const [post, send] = [
      { text: 'a', id: 'p', ttlSeconds: 1 },
      { to: 'bob', text: 'b', id: 's' },
    ];
    const [posted, sent, again] = await Promise.all([
      at.ann.post(post),
      at.ann.send(send),
      at.ann.send(send),
    ]);
    expect(again).toEqual(sent);
    await at.pass(DAY);
    await at.ann.store.close();
    const ann = await at.open('ann');
    expect([await ann.post(post), await ann.send(send)]).toEqual([posted, sent]);
    await expect(ann.send({ ...send, text: 'c' })).rejects.toEqual(coded('MESH_ERR_PEER_MESSAGE'));
    expect(await ann.messages()).toMatchObject([{ text: 'b', sequence: 1 }]);
  });
});

describe('direct messages', () => {
  it('wait for an earlier message until it arrives or expires', async () => {
    await using at = await contacts();
    await at.ann.send({ to: 'bob', text: '\uFEFFa' });
    for (const text of ['b', 'c']) await at.ann.send({ to: 'bob', text, ttlSeconds: 60 });
    await at.ann.send({ to: 'bob', text: 'd' });
    const [a, b, , d] = await at.due();
    for (const envelope of [d, b, d]) await at.give(envelope);
    expect(await at.read()).toEqual([]);
    await at.give(a);
    expect(await at.read()).toEqual([
      ['\uFEFFa', 1, 0],
      ['b', 2, 0],
    ]);
    await at.pass(7 * DAY);
    expect(await at.read()).toEqual([
      ['\uFEFFa', 1, 0],
      ['d', 4, 1],
    ]);
  });

  it('do not overtake those that a store of 0.3.0 has queued', async () => {
    await using at = await contacts();
    const old = await at.ann.send({ to: 'bob', text: 'old' });
    await at.ann.store.close();
    {
      using db = new DatabaseSync(at.ann.paths.store);
      db.exec(`DROP TABLE held; DROP TABLE streams; DROP TABLE requests; DROP INDEX outbox_order;
        ALTER TABLE messages DROP missed; ALTER TABLE outbox DROP sequence; UPDATE outbox SET due_at = 0`);
    }
    const ann = await at.open('ann');
    const { id } = await ann.send({ to: 'bob', text: 'new' });
    expect((await at.due(ann)).map(({ header }) => header.message_id)).toEqual([old.id, id]);
  });

  it('are acknowledged with the key that they were sent to', async () => {
    await using at = await contacts();
    const formerId = at.bob.own.peerId;
    await at.ann.send({ to: 'bob', text: 'a' });
    await at.bob.rotateKey();
    const [envelope] = await at.due();
    await at.give(envelope);
    await sendReceipts({ ...at.bob, signer: at.bob.own, meta: metaCodec }, [{ envelope }]);
    const receipt = (await at.due(at.bob)).find(({ header }) => header.kind === 'meta');
    expect([receipt.header.sender_id, metaCodec.decode(receipt.body).peer_id]).toEqual([
      formerId,
      formerId,
    ]);
  });

  it('keep their sequence numbers and author if a key change arrives late', async () => {
    await using at = await contacts();
    await at.ann.send({ to: 'bob', text: 'a' });
    await at.ann.rotateKey();
    await at.give((await at.due())[0]);
    await at.pass(8 * DAY);
    await at.ann.send({ to: 'bob', text: 'b' });
    const [change, b] = await at.due();
    await at.give(b);
    expect(await at.read()).toEqual([['a', 1, 0]]);
    await at.give(change);
    const expected = { text: 'b', sequence: 2, missed: 0, authorName: 'ann', isContact: true };
    expect(await at.bob.messages({ kind: 'direct' })).toMatchObject([
      { text: 'a', isContact: true },
      expected,
    ]);
    await at.bob.removePeer('ann');
    expect(await at.bob.messages({ kind: 'direct', limit: 1 })).toMatchObject([
      { isContact: false },
    ]);
  });

  it('count as missed, and get no receipt, if they were stored by 0.4.0 and signed with a former key', async () => {
    await using at = await contacts();
    signWithoutFlags(at.ann.own);
    const { id } = await at.ann.send({ to: 'bob', text: 'a' });
    await at.ann.rotateKey();
    await at.ann.send({ to: 'bob', text: 'b' });
    const [a, change, b] = await at.due();
    for (const envelope of [change, a, b]) await at.give(envelope);
    await at.pass(10_000);
    expect(await at.bob.messages({ kind: 'direct' })).toMatchObject([
      { text: 'a', isContact: false },
      { text: 'b', isContact: true, missed: 1 },
    ]);
    expect(await at.bob.store.heldAmong([id])).toEqual([]);
  });

  it('stay visible as expired for 90 days, unless a receipt arrived', async () => {
    await using at = await contacts();
    const { id } = await at.ann.send({ to: 'bob', text: 'lost', ttlSeconds: 60 });
    const other = await at.ann.send({ to: 'bob', text: 'arrived', ttlSeconds: 60 });
    await at.ann.store.markArrived(at.bob.own.peerId, [other.id], 1);
    await at.ann.clock.advance(60_000);
    const listed = async () => (await at.ann.messages()).map((one) => [one.text, progressOf(one)]);
    expect(await listed()).toEqual([
      ['lost', 'expired'],
      ['arrived', 'arrived'],
    ]);
    await at.ann.removePeer('bob');
    for (const days of [0, 89]) {
      await at.pass(days * DAY);
      expect(await listed()).toEqual([['lost', 'expired']]);
      expect(await at.ann.deadLetters()).toMatchObject([{ id, code: 'MESH_ERR_ENVELOPE_EXPIRED' }]);
      expect(await at.ann.resend(id)).toEqual({ deliveries: 0 });
    }
    await at.pass(DAY);
    expect([await listed(), await at.ann.deadLetters()]).toEqual([[], []]);
  });

  it('are sent before posts, even if posts fill the outbox', async () => {
    await using at = await contacts();
    const absent = Array.from({ length: OUTBOX_MAX }, (_, n) => n.toString(16).padStart(64, '0'));
    await at.ann.store.addOutgoing(
      publicMessage(samplePeer(1), 1, { createdAtMs: at.ann.clock.now() }),
      absent,
    );
    const { id } = await at.ann.send({ to: 'bob', text: 'urgent' });
    expect((await at.due()).slice(0, 2)).toMatchObject([
      { header: { message_id: id } },
      { header: { kind: 'public' } },
    ]);
  });
});

describe('a group update', () => {
  it('is repeated after it expires, but not for a member who was excluded', async () => {
    await using at = await contacts();
    await at.ann.group({ name: 'ops', change: 'create' });
    await at.ann.group({ name: 'ops', change: 'invite', peer: 'bob' });
    const texts = async () => (await at.due()).filter(({ header }) => header.kind === 'direct');
    const [{ body }] = await texts();
    await at.pass(8 * DAY);
    expect(await texts()).toMatchObject([{ body }]);
    await at.ann.group({ name: 'ops', change: 'rotate', peer: 'bob' });
    await at.pass(8 * DAY);
    expect(await at.due()).toEqual([]);
  });
});

describe('a saved row cursor', () => {
  it.each(['ann', 'ann/peer/peer.sqlite'])('skips nothing after %s was restored', async (path) => {
    await using at = await contacts();
    const session = async (...texts: string[]) => {
      const ann = await at.open('ann');
      for (const text of texts) await ann.post({ text });
      const rows = (await ann.messages()).map(({ row }) => row);
      await ann.store.close();
      return rows;
    };
    await at.ann.store.close();
    await session('a');
    const copy = { recursive: true, preserveTimestamps: true };
    cpSync(at.folder.file(path), at.folder.file('backup'), copy);
    expect(await session('b', 'c')).toEqual([1, 2, 3]);
    cpSync(at.folder.file('backup'), at.folder.file(path), copy);
    await session('d', 'e', 'f');
    const ann = await at.open('ann');
    expect((await tailOf(ann, 3).next()).value).toMatchObject({ text: 'd' });
    await expect(tailOf(ann, 2 ** 52).next()).rejects.toEqual(coded('MESH_ERR_GOSSIP_CURSOR'));
  });
});

describe('a delivered message', () => {
  const texts = async (peer) => (await peer.messages()).map(({ text }) => text);

  it.each([
    ['stays', {}, () => {}, ['a']],
    ['expires if its sender chose a lifetime', { ttlSeconds: 6 * 86_400 }, () => {}, []],
    ['expires if its sender is a stranger', {}, ({ bob }) => bob.removePeer('ann'), []],
    [
      'stays readable after its sender has changed keys',
      {},
      ({ bob }) => bob.replacePeer({ who: 'ann', publicKey: OTHER_KEY }),
      ['a'],
    ],
  ])('%s', async (_, options, change, expected) => {
    await using at = await contacts();
    await at.ann.send({ to: 'bob', text: 'a', ...options });
    await at.ann.post({ text: 'a post' });
    for (const envelope of await at.due()) await at.give(envelope);
    await change(at);
    for (const days of [8, 100, 100]) await at.pass(days * DAY);
    expect(await texts(at.bob)).toEqual(expected);
  });

  it('outlasts the removal of its contact, but not a block', async () => {
    await using at = await contacts();
    await at.ann.send({ to: 'bob', text: 'a' });
    await at.give((await at.due())[0]);
    await at.bob.send({ to: 'ann', text: 'never confirmed' });
    await at.pass(8 * DAY);
    await at.bob.send({ to: 'ann', text: 'never confirmed' });
    await at.bob.removePeer('ann');
    for (const days of [8, 100, 100]) await at.pass(days * DAY);
    expect(await texts(at.bob)).toEqual(['a']);

    await at.bob.setRule({ who: at.ann.own.peerId, rule: 'blocked' });
    expect(await at.bob.store.counts()).toMatchObject({ messages: 0 });
  });

  it('makes room in a full store, oldest first, and uses none of the quota', async () => {
    await using at = await contacts(1024 * 1024);
    const count = 24;
    for (let number = 1; number <= count; number++) {
      const { id } = await at.ann.send({ to: 'bob', text: 'x'.repeat(40_000) });
      await at.give((await at.due())[0]);
      await at.ann.store.markArrived(at.bob.own.peerId, [id], at.ann.clock.now());
      await at.pass(8 * DAY);
    }
    const numbers = (await at.bob.messages()).map(({ sequence }) => sequence);
    expect(numbers.length).toBeGreaterThan(5);
    expect(numbers).toEqual(numbers.map((_, index) => count - numbers.length + index + 1));

    await at.bob.store.close();
    using db = new DatabaseSync(at.bob.paths.store);
    expect(db.prepare('SELECT messages FROM keys').all()).toEqual([{ messages: 0 }]);
  });
});

describe('tailOf', () => {
  it.each([
    [0, ['post', 'own']],
    [{ after: 0 }, ['post', 'own']],
    [{ after: 0, isContact: false }, ['direct', 'post', 'own']],
  ])("yields a stranger's direct message only on request: %j", async (from, expected) => {
    await using at = await contacts();
    await at.bob.removePeer('ann');
    await at.ann.send({ to: 'bob', text: 'direct' });
    await at.ann.post({ text: 'post' });
    for (const envelope of await at.due()) await at.give(envelope);
    await at.bob.send({ to: at.ann.own.peerId, text: 'own' });

    const seen = [];
    for await (const { text } of tailOf(at.bob, from)) {
      seen.push(text);
      if (text === 'own') break;
    }
    expect(seen).toEqual(expected);
  });
});

describe('an invited contact', () => {
  it('stays invited through a block and a key change, until it is removed', async () => {
    await using at = await contacts();
    const { bob } = at;
    const invited = async () => (await bob.peers()).map(({ isInvited }) => isInvited);
    expect(await invited()).toEqual([false]);
    await bob.store.addGuests([at.ann.own.peerId]);
    await bob.setRule({ who: 'ann', rule: 'blocked' });
    expect(await invited()).toEqual([false]);
    await bob.setRule({ who: 'ann', rule: null });
    await bob.replacePeer({ who: 'ann', publicKey: OTHER_KEY });
    expect(await invited()).toEqual([true]);
    await bob.removePeer('ann');
    await bob.addPeer({ publicKey: OTHER_KEY });
    expect(await invited()).toEqual([false]);
  });
});

describe('withCheckedArguments', () => {
  it('rejects wrong types with a code, and accepts unset options and extra fields', async () => {
    await using at = await contacts();
    const peer = withCheckedArguments({ ...at.ann, tail: (after) => tailOf(at.ann, after) });
    const tail = (...given: unknown[]) => peer.tail(...given).next();
    for (const call of [
      () => peer.post(),
      () => peer.post('hello'),
      () => peer.post({ text: 1 }),
      () => peer.post({ text: 'a', id: '' }),
      () => peer.post({ text: 'a', id: 'x'.repeat(257) }),
      () => peer.send({ to: 7, text: 'a' }),
      () => peer.addPeer({}),
      () => peer.removePeer(),
      () => peer.setRule({ who: 'bob' }),
      () => peer.group({ name: 'ops', change: 'delete' }),
      () => peer.messages({ kind: 'secret' }),
      () => peer.markRead(Number.NaN),
      () => tail(),
      () => tail(-1),
      () => tail({ after: 0, contacts: true }),
      () => tail(0, { isContact: true }),
    ])
      await expect(call(), String(call)).rejects.toEqual(coded('MESH_ERR_CONTROL_INVALID_REQUEST'));
    await peer.post({ text: 'a', replyTo: undefined, colour: 'red' });
    await peer.setRule({ who: 'bob', rule: null });
    expect(await peer.messages({ limit: Infinity })).toHaveLength(1);
  });
});

describe('startPeer', () => {
  it('is woken for messages to its new and its previous key after a rotation', async () => {
    using folder = scratch();
    await using world = await relayWorld();
    // The inbox is never polled on a timer.
    const clock = {
      ...systemClock,
      setTimeout: (fn, ms) => systemClock.setTimeout(fn, ms === 15_000 ? DAY : ms),
    };
    await using bob = await startPeer({ home: folder.file('bob'), relay: world.relay.url, clock });
    await using ann = await startPeer({ home: folder.file('ann'), relay: world.relay.url });
    const exchange = async (name: string, { publicKey }) => {
      const { peerId } = await ann.addPeer({ publicKey });
      await ann.removePeer(peerId);
      await ann.send({ to: peerId, text: name });
      await until(async () => progressOf((await ann.messages()).at(-1)) === 'arrived', name);
    };
    const former = await bob.info();
    await exchange('before', former);
    await exchange('to the new key', await bob.rotateKey());
    await exchange('to the previous key', former);
  });

  it('rejects a call without options with a code', async () => {
    const mesh = await import('../../../../../runtime/index.ts');
    await expect(mesh.startPeer()).rejects.toEqual(coded('MESH_ERR_PEER_HOME'));
  });

  it('ends its tails when it stops, and sends a direct message although the relay refuses its posts', async () => {
    using folder = scratch();
    await using world = await relayWorld({ limits: { senderItemsMax: 16 } });
    await using peer = await startPeer({ home: folder.path, relay: world.relay.url });
    const publicKey = Buffer.from(samplePeer(1).publicKey).toString('hex');
    await peer.addPeer({ publicKey, name: 'absent' });
    const tailed = Array.fromAsync(peer.tail({ after: 0, isContact: true }));
    await Promise.all(Array.from({ length: 17 }, () => peer.post({ text: 'reading' })));
    await until(() => 'MESH_ERR_RELAY_SENDER_FULL' in world.relay.refusals());
    await peer.send({ to: 'absent', text: 'urgent' });
    await until(async () => progressOf((await peer.messages()).at(-1)) === 'at the relay');
    await peer.stop();
    expect(await tailed).toEqual([]);
  });
});
