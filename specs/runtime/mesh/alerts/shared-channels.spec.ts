import { describe, expect, it } from 'vitest';
import { SharedChannels } from '../../../../runtime/mesh/alerts/shared-channels.ts';
import { etcdKey } from '../../../support/etcd-key.ts';

const channel = (name) => ({ name, kind: 'json', address: name, sealed: name, addedMs: 1 });
const add = (etcd, name) =>
  new SharedChannels({ servers: { store: { etcd, prefix: '/mesh' } } }).change([], (all) => [
    ...all,
    channel(name),
  ]);

describe('SharedChannels', () => {
  it('stores both channels if two servers add one at the same time', async () => {
    const etcd = etcdKey();
    await Promise.all([add(etcd, 'a'), add(etcd, 'b')]);
    expect(JSON.parse(etcd.get('notices'))).toEqual({
      version: 2,
      receivers: [channel('a'), channel('b')],
    });
  });

  it('rejects a change if etcd has no quorum', async () => {
    const etcd = Object.assign(etcdKey(), { hasQuorum: false });
    await expect(add(etcd, 'a')).rejects.toMatchObject({ code: 'MESH_ERR_FABRIC_UNAVAILABLE' });
  });
});
