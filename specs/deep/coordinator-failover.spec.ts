/** Three real Coordinators, of which only the one that set a manifest has its mesh key. */
import { describe, expect, it } from 'vitest';
import { verifyLeaf } from '../../runtime/coordinator/x509/certificate-profile.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import {
  CoordinatorFarm,
  manifestFor,
  meshApiOf,
  setFirst,
  setManifestAs,
} from '../support/coordinator/real-coordinators.ts';
import { startEtcd } from '../support/etcd.ts';
import { needs } from '../support/needs.ts';
import { eventually } from '../support/until.ts';

async function survivesItsWriter(farm, historyOf = () => ({})) {
  const start = (name) => farm.start({ name, recoveryWaitMs: undefined, ...historyOf(name) });
  const [writer, ...others] = await Promise.all(['a', 'b', 'c'].map(start));
  const keys = others.map(({ nodeKey }) => nodeKey);
  const { transition: previous, nodeKeys } = await setFirst(writer, keys);
  const expectReady = (all, generation) =>
    eventually(async () => {
      const views = await Promise.all(all.map((one) => one.view()));
      expect(views).toMatchObject(all.map(() => ({ state: 'ready', generation })));
      expect(new Set(views.map(({ authority }) => authority.mesh.fingerprint)).size).toBe(1);
    });
  const leafOf = async (coordinator) => {
    await using client = await meshApiOf(coordinator, nodeKeys);
    return await client.meshApi.newMeshCert({});
  };
  await expectReady([writer, ...others], 1);
  const before = await leafOf(writer);

  // The new manifest leaves out the writer, so that its peers cannot get the key in the moment before it stops.
  const { transitionHash } = await setManifestAs(writer, manifestFor(keys), { previous });
  await writer.stop();
  const restarted = await start('a');
  await expectReady(others, 2);
  const after = await leafOf(others[0]);
  for (const [leaf, { rootCaCert: certificate }] of [
    [before, after],
    [after, before],
  ])
    expect(
      verifyLeaf(leaf.certChain, { certificate, kind: 'root' }, Date.now()).spiffeId,
    ).toContain('hello');

  await setManifestAs(others[0], manifestFor(nodeKeys), {
    previous: Buffer.from(transitionHash).toString('hex'),
  });
  await expectReady([restarted, ...others], 3);
}

describe('three Coordinators continue without a seed share after the writer of a manifest stops', () => {
  it('with the history in SQLite', async () => {
    await using farm = new CoordinatorFarm();
    await survivesItsWriter(farm);
  });

  it('with the history in etcd', needs('etcd'), async () => {
    await using cluster = await startEtcd(1);
    await using farm = new CoordinatorFarm();
    await survivesItsWriter(farm, (name) => ({
      history: {
        folder: `${farm.folder}/peers-of-${name}`,
        etcd: { etcd: new EtcdClient({ urls: cluster.urls }), prefix: '/mesh/history' },
      },
    }));
  });
});
