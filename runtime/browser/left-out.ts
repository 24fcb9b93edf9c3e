/**
 * In the browser bundle, each export of this file replaces the export of the same name in `supervisor/`. That leaves out
 * durable actors, threads and precomputed steps, which are half of the code, without a check on any hot path.
 */
import { runtimeUnsupported } from '../../supervisor/errors.ts';

/** Returns a function that throws `MESH_ERR_SUPERVISOR_RUNTIME_UNSUPPORTED`. */
export const unavailable = (what: string, advice = 'Run this tree on a server.') =>
  function (): never {
    throw runtimeUnsupported(`${what} is not available in a browser. ${advice}`);
  };

/** Only a tree with a journal, a thread or plans calls these, and `startTree` creates no such tree. */
const unreachable = unavailable('This feature');
const no = (): false => false;

export {
  unreachable as Persistence,
  unreachable as ThreadActor,
  unreachable as createLeanActor,
  unreachable as hasRunningPromise,
  unreachable as obstacleToPlans,
  unreachable as planned,
  unreachable as startDurable,
  no as checkRenamed,
  no as hasFinished,
  no as hasPlans,
  no as isLean,
  no as isThreadLogic,
  no as sharedStartOf,
};
