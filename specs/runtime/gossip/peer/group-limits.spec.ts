/** What a group's updates can cost. */
import nacl from 'tweetnacl';
import { describe, expect, it } from 'vitest';
import { groupStateOf } from '../../../../machines/gossip/group-rule.ts';
import {
  hexOf,
  isGroupMessage,
  memberId,
  sealMessage,
  signUpdate,
} from '../../../../runtime/gossip/groups/wire.ts';
import { invitationText } from '../../../../runtime/gossip/peer/groups.ts';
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

describe('an exclusion', { tags: ['slow'] }, () => {
  const EXCLUSION = { name: 'ops', change: 'rotate', peer: 'cy' };
  const memberCount = async ({ api }) => (await api.info()).groups[0].members.length;

  /** Makes a group of three, and leaves messages in ann's outbox that are not due for days. */
  async function withBacklog({ peers, clock, run }, count: number) {
    const [ann, ...others] = peers;
    await ann.api.group({ name: 'ops', change: 'create' });
    for (const { name } of others)
      await ann.api.group({ name: 'ops', change: 'invite', peer: name });
    const { id: messageId } = await ann.api.send({ to: 'bob', text: 'hello' });
    await run(peers);
    for (const { api } of others) await api.group({ name: 'ops', change: 'join' });
    await run(peers);

    const [{ envelope }] = await ann.store.findMessages(messageId, 1);
    const absent = Array.from({ length: count }, (_, at) => at.toString(16).padStart(64, '0'));
    const retry = {
      type: 'retry',
      messageId,
      dueAtMs: clock.now() + 5 * 86_400_000,
      code: 'MESH_ERR_RELAY_INBOX_FULL',
      reason: 'The inbox is full.',
    };
    await Promise.all([
      ann.store.addOutgoing(envelope, absent),
      ann.store.settleOutgoing(absent.map((recipient) => ({ ...retry, recipient }))),
    ]);
    return peers;
  }

  it('reaches the members past a backlog that leaves no room for other protocol messages', async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob, cy] = await withBacklog(at, OUTBOX_MAX / 2);
    await ann.api.group(EXCLUSION);
    await at.run(at.peers);
    expect([await memberCount(bob), await memberCount(cy)]).toEqual([1, 0]);
  });

  it("applies despite a full outbox and a member's request, and the command fails", async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob] = await withBacklog(at, OUTBOX_MAX);
    const members = [bob.own.publicKey, bob.own.publicKey];
    await bob.api.send({
      to: 'ann',
      text: `${invitationText({ name: 'ops', key: null, members })}\n`,
    });
    await at.run(at.peers);

    await expect(ann.api.group(EXCLUSION)).rejects.toMatchObject({
      code: 'MESH_ERR_GOSSIP_OUTBOX_FULL',
    });
    expect(await memberCount(ann)).toBe(1);
  });

  it("of a lost key is followed by the new key's invitation despite a full outbox", async () => {
    await using at = await lossyWorld('cy');
    const [ann, bob] = await withBacklog(at, OUTBOX_MAX);
    const publicKey = hexOf(nacl.sign.keyPair().publicKey);

    await expect(ann.api.replacePeer({ who: 'cy', publicKey })).rejects.toMatchObject({
      code: 'MESH_ERR_GOSSIP_OUTBOX_FULL',
      hint: expect.stringContaining(`mesh group invite ops ${memberId(publicKey)}`),
    });
    const [{ updates }] = await ann.store.groupLogs();
    expect(new Set(groupStateOf(updates).members.keys())).toEqual(
      new Set([ann.own.publicKey, bob.own.publicKey, publicKey]),
    );
  });
});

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
