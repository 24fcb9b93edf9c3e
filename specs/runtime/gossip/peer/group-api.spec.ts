/** Groups whose members are offline while keys and memberships change. */
import { describe, expect, it } from 'vitest';
import { metaCodec } from '../../../../runtime/gossip/meta-codec.ts';
import type { OutagePeer } from '../../../simulation/outage-peer.ts';
import { lossyWorld } from '../../../support/gossip/lossy-world.ts';

const change = ({ api }: OutagePeer, kind: string, other?: OutagePeer) =>
  api.group({ name: 'ops', change: kind, peer: other?.own.peerId });
const say = ({ api }: OutagePeer, text: string) => api.send({ group: 'ops', text });
const heard = async ({ api }: OutagePeer) =>
  (await api.messages({ kind: 'group' })).filter(({ isOwn }) => !isOwn).map(({ text }) => text);
const REMOVED = { code: 'MESH_ERR_PEER_GROUP' };
const trusted = (peer: OutagePeer) => peer.readOfContacts.map(({ text }) => text);

async function invited(...moreNames: string[]) {
  const at = await lossyWorld(...moreNames);
  await change(at.ann, 'create');
  for (const peer of at.peers.slice(1)) await change(at.ann, 'invite', peer);
  await at.run(at.peers);
  return at;
}

async function joined(...moreNames: string[]) {
  const at = await invited(...moreNames);
  for (const peer of at.peers.slice(1)) await change(peer, 'join');
  return at;
}

/** Returns a function that restores Bob's store. */
async function backUpBob({ bob, peers, run }) {
  await run(peers);
  await bob.backUp(true);
  await run(peers);

  return async (ms = 12_000) => {
    await bob.restore(true);
    await run(peers, ms);
  };
}

async function inSteps({ peers, run }, ...steps: (() => Promise<unknown>)[]) {
  for (const step of steps) await step().then(() => run(peers));
}

describe('a member who has left', { tags: ['slow'] }, () => {
  it('can be locked out, although it has kept the key', async () => {
    await using at = await joined();
    const { ann, bob } = at;
    const restore = await backUpBob(at);
    await inSteps(
      at,
      () => change(bob, 'leave'),
      () => change(ann, 'rotate', bob),
      () => restore(0),
    );
    await expect(say(bob, 'outside')).rejects.toMatchObject(REMOVED);
  });

  it('needs a new invitation to join again', async () => {
    await using at = await joined();
    const { ann, bob } = at;
    await inSteps(at, () => change(bob, 'leave'));
    await expect(change(bob, 'join')).rejects.toThrow('new invitation');

    await inSteps(
      at,
      () => change(ann, 'invite', bob),
      () => change(bob, 'join'),
      () => say(ann, 'welcome'),
    );
    expect(await heard(bob)).toEqual(['welcome']);
  });
});

describe('a restored member', { tags: ['slow'] }, () => {
  it.each(['ann', 'bob'])('learns of an exclusion when %s writes', async (writer) => {
    await using at = await joined('eve');
    const [, bob, eve] = at.peers;
    const restore = await backUpBob(at);
    await inSteps(
      at,
      () => change(bob, 'rotate', eve),
      async () => {
        // The restored member's own requests are lost.
        at.relay.loses = ({ header }) => header.kind === 'direct';
        await restore();
        at.relay.loses = () => false;
      },
      () => say(at[writer], 'first'),
      () => say(bob, 'secret'),
    );
    expect(await heard(eve)).not.toContain('secret');
    await expect(say(eve, 'outside')).rejects.toMatchObject(REMOVED);
  });

  it.each([false, true])(
    'learns of an exclusion before it sends (new contact key: %s)',
    async (hasNewKey) => {
      await using at = await joined('eve');
      const [ann, bob, eve] = at.peers;
      const restore = await backUpBob(at);
      await inSteps(at, () => change(ann, 'rotate', eve));
      if (hasNewKey) await inSteps(at, () => ann.api.rotateKey());

      await restore(0);
      await say(bob, 'secret');
      await at.run(at.peers, 12_000);
      expect([await heard(ann), await heard(eve)]).toEqual([['secret'], []]);
      expect(await bob.api.deadLetters()).toMatchObject([
        { recipient: eve.own.peerId, code: 'MESH_ERR_PEER_GROUP' },
      ]);
    },
  );

  it('sends to members who do not answer, even if it restarts while it waits', async () => {
    await using at = await joined('eve');
    const [ann, bob, eve] = at.peers;
    const restore = await backUpBob(at);
    await restore(0);
    await say(bob, 'report');
    await at.run([]);
    await at.run([bob], 12_000);
    await at.run([ann, eve], 70_000);
    expect([await heard(ann), await heard(eve)]).toEqual([['report'], ['report']]);
  });

  it("yields what a contact's new key wrote while it was down", async () => {
    await using at = await joined();
    const restore = await backUpBob(at);
    await inSteps(at, () => at.ann.api.rotateKey());
    at.bob.kill();
    await say(at.ann, 'report');
    await at.run([at.ann]);
    await restore();
    expect(trusted(at.bob).filter((text) => text === 'report')).toHaveLength(1);
  });

  it('learns that an excluded member is back, although the key has changed since', async () => {
    await using at = await joined('eve');
    const [ann, bob, eve] = at.peers;
    await change(ann, 'rotate', eve);
    const restore = await backUpBob(at);
    await inSteps(
      at,
      () => change(ann, 'invite', eve),
      () => change(ann, 'rotate'),
      restore,
      () => say(ann, 'first'),
      () => say(eve, 'back'),
    );
    expect(await heard(bob)).toEqual(['first', 'back']);
  });

  it('asks for the key once it recognizes an author who has changed keys', async () => {
    await using at = await joined();
    const { ann, bob } = at;
    const restore = await backUpBob(at);
    await inSteps(
      at,
      () => ann.api.rotateKey(),
      () => change(ann, 'rotate'),
      restore,
      () => say(ann, 'first'),
      () => ann.api.send({ to: bob.own.peerId, text: 'brings the key change' }),
    );
    expect(await heard(bob)).toEqual(['first']);
  });

  it('stays a member if two contacts accept its former key at the same time', async () => {
    await using at = await joined('cy');
    const [ann, bob, cy] = at.peers;
    await cy.api.addPeer({ publicKey: bob.own.publicKey, name: 'bob' });
    await bob.api.addPeer({ publicKey: cy.own.publicKey, name: 'cy' });
    const { publicKey, peerId } = bob.own;
    await inSteps(at, () => bob.rotateKey());

    for (const { api } of [ann, cy]) await api.replacePeer({ who: 'bob', publicKey });
    await at.run([ann, cy]);
    for (const { api } of [ann, cy])
      expect((await api.info()).groups[0].members).toContainEqual({ name: 'bob', peerId });
  });

  it.each([
    ['its id', ({ bob }) => bob.own.peerId, 'MESH_ERR_PEER_KEY'],
    ['no point on the curve', () => `02${'00'.repeat(31)}`, 'MESH_ERR_SEALED_KEY'],
  ])('stays in the group if its replacement key is %s', async (_, keyIn, code) => {
    await using at = await joined();
    const { groups } = await at.ann.api.info();
    const replaced = at.ann.api.replacePeer({ who: 'bob', publicKey: keyIn(at) });
    await expect(replaced).rejects.toMatchObject({ code });
    expect((await at.ann.api.info()).groups).toEqual(groups);
  });

  it("gets a lost invitation again at a contact's next message", async () => {
    await using at = await lossyWorld();
    await change(at.ann, 'create');
    at.relay.loses = () => true;
    await inSteps(at, () => change(at.ann, 'invite', at.bob));
    at.relay.loses = ({ header }) => header.kind === 'direct';
    await inSteps(
      at,
      () => say(at.ann, 'first'),
      () => change(at.bob, 'join'),
    );
    expect(await heard(at.bob)).toEqual(['first']);
  });

  it('gets the key after each restore', async () => {
    await using at = await joined();
    const restore = await backUpBob(at);
    await inSteps(at, () => change(at.ann, 'rotate'));
    for (const text of ['first', 'second']) {
      await inSteps(at, restore, () => say(at.ann, text));
      expect(await heard(at.bob)).toEqual([text]);
    }
  });

  it('does not lock out a member who was invited again', async () => {
    await using at = await joined('eve');
    const [ann, bob, eve] = at.peers;
    await change(ann, 'rotate', eve);
    const restore = await backUpBob(at);
    const request = {
      mesh: 'group/1',
      name: 'ops',
      key: null,
      members: [ann.own.publicKey, ann.own.publicKey],
    };
    await inSteps(
      at,
      () => change(ann, 'invite', eve),
      restore,
      () => ann.api.send({ to: bob.own.peerId, text: JSON.stringify(request) }),
      () => say(eve, 'back'),
    );
    expect(await heard(ann)).toEqual(['back']);
  });
});

describe('a member who changed its key before joining', { tags: ['slow'] }, () => {
  it.each([
    ['is excluded', ({ ann, bob }) => change(ann, 'rotate', bob)],
    ['leaves', ({ bob }) => change(bob, 'leave')],
  ])('gets no more messages once it %s', async (_, remove) => {
    await using at = await invited();
    await at.bob.api.rotateKey();
    await at.run(at.peers, 20_000);
    await change(at.bob, 'join');

    await remove(at);
    await at.run(at.peers);
    await say(at.ann, 'secret');
    await at.run(at.peers, 20_000);
    expect(await heard(at.bob)).toEqual([]);
  });
});

describe('an excluded member', { tags: ['slow'] }, () => {
  it('stays out if the same peer changes the group concurrently', async () => {
    await using at = await invited('eve');
    await Promise.all(at.peers.slice(1).map((peer) => change(at.ann, 'rotate', peer)));
    expect((await at.ann.api.info()).groups).toMatchObject([{ members: [] }]);
  });

  it('cannot write, even to a member who was offline, until it is invited again', async () => {
    await using at = await joined('eve');
    const [ann, bob, eve] = at.peers;
    await at.run([ann, eve]);
    await say(eve, 'before');
    await at.run([ann, eve]);
    await change(ann, 'rotate', eve);
    await at.run([ann]);
    eve.start();
    await say(eve, 'outside');
    await at.run([ann, eve]);
    await expect(say(eve, 'again')).rejects.toMatchObject(REMOVED);
    expect((await eve.api.info()).groups).toMatchObject([
      { error: expect.stringContaining('excluded') },
    ]);
    await at.run(at.peers);
    expect([await heard(ann), await heard(bob)]).toEqual([['before'], ['before']]);

    await change(ann, 'invite', eve);
    await at.run(at.peers);
    await say(eve, 'back');
    await at.run(at.peers);
    for (const peer of [ann, bob]) expect(await heard(peer)).toContain('back');
  });

  it('can join again if the inviter has changed its own key since', async () => {
    await using at = await joined();
    const { ann, bob } = at;
    await inSteps(
      at,
      () => change(ann, 'rotate', bob),
      () => ann.api.rotateKey(),
      () => change(ann, 'invite', bob),
      () => change(bob, 'join'),
      () => say(bob, 'back'),
      () => say(ann, 'welcome'),
    );
    expect([await heard(ann), await heard(bob)]).toEqual([['back'], ['welcome']]);
  });

  it.each(['delayed', 'renewed'])('stays invited if its earlier exclusion is %s', async (how) => {
    await using at = await joined('eve');
    const [ann, bob, eve] = at.peers;
    at.relay.loses = ({ header }) => header.kind === 'direct';
    await inSteps(at, () => change(ann, 'rotate', eve));
    const expiredMs = at.clock.now() + 7 * 24 * 60 * 60_000;
    at.relay.loses = () => false;
    await inSteps(at, () => change(ann, 'invite', eve));

    if (how === 'renewed') await at.run([], expiredMs - at.clock.now());
    await at.run(at.peers, 3 * 60_000);
    await inSteps(at, () => say(eve, 'back'));
    expect([await heard(ann), await heard(bob)]).toEqual([['back'], ['back']]);
  });

  it.each([1, 2])('stays out if an offline member makes %i new keys', async (count) => {
    await using at = await joined('eve');
    const [ann, bob, eve] = at.peers;
    // No time passes, so neither hears of the other.
    await change(ann, 'rotate', eve);
    for (let made = 0; made < count; made++) await change(bob, 'rotate');
    await at.run(at.peers);

    for (const peer of [ann, bob]) await say(peer, peer.name);
    await at.run(at.peers);
    expect(await Promise.all(at.peers.map(heard))).toEqual([['bob'], ['ann'], []]);
  });
});

describe("a message from before its author's key change", { tags: ['slow'] }, () => {
  it.each(['first', 'last'])(
    'is trusted if the change overtakes it, and its voucher comes %s',
    async (order) => {
      await using at = await joined();
      const { ann, bob, relay } = at;
      const fills = [];
      const delaysFill = (envelope) =>
        order === 'last' &&
        envelope.header.kind === 'meta' &&
        metaCodec.decode(envelope.body).type === 'gap_fill' &&
        fills.push(envelope) > 0;
      const late = [await say(ann, 'report'), await ann.api.post({ text: 'notice' })];
      relay.loses = (envelope) =>
        delaysFill(envelope) || late.some(({ id }) => id === envelope.header.message_id);
      await ann.api.rotateKey();
      await at.run(at.peers);

      relay.loses = () => false;
      await at.run(at.peers, 16 * 60_000);
      if (order === 'last') {
        expect(trusted(bob)).not.toContain('report');
        relay.post(
          { id: ann.own.peerId, publicKey: ann.own.publicKey },
          fills.map((envelope) => ({ envelope, recipient: bob.own.peerId })),
        );
        await at.run(at.peers, 20_000);
      }
      expect(trusted(bob)).toEqual(expect.arrayContaining(['report', 'notice']));
    },
  );

  it('is trusted if it becomes readable after the change', async () => {
    await using at = await invited();
    for (const act of [
      () => say(at.ann, 'report'),
      () => at.ann.api.rotateKey(),
      () => change(at.bob, 'join'),
    ]) {
      await act();
      await at.run(at.peers);
    }
    expect(trusted(at.bob)).toContain('report');
  });
});
