import type { MachineView } from '../../../mesh/servers/servers.ts';

/**
 * Names of machines that run another version, in the order in which to upgrade them: those that keep the plans come
 * after the others, and the one that leads comes last.
 */
export function upgradeOrder(machines: readonly MachineView[], version: string): readonly string[] {
  const weight = ({ isVoter, isLeading }: MachineView): number =>
    Number(isVoter) + 2 * Number(isLeading);
  return machines
    .filter((machine) => machine.version !== null && machine.version !== version)
    .toSorted((a, b) => weight(a) - weight(b))
    .map(({ name }) => name);
}
