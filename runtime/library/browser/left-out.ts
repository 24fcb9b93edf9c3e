/**
 * In the browser bundle, each export of this file replaces the export of the same name in `supervisor/`. That leaves out
 * the journal and threads, without a check on any hot path.
 */
import { runtimeUnsupported } from '../../../supervisor/errors.ts';

/** Returns a function that throws `MESH_ERR_SUPERVISOR_RUNTIME_UNSUPPORTED`. */
export const unavailable = (what: string, advice = 'Run this tree on a server.') =>
  function (): never {
    throw runtimeUnsupported(`${what} is not available in a browser. ${advice}`);
  };

/** Only a tree with a journal or a thread calls this, and `startTree` creates no such tree. */
const unreachable = unavailable('This feature');
const no = (): false => false;
const nothing = (): undefined => undefined;

export {
  unreachable as Persistence,
  unreachable as ThreadActor,
  unreachable as assertClonable,
  unreachable as movedJournal,
  no as isThreadLogic,
  nothing as snapshotWhileDown,
};
