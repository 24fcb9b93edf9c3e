import type { Fabric } from '../../actors/workload/ports/fabric.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import { EtcdControlPlane } from '../../runtime/workload/fabric/control-plane.etcd.ts';
import { createFabric } from '../../runtime/workload/fabric/fabric.sqlite.ts';
import type { EtcdCluster } from './etcd.ts';

/** The fabric of one machine, in memory, with one node unless more are named; what is wanted is agreed on through etcd. */
export async function openEtcdFabric(
  { urls }: EtcdCluster,
  prefix: string,
  server: string,
  capacity: { readonly cpuMilli: number; readonly memoryMb: number },
  nodes: readonly string[] = [server],
): Promise<Fabric> {
  const agreement = new EtcdControlPlane({
    etcd: new EtcdClient({ urls }),
    prefix,
    server,
    agents: nodes,
    info: '{}',
    onContact: () => {},
  });
  const fabric = createFabric({
    path: ':memory:',
    clock: systemClock,
    server,
    controlPlane: agreement,
  });
  await agreement.contact;
  for (const node of nodes) await fabric.registerAgent({ node, ...capacity });
  return fabric;
}
