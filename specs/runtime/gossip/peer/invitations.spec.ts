/** @module-tag slow */
import { describe, expect, it } from 'vitest';
import { invitePeer, joinPeer } from '../../../../runtime/deploy/peers.ts';
import {
  acceptedBy,
  acceptanceText,
  readInvitation,
} from '../../../../runtime/gossip/peer/invitations.ts';
import { peerPaths } from '../../../../runtime/gossip/peer/peer-home.ts';
import { contactsWorld } from '../../../support/gossip/contacts-world.ts';
import { mesh } from '../../../support/mesh/command.ts';

describe('an invitation', () => {
  it('is listed until it is revoked by its id or with its peer', async () => {
    await using at = await contactsWorld();
    const home = at.folder.file('alice');
    const run = async (...args) =>
      JSON.parse((await mesh(['--home', home, '--json', 'peer', ...args], { cwd: home })).stdout);
    const tokens = [];
    for (const name of ['dora', 'dora', 'emil'])
      tokens.push(readInvitation((await invitePeer(at.alice, { name })).invitation).token);
    const open = () => tokens.map((one) => acceptedBy(peerPaths(home), acceptanceText(one))?.guest);
    const listed = await run('invitations');
    expect(listed.map(({ name }) => name).toSorted()).toEqual(open());
    await run('revoke', listed.find(({ name }) => name === 'emil').id);
    expect(open()).toEqual(['dora', 'dora', undefined]);
    await run('rm', 'dora');
    expect(open()).toEqual([undefined, undefined, undefined]);
  });

  it('can be accepted again by its guest, who keeps the chosen name', async () => {
    await using at = await contactsWorld();
    const { invitation } = await invitePeer(at.bob, { name: 'carol' });
    await joinPeer(at.carol, { invitation, name: 'boss' });
    expect(await joinPeer(at.carol, { invitation })).toMatchObject({ name: 'boss' });
    expect(await at.bob.peers()).toHaveLength(2);
  });
});

describe('a pasted key', () => {
  it('may contain capitals, spaces, line breaks and invisible characters', async () => {
    await using at = await contactsWorld();
    const { publicKey: key, peerId } = await at.carol.info();
    const publicKey = ` ${key.slice(0, 9).toUpperCase()}\r\n${key.slice(9, 40)}\u200B ${key.slice(40)}\n`;
    expect(await at.bob.addPeer({ publicKey })).toMatchObject({ peerId });
    await at.alice.group({ name: 'ops', change: 'create' });
    await at.alice.group({ name: 'ops', change: 'invite', peer: 'carol' });
    const before = await at.alice.messages();
    expect(await at.alice.replacePeer({ who: 'carol', publicKey })).toMatchObject({ peerId });
    // The key is the current one, so no group gets a new key.
    expect(await at.alice.messages()).toHaveLength(before.length);
  });
});
