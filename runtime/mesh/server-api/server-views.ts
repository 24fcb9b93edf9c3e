/** Queries that each server answers about itself. */
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { readIssued } from '../../coordinator/client/issued.fs.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import { usageOf } from '../../workload/process/usage.ts';
import { certificateRows } from '../certificates/certificate-view.ts';
import type { MeshParts } from '../compose.ts';
import type { FromMachines, MachineUsage } from '../control/mesh-control.ts';
import { broadcast } from '../servers/broadcast.ts';
import { serverError } from '../servers/errors.ts';
import type { ServerRoute } from '../servers/server-listener.ts';

/** The cumulative resource usage of the instances and job runs on this server. */
async function usageHere({ fabric, agents, jobRuns }: MeshParts): Promise<MachineUsage> {
  // Use only local records, because a pid from another server could match a local process.
  const records = (await fabric.instances()).filter(({ node: agent }) => agents.includes(agent));
  const leaders = [
    ...records.map(({ instance, process }) => ({ instance, pid: process?.pid })),
    ...jobRuns.rows(),
  ];
  const groups = usageOf(new Set(leaders.flatMap(({ pid }) => pid ?? [])));
  const instances = leaders.flatMap(({ instance, pid }) => {
    const usage = groups.get(pid ?? 0);
    return usage ? [[instance, usage] as const] : [];
  });
  return { atMs: performance.now(), instances: Object.fromEntries(instances) };
}

const QUERIES = {
  tree: async (parts: MeshParts) => parts.describe(),
  usage: usageHere,
  certificates: (parts: MeshParts) => certificateRows(parts),
  issued: ({ paths }: MeshParts) => readIssued(paths.home),
  alive: async (): Promise<boolean> => true,
} as const;

type Query = keyof typeof QUERIES;
type ResultOf<Name extends Query> = Awaited<ReturnType<(typeof QUERIES)[Name]>>;

/** The routes through which other servers run these queries. */
export const viewRoutes = (parts: MeshParts): Readonly<Record<Query, ServerRoute>> => ({
  tree: () => QUERIES.tree(parts),
  usage: () => QUERIES.usage(parts),
  certificates: () => QUERIES.certificates(parts),
  issued: () => QUERIES.issued(parts),
  alive: () => QUERIES.alive(),
});

/** Runs a query on all servers. The answers are in the order in which the servers joined. */
export async function queryAll<Name extends Query>(
  parts: MeshParts,
  query: Name,
): Promise<FromMachines<ResultOf<Name>>> {
  type Result = ResultOf<Name>;
  const [own, { responses, unreachable }] = await Promise.all([
    QUERIES[query](parts) as Promise<Result>,
    broadcast<Result>(parts, `/${query}`, { queriesAll: true }),
  ]);
  const all = new Map(responses).set(parts.server, own);
  const names = parts.servers?.view().map(({ name }) => name) ?? [parts.server];
  return {
    answers: names.flatMap((server) =>
      all.has(server) ? [{ machine: server, answer: all.get(server) as Result }] : [],
    ),
    silent: unreachable,
  };
}

/**
 * Throws MESH_ERR_MACHINE_REFUSED if the app runs on a server whose disk is full, because that
 * server could not even store the plan.
 */
export async function refuseFullDisks(
  { fabric, servers }: MeshParts,
  { app, max }: { readonly app: string; readonly max: number },
): Promise<void> {
  if (servers === undefined || max === 0) return;
  const full = (await fabric.agents()).filter(({ machine: server }) => servers.hasFullDisk(server));
  if (full.length === 0) return;
  const slots = await fabric.assignments(app);
  const drained = await fabric.drainedServers();
  const home = await dataHomeOf(fabric, app);
  const needed = full.find(({ node: agent, machine: server }) =>
    home === undefined
      ? !drained.includes(server) && slots.some((slot) => slot.node === agent)
      : home.machine === server,
  );
  if (needed === undefined) return;
  const { machine: server } = needed;
  throw serverError(
    'MESH_ERR_MACHINE_REFUSED',
    `Cannot deploy ${app}: the disk of ${server} is full.`,
    {
      hint: `Free up space on that server${home ? '' : `, or drain it: mesh node drain ${server}`}.`,
    },
  );
}

/**
 * Rolls back deployments that are waiting for a server with a full disk, which cannot report the
 * failure itself.
 */
export async function revertOnFullDisks({ fabric, servers, server }: MeshParts): Promise<void> {
  const full = (await fabric.agents()).filter((one) => servers?.hasFullDisk(one.machine));
  if (full.length === 0 || servers?.hasFullDisk(server) === true) return;
  await attemptAll(await fabric.apps(), async (app) => {
    const [newest] = await fabric.history(app);
    if (newest?.outcome !== 'pending') return;
    const slots = await fabric.assignments(app);
    const needed = full.find(({ node: agent }) => slots.some((slot) => slot.node === agent));
    if (needed === undefined) return;
    await fabric.endDeployment(app, newest.generation, 'reverted', {
      code: 'MESH_ERR_FILE_NO_SPACE',
      message: `The disk of ${needed.machine} is full.`,
      node: needed.node,
    });
  });
}
