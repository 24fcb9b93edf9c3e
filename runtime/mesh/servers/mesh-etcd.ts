import { EtcdClient } from '../../system/etcd/etcd-client.ts';
import { serverError } from './errors.ts';
import { ServerIdentity } from './server-identity.ts';

export interface MeshEtcd {
  readonly etcd: EtcdClient;
  /** The key prefix for Coordinators, separate from the keys that servers sign. */
  readonly prefix: string;
  /** This server's address. */
  readonly address: string;
}

/**
 * Connects to the etcd of the mesh that a state directory belongs to. Throws
 * MESH_ERR_MACHINE_ALONE.
 */
export function etcdOfMesh(home: string): MeshEtcd {
  const read = (): ServerIdentity => {
    const identity = ServerIdentity.read(home);
    if (identity !== undefined) return identity;
    throw serverError(
      'MESH_ERR_MACHINE_ALONE',
      `The mesh in ${home} has no address for other servers to connect to.`,
    );
  };
  const first = read();
  const etcd: EtcdClient = new EtcdClient({
    urls: first.etcdUrls(),
    // Reread each time, because the running mesh renews its certificate and updates the etcd
    // addresses.
    tls: () => {
      const identity = read();
      etcd.setUrls(identity.etcdUrls());
      return identity.store ?? identity.tls;
    },
  });
  const { mesh, address } = first.settings;
  return { etcd, prefix: `/coordinators/${mesh}`, address };
}
