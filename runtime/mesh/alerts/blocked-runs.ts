/** Finds cron jobs whose scheduled runs do not start, because an earlier run hangs or is too slow. */
import { withTimeout } from '../../../machines/kernel/clock.ts';
import type { MeshParts } from '../compose.ts';
import type { JobRun } from '../control/mesh-control.ts';
import { blockedTimeOf, formatBlocked } from '../jobs/job-history.ts';
import { sharedRunsOf } from '../jobs/shared-runs.ts';
import type { Problem } from './incidents.ts';

const READ_MS = 2_000;

/** `own` is this server's history. Resolves to null if all is well, and to undefined if etcd does not respond. */
export async function checkBlockedRun(
  { servers, server, clock }: Pick<MeshParts, 'servers' | 'server' | 'clock'>,
  app: string,
  own: readonly JobRun[],
): Promise<Omit<Problem, 'key'> | null | undefined> {
  if (blockedTimeOf(own) === undefined) return null;
  if (servers?.controlPlane.lacksQuorum === true) return undefined;

  // The next successful run may be on another server.
  const reading = servers ? sharedRunsOf(servers, server).read(app) : Promise.resolve([]);
  // An outage of etcd has its own alert.
  const answer = reading.catch(() => undefined);
  const shared = await withTimeout(clock, READ_MS, answer);
  if (shared === undefined) return undefined;
  const time = blockedTimeOf([...own, ...shared.filter(({ isBlocked }) => isBlocked !== true)]);
  if (time === undefined) return null;

  const text = `The job ${app} is stuck or too slow: its ${formatBlocked(time)}`;
  return { kind: 'job', app, text, command: `mesh job ls ${app}`, isShared: false };
}
