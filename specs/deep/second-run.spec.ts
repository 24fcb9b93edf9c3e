/** What a script finds on its second run, also if the first one was killed halfway. */
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { connectTo } from '../../runtime/deploy/coordinator/connection.ts';
import { setAndSave } from '../../runtime/deploy/coordinator/set-manifest.ts';
import * as api from '../../runtime/index.ts';
import { scratch } from '../support/scratch.ts';
import { expectRefusal } from '../support/thrown-code.ts';

const rootOf = async (coordinator) => (await coordinator.view()).authority.root.fingerprint;

describe('generateKey with `reuse`', () => {
  it('returns one key to all callers, and writes a missing public key again', async () => {
    using folder = scratch();
    const options = { name: 'release', folder: folder.path, reuse: true };
    const keys = await Promise.all([1, 2, 3, 4].map(() => api.generateKey(options)));
    const [key] = keys;
    expect(keys).toEqual([key, key, key, key]);
    const text = readFileSync(key.publicKeyPath, 'utf8');
    rmSync(key.publicKeyPath);
    expect(await api.generateKey(options)).toEqual(key);
    expect(readFileSync(key.publicKeyPath, 'utf8')).toBe(text);

    await expect(api.generateKey({ ...options, reuse: false })).rejects.toMatchObject({
      code: 'MESH_ERR_KEY_EXISTS',
      hint: expect.stringContaining('`reuse: true`'),
    });
    const other = await api.generateKey({ ...options, name: 'other' });
    writeFileSync(key.publicKeyPath, readFileSync(other.publicKeyPath));
    await expectRefusal(api.generateKey(options), 'MESH_ERR_KEY_MALFORMED');
    await expectRefusal(api.generateKey({ ...options, name: '../x' }), 'MESH_ERR_KEY_NAME');
  });
});

describe('invitePeer with `reuse`', () => {
  it('lets the same contact join again, and adds no other contact', async () => {
    using folder = scratch();
    await using relay = await api.startRelay({ path: folder.file('relay.sqlite') });
    const start = (name) => api.startPeer({ home: folder.file(name), relay: relay.url });
    await using alice = await start('alice');
    await using bob = await start('bob');
    await using eve = await start('eve');
    const invite = () => api.invitePeer(alice, { name: 'bob', reuse: true });
    const first = await api.joinPeer(bob, {
      invitation: (await invite()).invitation,
      name: 'alice',
    });

    const { invitation } = await invite();
    await expectRefusal(
      api.joinPeer(eve, { invitation, timeoutMs: 500 }),
      'MESH_ERR_PEER_INVITATION',
    );
    expect(await api.joinPeer(bob, { invitation })).toMatchObject({ peerId: first.peerId });
    expect((await alice.peers()).map(({ name }) => name)).toEqual(['bob']);
    await expect(api.invitePeer(alice, { name: 'bob' })).rejects.toMatchObject({
      code: 'MESH_ERR_CLI_USAGE',
      hint: expect.stringContaining('`reuse: true`'),
    });
    await expect(alice.removePeer('nobody')).rejects.toMatchObject({
      hint: 'List the known peers: `peer.peers`.',
    });
  });
});

describe('openCoordinator', () => {
  it('completes a folder whose creation was interrupted, and keeps its keys', async () => {
    using root = scratch();
    const home = root.file('home');
    const { folder, nodeKey, owners } = await api.initCoordinator({ home, port: 0 });
    const ownerKey = readFileSync(owners.seedShareOwner, 'utf8');
    for (const name of ['manifest.json', 'keys/seed-share-owner.pub', 'keys/workload-owner.key'])
      rmSync(join(folder, name));
    await using coordinator = await api.openCoordinator({ home });
    expect(await coordinator.view()).toMatchObject({ state: 'ready', generation: 1 });
    expect(coordinator).toMatchObject({ folder, nodeKey });
    expect(readFileSync(owners.seedShareOwner, 'utf8')).toBe(ownerKey);
  });

  it('fetches the seed shares again if the response to the first manifest was lost', async () => {
    using root = scratch();
    const home = root.file('home');
    const { folder, options, manifest: path } = await api.initCoordinator({ home, port: 0 });
    const shares = join(folder, 'seed-shares');
    let before;
    {
      await using first = await api.startCoordinator(options);
      await using client = await connectTo({ folder });
      const setManifest = async (request) => {
        await client.userApi.setManifest(request);
        throw new Error('The response is lost.');
      };
      const lossy = { ...client, userApi: { ...client.userApi, setManifest } };
      const request = { folder, shares, manifest: readFileSync(path), policies: [], previous: '' };
      await expect(setAndSave(lossy, request)).rejects.toThrow('The response is lost.');
      before = await rootOf(first);
    }
    await using coordinator = await api.openCoordinator({ home });
    expect(await rootOf(coordinator)).toBe(before);
    expect(readdirSync(shares)).toContain('root-ca.pem');
    expect(readdirSync(shares)).not.toContain('.set-manifest');
  });

  it('prefers a ready peer, uses the share without one, and never replaces a lost history', async () => {
    using root = scratch();
    const home = root.file('home');
    const owner = { home, port: 0, trustDomain: 'shop.example' };
    const first = await api.openCoordinator(owner);
    const joining = { home, folder: root.file('second'), join: first.folder, port: 0 };
    const second = await api.openCoordinator(joining);
    const { authority, generation } = await second.view();
    await first.stop();
    {
      await using again = await api.openCoordinator(owner);
      expect(await again.view()).toMatchObject({
        generation,
        authority: { mesh: { fingerprint: authority.mesh.fingerprint } },
      });
    }
    await second.stop();
    {
      await using alone = await api.openCoordinator(joining);
      expect(await alone.view()).toMatchObject({ generation, trustDomain: 'shop.example' });
      expect(await rootOf(alone)).toBe(authority.root.fingerprint);
    }

    await expectRefusal(
      api.openCoordinator({ ...owner, trustDomain: 'other.example' }),
      'MESH_ERR_COORDINATOR_CONFIG',
    );
    await expect(api.initCoordinator(owner)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_INITIALISED',
      hint: expect.stringContaining('`openCoordinator`'),
    });
    rmSync(join(first.folder, 'history'), { recursive: true });
    await expect(api.openCoordinator({ ...owner, timeoutMs: 1_000 })).rejects.toMatchObject({
      hint: expect.stringContaining('`recoverCoordinator`'),
    });
    expect(existsSync(join(first.folder, 'verified', 'manifest-2.json'))).toBe(true);
  });
});
