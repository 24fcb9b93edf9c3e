/** @module-tag slow */
import { X509Certificate, generateKeyPairSync } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { RecoverResponse } from '../../../actors/coordinator/ports/peers.ts';
import { checkHistory } from '../../../actors/coordinator/read-history.ts';
import { recoverByUser, recoverFromPeer } from '../../../actors/coordinator/recover-state.ts';
import { Secret } from '../../../actors/coordinator/secret.ts';
import type { TdxClaims } from '../../../machines/coordinator/evidence.ts';
import { encodeTransition } from '../../../machines/coordinator/transition.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { issueMeshCert } from '../../../runtime/coordinator/front.ts';
import { nodeKeyring } from '../../../runtime/coordinator/keyring.ts';
import {
  COORDINATOR_IDENTITY,
  CoordinatorWorld,
  OWNER_KEY,
  SEED_OWNER_SPKI,
  WORKLOAD_IDENTITY,
  manifestBytes,
  manifestSource,
  provenAs,
  type Member,
} from '../../support/coordinator/coordinator-world.ts';
import { createMemoryHistory } from '../../support/coordinator/memory-history.ts';
import { openShare } from '../../support/coordinator/shares.ts';

const { signal } = new AbortController();

/** A ready Coordinator, and one that is recovering. */
async function setUp() {
  const world = new CoordinatorWorld();
  const peer = await world.add();
  const { shares, transition } = await world.until(peer.set());
  const member = await world.add();
  const recover = () => world.until(recoverFromPeer(member.ports, peer.name, signal));
  return { world, peer, member, recover, transition, user: openShare(shares[0]) };
}

/** A leaf of that Coordinator, for a new key. */
function leafOf({ ports }: Member): X509Certificate {
  const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const { chain } = issueMeshCert(
    ports.cell.take(),
    provenAs(WORKLOAD_IDENTITY),
    publicKey.export({ type: 'spki', format: 'der' }),
  );
  return new X509Certificate(chain[0] ?? '');
}
const isIssuedBy = (leaf: X509Certificate, der: Uint8Array): boolean => {
  const issuer = new X509Certificate(der);
  return leaf.checkIssued(issuer) && leaf.verify(issuer.publicKey);
};

describe('recoverFromPeer', () => {
  it('recovers the seed, mesh key and workload secrets, so old leaf certificates still verify', async () => {
    const { world, peer, member, recover, transition } = await setUp();
    await using _ = world;
    const leaf = leafOf(peer);
    expect(await recover()).toEqual({ transition, generation: 1 });
    await world.advance(0);
    expect(member.status).toBe('ready');
    const { authority, engine } = member.ports.cell.take();
    expect(isIssuedBy(leaf, authority.meshCertificate)).toBe(true);
    expect(isIssuedBy(leafOf(member), peer.ports.cell.take().authority.meshCertificate)).toBe(true);
    const secretOf = (of: typeof engine) => Buffer.from(of.workloadSecret('hello').reveal());
    expect(secretOf(engine)).toEqual(secretOf(peer.ports.cell.take().engine));
    expect(await member.minimum.read()).toMatchObject({ transition, generation: 1 });
  });

  const other = nodeKeyring.createSeed();
  it.each<[string, (response: RecoverResponse) => RecoverResponse, string]>([
    ['another seed', (one) => ({ ...one, seed: other.seed, salt: other.salt }), 'WRONG_SEED'],
    ['another salt', (one) => ({ ...one, salt: other.salt }), 'WRONG_SEED'],
    ['half a seed', (one) => ({ ...one, seed: new Secret(new Uint8Array(32)) }), 'SEED_MALFORMED'],
    ['an invalid mesh key', (one) => ({ ...one, meshKey: one.seed }), 'PEER_REFUSED'],
    ['another generation', (one) => ({ ...one, generation: 2 }), 'STATE_CHANGED'],
  ])('refuses %s and leaves the in-memory state unchanged', async (_, tamper, reason) => {
    const { world, member, recover } = await setUp();
    await using _world = world;
    world.tamper = tamper;
    await expect(recover()).rejects.toMatchObject({ code: `MESH_ERR_COORDINATOR_${reason}` });
    expect(member.ports.cell.current).toBeNull();
    expect(await member.minimum.read()).toBeNull();
  });

  it('refuses a peer whose transition is older than the latest in the history', async () => {
    const { world, peer, member, recover, transition } = await setUp();
    await using _ = world;
    const old = peer.serve(provenAs(COORDINATOR_IDENTITY));
    await world.until(peer.set({ previous: transition }));
    world.tamper = () => old;
    await expect(recover()).rejects.toMatchObject({ code: 'MESH_ERR_COORDINATOR_STATE_CHANGED' });
    expect(member.ports.cell.current).toBeNull();
  });

  it('refuses a state that is superseded while the peer responds', async () => {
    const { world, peer, member, transition } = await setUp();
    await using _ = world;
    const transport: Member['ports']['transport'] = {
      recover: async (name, appraisal, signal) => {
        const response = await member.ports.transport.recover(name, appraisal, signal);
        await peer.set({ previous: transition });
        return response;
      },
    };
    const recovering = recoverFromPeer({ ...member.ports, transport }, peer.name, signal);
    await expect(world.until(recovering)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_STATE_CHANGED',
    });
    expect(member.ports.cell.current).toBeNull();
  });

  it('neither recovers from nor serves a peer that the manifest does not list as a Coordinator', async () => {
    const { world, peer, member, recover } = await setUp();
    await using _ = world;
    for (const identity of [WORKLOAD_IDENTITY, 'ee'.repeat(32), '__proto__'])
      expect(() => peer.serve({ identity, isHardware: true })).toThrow(
        expect.objectContaining({ code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED' }),
      );
    const impostor = await world.add({ name: 'impostor', identity: WORKLOAD_IDENTITY });
    const asking = recoverFromPeer(member.ports, impostor.name, signal);
    await expect(asking).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_PEER_REFUSED',
      cause: { code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED' },
    });
    world.members.splice(world.members.indexOf(peer), 1);
    await expect(recover()).rejects.toMatchObject({ code: 'MESH_ERR_COORDINATOR_PEER_REFUSED' });
    world.members.push(peer);
  });

  it('releases the seed only for a measurement in the policy, never for host data alone', async () => {
    await using world = new CoordinatorWorld();
    const peer = await world.add();
    const mrs = '00'.repeat(48);
    const image = { rtMrs: [mrs, mrs, mrs, mrs], xfam: '00'.repeat(8), tcbStatuses: ['UpToDate'] };
    const { policies } = manifestSource();
    const proved = ([identity, policy]: [string, object], at: number) => [
      identity,
      { ...policy, measurements: [at === 0 ? 'coordinator' : 'app'] },
    ];
    const manifest = manifestBytes({
      policies: Object.fromEntries(Object.entries(policies).map(proved)),
      referenceValues: {
        tdx: ['coordinator', 'app'].map((name) => ({ name, mrTd: mrs, ...image })),
        hardware: 'required',
      },
    });
    await world.until(peer.set({ manifest }));
    const refused = expect.objectContaining({ code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED' });
    const claims = {} as TdxClaims;
    /** The host chose the identity, the hardware measured the image. */
    const launched = (identity: string, ...measurements: string[]) => ({
      identity,
      isHardware: true,
      measurements,
      attested: { kind: 'tdx' as const, claims },
    });
    expect(peer.serve(launched(COORDINATOR_IDENTITY, 'coordinator')).generation).toBe(1);
    for (const proven of [
      launched(COORDINATOR_IDENTITY, 'app'),
      launched(COORDINATOR_IDENTITY),
      launched(WORKLOAD_IDENTITY, 'coordinator'),
      provenAs(COORDINATOR_IDENTITY),
    ])
      expect(() => peer.serve(proven)).toThrow(refused);
    for (const proven of [launched(WORKLOAD_IDENTITY, 'coordinator'), provenAs(WORKLOAD_IDENTITY)])
      expect(() => issueMeshCert(peer.ports.cell.take(), proven, OWNER_KEY)).toThrow(refused);
  });
});

describe('recoverByUser', () => {
  const asUser = { callerKey: SEED_OWNER_SPKI, isForced: false };

  it('rotates the mesh key, so old leaf certificates verify only through their chain to the root', async () => {
    const { world, peer, user, transition } = await setUp();
    await using _ = world;
    const leaf = leafOf(peer);
    const before = peer.ports.cell.take().authority;
    while (world.members[0]) await world.kill(world.members[0]);
    const member = await world.add();
    expect(member.status).toBe('recovering');
    const state = await recoverByUser(member.ports, { ...user, ...asUser }, signal);
    expect(state).toEqual({ transition, generation: 1 });
    await world.advance(0);
    const { authority } = member.ports.cell.take();
    expect(isIssuedBy(leaf, authority.meshCertificate)).toBe(false);
    expect(isIssuedBy(leaf, before.intermediateCertificate)).toBe(true);
    const intermediate = new X509Certificate(before.intermediateCertificate);
    expect(isIssuedBy(intermediate, authority.rootCertificate)).toBe(true);
  });

  it('is refused while a peer is ready, unless forced', async () => {
    const { world, member, user } = await setUp();
    await using _ = world;
    const recover = (isForced: boolean) =>
      recoverByUser(member.ports, { ...user, ...asUser, isForced }, signal);
    await expect(recover(false)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_PEER_AVAILABLE',
    });
    expect((await recover(true)).generation).toBe(1);
  });

  it('requires a seed owner’s key and the correct seed, with the correct length', async () => {
    const { world, peer, member, user } = await setUp();
    await using _ = world;
    await world.kill(peer);
    const wrong = nodeKeyring.createSeed();
    const short = new Secret(user.seed.reveal().subarray(1));
    const recover = (one: object) =>
      recoverByUser(member.ports, { ...user, ...asUser, ...one }, signal);
    for (const callerKey of [null, OWNER_KEY, new Uint8Array()])
      await expect(recover({ callerKey })).rejects.toMatchObject({
        code: 'MESH_ERR_COORDINATOR_NOT_SEED_OWNER',
      });
    await expect(recover({ seed: short })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_SEED_MALFORMED',
    });
    await expect(recover({ salt: short })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_SEED_MALFORMED',
    });
    await expect(recover({ seed: wrong.seed })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_WRONG_SEED',
    });
    expect(member.ports.cell.current).toBeNull();
  });

  it('is refused as unnecessary if the Coordinator is ready or empty', async () => {
    const { world, peer, user } = await setUp();
    await using _ = world;
    await using fresh = new CoordinatorWorld();
    for (const { ports } of [peer, await fresh.add()])
      await expect(
        recoverByUser(ports, { ...user, ...asUser, isForced: true }, signal),
      ).rejects.toMatchObject({ code: 'MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS' });
  });
});

describe('a history that was tampered with', () => {
  it('is reported as corrupt if a transition or manifest was modified or is missing', async () => {
    for (const kind of ['transitions', 'manifests'])
      for (const damage of ['changed', 'gone']) {
        const { world, member, recover } = await setUp();
        await using _ = world;
        const key = [...world.disk.content.keys()].find((one) => one.startsWith(kind)) ?? '';
        if (damage === 'gone') world.disk.content.delete(key);
        else world.disk.content.set(key, new Uint8Array(64));
        await expect(recover()).rejects.toMatchObject({
          code: `MESH_ERR_HISTORY_${damage === 'gone' ? 'MISSING' : 'CORRUPT'}`,
        });
        expect(member.ports.cell.current).toBeNull();
      }
  });

  it('is reported as a wrong seed if the signature of the latest transition was modified', async () => {
    const { world, member, recover } = await setUp();
    await using _ = world;
    const latest = world.disk.latest ?? new Uint8Array();
    world.disk.latest = Uint8Array.from(latest, (byte, at) => (at === 100 ? byte ^ 1 : byte));
    await expect(recover()).rejects.toMatchObject({ code: 'MESH_ERR_COORDINATOR_WRONG_SEED' });
    expect(member.ports.cell.current).toBeNull();
  });

  it('is reported as rolled back if it is older than the minimum generation, or empty', async () => {
    const { world, peer, transition } = await setUp();
    await using _ = world;
    const old = world.disk.latest;
    await world.until(peer.set({ previous: transition }));
    for (const latest of [old, null]) {
      world.disk.latest = latest;
      const again = await world.add({ name: 'again', minimum: peer.minimum });
      expect(again.status).toBe('storeUnavailable');
      await expect(checkHistory(again.ports)).rejects.toMatchObject({
        code: 'MESH_ERR_HISTORY_ROLLED_BACK',
      });
      await expect(again.set()).rejects.toMatchObject({
        code: 'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
      });
      await world.kill(again);
    }
    // What is in memory is newer than what is stored, so it is served.
    await world.advance(10_000);
    expect(peer.status).toBe('ready');
    expect(peer.ports.cell.take().generation).toBe(2);
  });

  it('does not stop a ready Coordinator, whichever byte of the latest transition is corrupt', async () => {
    const { world, peer, transition } = await setUp();
    await using _ = world;
    const whole = world.disk.latest ?? new Uint8Array();
    const flipped = Array.from(whole, (_, at) =>
      Uint8Array.from(whole, (byte, index) => (index === at ? byte ^ 1 : byte)),
    );
    const cut = [0, 1, 32, 127].map((length) => whole.slice(0, length));
    for (const damaged of [...flipped, ...cut]) {
      world.disk.latest = damaged;
      await expect(checkHistory(peer.ports)).rejects.toMatchObject({
        code: 'MESH_ERR_HISTORY_CORRUPT',
      });
      expect(peer.ports.cell.take().record.transition).toBe(transition);
    }
    await expect(peer.set({ previous: transition })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
    });
    world.disk.latest = whole;
    expect(await world.until(peer.set({ previous: transition }))).toMatchObject({ generation: 2 });
  });
});

describe('a history with a newer transition signed by another seed', () => {
  /** What somebody does who can write to the store: a sound transition, signed by his own seed. */
  async function forge({ disk }: CoordinatorWorld, previous: Digest | null) {
    const history = createMemoryHistory(disk);
    const manifest = await history.put('manifests', manifestBytes({ trustDomain: 'evil.local' }));
    const next = await history.put('transitions', encodeTransition({ manifest, previous }));
    const seed = nodeKeyring.createSeed();
    const swapped = await history.compareAndSwap(previous, seed.sign(next));
    return { seed, next, swapped };
  }

  it('is treated as corrupt by a ready Coordinator, which keeps its own seed', async () => {
    const { world, peer, transition } = await setUp();
    await using _ = world;
    const { seed, next } = await forge(world, transition);
    await world.advance(60_000);
    expect(peer.status).toBe('ready');
    expect(peer.ports.cell.take().record.transition).toBe(transition);
    for (const previous of [transition, next])
      await expect(peer.set({ previous })).rejects.toMatchObject({
        code: expect.stringMatching(/HISTORY_CORRUPT|MANIFEST_CONFLICT/),
      });
    expect(peer.ports.cell.take().engine.signingKey).not.toEqual(seed.signingKey);
  });

  it('is refused after a restart, in recovery from a peer and by the holder of the other seed', async () => {
    const { world, peer, member, transition } = await setUp();
    await using _ = world;
    await world.until(recoverFromPeer(member.ports, peer.name, signal));
    const { seed } = await forge(world, transition);
    const again = await world.restart(member);
    expect(again.status).toBe('storeUnavailable');
    const asking = { ...seed, callerKey: SEED_OWNER_SPKI, isForced: true };
    await expect(recoverByUser(again.ports, asking, signal)).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS',
    });
    await expect(recoverFromPeer(again.ports, peer.name, signal)).rejects.toMatchObject({
      code: 'MESH_ERR_HISTORY_CORRUPT',
    });
    expect(again.ports.cell.current).toBeNull();
  });
});
