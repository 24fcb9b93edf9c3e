import type { MachineView } from '../../../mesh/servers/servers.ts';

/**
 * Returns the servers that run another version, in upgrade order: ordinary servers first, then etcd
 * members, and the leader last.
 */
export function upgradeOrder(machines: readonly MachineView[], version: string): readonly string[] {
  const weight = ({ isVoter, isLeading }: MachineView): number =>
    Number(isVoter) + 2 * Number(isLeading);
  return machines
    .filter((machine) => machine.version !== null && machine.version !== version)
    .toSorted((a, b) => weight(a) - weight(b))
    .map(({ name }) => name);
}
