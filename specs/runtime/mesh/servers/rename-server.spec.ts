/** @module-tag slow */
import { expect, it, vi } from 'vitest';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { keyHashOf } from '../../../../runtime/mesh/servers/ca.ts';
import { foundMesh } from '../../../../runtime/mesh/servers/join-mesh.ts';
import { renameServer } from '../../../../runtime/mesh/servers/rename-server.ts';
import { EtcdClient, EtcdError } from '../../../../runtime/system/etcd/etcd-client.ts';
import { startEtcd } from '../../../support/etcd.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';
import { eventually } from '../../../support/until.ts';

it('finishes a rename that etcd has stored without responding', needs('etcd'), async () => {
  using folder = scratch();
  await using cluster = await startEtcd(1);
  const etcd = new EtcdClient({ urls: cluster.urls });
  const first = { home: folder.path, name: 'first', secrets: '', agentsOf: (name) => [name] };
  const identity = await foundMesh(first, '127.0.0.1');
  const prefix = `/mesh/${identity.settings.mesh}/machines/`;
  const value = JSON.stringify({ keyHash: keyHashOf(identity.certificate) });
  await eventually(() =>
    etcd.transact({ unchanged: {}, write: [{ key: `${prefix}first`, value }] }),
  );

  vi.spyOn(etcd, 'transact').mockImplementationOnce(async (transaction) => {
    await etcd.transact(transaction);
    throw new EtcdError('etcdserver: leader changed');
  });
  await identity.change({ nextName: 'second' });
  await renameServer(identity, etcd, { fabric: folder.file('fabric.sqlite'), clock: systemClock });

  expect(identity.settings).toMatchObject({ name: 'second', nodes: ['second'] });
  expect((await etcd.read(prefix)).records).toMatchObject([{ key: `${prefix}second` }]);
});
