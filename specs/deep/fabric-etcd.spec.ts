import { randomUUID } from 'node:crypto';
import { afterAll, describe, it } from 'vitest';
import { ONLY_SERVER } from '../../machines/workload/plan.ts';
import { EtcdClient } from '../../runtime/system/etcd/etcd-client.ts';
import { EtcdControlPlane } from '../../runtime/workload/fabric/control-plane.etcd.ts';
import { fabricSuite } from '../compliance/fabric.suite.ts';
import { startEtcd } from '../support/etcd.ts';
import { inMemory } from '../support/fabric-world.ts';
import { needs } from '../support/needs.ts';

const need = needs('etcd');

for (const size of [1, 3])
  if ('skip' in need)
    describe(`fabric on ${size} etcd`, () => {
      it('satisfies the fabric contract', need, () => {});
    });
  else {
    const cluster = await startEtcd(size);
    afterAll(() => cluster[Symbol.asyncDispose]());
    fabricSuite(`fabric on ${size} etcd`, () => {
      const agreement = new EtcdControlPlane({
        etcd: new EtcdClient({ urls: cluster.urls }),
        prefix: `/mesh/${randomUUID()}`,
        server: ONLY_SERVER,
        agents: ['node-1', 'node-2', 'node-3'],
        info: '{}',
        onContact: () => {},
      });
      return inMemory({ controlPlane: agreement });
    });
  }
