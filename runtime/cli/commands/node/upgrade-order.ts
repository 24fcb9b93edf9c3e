import type { MachineView } from '../../../mesh/servers/servers.ts';

/**
 * Returns the servers that run another version, in upgrade order: ordinary servers first, then etcd
 * members, and the leader last.
 */
export function upgradeOrder(servers: readonly MachineView[], version: string): readonly string[] {
  const weight = ({ isVoter, isLeading }: MachineView): number =>
    Number(isVoter) + 2 * Number(isLeading);
  return servers
    .filter((server) => server.version !== null && server.version !== version)
    .toSorted((a, b) => weight(a) - weight(b))
    .map(({ name }) => name);
}
