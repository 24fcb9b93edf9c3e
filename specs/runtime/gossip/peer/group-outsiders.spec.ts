/** Peers that are no members, and other groups of the same name, do not get into a group. */
import { describe, expect, it } from 'vitest';
import { emptyLog, GroupDraft } from '../../../../runtime/gossip/groups/draft.ts';
import { stateOf } from '../../../../runtime/gossip/groups/log.ts';
import { hexOf, sealMessage, signUpdate } from '../../../../runtime/gossip/groups/wire.ts';
import { keyAfter } from '../../../../runtime/gossip/peer/groups.ts';
import { MESH } from '../../../simulation/sim-peer.ts';
import { lossyWorld } from '../../../support/gossip/lossy-world.ts';

const keyOf = ({ own }) => own.publicKey;
const change = ({ api }, kind: string, other?) =>
  api.group({ name: 'ops', change: kind, peer: other?.own.peerId });
const listAt = async ({ api }, { peers }) =>
  (await api.info()).groups[0].members
    .map(({ peerId }) => peers.find(({ own }) => own.peerId === peerId)?.name)
    .toSorted();

/** Stores a group that began without signed updates. */
async function adopt({ clock }, { store, own }, keys, members, excluded = []) {
  const draft = new GroupDraft({ own, clock }, { ...emptyLog('ops'), status: 'joined' });
  draft.adopt({
    secrets: keys.map(hexOf),
    members: members.map(keyOf),
    excluded: excluded.map(keyOf),
  });
  await store.commitGroup({ log: draft.log });
}

/** Continues a history with updates that no command would make. */
function forge({ relay, clock }, history = []) {
  const updates = [...history];
  return {
    add(type: string, signers, subjects: string[], details = {}) {
      const fields = { type, subjects, parents: stateOf({ updates: [...updates] }).heads, atMs: 0 };
      updates.push(signUpdate({ meshId: MESH, name: 'ops' }, { ...fields, ...details }, signers));
    },
    send({ own }, to, claims = {}) {
      const { roots, heads } = stateOf({ updates });
      const origin = roots.find(({ type }) => type === 'create')?.id;
      const content = { name: 'ops', kind: 'news', heads, updates, secrets: [] };
      const message = { ...content, roots: roots.map(({ id }) => id), origin, ...claims };
      const sealed = sealMessage(own, keyOf(to), message, clock.now());
      const mail = sealed.map((envelope) => ({ envelope, recipient: to.own.peerId }));
      relay.post({ id: own.peerId, publicKey: own.publicKey }, mail);
    },
  };
}

async function found({ peers, run }, founder, ...members) {
  await change(founder, 'create');
  for (const member of members) await change(founder, 'invite', member);
  await run(peers);
  for (const member of members) await change(member, 'join');
  await run(peers);
}

describe("a stranger's group that names the same peers", { tags: ['slow'] }, () => {
  function plant(at) {
    const [ann, bob, eve] = at.peers;
    const forged = forge(at);
    forged.add('adopt', eve.own.keys, [eve, ann, bob].map(keyOf), { generation: 1 });
    forged.send(eve, bob);
    return at.run(at.peers);
  }

  it('is not passed on to the inviter', async () => {
    await using at = await lossyWorld('eve');
    await plant(at);
    await change(at.ann, 'create');
    await change(at.ann, 'invite', at.bob);
    await at.run(at.peers);
    expect(await listAt(at.ann, at)).toEqual(['bob']);
  });

  it('is not joined without a visible invitation', async () => {
    await using at = await lossyWorld('eve');
    await plant(at);
    await expect(change(at.bob, 'join')).rejects.toMatchObject({ code: 'MESH_ERR_PEER_GROUP' });
  });

  it('is not joined in place of the visible invitation', async () => {
    await using at = await lossyWorld('eve');
    await change(at.ann, 'create');
    await change(at.ann, 'invite', at.bob);
    await at.run(at.peers);
    await plant(at);
    await change(at.bob, 'join');
    expect(await listAt(at.bob, at)).toEqual(['ann']);
  });
});

it(
  'a group can be joined once a contact has sent it, whoever sent it first',
  { tags: ['slow'] },
  async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob, cy] = at.peers;
    await found(at, ann, cy);
    const forged = forge(at, (await cy.store.groupLogs())[0].updates);
    forged.add('invite', cy.own.keys, [keyOf(bob)]);
    forged.send(cy, bob);
    await at.run(at.peers);
    await expect(change(bob, 'join')).rejects.toMatchObject({ code: 'MESH_ERR_PEER_GROUP' });

    forged.send(ann, bob);
    await at.run(at.peers);
    await change(bob, 'join');
    expect((await bob.api.info()).groups[0].members).toHaveLength(2);
  },
);

describe('a new group with the name of an adopted one', { tags: ['slow'] }, () => {
  it('gets none of its members from a peer that was excluded from it', async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob, cy] = at.peers;
    const first = keyAfter([]);
    const keys = [first, keyAfter([first])];
    await at.run([]);
    await adopt(at, ann, keys, [cy], [bob]);
    await adopt(at, cy, keys, [ann], [bob]);
    await adopt(at, bob, [first], [ann, cy]);
    await at.run(at.peers);

    await change(ann, 'leave');
    await change(ann, 'create');
    await change(ann, 'invite', bob);
    await at.run(at.peers);
    await at.run([], 2 * 3_600_000);
    await at.run(at.peers);
    expect(await listAt(ann, at)).toEqual(['bob']);

    await change(bob, 'leave');
    await change(bob, 'join');
    await at.run(at.peers);
    expect([await listAt(ann, at), await listAt(bob, at)]).toEqual([['bob'], ['ann']]);
  });
});

describe('updates that no member has accepted', { tags: ['slow'] }, () => {
  it('do not undo a restated exclusion', async () => {
    await using at = await lossyWorld('eve', 'max');
    const [ann, bob, eve, max] = at.peers;
    await found(at, ann, bob, eve);
    const [{ updates }] = await eve.store.groupLogs();
    const restated = forge(at, updates);
    restated.add('exclude', bob.own.keys, [keyOf(eve)], { restates: keyOf(bob) });
    restated.send(bob, ann);
    await at.run(at.peers);

    const forged = forge(at, updates);
    forged.add('invite', eve.own.keys, [keyOf(max)]);
    forged.add('exclude', max.own.keys, [keyOf(eve)]);
    forged.add('invite', max.own.keys, [keyOf(eve)]);
    forged.send(eve, ann);
    await at.run(at.peers);
    expect(await listAt(ann, at)).toEqual(['bob']);
  });

  it("give no rights to a member's former key", async () => {
    await using at = await lossyWorld('eve', 'max');
    const [ann, bob, eve, max] = at.peers;
    await found(at, ann, bob);
    const [[{ updates }], [stolen]] = [await bob.store.groupLogs(), bob.own.keys];
    await bob.rotateKey();
    await at.run(at.peers);

    const forged = forge(at, updates);
    forged.add('move', [stolen, max.own.keys[0]], [keyOf(max)]);
    forged.add('invite', max.own.keys, [keyOf(eve)]);
    forged.send(eve, ann);
    await at.run(at.peers);
    expect(await listAt(ann, at)).toEqual(['bob']);
  });
});

describe("the invitee of an excluded member's copy", { tags: ['slow'] }, () => {
  /** Eve gets no more mail, so she never hears of her exclusion. */
  async function excludeEve(at) {
    const [ann, bob, eve, max] = at.peers;
    await found(at, ann, bob, eve);
    await eve.api.addPeer({ publicKey: keyOf(max), name: 'max' });
    at.relay.loses = ({ header }) => header.recipient_id === eve.own.peerId;
    await change(ann, 'rotate', eve);
    await at.run(at.peers);
  }
  async function inviteMax(at, inviter, excluded?) {
    if (excluded) await change(inviter, 'rotate', excluded);
    await change(inviter, 'invite', at.peers[3]);
    await at.run(at.peers);
  }
  async function joinMax(at) {
    await change(at.peers[3], 'join');
    await at.run(at.peers);
  }
  async function expectWholeGroup(at) {
    expect(await listAt(at.ann, at)).toEqual(['bob', 'max']);
    expect(await listAt(at.bob, at)).toEqual(['ann', 'max']);
    expect(await listAt(at.peers[3], at)).toEqual(['ann', 'bob']);
  }

  it.each([
    ['bob', false],
    ['bob', true],
    ['ann', false],
    ['ann', true],
  ])('brings no exclusion of %s into the group (joined the copy: %s)', async (name, hasJoined) => {
    await using at = await lossyWorld('eve', 'max');
    await excludeEve(at);
    await inviteMax(at, at.peers[2], at[name]);
    if (hasJoined) await joinMax(at);
    await inviteMax(at, at.ann);
    await joinMax(at);
    await expectWholeGroup(at);
  });

  it("cannot use a member's earlier invitation for the copy", async () => {
    await using at = await lossyWorld('eve', 'max');
    await excludeEve(at);
    await inviteMax(at, at.ann);
    await inviteMax(at, at.peers[2], at.ann);
    await joinMax(at);
    await expectWholeGroup(at);
  });

  it('changes nothing for an inviter that the copy has excluded, and can change sides', async () => {
    await using at = await lossyWorld('eve', 'max');
    await excludeEve(at);
    await change(at.peers[2], 'rotate', at.bob);
    await inviteMax(at, at.peers[2], at.ann);
    await joinMax(at);
    await inviteMax(at, at.ann);
    await change(at.peers[3], 'invite', at.ann);
    await at.run(at.peers);
    expect(await listAt(at.ann, at)).toEqual(['bob', 'max']);

    await change(at.peers[3], 'leave');
    await inviteMax(at, at.ann);
    await joinMax(at);
    await expectWholeGroup(at);
  });
});

describe('a forged root', { tags: ['slow'] }, () => {
  const addRoot = (forged, { own }, keys: string[]) =>
    forged.add('adopt', own.keys, keys, { parents: [], generation: 0 });

  it("is not passed on with the announcement of a member's new key", async () => {
    await using at = await lossyWorld('eve');
    const [ann, bob, eve] = at.peers;
    await found(at, ann, bob);
    const formerKey = keyOf(ann);
    await ann.rotateKey();
    await at.run(at.peers);

    const forged = forge(at);
    addRoot(forged, eve, [keyOf(eve), formerKey, keyOf(bob)]);
    forged.send(eve, ann);
    await at.run(at.peers);
    forged.add('exclude', eve.own.keys, [formerKey]);
    forged.send(eve, ann);
    await at.run(at.peers);
    expect(await listAt(bob, at)).toEqual(['ann']);
  });

  it.each([
    ['names its roots', {}],
    ['hides its roots', { roots: [], origin: undefined }],
  ])('cannot reuse an invitation, if the excluded sender %s', async (_, claims) => {
    await using at = await lossyWorld('eve', 'max');
    const [ann, bob, eve, max] = at.peers;
    await found(at, ann, eve);
    await change(ann, 'invite', bob);
    await at.run(at.peers);
    const [{ updates }] = await eve.store.groupLogs();
    await change(ann, 'rotate', eve);
    await at.run(at.peers);

    const forged = forge(at, updates);
    addRoot(forged, eve, [eve, max].map(keyOf));
    forged.add('invite', eve.own.keys, [keyOf(bob)]);
    forged.send(eve, bob, claims);
    await at.run(at.peers);
    await change(bob, 'join');
    await at.run(at.peers);
    expect([await listAt(ann, at), await listAt(bob, at)]).toEqual([['bob'], ['ann']]);
  });

  it("is not taken from an invitee that has joined the forger's group", async () => {
    await using at = await lossyWorld('eve');
    const [ann, bob, eve] = at.peers;
    await change(ann, 'create');
    await change(ann, 'invite', bob);
    await at.run(at.peers);

    at.relay.loses = ({ header }) =>
      header.sender_id === eve.own.peerId && header.recipient_id === ann.own.peerId;
    await adopt(at, eve, [keyAfter([])], [ann]);
    await eve.api.addPeer({ publicKey: keyOf(bob) });
    await change(eve, 'invite', bob);
    await change(eve, 'rotate', ann);
    await at.run(at.peers);
    await change(bob, 'join');
    await at.run(at.peers);
    expect([await listAt(ann, at), await listAt(bob, at)]).toEqual([['bob'], ['eve']]);
  });
});

describe('an invitee that has heard of an exclusion', { tags: ['slow'] }, () => {
  const historyAt = async ({ store }) => (await store.groupLogs())[0].updates;
  const inviteWithRoot = (at, history) => {
    const [, bob, eve] = at.peers;
    const forged = forge(at, history);
    forged.add('adopt', eve.own.keys, [keyOf(eve)], { parents: [], generation: 0 });
    forged.add('exclude', eve.own.keys, [keyOf(at.ann)]);
    forged.add('invite', eve.own.keys, [keyOf(bob)]);
    forged.send(eve, bob);
  };

  /** Eve has `before` and `after` from around Bob's invitation. */
  const plans = {
    async 'cancels and repeats the invitation'(at, { after }) {
      const [ann, bob, eve] = at.peers;
      const forged = forge(at, after);
      forged.add('exclude', eve.own.keys, [ann, bob].map(keyOf));
      forged.add('invite', eve.own.keys, [keyOf(bob)]);
      forged.send(eve, bob);
    },
    async 'replaces the log, and then adds the invitation'(at, { before, after }) {
      const [ann, bob, eve] = at.peers;
      const forged = forge(at, before);
      forged.add('exclude', eve.own.keys, [keyOf(ann)]);
      forged.add('invite', eve.own.keys, [keyOf(bob)]);
      forged.send(eve, bob);
      await at.run(at.peers);
      const updates = [...(await historyAt(bob)), ...after];
      forge(at, new Map(updates.map((one) => [one.id, one])).values()).send(eve, bob);
    },
    async 'fills the list of invitations first'(at, { after }) {
      const [, bob, eve] = at.peers;
      await bob.api.addPeer({ publicKey: keyOf(eve) });
      for (let count = 0; count < 16; count++) {
        const forged = forge(at);
        forged.add('adopt', eve.own.keys, [eve, bob].map(keyOf), { generation: 0 });
        forged.send(eve, bob);
      }
      await at.run(at.peers);
      inviteWithRoot(at, after);
    },
    'reuses an invitation after a leave': (at, { after }) => inviteWithRoot(at, after),
  };

  it.each(Object.keys(plans))('carries no update of a peer that %s', async (plan) => {
    await using at = await lossyWorld('eve', 'cy');
    const [ann, bob, eve, cy] = at.peers;
    const hasLeft = plan.endsWith('leave');
    await found(at, ann, cy, eve, ...(hasLeft ? [bob] : []));
    if (hasLeft) await change(bob, 'leave').then(() => at.run(at.peers));
    const before = await historyAt(eve);
    await change(ann, 'invite', bob);
    await at.run(at.peers);
    const after = await historyAt(eve);
    await change(ann, 'rotate', eve);
    await at.run(at.peers);

    await plans[plan](at, { before, after });
    await at.run(at.peers);
    await change(bob, 'join');
    await at.run(at.peers);
    expect(await listAt(cy, at)).toEqual(['ann', 'bob']);
  });
});

it(
  "does not pass on a stranger's group that the founder has left",
  { tags: ['slow'] },
  async () => {
    await using at = await lossyWorld('eve');
    const [ann, bob, eve] = at.peers;
    await adopt(at, eve, [keyAfter([])], []);
    for (const step of [
      [eve, 'invite', ann],
      [ann, 'join'],
      [ann, 'leave'],
    ])
      await change(...step).then(() => at.run(at.peers));
    await found(at, ann, bob);
    await ann.rotateKey();
    await at.run(at.peers);

    const forged = forge(at, (await eve.store.groupLogs())[0].updates);
    forged.add('invite', eve.own.keys, [keyOf(bob)]);
    forged.send(eve, ann);
    await at.run(at.peers);
    expect(await listAt(bob, at)).toEqual(['ann']);
  },
);

it(
  'an excluded invitee cannot join the copy of a member whom it knows to be excluded',
  { tags: ['slow'] },
  async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob, cy] = at.peers;
    await bob.api.addPeer({ publicKey: keyOf(cy), name: 'cy' });
    await cy.api.addPeer({ publicKey: keyOf(bob), name: 'bob' });
    await found(at, ann, bob);
    await change(ann, 'invite', cy);
    await change(ann, 'rotate', bob);
    await change(ann, 'rotate', cy);
    await change(bob, 'invite', cy);
    await change(bob, 'rotate', ann);
    await at.run([ann, cy]);
    await at.run(at.peers);
    await expect(change(cy, 'join')).rejects.toThrow('a new group name');

    await change(ann, 'invite', cy);
    await at.run(at.peers);
    await change(cy, 'join');
    expect(await listAt(cy, at)).toEqual(['ann']);
  },
);

it(
  'a peer that has left cannot join the copy of a member whom it knows to be excluded',
  { tags: ['slow'] },
  async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob, cy] = at.peers;
    await bob.api.addPeer({ publicKey: keyOf(cy), name: 'cy' });
    await cy.api.addPeer({ publicKey: keyOf(bob), name: 'bob' });
    await found(at, ann, bob);
    at.relay.loses = ({ header }) => header.recipient_id === bob.own.peerId;
    await change(ann, 'rotate', bob);
    await change(ann, 'invite', cy);
    await at.run(at.peers);
    await change(cy, 'join');
    await change(cy, 'leave');

    await change(bob, 'invite', cy);
    await change(bob, 'rotate', ann);
    await at.run(at.peers);
    await expect(change(cy, 'join')).rejects.toThrow('a new group name');
  },
);
