/** Keeps a server from starting beside servers whose version is too old. */
import { pause } from '../../../machines/kernel/clock.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import type { EtcdClient } from '../../system/etcd/etcd-client.ts';
import { isTooOld } from '../../system/oldest-release.ts';
import { serverError } from './errors.ts';
import { whyUnreachable } from './join-mesh.ts';
import { withQuorum } from './quorum.ts';
import type { ServerIdentity } from './server-identity.ts';
import { formatTooOld } from './server-problems.ts';

/** What a live server publishes about itself. */
interface ServerInfo {
  readonly address: string;
  readonly version: string;
}

/** Longer than a lease, including the time that a restarted etcd adds to it. */
const STALE_KEY_MS = 15_000;
const POLL_MS = 250;

/**
 * Rejects with MESH_ERR_MACHINE_VERSION if another running server is too old. Without a quorum it
 * resolves, because apps must be able to start while etcd is down.
 */
export async function refuseOlderServers(identity: ServerIdentity, etcd: EtcdClient) {
  // A server that was upgraded without a quorum has its old key until it registers again.
  const deadlineMs = systemClock.monotonicNow() + STALE_KEY_MS;
  for (; ; await pause(systemClock, POLL_MS)) {
    const problems = await findOlderServers(identity, etcd);
    if (problems.length === 0) return;
    if (systemClock.monotonicNow() > deadlineMs)
      throw serverError('MESH_ERR_MACHINE_VERSION', problems.join(' '));
  }
}

async function findOlderServers(identity: ServerIdentity, etcd: EtcdClient): Promise<string[]> {
  const { mesh, name: own } = identity.settings;
  const prefix = `/mesh/${mesh}/here/`;
  const { records } = await withQuorum(() => etcd.read(prefix)).catch((error: unknown) => {
    if (codeOf(error) !== 'MESH_ERR_FABRIC_UNAVAILABLE') throw error;
    return { records: [] };
  });

  const problems: string[] = [];
  for (const { key, value } of records) {
    const name = key.slice(prefix.length);
    const { address, version } = JSON.parse(value) as ServerInfo;
    if (name === own || !isTooOld(version)) continue;
    // The key of a stopped server remains until its lease expires, and etcd renews leases when it starts.
    if ((await whyUnreachable(address)) === undefined) problems.push(formatTooOld(name, version));
  }
  return problems;
}
