/** Retries requests to etcd, which fail while it elects a leader. */
import { pause } from '../../../machines/kernel/clock.ts';
import { systemClock } from '../../system/clock.system.ts';
import { EtcdError } from '../../system/etcd/etcd-client.ts';
import { unavailable } from '../../workload/fabric/control-plane.etcd.ts';

/** Allows time for an etcd leader election, as fabric writes do. */
const ELECTION_MS = 5_000;
const RETRY_MS = 250;

/**
 * Retries etcd failures for `retryMs`, then rejects with MESH_ERR_FABRIC_UNAVAILABLE, as fabric
 * writes do.
 */
export async function retryEtcd<Result>(work: () => Promise<Result>, retryMs = 0): Promise<Result> {
  for (const deadlineMs = performance.now() + retryMs; ; await pause(systemClock, RETRY_MS))
    try {
      return await work();
    } catch (cause) {
      if (!(cause instanceof EtcdError)) throw cause;
      if (cause.isFull || performance.now() + RETRY_MS > deadlineMs) throw unavailable(cause);
    }
}

/** Outlasts a leader election. Rejects with MESH_ERR_FABRIC_UNAVAILABLE if there is no quorum. */
export const withQuorum = <Result>(work: () => Promise<Result>): Promise<Result> =>
  retryEtcd(work, ELECTION_MS);
