/** Queries that each server answers about itself. */
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import { readIssued } from '../../coordinator/client/issued.fs.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import { usageOf } from '../../workload/process/usage.ts';
import { certificateRows } from '../certificates/certificate-view.ts';
import type { MeshParts } from '../compose.ts';
import type { FromMachines, MachineUsage } from '../control/mesh-control.ts';
import { broadcast } from '../servers/broadcast.ts';
import { machineError } from '../servers/errors.ts';
import type { MachineRoute } from '../servers/machine-server.ts';

/** The cumulative resource usage of the instances and job runs on this server. */
async function usageHere({ fabric, nodes, jobRuns }: MeshParts): Promise<MachineUsage> {
  // Use only local records, because a pid from another server could match a local process.
  const records = (await fabric.instances()).filter(({ node }) => nodes.includes(node));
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

const QUESTIONS = {
  tree: async (parts: MeshParts) => parts.describe(),
  usage: usageHere,
  certificates: (parts: MeshParts) => certificateRows(parts),
  issued: ({ paths }: MeshParts) => readIssued(paths.home),
  alive: async (): Promise<boolean> => true,
} as const;

type Question = keyof typeof QUESTIONS;
type AnswerTo<Name extends Question> = Awaited<ReturnType<(typeof QUESTIONS)[Name]>>;

/** The routes through which other servers run these queries. */
export const viewRoutes = (parts: MeshParts): Readonly<Record<Question, MachineRoute>> => ({
  tree: () => QUESTIONS.tree(parts),
  usage: () => QUESTIONS.usage(parts),
  certificates: () => QUESTIONS.certificates(parts),
  issued: () => QUESTIONS.issued(parts),
  alive: () => QUESTIONS.alive(),
});

/** Runs a query on all servers. The answers are in the order in which the servers joined. */
export async function askAll<Name extends Question>(
  parts: MeshParts,
  question: Name,
): Promise<FromMachines<AnswerTo<Name>>> {
  type Answer = AnswerTo<Name>;
  const [own, { answers, silent }] = await Promise.all([
    QUESTIONS[question](parts) as Promise<Answer>,
    broadcast<Answer>(parts, `/${question}`, { asksAll: true }),
  ]);
  const all = new Map(answers).set(parts.machine, own);
  const names = parts.machines?.view().map(({ name }) => name) ?? [parts.machine];
  return {
    answers: names.flatMap((machine) =>
      all.has(machine) ? [{ machine, answer: all.get(machine) as Answer }] : [],
    ),
    silent,
  };
}

/**
 * Throws MESH_ERR_MACHINE_REFUSED if the app runs on a server whose disk is full, because that
 * server could not even store the plan.
 */
export async function refuseFullDisks(
  { fabric, machines }: MeshParts,
  { app, max }: { readonly app: string; readonly max: number },
): Promise<void> {
  if (machines === undefined || max === 0) return;
  const full = (await fabric.nodes()).filter(({ machine }) => machines.hasFullDisk(machine));
  if (full.length === 0) return;
  const slots = await fabric.assignments(app);
  const drained = await fabric.drainedMachines();
  const home = await dataHomeOf(fabric, app);
  const needed = full.find(({ node, machine }) =>
    home === undefined
      ? !drained.includes(machine) && slots.some((slot) => slot.node === node)
      : home.machine === machine,
  );
  if (needed === undefined) return;
  const { machine } = needed;
  throw machineError(
    'MESH_ERR_MACHINE_REFUSED',
    `Cannot deploy ${app}: the disk of ${machine} is full.`,
    {
      hint: `Free up space on that server${home ? '' : `, or drain it: mesh node drain ${machine}`}.`,
    },
  );
}

/**
 * Rolls back deployments that are waiting for a server with a full disk, which cannot report the
 * failure itself.
 */
export async function revertOnFullDisks({ fabric, machines, machine }: MeshParts): Promise<void> {
  const full = (await fabric.nodes()).filter((one) => machines?.hasFullDisk(one.machine));
  if (full.length === 0 || machines?.hasFullDisk(machine) === true) return;
  await attemptAll(await fabric.apps(), async (app) => {
    const [newest] = await fabric.history(app);
    if (newest?.outcome !== 'pending') return;
    const slots = await fabric.assignments(app);
    const needed = full.find(({ node }) => slots.some((slot) => slot.node === node));
    if (needed === undefined) return;
    await fabric.endDeployment(app, newest.generation, 'reverted', {
      code: 'MESH_ERR_FILE_NO_SPACE',
      message: `The disk of ${needed.machine} is full.`,
      node: needed.node,
    });
  });
}
