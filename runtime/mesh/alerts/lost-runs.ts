/** Finds cron job runs whose server was lost, because that server cannot report them itself. */
import { withTimeout } from '../../../machines/kernel/clock.ts';
import type { MeshParts } from '../compose.ts';
import type { JobRun } from '../control/mesh-control.ts';
import { failureOf, newestFirst, wasInterrupted } from '../jobs/job-history.ts';
import { sharedRunsOf } from '../jobs/shared-runs.ts';
import type { Problem } from './incidents.ts';

const READ_MS = 2_000;
/** The same as the grace period of an unreachable server, so that both arrive in one message. */
const GRACE_MS = 30_000;

export const lostRunKey = (app: string): string => `lost-run ${app}`;

/** Either the incident or the message that ends it. Undefined if etcd does not respond. */
export type LostRun = { readonly problem: Problem } | { readonly end: string | null } | undefined;

export async function checkLostRun(
  { servers, server, clock }: Pick<MeshParts, 'servers' | 'server' | 'clock'>,
  app: string,
  isOpen: boolean,
): Promise<LostRun> {
  // Run histories are large, so they are read only while a server is missing or an alert is open.
  if (servers === undefined || !(isOpen || servers.view().some(({ state }) => state === 'silent')))
    return { end: null };
  if (servers.controlPlane.lacksQuorum) return undefined;
  const runsInEtcd = sharedRunsOf(servers, server);
  // A lost quorum has its own alert.
  const reading = runsInEtcd.read(app).catch(() => undefined);
  const stored = await withTimeout(clock, READ_MS, reading);
  if (stored === undefined) return undefined;
  const runs = newestFirst(stored).filter((run) => run.startedAt !== null && !wasInterrupted(run));
  const hasResult = (run: JobRun): boolean =>
    run.endedAt !== null || servers.isUnreachable(run.machine ?? server);
  const run = runs.find(hasResult);
  if (run?.endedAt !== null) {
    // A server that is alive reports its own failed runs.
    const isGood = run !== undefined && run === runs[0] && failureOf(run) === null;
    return { end: isGood ? `${app} ran successfully` : null };
  }
  const problem: Problem = {
    key: lostRunKey(app),
    kind: 'job',
    app,
    text: `The job ${app} failed: the server ${run.machine} was lost during the run that started at ${run.startedAt}, so its result is unknown`,
    command: `mesh job ls ${app}`,
    isShared: true,
    graceMs: GRACE_MS,
  };
  return { problem };
}
