import { EtcdClient } from '../../system/etcd/etcd-client.ts';
import { machineError } from './errors.ts';
import { MachineIdentity } from './machine-identity.ts';

export interface MeshEtcd {
  readonly etcd: EtcdClient;
  /** Of the keys of Coordinators, apart from those that machines sign. */
  readonly prefix: string;
  /** Of this machine. */
  readonly address: string;
}

/** The etcd of the mesh that the machine with this state folder belongs to. MESH_ERR_MACHINE_ALONE. */
export function etcdOfMesh(home: string): MeshEtcd {
  const read = (): MachineIdentity => {
    const identity = MachineIdentity.read(home);
    if (identity !== undefined) return identity;
    throw machineError('MESH_ERR_MACHINE_ALONE', `The mesh in ${home} has no address for others.`);
  };
  const first = read();
  const etcd: EtcdClient = new EtcdClient({
    urls: first.etcdUrls(),
    // The running mesh renews its certificate, and writes down where etcd is.
    tls: () => {
      const identity = read();
      etcd.setUrls(identity.etcdUrls());
      return identity.store ?? identity.tls;
    },
  });
  const { mesh, address } = first.settings;
  return { etcd, prefix: `/coordinators/${mesh}`, address };
}
