/** Explains what an app without instances is waiting for, and which command ends the wait. */
import { REMOVED_MACHINE, type Plan } from '../../../machines/workload/plan.ts';
import { missingDataHint } from '../../workload/data/errors.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import type { MeshParts } from '../compose.ts';
import { startOrRemove } from '../servers/errors.ts';

export interface Obstacle {
  /** A clause without closing punctuation, such as `its data is on beta, which is unreachable`. */
  readonly cause: string;
  /** Full sentences. Undefined if the wait ends by itself. */
  readonly fix?: string;
  /** True if the user asked for this downtime. */
  readonly isPlanned?: true;
}

export const obstacleText = ({ cause, fix }: Obstacle): string =>
  `${cause.charAt(0).toUpperCase()}${cause.slice(1)}.${fix === undefined ? '' : ` ${fix}`}`;

/** Why an app cannot run on the server with its volume. Undefined if it can, or has no volume. */
export async function dataObstacle(
  { fabric, machines, machine: here }: MeshParts,
  app: string,
): Promise<Obstacle | undefined> {
  const home = await dataHomeOf(fabric, app);
  if (home === undefined) return undefined;
  const { machine, next } = home;
  if (machine === REMOVED_MACHINE)
    return { cause: 'its data was on a server that was removed', fix: missingDataHint(app) };
  const nodes = await fabric.nodes();
  const isAway = (name: string): boolean =>
    name !== here &&
    (!nodes.some((node) => node.machine === name) || machines?.isSilent(name) === true);
  if (isAway(machine))
    return {
      cause: `its data is on ${machine}, which is unreachable`,
      fix: startOrRemove(machine),
    };
  if (next === null) return undefined;
  const cause = `its data is being moved from ${machine} to ${next}`;
  if (!isAway(next)) return { cause, isPlanned: true };
  return {
    cause: `${cause}, which is unreachable`,
    fix: `To cancel the move, run: mesh data move ${app} ${machine}`,
  };
}

/** Why some or all instances of an app have no reachable server. Undefined if all have one. */
export async function obstacleOf(
  mesh: MeshParts,
  { app, intent, max, strategy }: Plan,
): Promise<Obstacle | undefined> {
  if (intent === 'stop') return undefined;
  const data = await dataObstacle(mesh, app);
  if (data !== undefined || max === 0) return data;
  const { fabric, machines } = mesh;
  const slots = await fabric.assignments(app);
  if (slots.length === 0) {
    const [drained] = await fabric.drainedMachines();
    return {
      cause: 'no reachable server has room for it',
      fix:
        drained === undefined
          ? 'Add a server with `mesh invite`, or stop another app.'
          : `To use a drained server again, run: mesh node drain ${drained} --off`,
    };
  }
  const silent = slots
    .flatMap(({ node }) => machines?.machineOf(node) ?? [])
    .find((machine) => machines?.isSilent(machine));
  if (silent === undefined) return undefined;
  const cause = `it was running on ${silent}, which is unreachable`;
  // The mesh replaces other instances by itself. A singleton may still be running over there.
  return strategy === 'stop_first' ? { cause, fix: startOrRemove(silent) } : { cause };
}
