/** What people do with messages: answer, share with a group, mute, block, keep. */
import { describe, expect, it } from 'vitest';
import { AUTHOR_MESSAGES_MAX, TTL_SECONDS_MAX } from '../../../machines/gossip/limits.ts';
import { progressOf } from '../../../runtime/gossip/message-view.ts';
import { openPeerStore } from '../../../runtime/gossip/store/peer-store.sqlite.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { item, settlement } from '../../compliance/peer-store-world.ts';
import { NOW_MS, publicMessage, samplePeer } from '../../support/gossip/envelopes.ts';
import { contactsWorld } from '../../support/gossip/contacts-world.ts';
import { until } from '../../support/until.ts';

const code = (name: string) => expect.objectContaining({ code: name }) as Error;

describe('a peer and its contacts', () => {
  it('replies in the original conversation, and to any author whose key it has', async () => {
    await using at = await contactsWorld();
    const { id } = await at.alice.post({ text: 'is it open?' });
    expect(await at.alice.messages({ isUnread: true, limit: 1 })).toEqual([]);
    await at.hears(at.bob, 'is it open?');
    await at.bob.reply({ id: id.slice(0, 8), text: 'yes' });
    const answer = await at.hears(at.alice, 'yes');
    expect(answer).toMatchObject({ kind: 'public', replyTo: id, replyToText: 'is it open?' });
    expect(answer).toMatchObject({ authorName: 'Бо́б'.normalize('NFC'), isUnread: true });
    // Own ones before it do not hide it.
    expect(await at.alice.messages({ isUnread: true, limit: 1 })).toEqual([answer]);
    await at.alice.markRead(answer.row);
    expect(await at.alice.messages({ isUnread: true })).toEqual([]);
    // Carol was never told of Bob; Alice hands his message on.
    await at.meet();
    const { author } = await at.hears(at.carol, 'yes');
    await at.carol.send({ to: author.slice(0, 12), text: 'who are you?' });
    const asked = await at.hears(at.bob, 'who are you?');
    await at.bob.reply({ id: asked.id, text: 'Bob' });
    expect(await at.hears(at.carol, 'Bob')).toMatchObject({ kind: 'direct', author });
    await expect(at.bob.reply({ id: 'ffffff', text: 'what?' })).rejects.toEqual(
      code('MESH_ERR_PEER_MESSAGE_UNKNOWN'),
    );
  });

  it('tracks which recipients have received a message', async () => {
    await using at = await contactsWorld();
    await at.alice.group({ name: 'ops', change: 'create' });
    for (const peer of ['Бо́б', 'carol'])
      await at.alice.group({ name: 'ops', change: 'invite', peer });
    await at.hears(at.carol, '(shares the group ops)');
    await at.carol.stop();
    await at.alice.send({ group: 'ops', text: 'hello' });
    const progress = async () => progressOf(await at.hears(at.alice, 'hello'));
    const half = 'arrived for 1 of 2 recipients, at the relay for 1 of 2 recipients';
    await until(async () => (await progress()) === half, half);
    const carol = await at.start('carol');
    try {
      await until(
        async () => (await progress()) === 'arrived for 2 of 2 recipients',
        'all have it',
      );
    } finally {
      await carol.stop();
    }
  });

  it('gives a late group member all messages sent since the invitation', async () => {
    await using at = await contactsWorld();
    await at.alice.group({ name: 'ops', change: 'create' });
    await at.alice.group({ name: 'ops', change: 'invite', peer: 'Бо́б' });
    await at.hears(at.bob, '(shares the group ops)');
    await at.bob.group({ name: 'ops', change: 'join' });
    await at.bob.send({ group: 'ops', text: 'before her time' });
    await at.bob.stop();
    await at.alice.group({ name: 'ops', change: 'invite', peer: 'carol' });
    await at.alice.send({ group: 'ops', text: 'by the first key' });
    await at.alice.group({ name: 'ops', change: 'rotate' });
    await at.alice.send({ group: 'ops', text: 'by the second key' });
    // Bob is offline, and has not heard of Carol.
    await at.offline('bob', (api) => api.send({ group: 'ops', text: 'of one who did not know' }));
    const bob = await at.start('bob');
    try {
      await until(
        async () => (await at.carol.messages({ kind: 'group' })).length === 3,
        'she has three',
      );
      await at.carol.group({ name: 'ops', change: 'join' });
      const texts = (await at.carol.messages({ group: 'ops' })).map(({ text }) => text);
      expect(texts.toSorted()).toEqual([
        'by the first key',
        'by the second key',
        'of one who did not know',
      ]);
    } finally {
      await bob.stop();
    }
  });

  it('unblocks a contact by name, and restores the contact', async () => {
    await using at = await contactsWorld();
    const { peerId } = await at.alice.setRule({ who: 'carol', rule: 'blocked' });
    const carol = async () => (await at.alice.peers()).find((one) => one.peerId === peerId);
    expect(await carol()).toMatchObject({ name: 'carol', rule: 'blocked' });
    expect(await at.alice.setRule({ who: 'carol', rule: null })).toEqual({ peerId });
    expect(await carol()).toMatchObject({ name: 'carol', rule: null });
    await at.alice.post({ text: 'welcome back' });
    await at.meet();
    await at.hears(at.carol, 'welcome back');
  });

  it('finds three messages among 1,500 by words, author and kind', async () => {
    await using at = await contactsWorld();
    await at.bob.send({ to: 'alice', text: 'The Door code is 4711' });
    await at.hears(at.alice, 'The Door code is 4711');
    await at.bob.post({ text: 'the door is open' });
    await at.hears(at.alice, 'the door is open');
    for (const who of ['Бо́б', 'carol']) await at.alice.removePeer(who);
    await Promise.all(
      Array.from({ length: 1_500 }, (_, n) => at.alice.post({ text: `noise ${n}` })),
    );
    await at.alice.post({ text: 'which door?' });
    const texts = async (query) => (await at.alice.messages(query)).map(({ text }) => text);
    const { peerId: bob } = await at.bob.info();
    const three = ['The Door code is 4711', 'the door is open', 'which door?'];
    expect(await texts({ search: 'DOOR' })).toEqual(three);
    expect(await texts({ search: 'door', limit: 2 })).toEqual(three.slice(1));
    expect(await texts({ search: 'door', after: 0, limit: 2 })).toEqual(three.slice(0, 2));
    expect(await texts({ search: 'door', after: 0 })).toEqual(three);
    expect(await texts({ search: 'code  door' })).toEqual(three.slice(0, 1));
    expect(await texts({ kind: 'direct', isUnread: true })).toEqual(three.slice(0, 1));
    expect(await texts({ from: bob })).toEqual(three.slice(0, 2));
    expect(await texts({ from: 'me', search: 'door' })).toEqual(three.slice(2));
    await expect(texts({ from: 'nobody' })).rejects.toEqual(code('MESH_ERR_PEER_UNKNOWN'));
  });

  it('never returns a group key in search results', async () => {
    await using at = await contactsWorld();
    await at.alice.group({ name: 'ops', change: 'create' });
    await at.alice.group({ name: 'ops', change: 'invite', peer: 'carol' });
    expect(await at.alice.messages({ search: 'shares' })).toHaveLength(1);
    expect(await at.alice.messages({ search: '"key"' })).toEqual([]);
  });

  it('shares a group, rotates its key to exclude a member, and leaves', async () => {
    await using at = await contactsWorld();
    await at.alice.group({ name: 'ops', change: 'create' });
    const again = at.alice.group({ name: 'ops', change: 'create' });
    await expect(again).resolves.toMatchObject({ name: 'ops', members: [] });
    await expect(at.bob.group({ name: 'ops', change: 'join' })).rejects.toEqual(
      code('MESH_ERR_PEER_GROUP'),
    );
    await at.alice.group({ name: 'ops', change: 'invite', peer: 'Бо́б' });
    await at.alice.group({ name: 'ops', change: 'invite', peer: 'carol' });
    for (const peer of [at.bob, at.carol]) {
      const received = await at.hears(peer, '(shares the group ops)');
      expect(received.invitation).toBe('ops');
      await peer.group({ name: 'ops', change: 'join' });
      await peer.group({ name: 'ops', change: 'join' });
      await expect(peer.group({ name: 'ops', change: 'create' })).rejects.toEqual(
        code('MESH_ERR_PEER_GROUP'),
      );
    }
    await expect(at.alice.group({ name: 'ops', change: 'join' })).rejects.toEqual(
      code('MESH_ERR_PEER_GROUP'),
    );
    const isWhole = async () => (await at.bob.info()).groups[0]?.members.length === 2;
    await until(isWhole, 'Bob knows of Carol');
    await at.carol.send({ group: 'ops', text: 'for all of us' });
    expect(await at.hears(at.bob, 'for all of us')).toMatchObject({ kind: 'group', group: 'ops' });
    await at.hears(at.alice, 'for all of us');
    await at.alice.group({ name: 'ops', change: 'rotate', peer: 'carol' });
    await at.alice.send({ group: 'ops', text: 'for two of us' });
    await at.hears(at.bob, 'for two of us');
    // What was written with the key before can still be read.
    await at.hears(at.bob, 'for all of us');
    await at.bob.group({ name: 'ops', change: 'leave' });
    const isAlone = async () => (await at.alice.info()).groups[0]?.members.length === 0;
    await until(isAlone, 'Alice is told');
    expect((await at.bob.info()).groups).toEqual([]);
  });

  it('hides the quoted text of a muted author in a reply', async () => {
    await using at = await contactsWorld();
    await at.bob.post({ text: 'noise' });
    const { id } = await at.hears(at.alice, 'noise');
    await at.alice.reply({ id, text: 'why?' });
    expect(await at.hears(at.alice, 'why?')).toMatchObject({ replyToText: 'noise' });
    await at.alice.setRule({ who: 'Бо́б', rule: 'muted' });
    expect(await at.alice.messages()).toMatchObject([{ text: 'why?', replyToText: null }]);
  });

  it("hides muted authors, and accepts a blocked author's messages from no peer", async () => {
    await using at = await contactsWorld();
    await at.bob.post({ text: 'noise' });
    await at.hears(at.alice, 'noise');
    await at.alice.setRule({ who: 'Бо́б', rule: 'muted' });
    expect(await at.alice.messages()).toEqual([]);
    await at.alice.setRule({ who: 'Бо́б', rule: null });
    const { author } = await at.hears(at.alice, 'noise');
    await at.alice.setRule({ who: author, rule: 'blocked' });
    expect(await at.alice.peers()).toMatchObject([{ name: 'carol' }, { rule: 'blocked' }]);
    await at.bob.send({ to: 'alice', text: 'hear me' });
    const isRefused = async () =>
      (await at.alice.info()).refusals['MESH_ERR_GOSSIP_UNWANTED'] === 1;
    await until(isRefused, 'it is refused');
    expect(await at.alice.messages()).toEqual([]);
  });
});

describe('openPeerStore', () => {
  it('retains chosen messages forever, with the keys that decrypt them', async () => {
    const store = await openPeerStore({ path: ':memory:', clock: systemClock });
    const ann = samplePeer(1);
    const keys = { [ann.id]: Buffer.from(ann.publicKey).toString('hex') };
    const [kept, other] = [publicMessage(ann, 1), publicMessage(ann, 2)];
    await store.settle(settlement({ keys, verified: [kept, other].map(item) }));
    expect(await store.keep(kept.header.message_id, true)).toBe(true);
    const laterMs = NOW_MS + 3_000 * TTL_SECONDS_MAX;
    while ((await store.prune(laterMs, 10)) > 0);
    expect((await store.feed(0, 10)).map(({ envelope }) => envelope)).toEqual([kept]);
    expect(await store.keysOf([ann.id])).toEqual(keys);
    const query = { sinceMs: 0, cursor: null, limit: 10, nowMs: laterMs };
    expect((await store.publicSince(query)).ids).toEqual([]);
    await store.keep(kept.header.message_id, false);
    await store.prune(laterMs, 10);
    expect(await store.feed(0, 10)).toEqual([]);
    await store.close();
  });

  it('enforces the storage limit for each author', async () => {
    const store = await openPeerStore({ path: ':memory:', clock: systemClock });
    const [ann, bob] = [samplePeer(1), samplePeer(2)];
    const keys = Object.fromEntries(
      [ann, bob].map((peer) => [peer.id, Buffer.from(peer.publicKey).toString('hex')]),
    );
    const one = publicMessage(ann);
    // What a store is given is proven already, so one signature does for all of them.
    const many = Array.from({ length: AUTHOR_MESSAGES_MAX }, (_, at) => ({
      ...one,
      header: { ...one.header, message_id: at.toString(16).padStart(12, '0').padEnd(64, '0') },
    }));
    await store.settle(settlement({ keys, verified: many.map(item) }));
    const more = [publicMessage(ann, 1), publicMessage(bob)].map(item);
    const { verified } = await store.settle(settlement({ keys, verified: more }));
    expect(verified).toEqual(['unwanted', 'stored']);
    expect(await store.missingOf([more[0]?.envelope.header.message_id ?? ''])).toEqual([]);
    await store.close();
  });
});
