/** Keeps new volumes off drained servers. The fabric does the same for instances. */
import type { MeshParts } from '../compose.ts';
import { machineError } from './errors.ts';

/** Rejects with MESH_ERR_MACHINE_DATA if `machine` is drained. */
export async function refuseDrained(
  { fabric }: Pick<MeshParts, 'fabric'>,
  machine: string,
  volume: string,
): Promise<void> {
  if (!(await fabric.drainedMachines()).includes(machine)) return;
  throw machineError(
    'MESH_ERR_MACHINE_DATA',
    `Cannot store the data of ${volume} on ${machine}: that server is drained.`,
    { hint: `Use another server, or run: mesh node drain ${machine} --off` },
  );
}

/** The server for a new volume: this one, or a reachable one that is not drained if this one is. */
export async function serverForVolume({ fabric, machine, machines }: MeshParts): Promise<string> {
  const drained = await fabric.drainedMachines();
  if (!drained.includes(machine)) return machine;
  const open = (await fabric.nodes()).find(
    (node) => !drained.includes(node.machine) && machines?.isSilent(node.machine) !== true,
  );
  return open?.machine ?? machine;
}
