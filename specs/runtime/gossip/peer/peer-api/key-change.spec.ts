/** A peer gets another key: by itself, or by hand where the former one is lost. */
import { describe, expect, it } from 'vitest';
import { newKeyIn, keyChangeBody } from '../../../../../runtime/gossip/signer.ts';
import { openPeerApi } from '../../../../../runtime/gossip/peer/control-socket.ts';
import type { PeerApi } from '../../../../../runtime/gossip/peer/peer-control.ts';
import { ensureNextKey, peerPaths } from '../../../../../runtime/gossip/peer/peer-home.ts';
import { publicMessage, samplePeer } from '../../../../support/gossip/envelopes.ts';
import { contactsWorld } from '../../../../support/gossip/contacts-world.ts';
import { scratch } from '../../../../support/scratch.ts';
import { until } from '../../../../support/until.ts';

const postedBy = async (peer: PeerApi, text: string): Promise<string> => {
  await peer.post({ text });
  return text;
};

describe('PeerApi.rotateKey', () => {
  it('keeps contacts, messages and groups', { tags: ['slow'] }, async () => {
    await using at = await contactsWorld();
    const { alice, bob, carol } = at;
    await alice.group({ name: 'ops', change: 'create' });
    for (const [peer, name] of [[bob, 'Бо́б'] as const, [carol, 'carol'] as const]) {
      await alice.group({ name: 'ops', change: 'invite', peer: name });
      await at.hears(peer, '(shares the group ops)');
      await peer.group({ name: 'ops', change: 'join' });
    }
    const isWhole = async () => (await bob.info()).groups[0]?.members.length === 2;
    await until(isWhole, 'Bob knows of Carol');
    await alice.send({ to: 'Бо́б', text: 'sealed for the first key' });
    await at.hears(bob, 'sealed for the first key');
    await bob.post({ text: 'before' });
    await at.hears(alice, 'before');

    await bob.markRead((await bob.messages()).at(-1)?.row ?? 0);
    const changed = await bob.rotateKey();
    expect(await bob.info()).toMatchObject({ ...changed, unread: 0 });
    await at.hears(alice, '(has a new key)');
    await bob.post({ text: 'after' });
    const [before, after] = [await at.hears(alice, 'before'), await at.hears(alice, 'after')];
    const name = 'Бо́б'.normalize('NFC');
    expect(after).toMatchObject({ author: changed.peerId, authorName: name, isVerified: true });
    expect(before).toMatchObject({ author: changed.peerId, authorName: name, isVerified: true });
    expect(await at.hears(bob, 'before')).toMatchObject({ isOwn: true, author: changed.peerId });
    expect(await at.hears(bob, 'sealed for the first key')).toMatchObject({ kind: 'direct' });
    await alice.reply({ id: before.id, text: 'to the first key' });
    await alice.send({ to: name, text: 'sealed for the second key' });
    await at.hears(bob, 'sealed for the second key');
    // Carol never added Bob; in the group she knows him.
    await at.hears(carol, '(has a new key in ops)');
    await bob.send({ group: 'ops', text: 'I am still here' });
    await at.hears(carol, 'I am still here');
    await carol.send({ group: 'ops', text: 'so you are' });
    await at.hears(bob, 'so you are');
  });

  it('reaches an offline contact, along with later messages', { tags: ['slow'] }, async () => {
    await using at = await contactsWorld();
    const { alice, bob } = at;
    await at.hears(bob, await postedBy(alice, 'before'));
    await bob.stop();
    await alice.rotateKey();
    await alice.rotateKey();
    await postedBy(alice, 'with the third key');
    const isSent = async () => (await alice.info()).counts['outbox'] === 0;
    await until(isSent, 'the relay has all of it');
    // Nobody can be asked for it.
    await alice.stop();
    const back = await at.start('bob');
    try {
      await at.hears(back, 'with the third key');
    } finally {
      await back.stop();
    }
  });

  it('does not drop the contact from a sync that has begun', { tags: ['slow'] }, async () => {
    await using at = await contactsWorld();
    await at.alice.stop();
    await at.offline('alice', (alice) => alice.rotateKey());
    const round = Array.fromAsync(at.bob.syncNow({ peer: 'alice' }));
    await using alice = await at.start('alice');
    const { peerId } = await alice.info();
    expect((await round).at(-1)?.peers).toMatchObject([{ peerId, outcome: 'done' }]);
  });

  // The inbox of a former key is looked into now and then: nobody wakes its owner.
  it(
    'tells a peer the new key if that peer adds the contact by its old key',
    { tags: ['slow'] },
    async () => {
      await using at = await contactsWorld();
      const { publicKey } = await at.carol.info();
      await at.alice.removePeer('carol');
      const { peerId } = await at.carol.rotateKey();
      await at.carol.post({ text: 'where I am now' });
      await at.alice.addPeer({ publicKey, name: 'carol' });
      const received = await at.hears(at.alice, 'where I am now');
      expect(received).toMatchObject({ author: peerId, authorName: 'carol' });
    },
  );

  it('is completed by the next process if it was interrupted', async () => {
    using folder = scratch();
    const home = folder.file('home');
    const first = await openPeerApi(home, 'mesh');
    const { publicKey } = await first.api.info();
    await first.close();
    const next = await ensureNextKey(peerPaths(home));
    const second = await openPeerApi(home, 'mesh');
    expect(await second.api.info()).toMatchObject({ peerId: next.id });
    expect(await second.api.messages()).toMatchObject([{ text: '(has a new key)', isOwn: true }]);
    await expect(second.api.addPeer({ publicKey })).rejects.toMatchObject({
      code: 'MESH_ERR_PEER_KEY',
    });
    await second.close();
  });
});

describe('PeerApi.replacePeer', () => {
  it("moves a contact's name and groups to another key", async () => {
    await using at = await contactsWorld();
    const { alice, bob, carol } = at;
    await alice.group({ name: 'ops', change: 'create' });
    await alice.group({ name: 'ops', change: 'invite', peer: 'Бо́б' });
    await bob.post({ text: 'before' });
    await at.hears(alice, 'before');
    const { peerId, publicKey } = await carol.info();
    const taken = alice.addPeer({ publicKey, name: 'Бо́б' });
    await expect(taken).rejects.toMatchObject({ code: 'MESH_ERR_PEER_KEY' });
    await alice.replacePeer({ who: 'Бо́б', publicKey });
    expect(await at.hears(alice, 'before')).toMatchObject({ author: peerId });
    await at.hears(carol, '(shares the group ops)');
    expect((await alice.info()).groups).toMatchObject([{ members: [{ peerId }] }]);
    // Whoever has the lost key is told apart.
    await bob.send({ to: 'alice', text: 'it is me' });
    const name = `${'Бо́б'.normalize('NFC')} (former key)`;
    expect(await at.hears(alice, 'it is me')).toMatchObject({ authorName: name });
  });
});

describe('newKeyIn', () => {
  const [ann, bob, eve] = [samplePeer(1), samplePeer(2), samplePeer(3)];
  const newKeyFrom = (body: Buffer) => newKeyIn(publicMessage(ann, 1, { body }));

  it('accepts only a key change that both keys signed', () => {
    expect(newKeyFrom(keyChangeBody(ann.id, bob))).toBe(Buffer.from(bob.publicKey).toString('hex'));
    // Of the change of somebody else, or of a key that somebody else has.
    expect(newKeyFrom(keyChangeBody(eve.id, bob))).toBeUndefined();
    const claimed = { id: bob.id, publicKey: bob.publicKey, sign: eve.sign };
    expect(newKeyFrom(keyChangeBody(ann.id, claimed))).toBeUndefined();
    expect(newKeyFrom(keyChangeBody(ann.id, ann))).toBeUndefined();
    expect(newKeyFrom(Buffer.from('{"mesh":"key/1"'))).toBeUndefined();
    expect(newKeyFrom(Buffer.from('hello'))).toBeUndefined();
  });
});
