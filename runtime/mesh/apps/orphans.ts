/** What an earlier runtime left behind, and nobody in this mesh would look after. */
import { existsSync } from 'node:fs';
import { endProcess } from '../../../actors/workload/app-process.ts';
import { homeIdOf } from '../../system/home.ts';
import { formerPlace, takePlace } from '../../system/home-place.ts';
import type { Version } from '../../workload/spore/spore-files.fs.ts';
import type { MeshParts } from '../compose.ts';

/** Ends processes of this state folder, in order, but for those whose tokens are `known`. */
export async function endStrays(
  ports: MeshParts['ports'],
  known: ReadonlySet<string>,
): Promise<void> {
  const strays = await ports.processes.strays(ports.homeId, known);
  await Promise.all(strays.map((stray) => endProcess(ports, stray)));
}

/** Versions of an app whose unpacked files are kept, so that going back to one is quick. */
const VERSIONS_KEPT = 10;

/**
 * Removes the unpacked files of versions that no plan and none of the last deployments names: those of one app, or of
 * all.
 */
export async function pruneVersions(
  { files, fabric }: Pick<MeshParts, 'files' | 'fabric'>,
  only?: string,
): Promise<void> {
  const named: Version[] = [];
  for (const app of only === undefined ? await fabric.apps() : [only]) {
    const plan = await fabric.plan(app);
    const deployments = (await fabric.history(app)).slice(0, VERSIONS_KEPT);
    for (const { digest } of plan ? [plan, ...deployments] : deployments)
      named.push({ digest, app });
  }
  await files.prune(named, only);
}

/**
 * A copy of a state folder does not take the processes of its original, and one that was moved starts its own where
 * it is now: their folders are named after the state folder.
 */
async function leaveFormerPlace({
  paths,
  ports,
  fabric,
  nodes,
}: Pick<MeshParts, 'paths' | 'ports' | 'fabric' | 'nodes'>): Promise<void> {
  const former = formerPlace(paths);
  if (former !== undefined) {
    for (const { node, instance } of await fabric.instances())
      if (nodes.includes(node)) await fabric.forgetInstance(instance);
    if (!existsSync(former)) {
      const left = await ports.processes.strays(homeIdOf(former), new Set());
      await Promise.all(left.map((stray) => endProcess(ports, stray)));
    }
  }
  takePlace(paths);
}

/**
 * Ends processes without a record, forgets and ends instances of this machine's nodes that it has no more,
 * and removes folders without a record. Instances with a record are the agents' to adopt; nodes of other
 * machines are theirs.
 */
export async function removeOrphans(
  parts: Pick<MeshParts, 'ports' | 'files' | 'fabric' | 'nodes' | 'machine' | 'machines' | 'paths'>,
): Promise<void> {
  const { ports, files, fabric, nodes } = parts;
  await leaveFormerPlace(parts);
  // Those of a machine that was removed, the others have removed, and it cannot decide with them.
  if (parts.machines?.isRemoved !== true)
    for (const { node, machine } of await fabric.nodes())
      if (machine === parts.machine && !nodes.includes(node)) await fabric.removeNode(node);
  for (const { node, instance } of await fabric.instances())
    if (!nodes.includes(node)) await fabric.forgetInstance(instance);
  const records = await fabric.instances();
  const known = new Set(records.map(({ token }) => token));
  await endStrays(ports, known);
  // Files that cannot be removed must not keep the mesh from starting.
  const warn = (error: unknown): void =>
    ports.warn('removing the files of old instances and versions', error);
  await files.sweep(new Set(records.map(({ instance }) => instance)), warn);
  await pruneVersions(parts).catch(warn);
}
