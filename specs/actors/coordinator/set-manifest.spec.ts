import { generateKeyPairSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { History } from '../../../actors/coordinator/ports/history.ts';
import { recoverByUser } from '../../../actors/coordinator/recover-state.ts';
import { confirmShares, setManifest } from '../../../actors/coordinator/set-manifest.ts';
import { getManifests } from '../../../actors/coordinator/serve-requests.ts';
import { historyError } from '../../../machines/coordinator/errors.ts';
import {
  CoordinatorWorld,
  STRANGER_KEY,
  manifestBytes,
  manifestSource,
  setRequest,
  SEED_OWNER_SPKI,
} from '../../support/coordinator/coordinator-world.ts';
import { createMemoryHistory, sha256 } from '../../support/coordinator/memory-history.ts';
import { openShare as openOwnShare } from '../../../runtime/coordinator/keyring.ts';
import { openShare } from '../../support/coordinator/shares.ts';

const text = (value: string): Uint8Array => new TextEncoder().encode(value);

/** A Coordinator with its first manifest. */
async function setUp() {
  const world = new CoordinatorWorld();
  const member = await world.add();
  const request = setRequest();
  const response = await world.until(setManifest(member.ports, request));
  return { world, member, request, response };
}

describe('the first setManifest call', () => {
  it('trusts any caller, and returns a share that decrypts to the seed', async () => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    expect(() => member.ports.cell.take()).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_COORDINATOR_NO_MANIFEST' }),
    );
    const response = await world.until(member.set({ callerKey: null }));
    expect(response.generation).toBe(1);
    const { engine, record } = member.ports.cell.take();
    expect(response.transition).toBe(record.transition);
    const { seed, salt } = openShare(response.shares[0]);
    expect(Buffer.from(seed.reveal()).equals(engine.seed.reveal())).toBe(true);
    expect(Buffer.from(salt.reveal()).equals(engine.salt.reveal())).toBe(true);
  });

  it('returns the same response to a repeated request until the shares are confirmed', async () => {
    const { world, member, request, response } = await setUp();
    await using _ = world;
    expect(await setManifest(member.ports, request)).toEqual(response);
    const other = setRequest();
    await expect(setManifest(member.ports, other)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT',
    });
    await confirmShares(member.ports, request);
    await confirmShares(member.ports, request);
    await expect(setManifest(member.ports, request)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT',
    });
    expect(await member.ports.history.deliveries()).toEqual([]);
  });

  it('repeats its response from a Coordinator that lost its state, and after later manifests', async () => {
    const { world, member, request, response } = await setUp();
    await using _ = world;
    await world.until(member.set({ previous: response.transition }));
    const other = await world.restart(member);
    expect(other.status).toBe('recovering');
    expect(await setManifest(other.ports, request)).toEqual(response);
  });

  it('finds its stored shares among corrupt entries', async () => {
    const { world, member, request, response } = await setUp();
    await using _ = world;
    for (const damaged of ['{"request":1}', '', 'null'])
      await member.ports.history.saveDelivery(sha256(text(damaged)), text(damaged));
    expect(await setManifest(member.ports, request)).toEqual(response);
  });

  it.each(['', 'zz'.repeat(20), 'ab', 'ab'.repeat(65)])(
    'refuses the idempotency key %j',
    async (idempotencyKey) => {
      await using world = new CoordinatorWorld();
      const member = await world.add();
      await expect(member.set({ idempotencyKey })).rejects.toMatchObject({
        code: 'MESH_ERR_COORDINATOR_IDEMPOTENCY_KEY',
      });
    },
  );
});

describe('a later setManifest call', () => {
  it('replaces the manifest and mesh key, keeps the seed and root, and returns shares again', async () => {
    const { world, member, response } = await setUp();
    await using _ = world;
    const before = member.ports.cell.take();
    const next = await world.until(member.set({ previous: response.transition }));
    const after = member.ports.cell.take();
    expect(next).toMatchObject({ generation: 2 });
    const { seed } = openShare(next.shares[0]);
    expect(Buffer.from(seed.reveal()).equals(after.engine.seed.reveal())).toBe(true);
    expect(after.engine).toBe(before.engine);
    expect(after.meshKey).not.toBe(before.meshKey);
    expect(after.chain).toEqual([response.transition, next.transition]);
    const { manifests, transitions } = await getManifests(member.ports);
    expect(transitions).toEqual(after.chain);
    expect(manifests.map((one) => Buffer.from(one).toString())).toEqual(
      [1, 2].map(() => Buffer.from(manifestBytes()).toString()),
    );
  });

  it('returns the same response to a repeated request, and changes nothing', async () => {
    const { world, member, response } = await setUp();
    await using _ = world;
    const request = setRequest({ previous: response.transition });
    const first = await world.until(setManifest(member.ports, request));
    expect(await setManifest(member.ports, request)).toEqual(first);
    expect(member.ports.cell.take().generation).toBe(2);
    const stranger = { ...request, callerKey: STRANGER_KEY };
    await expect(setManifest(member.ports, stranger)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_NOT_OWNER',
    });
  });

  it('seals the seed for a new owner, even if the Coordinator dies before responding', async () => {
    const { world, member, response } = await setUp();
    await using _ = world;
    const next = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const owner = next.publicKey.export({ type: 'spki', format: 'der' });
    const request = setRequest({
      previous: response.transition,
      manifest: manifestBytes({ seedShareOwnerKeys: [owner.toString('base64')] }),
    });
    await world.until(setManifest(member.ports, request));
    const again = await world.restart(member);
    const { shares } = await setManifest(again.ports, request);
    const { seed, salt } = openOwnShare(
      Buffer.from(shares[0]?.ciphertext ?? '', 'base64'),
      next.privateKey,
    );
    const { signal } = new AbortController();
    const asked = { seed, salt, isForced: true };
    await expect(
      recoverByUser(again.ports, { ...asked, callerKey: SEED_OWNER_SPKI }, signal),
    ).rejects.toMatchObject({ code: 'MESH_ERR_COORDINATOR_NOT_SEED_OWNER' });
    expect(await recoverByUser(again.ports, { ...asked, callerKey: owner }, signal)).toMatchObject({
      generation: 2,
    });
  });

  it('requires an owner from the current manifest, not from the new one', async () => {
    const { world, member, response } = await setUp();
    await using _ = world;
    const previous = response.transition;
    const manifest = manifestBytes({ workloadOwnerKeyDigests: [sha256(STRANGER_KEY)] });
    for (const callerKey of [null, STRANGER_KEY])
      await expect(member.set({ previous, manifest, callerKey })).rejects.toMatchObject({
        code: 'MESH_ERR_COORDINATOR_NOT_OWNER',
      });
    expect(member.ports.cell.take().generation).toBe(1);
    const next = await world.until(member.set({ previous, manifest }));
    await expect(member.set({ previous: next.transition })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_NOT_OWNER',
    });
  });

  it('is always refused if the current manifest has no owner', async () => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    const manifest = manifestBytes({ workloadOwnerKeyDigests: [] });
    const { transition } = await world.until(member.set({ manifest }));
    await expect(member.set({ previous: transition })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_NOT_OWNER',
    });
  });

  it('must name the latest transition as its predecessor', async () => {
    const { world, member, response } = await setUp();
    await using _ = world;
    await world.until(member.set({ previous: response.transition }));
    for (const previous of [null, sha256(text('elsewhere'))])
      await expect(
        member.set({ previous, manifest: manifestBytes({ trustDomain: 'other.local' }) }),
      ).rejects.toMatchObject({ code: 'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT' });
  });
});

describe('setManifest refuses, without changing anything,', () => {
  const policies = manifestSource().policies;
  const [identity = '', policy] = Object.entries(policies)[0] ?? [];
  const withPolicy = (fields: object) => ({ policies: { [identity]: { ...policy, ...fields } } });
  it.each([
    ['no JSON', text('{'), 'strict JSON'],
    ['a key twice', text('{"kind":1,"kind":1}'), 'strict JSON'],
    ['bytes that are no UTF-8', Uint8Array.of(0xff), 'strict JSON'],
    ['an unknown field', manifestBytes({ extra: 1 }), 'extra'],
    ['another version', manifestBytes({ version: 2 }), 'version'],
    ['no policies', manifestBytes({ policies: {} }), 'no policy'],
    ['a policy without SAN', manifestBytes(withPolicy({ san: [] })), 'no subject alternative name'],
    ['a wildcard', manifestBytes(withPolicy({ san: ['*.local'] })), 'host name'],
    ['a URI as SAN', manifestBytes(withPolicy({ san: ['spiffe://a/b'] })), 'host name'],
    ['half an address', manifestBytes(withPolicy({ san: ['10.0.0'] })), 'host name'],
    ['a SAN twice', manifestBytes(withPolicy({ san: ['a', 'a'] })), 'duplicate'],
    ['another role', manifestBytes(withPolicy({ role: 'root' })), 'role'],
    [
      'a seed owner with an invalid key',
      manifestBytes({ seedShareOwnerKeys: [Buffer.alloc(300).toString('base64')] }),
      'must be an RSA key',
    ],
    [
      'hardware required beside process evidence',
      manifestBytes({
        referenceValues: { ...manifestSource().referenceValues, hardware: 'required' },
      }),
      'process evidence',
    ],
    ['no evidence', manifestBytes({ referenceValues: { hardware: 'optional' } }), 'no evidence'],
    ['a quarter of a MiB', new Uint8Array(256 * 1024 + 1), '262145 bytes'],
  ])('%s', async (_, manifest, found) => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    await expect(member.set({ manifest })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
      message: expect.stringContaining(found) as string,
    });
    expect(await member.ports.history.latest()).toBeNull();
    expect(member.status).toBe('empty');
  });

  it('a policy that the manifest does not name, or that is too long', async () => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    for (const policy of [text('nobody named it'), new Uint8Array(256 * 1024 + 1)])
      await expect(member.set({ policies: [policy] })).rejects.toMatchObject({
        code: 'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
      });
    const named = text('allow all');
    const own = { [sha256(named)]: { name: 'a', role: 'workload', san: ['a'] } };
    await world.until(
      member.set({ policies: [named], manifest: manifestBytes({ policies: own }) }),
    );
    expect(await member.ports.history.get('policies', sha256(named))).toEqual(named);
  });
});

describe('setManifest, when the history store’s response is lost,', () => {
  const lost = (history: History, isDone: boolean, isReadable = true): History => ({
    ...history,
    compareAndSwap: async (expected, next) => {
      if (isDone) await history.compareAndSwap(expected, next);
      const cause = historyError('MESH_ERR_HISTORY_UNAVAILABLE', 'The answer was lost.');
      return { type: 'unavailable', cause };
    },
    latest: async () => {
      if (isReadable) return history.latest();
      throw historyError('MESH_ERR_HISTORY_UNAVAILABLE', 'It cannot be read either.');
    },
  });

  it('rereads the history, and succeeds if the write was applied', async () => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    const ports = { ...member.ports, history: lost(member.ports.history, true) };
    await world.until(setManifest(ports, setRequest()));
    expect(member.status).toBe('ready');
  });

  it('fails as retryable and keeps the shares if the write is not visible yet', async () => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    const request = setRequest();
    const ports = { ...member.ports, history: lost(member.ports.history, false) };
    await expect(setManifest(ports, request)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
      retryable: true,
    });
    expect(member.status).toBe('empty');
    expect(await member.ports.history.deliveries()).toHaveLength(1);
    await world.until(setManifest(member.ports, request));
    expect(member.status).toBe('ready');
  });

  it('is adopted by the history watch if the write was applied but could not be read back', async () => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    const request = setRequest();
    const ports = { ...member.ports, history: lost(member.ports.history, true, false) };
    await expect(setManifest(ports, request)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
    });
    await world.advance(5_000);
    expect(member.status).toBe('ready');
    const { shares } = await world.until(setManifest(member.ports, request));
    expect(openShare(shares[0]).seed.length).toBe(64);
  });

  it('completes the applied attempt on a retry, using the keys that only that attempt has', async () => {
    await using world = new CoordinatorWorld();
    const deaf = createMemoryHistory(world.disk, { notifies: false });
    const member = await world.add({ history: deaf });
    const { transition } = await world.until(member.set());
    const request = setRequest({ previous: transition });
    const ports = { ...member.ports, history: lost(deaf, true, false) };
    for (let attempt = 0; attempt < 2; attempt++)
      await expect(setManifest(ports, request)).rejects.toMatchObject({
        code: 'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
      });
    expect((await world.until(setManifest(member.ports, request))).generation).toBe(2);
    expect(member.ports.cell.take().record).toEqual(await deaf.latest());
  });

  it('succeeds even if the minimum generation cannot be raised, and the watch raises it later', async () => {
    await using world = new CoordinatorWorld();
    const member = await world.add();
    const minimum = {
      ...member.minimum,
      raise: () => Promise.reject(historyError('MESH_ERR_HISTORY_UNAVAILABLE', 'It is full.')),
    };
    const { transition } = await world.until(
      setManifest({ ...member.ports, minimum }, setRequest()),
    );
    expect(world.warnings.map(({ what }) => what)).toEqual(['raising the minimum generation']);
    await world.advance(5_000);
    expect(await member.minimum.read()).toMatchObject({ generation: 1, transition });
  });
});
