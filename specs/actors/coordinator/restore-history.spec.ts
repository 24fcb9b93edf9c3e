import { describe, expect, it } from 'vitest';
import { recoverByUser } from '../../../actors/coordinator/recover-state.ts';
import { restoreHistory } from '../../../actors/coordinator/restore-history.ts';
import { getManifests } from '../../../actors/coordinator/serve-requests.ts';
import { encodeLatest } from '../../../machines/coordinator/transition.ts';
import { nodeKeyring } from '../../../runtime/coordinator/keyring.ts';
import {
  CoordinatorWorld,
  SEED_OWNER_SPKI,
  manifestBytes,
  type Member,
} from '../../support/coordinator/coordinator-world.ts';
import { openShare } from '../../support/coordinator/shares.ts';

const { signal } = new AbortController();

/** Two manifests were set, and everything that their owner has kept. */
async function setUp() {
  const world = new CoordinatorWorld();
  const member = await world.add();
  const { shares, transition } = await world.until(member.set());
  const manifest = manifestBytes({ trustDomain: 'two.local' });
  await world.until(member.set({ previous: transition, manifest }));
  const { manifests, latest } = await getManifests(member.ports, 1);
  const kept = { manifests, previous: null, latest: encodeLatest(latest), ...openShare(shares[0]) };
  return { world, member, transition, kept };
}

function wipe({ disk }: CoordinatorWorld): void {
  disk.content.clear();
  disk.latest = null;
}

const recover = ({ ports }: Member, { seed, salt }: Awaited<ReturnType<typeof setUp>>['kept']) =>
  recoverByUser(ports, { seed, salt, callerKey: SEED_OWNER_SPKI, isForced: true }, signal);

describe('restoreHistory', () => {
  it('restores a mesh that lost its history and all its Coordinators', async () => {
    const { world, member, kept } = await setUp();
    await using _ = world;
    await world.kill(member);
    wipe(world);
    const fresh = await world.add();
    expect(fresh.status).toBe('empty');
    expect(await restoreHistory(fresh.ports, kept)).toMatchObject({ isComplete: true });
    expect(fresh.status).toBe('recovering');
    expect(await recover(fresh, kept)).toMatchObject({ generation: 2 });
  });

  it('accepts a long history in parts, and applies it only after the last part', async () => {
    const { world, member, transition, kept } = await setUp();
    await using _ = world;
    await world.kill(member);
    wipe(world);
    const fresh = await world.add();
    const [first = new Uint8Array(), second = new Uint8Array()] = kept.manifests;
    expect(await restoreHistory(fresh.ports, { ...kept, manifests: [first] })).toEqual({
      transition,
      isComplete: false,
    });
    expect(fresh.status).toBe('empty');
    const rest = { ...kept, manifests: [second], previous: transition };
    expect(await restoreHistory(fresh.ports, rest)).toMatchObject({ isComplete: true });
  });

  it('repairs any corruption in the history of a ready Coordinator', async () => {
    const { world, member, kept } = await setUp();
    await using _ = world;
    const whole = world.disk.latest ?? new Uint8Array();
    const { record } = member.ports.cell.take();
    const forged = encodeLatest(nodeKeyring.createSeed().sign(record.transition));
    for (const latest of [whole.slice(1), forged, null]) {
      wipe(world);
      world.disk.latest = latest;
      expect(await restoreHistory(member.ports, kept)).toMatchObject({ isComplete: true });
      expect(world.disk.latest).toEqual(whole);
      expect(member.status).toBe('ready');
    }
  });

  it('does not overwrite a newer history or the history of another mesh', async () => {
    const { world, member, kept } = await setUp();
    await using _ = world;
    const { record } = member.ports.cell.take();
    await world.until(member.set({ previous: record.transition }));
    await expect(restoreHistory(member.ports, kept)).rejects.toMatchObject({
      code: 'MESH_ERR_HISTORY_ROLLED_BACK',
    });
    // Somebody with a seed of his own, on a Coordinator that has not seen this mesh yet.
    const other = nodeKeyring.createSeed();
    const { seed, salt } = other;
    const latest = encodeLatest(other.sign(record.transition));
    const joining = await world.add();
    for (const { ports } of [joining, member])
      await expect(restoreHistory(ports, { ...kept, seed, salt, latest })).rejects.toMatchObject({
        code: expect.stringMatching(/RECOVERY_NEEDLESS|WRONG_SEED/),
      });
    await expect(restoreHistory(joining.ports, { ...kept, latest })).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_WRONG_SEED',
    });
    expect(member.status).toBe('ready');
  });
});

describe('recoverByUser', () => {
  it('refuses a history that lacks a transition known to the owner', async () => {
    const { world, member, transition, kept } = await setUp();
    await using _ = world;
    const { record } = member.ports.cell.take();
    const { disk } = world;
    await world.kill(member);
    disk.latest = encodeLatest(nodeKeyring.engineOf(kept.seed, kept.salt).sign(transition));
    const old = await world.add();
    const asked = { seed: kept.seed, salt: kept.salt, callerKey: SEED_OWNER_SPKI, isForced: true };
    const known = record.transition;
    await expect(recoverByUser(old.ports, { ...asked, known }, signal)).rejects.toMatchObject({
      code: 'MESH_ERR_HISTORY_ROLLED_BACK',
    });
    expect(await recoverByUser(old.ports, asked, signal)).toMatchObject({ generation: 1 });
  });
});
