/** Ann writes to Bob. Both are real peers on a virtual clock, and the relay can lose chosen messages. */
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it } from 'vitest';
import { progressOf } from '../../../../runtime/gossip/message-view.ts';
import { peerPaths } from '../../../../runtime/gossip/peer/peer-home.ts';
import { FILLS_GAPS, positionBytes, positionOf } from '../../../../runtime/gossip/position.ts';
import { sealDirect } from '../../../../runtime/gossip/sealed.ts';
import { OwnKeys } from '../../../../runtime/gossip/signer.ts';
import type { OutagePeer } from '../../../simulation/outage-peer.ts';
import { lossyWorld } from '../../../support/gossip/lossy-world.ts';

const upTo = (sequence: number) => (envelope) => positionOf(envelope)?.sequence <= sequence;

async function pair() {
  const world = await lossyWorld();
  const { ann, bob } = world;

  return {
    ...world,
    send: (text: string, ttlSeconds?: number) => ann.api.send({ to: 'bob', text, ttlSeconds }),
    read: () =>
      bob.readOfContacts
        .filter(({ kind }) => kind === 'direct')
        .map(({ text, missed }) => `${text[0]}${missed}`)
        .join(' '),
    progress: async () => (await ann.api.messages({ kind: 'direct' })).map(progressOf),
  };
}

describe('a gap between direct messages', { tags: ['slow'] }, () => {
  it('delays the receipt until it is filled, even if the peers are never online together', async () => {
    await using at = await pair();
    const { ann, bob, run } = at;
    at.relay.loses = upTo(1);
    await run([ann]);
    for (const text of 'ab') await at.send(text);
    const takeTurns = async (...peers: OutagePeer[]) => {
      for (const peer of peers) await run([peer]).then(() => run([], 86_400_000));
    };
    await takeTurns(ann, bob);
    await run([ann]);
    expect([at.read(), await at.progress()]).toEqual(['', ['at the relay', 'at the relay']]);

    await takeTurns(bob);
    await run([ann]);
    expect([at.read(), await at.progress()]).toEqual(['a0 b0', ['arrived', 'arrived']]);
  });

  it('is passed without the sender if its messages have expired', async () => {
    await using at = await pair();
    await at.run([at.ann]);
    for (const [text, ttlSeconds] of [['a'], ['b', 3600], ['c', 5], ['d', 2], ['e']])
      await at.send(text, ttlSeconds);
    await at.run([at.ann], 6_000);
    await at.run([at.bob]);
    expect(at.read()).toBe('a0 b0 e2');
  });

  it('stays while its message is missing', async () => {
    await using at = await pair();
    at.relay.loses = (envelope) => positionOf(envelope)?.sequence === 2;
    for (const text of 'abc') await at.send(text);
    await at.run([at.ann]);
    await at.run([at.bob], 120_000);
    expect(at.read()).toBe('a0');
  });

  it('is passed without the sender if the reader rejected its message', async () => {
    await using at = await pair();
    await at.bob.api.setRule({ who: 'ann', rule: 'blocked' });
    await at.ann.rotateKey();
    await at.send('a');
    await at.run([at.ann, at.bob]);
    await at.bob.api.setRule({ who: 'ann', rule: null });
    await at.run([at.ann]);
    await at.send('b');
    await at.run([at.ann]);
    await at.run([at.bob]);
    expect([at.read(), at.bob.read.length]).toEqual(['b1', 1]);
  });

  it('that a store of 0.4.0 has after a block is declared void, even if it needs several fills', async () => {
    await using at = await pair();
    const { ann, bob, run } = at;
    await bob.api.setRule({ who: 'ann', rule: 'blocked' });
    for (const letter of 'abcdefg') await at.send(letter.repeat(60_000));
    await run([ann, bob]);
    await bob.api.setRule({ who: 'ann', rule: null });
    await bob.close();
    {
      using db = new DatabaseSync(peerPaths(at.folder.file('bob')).store);
      db.exec(
        'DROP TABLE voids; DROP TABLE vouched; DROP TABLE unconfirmed; ALTER TABLE messages DROP origin',
      );
    }
    await bob.openStore();
    await at.send('h');
    await run([ann, bob]);
    expect(at.read()).toBe('h7');
  });

  it('is counted after a running store was copied and then restored after a crash', async () => {
    await using at = await pair();
    const exchange = (text: string) => at.send(text).then(() => at.run([at.ann, at.bob]));
    await exchange('a');
    await at.bob.backUp(false);
    await exchange('b');
    await at.bob.restore(false);
    await exchange('c');
    expect(at.read()).toBe('a0 b0 c1');
  });
});

describe('a key change', { tags: ['slow'] }, () => {
  it('is awaited by the first message of a contact, even after two rotations', async () => {
    await using at = await pair();
    at.relay.loses = ({ header }) => header.kind !== 'direct';
    for (const text of 'ab') await at.ann.rotateKey().then(() => at.send(text));
    await at.run([at.ann, at.bob]);
    expect(at.bob.read).toEqual([]);

    at.relay.loses = () => false;
    await at.run([at.ann, at.bob], 30_000);
    expect(at.read()).toBe('a0 b0');
  });

  it('does not end a block, even if the reader learns of two rotations one by one', async () => {
    await using at = await pair();
    const { ann, bob, run } = at;
    await bob.api.setRule({ who: 'ann', rule: 'blocked' });
    for (const text of 'ab') {
      await ann.rotateKey();
      await at.send(text);
      await run([ann, bob]);
    }
    expect(await bob.api.peers()).toMatchObject([{ peerId: ann.own.peerId, rule: 'blocked' }]);
    expect([bob.read, await bob.store.gaps(at.clock.now())]).toEqual([[], []]);
  });

  it('enters the feed after the messages before it, even if it overtakes them', async () => {
    await using at = await pair();
    const { ann, bob, run } = at;
    const texts = () => bob.readOfContacts.map(({ text, missed }) => `${text} ${missed}`);
    at.relay.loses = upTo(1);
    await run([ann]);
    for (const text of 'ab') await at.send(text);
    const { peerId } = await ann.rotateKey();
    await at.send('c');
    await run([ann]);
    await run([bob], 30_000);
    expect(texts()).toEqual([]);
    expect(await bob.api.peers()).toMatchObject([{ peerId }]);

    await run([ann, bob]);
    expect(texts()).toEqual(['a 0', 'b 0', '(has a new key) 0', 'c 0']);
  });

  it('does not wait for a message that has expired', async () => {
    await using at = await pair();
    await at.run([at.ann]);
    await at.send('a');
    await at.send('b', 2);
    await at.ann.rotateKey();
    await at.run([at.ann], 6_000);
    await at.run([at.bob]);
    expect(at.bob.readOfContacts.map(({ text }) => text)).toEqual(['a', '(has a new key)']);
  });

  it('keeps a message that it overtook until the new key has vouched for it', async () => {
    await using at = await pair();
    const { ann, bob, relay, run } = at;
    const { peerId: id, publicKey } = ann.own;
    relay.loses = ({ header }) => header.kind !== 'public';
    const [{ envelope }] = await ann.store.findMessages((await at.send('a')).id, 1);
    await ann.rotateKey();
    await run([ann, bob]);

    relay.loses = () => false;
    relay.post({ id, publicKey }, [{ envelope, recipient: bob.own.peerId }]);
    await run([bob], 60_000);
    await run([ann, bob]);
    expect([at.read(), await at.progress()]).toEqual(['a0', ['arrived']]);
  });

  it('that a restore has undone is reported on both sides, until the contact accepts the key', async () => {
    await using at = await pair();
    const { ann, bob, run } = at;
    const { meshId, publicKey, secretKey } = bob.own;
    const exchange = (text: string) => at.send(text).then(() => run([ann, bob]));
    await exchange('a');
    await bob.backUp(false);
    await bob.rotateKey();
    await run([ann, bob]);

    await bob.restore(true);
    bob.own = new OwnKeys(meshId, secretKey, []);
    await exchange('b');
    const { id } = await bob.api.send({ to: 'ann', text: 'x' });
    await run([ann, bob]);
    const code = 'MESH_ERR_GOSSIP_KEY_REPLACED';
    expect(await bob.api.deadLetters()).toMatchObject([{ id, state: 'refused', code }]);
    const warned = at.violations.splice(0).map((warning) => warning.split(':')[0]);
    expect(new Set(warned)).toEqual(
      new Set(['bob exchanging messages with ann', 'ann exchanging messages with bob']),
    );

    await ann.api.replacePeer({ who: 'bob', publicKey });
    await exchange('c');
    expect(at.read()).toBe('a0 c1');
    expect(ann.readOfContacts.at(-1)).toMatchObject({ text: 'x', authorName: 'bob' });
    expect(await bob.api.deadLetters()).toEqual([]);
  });

  it('that a restore has undone is also reported if the peer has rotated its key again', async () => {
    await using at = await pair();
    const { ann, bob, run } = at;
    const { meshId, secretKey } = bob.own;
    await bob.backUp(false);
    await bob.rotateKey();
    await run([ann, bob]);

    await bob.restore(true);
    bob.own = new OwnKeys(meshId, secretKey, []);
    await run([bob]);
    await bob.rotateKey();
    const { id } = await bob.api.send({ to: 'ann', text: 'x' });
    await run([ann, bob], 20_000);
    const code = 'MESH_ERR_GOSSIP_KEY_REPLACED';
    expect(await bob.api.deadLetters()).toMatchObject([{ id, code }]);
    expect(at.violations.splice(0)).not.toEqual([]);

    await ann.api.replacePeer({ who: 'bob', publicKey: bob.own.publicKey });
    await run([ann, bob], 20_000);
    expect(ann.readOfContacts.at(-1)).toMatchObject({ text: 'x', authorName: 'bob' });
    at.violations.length = 0;
  });

  it('does not delay the message of a stranger who has gone offline', async () => {
    await using at = await pair();
    await at.bob.api.removePeer('ann');
    await at.run([at.ann]);
    await at.ann.rotateKey();
    await at.send('a');
    await at.run([at.ann]);
    await at.run([at.bob]);
    expect(at.bob.read).toMatchObject([{ text: 'a', isContact: false }]);
  });

  it('keeps the messages that it overtook, but no other message of the former key', async () => {
    await using at = await pair();
    const { ann, bob, relay } = at;
    const { peerId: id, publicKey, secretKey } = ann.own;
    relay.loses = upTo(1);
    const [{ envelope }] = await ann.store.findMessages((await at.send('a')).id, 1);
    await ann.rotateKey();
    await at.run([ann, bob]);

    const keys = { secretKey, otherKey: Buffer.from(bob.own.publicKey, 'hex') };
    const forged = ann.own.signerOf(id).sign({
      kind: 'direct',
      recipientId: bob.own.peerId,
      body: sealDirect(Buffer.from('x'), keys, positionBytes(positionOf(envelope))),
      createdAtMs: envelope.header.created_at,
      seq: FILLS_GAPS + 1,
      ttlSeconds: 3600,
    });
    relay.loses = () => false;
    relay.post(
      { id, publicKey },
      [forged, envelope].map((late) => ({ envelope: late, recipient: bob.own.peerId })),
    );
    await at.run([bob], 30_000);
    expect(at.read()).toBe('a0');
    expect(bob.read.find(({ text }) => text === 'x').authorName).toBe('ann (former key)');
  });
});
