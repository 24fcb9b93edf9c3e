/** Keeps new volumes off drained servers. The fabric does the same for instances. */
import type { MeshParts } from '../compose.ts';
import { serverError } from './errors.ts';

/** Rejects with MESH_ERR_MACHINE_DATA if `machine` is drained. */
export async function refuseDrained(
  { fabric }: Pick<MeshParts, 'fabric'>,
  server: string,
  volume: string,
): Promise<void> {
  if (!(await fabric.drainedServers()).includes(server)) return;
  throw serverError(
    'MESH_ERR_MACHINE_DATA',
    `Cannot store the data of ${volume} on ${server}: that server is drained.`,
    { hint: `Use another server, or run: mesh node drain ${server} --off` },
  );
}

/** The server for a new volume: this one, or a reachable one that is not drained if this one is. */
export async function serverForVolume({ fabric, server, servers }: MeshParts): Promise<string> {
  const drained = await fabric.drainedServers();
  if (!drained.includes(server)) return server;
  const open = (await fabric.agents()).find(
    (agent) => !drained.includes(agent.machine) && servers?.isUnreachable(agent.machine) !== true,
  );
  return open?.machine ?? server;
}
