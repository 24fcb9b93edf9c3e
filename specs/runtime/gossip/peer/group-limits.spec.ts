/** What a group's updates can cost. */
import { describe, expect, it } from 'vitest';
import { groupStateOf } from '../../../../machines/gossip/group-rule.ts';
import {
  hexOf,
  isGroupMessage,
  sealMessage,
  signUpdate,
} from '../../../../runtime/gossip/groups/wire.ts';
import { OUTBOX_MAX } from '../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { lossyWorld } from '../../../support/gossip/lossy-world.ts';

/** Posts an invitation whose history has `count` further updates. */
function invite(
  { relay, clock },
  { own },
  to,
  { name = 'ops', count = 0, headCount = 1, change = (one) => one },
) {
  const updates = [];
  const issue = (type: string, subject: string) => {
    const fields = {
      type,
      subjects: [subject],
      parents: updates.slice(-1).map(({ id }) => id),
      atMs: 0,
    };
    updates.push(signUpdate({ meshId: own.meshId, name }, fields, own.keys));
  };
  issue('create', own.publicKey);
  for (let at = 0; at < count; at++) issue('key', hexOf(Buffer.alloc(32, at)));
  issue('invite', to.own.publicKey);

  const [{ id: origin }] = updates;
  const heads = Array(headCount).fill(updates.at(-1).id);
  const message = { name, kind: 'news', roots: [origin], origin, heads, secrets: [] };
  const sealed = sealMessage(
    own,
    to.own.publicKey,
    { ...message, updates: updates.map(change) },
    clock.now(),
  );
  const mail = sealed.map((envelope) => ({ envelope, recipient: to.own.peerId }));
  relay.post({ id: own.peerId, publicKey: own.publicKey }, mail);
}

const namesAt = async ({ store }) => (await store.groupLogs()).map(({ name }) => name);

describe('invitations', { tags: ['slow'] }, () => {
  it("of a stranger take 16 places at most, and neither evict nor shadow a contact's", async () => {
    await using at = await lossyWorld('eve');
    const [ann, bob, eve] = at.peers;
    invite(at, eve, bob, {});
    await ann.api.group({ name: 'ops', change: 'create' });
    await ann.api.group({ name: 'ops', change: 'invite', peer: 'bob' });
    await at.run(at.peers);
    for (let number = 0; number < 20; number++) invite(at, eve, bob, { name: `spam${number}` });
    await at.run(at.peers);

    expect(await namesAt(bob)).toHaveLength(16);
    const { members } = await bob.api.group({ name: 'ops', change: 'join' });
    expect(members).toMatchObject([{ name: 'ann' }]);
  });

  it('with a history of more than 1 MiB are stored only from a contact', async () => {
    await using at = await lossyWorld('eve');
    const [ann, bob, eve] = at.peers;
    invite(at, eve, bob, { name: 'spam', count: 2_500 });
    invite(at, ann, bob, { name: 'long', count: 2_500 });
    await at.run(at.peers);
    expect(await namesAt(bob)).toEqual(['long']);
  });

  it('with many heads leave only a few of them in the store', async () => {
    await using at = await lossyWorld();
    invite(at, at.ann, at.bob, { headCount: 5_000 });
    await at.run(at.peers);
    const [{ heads }] = await at.bob.store.groupLogs();
    expect(heads[at.ann.own.publicKey]).toHaveLength(16);
  });

  it('with a changed update are refused', async () => {
    await using at = await lossyWorld();
    invite(at, at.ann, at.bob, { name: 'forged', change: (one) => ({ ...one, atMs: 1 }) });
    invite(at, at.ann, at.bob, { name: 'intact' });
    await at.run(at.peers);
    expect(await namesAt(at.bob)).toEqual(['intact']);
  });
});

describe('a member who does not answer', { tags: ['slow'] }, () => {
  it.each([false, true])('is sent a long history once (mail is lost: %s)', async (isLost) => {
    await using at = await lossyWorld();
    const { ann, bob } = at;
    const change = ({ api }, kind: string, peer?: string) =>
      api.group({ name: 'ops', change: kind, peer });
    await change(ann, 'create');
    await change(ann, 'invite', 'bob');
    await at.run(at.peers);
    await change(bob, 'join');
    await at.run(at.peers);

    const sizes = [];
    at.relay.loses = (envelope) =>
      isGroupMessage(envelope) && sizes.push(envelope.body.length) === 30 && isLost;
    await at.run([ann]);
    for (let count = 0; count < 40; count++) await change(ann, 'rotate');
    await at.run([ann]);
    expect(Math.max(...sizes)).toBeLessThan(20_000);

    await at.run(at.peers);
    const [[theirs], [ours]] = [await ann.store.groupLogs(), await bob.store.groupLogs()];
    expect([ours.updates, ours.secrets.toSorted()]).toEqual([
      theirs.updates,
      theirs.secrets.toSorted(),
    ]);
  });
});

it(
  'a full outbox does not prevent an exclusion, and the command says so',
  { tags: ['slow'] },
  async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob] = at.peers;
    await ann.api.group({ name: 'ops', change: 'create' });
    for (const peer of ['bob', 'cy'])
      await ann.api.addPeer({
        name: peer,
        publicKey: at.peers.find(({ name }) => name === peer).own.publicKey,
      });
    for (const peer of ['bob', 'cy']) await ann.api.group({ name: 'ops', change: 'invite', peer });
    const { id } = await ann.api.send({ to: 'bob', text: 'hello' });
    const [{ envelope }] = await ann.store.findMessages(id, 1);
    const room = OUTBOX_MAX - (await ann.store.counts()).outbox;
    await ann.store.addOutgoing(
      envelope,
      Array.from({ length: room }, (_, one) => one.toString(16).padStart(64, '0')),
    );

    await expect(
      ann.api.group({ name: 'ops', change: 'rotate', peer: 'cy' }),
    ).rejects.toMatchObject({ code: 'MESH_ERR_GOSSIP_OUTBOX_FULL' });
    expect((await ann.api.info()).groups).toMatchObject([
      { members: [{ peerId: bob.own.peerId }] },
    ]);
  },
);

describe('groupStateOf', () => {
  it('gives up after its limit of steps', () => {
    const updates = Array.from({ length: 100 }, (_, at) => ({
      id: `u${at}`,
      type: at === 0 ? 'create' : ['invite', 'exclude'][at % 2],
      by: 'ann',
      subjects: [at === 0 ? 'ann' : 'bob'],
      parents: at === 0 ? [] : [`u${at - 1}`],
    }));
    expect(() => groupStateOf(updates, 1_000)).toThrow(RangeError);
    expect([...groupStateOf(updates).members.keys()]).toEqual(['ann']);
  });
});
