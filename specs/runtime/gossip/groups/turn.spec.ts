/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { invitationText } from '../../../../runtime/gossip/peer/groups.ts';
import { lossyWorld } from '../../../support/gossip/lossy-world.ts';

const DAY_MS = 86_400_000;
const outdatedAt = async ({ api }) => (await api.info()).outdatedPeers?.map(({ name }) => name);

async function invitedWithoutMark() {
  const at = await lossyWorld();
  const members = [at.ann.own.publicKey];
  const text = invitationText({ name: 'ops', key: '0f'.repeat(32), members });
  await at.bob.api.send({ to: 'ann', text });
  await at.run(at.peers);
  return at;
}

describe('a group/1 text without the mark', () => {
  it('is no invitation, and names its sender until that peer sends signed updates', async () => {
    await using at = await invitedWithoutMark();
    const { ann, bob } = at;
    const join = () => ann.api.group({ name: 'ops', change: 'join' });
    await expect(join()).rejects.toMatchObject({ code: 'MESH_ERR_PEER_GROUP' });
    expect(await outdatedAt(ann)).toEqual(['bob']);

    await bob.rotateKey();
    await at.run(at.peers);
    expect(await outdatedAt(ann)).toEqual(['bob']);

    await bob.api.group({ name: 'ops', change: 'create' });
    await bob.api.group({ name: 'ops', change: 'invite', peer: 'ann' });
    await at.run(at.peers);
    expect(await outdatedAt(ann)).toBeUndefined();
    expect((await join()).members).toMatchObject([{ name: 'bob' }]);
  });

  it('changes no group, and does not name a member that signs updates', async () => {
    await using at = await lossyWorld();
    const { ann, bob } = at;
    await ann.api.group({ name: 'ops', change: 'create' });
    await ann.api.group({ name: 'ops', change: 'invite', peer: 'bob' });
    await at.run(at.peers);
    await bob.api.group({ name: 'ops', change: 'join' });
    await at.run(at.peers);

    await bob.api.send({
      to: 'ann',
      text: invitationText({ name: 'ops', key: null, members: [] }),
    });
    await at.run(at.peers);
    expect((await ann.api.info()).groups).toMatchObject([{ members: [{ name: 'bob' }] }]);
    expect(await outdatedAt(ann)).toBeUndefined();
  });

  it('names its sender for 90 days, unless that peer is muted', async () => {
    await using at = await invitedWithoutMark();
    const { ann, clock } = at;
    await ann.api.setRule({ who: 'bob', rule: 'muted' });
    expect(await outdatedAt(ann)).toBeUndefined();
    await ann.api.setRule({ who: 'bob', rule: null });

    await ann.store.prune(clock.now() + 89 * DAY_MS, 1000);
    expect(await outdatedAt(ann)).toEqual(['bob']);
    await ann.store.prune(clock.now() + 91 * DAY_MS, 1000);
    expect(await outdatedAt(ann)).toBeUndefined();
  });
});
