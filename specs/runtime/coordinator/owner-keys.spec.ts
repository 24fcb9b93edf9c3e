import { generateKeyPairSync, randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { signSet, type OwnerSignature } from '../../../runtime/coordinator/owner-keys.ts';
import {
  CoordinatorFarm,
  OWNERS,
  bytesOfManifest,
  manifestFor,
  setFirst,
  userApiOf,
} from '../../support/coordinator/real-coordinators.ts';

const NOT_OWNER = { code: 'MESH_ERR_COORDINATOR_NOT_OWNER' };

/** A Coordinator with a first manifest, and somebody who uploads without a key. */
async function world() {
  const farm = new CoordinatorFarm();
  const coordinator = await farm.start({ name: 'one' });
  const { nodeKeys, transition } = await setFirst(coordinator);
  const previous = Buffer.from(transition, 'hex');
  const upload = async (
    manifest: Uint8Array<ArrayBuffer>,
    previousTransitionHash: Uint8Array,
    { ownerKey, ownerSignature }: OwnerSignature,
  ) => {
    await using client = await userApiOf(coordinator);
    return await client.userApi.setManifest({
      manifest,
      previousTransitionHash,
      idempotencyKey: randomBytes(16).toString('hex'),
      ownerKey: new Uint8Array(ownerKey),
      ownerSignature: new Uint8Array(ownerSignature),
    });
  };
  return { farm, nodeKeys, previous, upload };
}

describe('a manifest that its owner signed offline', () => {
  it('can be uploaded by any client, but only once and unmodified', async () => {
    const { farm, nodeKeys, previous, upload } = await world();
    await using _ = farm;
    const manifest = bytesOfManifest(manifestFor(nodeKeys, { trustDomain: 'next.local' }));
    const signature = signSet(OWNERS.workloadKey, { manifest, previous });
    const other = bytesOfManifest(manifestFor(nodeKeys, { trustDomain: 'evil.local' }));
    const stranger = generateKeyPairSync('ec', { namedCurve: 'P-384' }).privateKey;
    await expect(upload(other, previous, signature)).rejects.toMatchObject(NOT_OWNER);
    await expect(
      upload(manifest, previous, signSet(stranger, { manifest, previous })),
    ).rejects.toMatchObject(NOT_OWNER);
    const { generation, transitionHash } = await upload(manifest, previous, signature);
    expect(generation).toBe(2n);
    // The signature is over the transition that was replaced: it sets nothing again.
    await expect(upload(manifest, transitionHash, signature)).rejects.toMatchObject(NOT_OWNER);
  });

  it('cannot replace a manifest that has no owner keys', async () => {
    const { farm, nodeKeys, previous, upload } = await world();
    await using _ = farm;
    const last = bytesOfManifest(manifestFor(nodeKeys, { workloadOwnerKeyDigests: [] }));
    const { transitionHash } = await upload(
      last,
      previous,
      signSet(OWNERS.workloadKey, { manifest: last, previous }),
    );
    const next = bytesOfManifest(manifestFor(nodeKeys));
    const signature = signSet(OWNERS.workloadKey, { manifest: next, previous: transitionHash });
    await expect(upload(next, transitionHash, signature)).rejects.toMatchObject(NOT_OWNER);
  });
});
