/** Explains what an app without instances is waiting for, and which command ends the wait. */
import { REMOVED_SERVER, type Plan } from '../../../machines/workload/plan.ts';
import { missingDataHint } from '../../workload/data/errors.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import type { MeshParts } from '../compose.ts';
import { startOrRemoveHint } from '../servers/errors.ts';

export interface Blocker {
  /** A clause without closing punctuation, such as `its data is on beta, which is unreachable`. */
  readonly cause: string;
  /** Full sentences. Undefined if the wait ends by itself. */
  readonly fix?: string;
  /** True if the user asked for this downtime. */
  readonly isPlanned?: true;
}

export const formatBlocker = ({ cause, fix }: Blocker): string =>
  `${cause.charAt(0).toUpperCase()}${cause.slice(1)}.${fix === undefined ? '' : ` ${fix}`}`;

/** Why an app cannot run on the server with its volume. Undefined if it can, or has no volume. */
export async function volumeBlockerOf(
  { fabric, servers, server: here }: MeshParts,
  app: string,
): Promise<Blocker | undefined> {
  const home = await dataHomeOf(fabric, app);
  if (home === undefined) return undefined;
  const { machine: server, next } = home;
  if (server === REMOVED_SERVER)
    return { cause: 'its data was on a server that was removed', fix: missingDataHint(app) };
  const agents = await fabric.agents();
  const isUnreachable = (name: string): boolean =>
    name !== here &&
    (!agents.some((agent) => agent.machine === name) || servers?.isUnreachable(name) === true);
  if (isUnreachable(server))
    return {
      cause: `its data is on ${server}, which is unreachable`,
      fix: startOrRemoveHint(server),
    };
  if (next === null) return undefined;
  const cause = `its data is being moved from ${server} to ${next}`;
  if (!isUnreachable(next)) return { cause, isPlanned: true };
  return {
    cause: `${cause}, which is unreachable`,
    fix: `To cancel the move, run: mesh data move ${app} ${server}`,
  };
}

/** Why some or all instances of an app have no reachable server. Undefined if all have one. */
export async function blockerOf(
  mesh: MeshParts,
  { app, intent, max, strategy }: Plan,
): Promise<Blocker | undefined> {
  if (intent === 'stop') return undefined;
  const data = await volumeBlockerOf(mesh, app);
  if (data !== undefined || max === 0) return data;
  const { fabric, servers } = mesh;
  const slots = await fabric.assignments(app);
  if (slots.length === 0) {
    const [drained] = await fabric.drainedServers();
    return {
      cause: 'no reachable server has room for it',
      fix:
        drained === undefined
          ? 'Add a server with `mesh invite`, or stop another app.'
          : `To use a drained server again, run: mesh node drain ${drained} --off`,
    };
  }
  const unreachable = slots
    .flatMap(({ node: agent }) => servers?.serverOf(agent) ?? [])
    .find((server) => servers?.isUnreachable(server));
  if (unreachable === undefined) return undefined;
  const cause = `it was running on ${unreachable}, which is unreachable`;
  // The mesh replaces other instances by itself. A singleton may still be running over there.
  return strategy === 'stop_first' ? { cause, fix: startOrRemoveHint(unreachable) } : { cause };
}
