import nacl from 'tweetnacl';
import { describe, expect, it } from 'vitest';
import { createPeerKey } from '../../../../runtime/gossip/envelope-crypto.ts';
import { createPeerApi } from '../../../../runtime/gossip/peer/peer-api.ts';
import { peerPaths } from '../../../../runtime/gossip/peer/peer-home.ts';
import { tailOf } from '../../../../runtime/gossip/peer/rows.ts';
import { OwnKeys } from '../../../../runtime/gossip/signer.ts';
import { openPeerStore } from '../../../../runtime/gossip/store/peer-store.sqlite.ts';
import { scratch } from '../../../support/scratch.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

const keyOf = (seed: number) => nacl.sign.keyPair.fromSeed(new Uint8Array(32).fill(seed));
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const [ownKeys, bobKeys, carolKeys] = [keyOf(1), keyOf(2), keyOf(3)];
const bob = hex(bobKeys.publicKey);
const refusal = (code: string) => expect.objectContaining({ code }) as Error;

async function peerApiWorld(pair = ownKeys) {
  const folder = scratch();
  const clock = new VirtualClock();
  const key = createPeerKey(pair.secretKey);
  const own = new OwnKeys('mesh', pair.secretKey);
  const store = await openPeerStore({ path: ':memory:', clock });
  const paths = peerPaths(folder.path);
  const parts = { store, own, clock, home: folder.path, paths };
  return {
    api: createPeerApi(parts),
    ...parts,
    id: key.id,
    [Symbol.asyncDispose]: async () => {
      await store.close();
      folder[Symbol.dispose]();
    },
  };
}

describe('createPeerApi', () => {
  it('lists a posted message as its own and verified', async () => {
    await using at = await peerApiWorld();
    const { id } = await at.api.post({ text: 'hello', ttlSeconds: 60 });
    const reply = await at.api.post({ text: 'yes?', replyTo: id });
    const rows = await at.api.messages();
    expect(rows.map((row) => [row.id, row.text, row.replyTo])).toEqual([
      [id, 'hello', null],
      [reply.id, 'yes?', id],
    ]);
    expect(rows[0]).toMatchObject({
      kind: 'public',
      author: at.id,
      recipient: null,
      bytes: 5,
      isVerified: true,
      isOwn: true,
    });
    expect(Date.parse(rows[0]?.expiresAt ?? '') - Date.parse(rows[0]?.createdAt ?? '')).toBe(
      60_000,
    );
  });

  it.each([
    ['an empty text', { text: '' }],
    ['more than 64 KiB', { text: 'x'.repeat(65_537) }],
    ['a lone surrogate', { text: '\ud800' }],
    ['a lifetime over seven days', { text: 'a', ttlSeconds: 604_801 }],
    ['no lifetime', { text: 'a', ttlSeconds: 0 }],
  ])('refuses to post %s', async (_, request) => {
    await using at = await peerApiWorld();
    await expect(at.api.post(request)).rejects.toEqual(refusal('MESH_ERR_PEER_MESSAGE'));
    expect(await at.api.messages()).toEqual([]);
  });

  it('returns the newest messages, or those after a given row', async () => {
    await using at = await peerApiWorld();
    for (const text of ['a', 'b', 'c', 'd']) await at.api.post({ text });
    const newest = await at.api.messages({ limit: 2 });
    expect(newest.map(({ text }) => text)).toEqual(['c', 'd']);
    const after = await at.api.messages({ after: newest[0]?.row ?? 0 });
    expect(after.map(({ text }) => text)).toEqual(['d']);
  });

  it('adds a peer by key, renames it, and removes it by name or id prefix', async () => {
    await using at = await peerApiWorld();
    const { peerId } = await at.api.addPeer({ publicKey: bob, name: 'bob' });
    await at.api.addPeer({ publicKey: bob, name: 'robert' });
    await at.api.addPeer({ publicKey: hex(carolKeys.publicKey) });
    expect((await at.api.peers()).map(({ name }) => name).toSorted()).toEqual([null, 'robert']);
    expect(await at.api.removePeer('robert')).toMatchObject({ peerId });
    await expect(at.api.removePeer('robert')).rejects.toEqual(refusal('MESH_ERR_PEER_UNKNOWN'));
    const [left] = await at.api.peers();
    await at.api.removePeer((left?.peerId ?? '').slice(0, 8));
    expect(await at.api.peers()).toEqual([]);
  });

  it.each([
    ['a key that is not hex', 'zz'.repeat(32)],
    ['a key that is too short', '00'],
    ['a key of small order', `01${'00'.repeat(31)}`],
    ['its own key', hex(ownKeys.publicKey)],
  ])('refuses to add %s', async (_, publicKey) => {
    await using at = await peerApiWorld();
    await expect(at.api.addPeer({ publicKey })).rejects.toEqual(refusal('MESH_ERR_PEER_KEY'));
  });

  it('refuses a name that another peer has', async () => {
    await using at = await peerApiWorld();
    await at.api.addPeer({ publicKey: bob, name: 'bob' });
    const publicKey = hex(carolKeys.publicKey);
    await expect(at.api.addPeer({ publicKey, name: 'bob' })).rejects.toEqual(
      refusal('MESH_ERR_PEER_KEY'),
    );
  });

  it('queues a sealed direct message that both sender and recipient can read', async () => {
    await using at = await peerApiWorld();
    await using remote = await peerApiWorld(bobKeys);
    await at.api.addPeer({ publicKey: bob, name: 'bob' });
    const { id } = await at.api.send({ to: 'bob', text: 'the code is 4711' });
    const [item] = await at.store.dueOutgoing(at.clock.now(), 10);
    if (item === undefined) throw new Error('Nothing waits to be sent.');
    expect(item.envelope.header).toMatchObject({ message_id: id, kind: 'direct' });
    expect(Buffer.from(item.envelope.body, 'base64').toString()).not.toContain('4711');
    expect((await at.api.messages())[0]).toMatchObject({ text: 'the code is 4711', isOwn: true });
    await remote.store.settle({
      nowMs: 0,
      keys: { [at.id]: hex(ownKeys.publicKey) },
      verified: [{ envelope: item.envelope, from: at.id }],
      quarantined: [],
      rejected: [],
    });
    expect((await remote.api.messages())[0]).toMatchObject({
      kind: 'direct',
      text: 'the code is 4711',
      isOwn: false,
    });
  });

  it('seals a message with a group key, and shows no text without that key', async () => {
    await using at = await peerApiWorld();
    await at.api.addPeer({ publicKey: bob, name: 'bob' });
    const request = { to: 'bob', text: 'for us', group: 'family' };
    const key = refusal('MESH_ERR_SEALED_GROUP_KEY');
    await expect(at.api.send(request)).rejects.toEqual(key);
    const none = refusal('MESH_ERR_PEER_GROUP');
    await expect(at.api.send({ ...request, group: '../family' })).rejects.toEqual(none);
    await expect(at.api.messages({ group: 'family' })).rejects.toEqual(key);
    await at.api.group({ name: 'family', change: 'create' });
    await at.api.send(request);
    const readable = { kind: 'group', text: 'for us', group: 'family', recipientName: 'bob' };
    expect((await at.api.messages())[0]).toMatchObject(readable);
    await at.api.group({ name: 'family', change: 'leave' });
    expect((await at.api.messages())[0]).toMatchObject({ kind: 'group', text: null });
  });

  it('shows why a message was not delivered, and resends it on request', async () => {
    await using at = await peerApiWorld();
    const { peerId: recipient } = await at.api.addPeer({ publicKey: bob, name: 'bob' });
    const { id } = await at.api.send({ to: 'bob', text: 'hello' });
    const why = { code: 'MESH_ERR_ENVELOPE_TOO_LARGE', reason: 'It is too long.' };
    await at.store.settleOutgoing([{ messageId: id, recipient, type: 'dead', ...why }]);
    const refused = {
      id,
      recipient,
      arrivedAt: null,
      recipientName: 'bob',
      state: 'refused',
      attempts: 1,
      ...why,
    };
    expect(await at.api.deadLetters()).toEqual([refused]);
    expect((await at.api.messages())[0]?.deliveries).toEqual([refused]);
    expect(await at.api.resend(id)).toEqual({ deliveries: 1 });
    expect((await at.api.messages())[0]?.deliveries).toMatchObject([{ state: 'waiting' }]);
    expect(await at.api.info()).toMatchObject({ peerId: at.id, meshId: 'mesh', pid: null });
  });
});

describe('tailOf', () => {
  it('yields each row once, from the requested row until its signal aborts', async () => {
    await using at = await peerApiWorld();
    for (const text of ['a', 'b']) await at.api.post({ text });
    const end = new AbortController();
    const seen: (string | null)[] = [];
    for await (const { text } of tailOf(at, 1, end.signal)) {
      seen.push(text);
      if (seen.length === 1) await at.api.post({ text: 'c' });
      if (seen.length === 2) end.abort();
    }
    expect(seen).toEqual(['b', 'c']);
  });
});
