/** Cleans up the processes and files that a previous runtime left behind. */
import { existsSync } from 'node:fs';
import { endProcesses } from '../../../actors/workload/app-process.ts';
import { homeIdOf } from '../../system/home.ts';
import { formerPath, writeHomeRecord } from '../../system/home-record.ts';
import type { Version } from '../../workload/spore/spore-files.fs.ts';
import type { MeshParts } from '../compose.ts';

/** One scan misses a process that is forked just after it, such as a starting instance's relay. */
const SCANS_MAX = 3;

/** Gracefully stops this state directory's processes, except those whose tokens are in `known`. */
export async function stopStrays(
  ports: MeshParts['ports'],
  known: ReadonlySet<string>,
): Promise<void> {
  const handled = new Set<number>();
  for (let scan = 0; scan < SCANS_MAX; scan++) {
    const found = await ports.processes.strays(ports.homeId, known);
    const strays = found.filter(({ pid }) => !handled.has(pid));
    if (strays.length === 0) return;

    for (const { pid } of strays) handled.add(pid);
    await endProcesses(ports, strays);
  }
}

/** How many versions of an app stay unpacked, so that a rollback is fast. */
const VERSIONS_KEPT = 10;

/**
 * Removes the unpacked files of versions that neither a plan nor a recent deployment refers to, for
 * one app or for all.
 */
export async function pruneVersions(
  { files, fabric }: Pick<MeshParts, 'files' | 'fabric'>,
  only?: string,
): Promise<void> {
  const referenced: Version[] = [];
  for (const app of only === undefined ? await fabric.apps() : [only]) {
    const plan = await fabric.plan(app);
    const deployments = (await fabric.history(app)).slice(0, VERSIONS_KEPT);
    for (const { digest } of plan ? [plan, ...deployments] : deployments)
      referenced.push({ digest, app });
  }
  await files.prune(referenced, only);
}

/**
 * Handles a state directory that was copied or moved. A copy must not adopt the original's
 * processes. After a move, the old processes are stopped and new ones start, because instance
 * directories depend on the state directory's path.
 */
async function handleRelocation({
  paths,
  ports,
  fabric,
  agents,
}: Pick<MeshParts, 'paths' | 'ports' | 'fabric' | 'agents'>): Promise<void> {
  const former = formerPath(paths);
  if (former !== undefined) {
    for (const { node: agent, instance } of await fabric.instances())
      if (agents.includes(agent)) await fabric.forgetInstance(instance);
    if (!existsSync(former)) {
      const left = await ports.processes.strays(homeIdOf(former), new Set());
      await endProcesses(ports, left);
    }
  }
  writeHomeRecord(paths);
}

/**
 * Stops processes and removes directories that have no instance record, and drops the instances of
 * agents that this server no longer runs. The agents adopt the remaining instances. Agents of other
 * servers are left alone.
 */
export async function removeOrphans(parts: MeshParts): Promise<void> {
  const { ports, files, fabric, agents } = parts;
  await handleRelocation(parts);
  // A removed server cannot write to the fabric, and the other servers have already removed its
  // agents.
  if (parts.servers?.isRemoved !== true)
    for (const { node: agent, machine: server } of await fabric.agents())
      if (server === parts.server && !agents.includes(agent)) await fabric.removeAgent(agent);
  for (const { node: agent, instance } of await fabric.instances())
    if (!agents.includes(agent)) await fabric.forgetInstance(instance);
  const records = await fabric.instances();
  const known = new Set(records.map(({ token }) => token));
  const strays = await ports.processes.strays(ports.homeId, known);
  // Files that cannot be removed must not keep the mesh from starting.
  const warn = (error: unknown): void =>
    ports.warn('removing the files of old instances and versions', error);
  const clear = async (): Promise<void> => {
    await endProcesses(ports, strays);
    const keep = new Set(records.map(({ instance }) => instance));
    await parts.guardedFiles.holdLeftovers(keep).then(() => files.sweep(keep, warn), warn);
    await pruneVersions(parts).catch(warn);
  };
  if (strays.length === 0 || records.length === 0) return clear();
  // A stray job may use its whole stop time. Meanwhile the edge serves the instances that survived,
  // but nothing new starts, because it could share a port or a volume with the stray.
  return files.deferUntil(
    clear().catch((error: unknown) => ports.warn('stopping leftover processes', error)),
  );
}
