/**
 * The background features of a mesh, and the supervised children that drive them. A feature holds
 * the logic and serves the control API. Its child schedules the work and is restarted after a
 * failure.
 */
import { periodic, type PeriodicTask } from '../../actors/background/periodic.actor.ts';
import { BACKGROUND_ID } from '../../actors/workload/paths.ts';
import type { AnyChildSpec, SupervisorSpec } from '../../supervisor/index.ts';
import { SAMPLE_MS } from '../dashboard/views/usage-history.ts';
import { adjustReserve } from '../system/space-reserve.ts';
import { AppActors } from './actors/app-actors.ts';
import { pruneVersions } from './apps/orphans.ts';
import { CertificateReloader } from './certificates/certificate-reloader.ts';
import type { MeshParts } from './compose.ts';
import { meshData, type MeshData } from './data/mesh-data.ts';
import { Jobs } from './jobs/jobs.ts';
import { Alerts } from './alerts/alerts.ts';
import type { Dashboard } from './login/dashboard.ts';
import { Measurements } from './usage/measurements.ts';

export interface Features {
  readonly actors: AppActors;
  readonly data: MeshData;
  readonly jobs: Jobs;
  readonly measurements: Measurements;
  readonly alerts: Alerts;
  readonly reloader: CertificateReloader;
}

/**
 * Far more restarts than the children can reach with their backoff, because a failing backup must
 * never restart the mesh.
 */
const INTENSITY = 1_000;
/** Copying app data has no useful upper time limit. */
const COPY_TIMEOUT_MS = 7 * 86_400_000;

const supervisor = (id: string, children: readonly AnyChildSpec[]): SupervisorSpec => ({
  id,
  type: 'supervisor',
  intensity: INTENSITY,
  children,
});

/** Registers each feature's clean-up on `stack`. */
export function openFeatures(parts: MeshParts, stack: AsyncDisposableStack): Features {
  const open = <Feature extends { close(): Promise<void> }>(feature: Feature): Feature =>
    stack.adopt(feature, () => feature.close());
  const data = meshData(parts);
  open(data.backups);
  open(parts.jobRuns);
  const jobs = new Jobs(parts);
  const reloader = open(new CertificateReloader(parts));
  stack.defer(() => parts.https?.orders?.stop());
  // The server that handles a deployment prunes its own unpacked files. The other servers do it
  // here.
  open(parts.packages).watch(parts.servers && ((app) => pruneVersions(parts, app)));
  const measurements = open(new Measurements(parts));
  const actors = open(new AppActors(parts));
  const alerts = open(new Alerts(parts, measurements.alertsElsewhere, actors.problems));
  measurements.alerts = () => alerts.own();
  return { actors, data, jobs, measurements, alerts, reloader };
}

/** The subtree `mesh/background`. A feature that is not configured has no child. */
export function backgroundSpec(
  { clock, servers, https, identities, packages, paths }: MeshParts,
  { actors, data: { backups, moves, expire }, jobs, measurements, alerts, reloader }: Features,
  dashboard: Dashboard,
): SupervisorSpec {
  const task = (
    id: string,
    everyMs: number,
    run: PeriodicTask['run'],
    more?: Partial<PeriodicTask>,
  ) => periodic(clock, { id, everyMs, firstDelayMs: everyMs, run, ...more });
  const copying = { timeoutMs: COPY_TIMEOUT_MS };
  const immediately = { firstDelayMs: 0 };
  const checkUsage = async (): Promise<void> => {
    try {
      adjustReserve(paths.reserve);
    } finally {
      await measurements.sample();
    }
  };
  const children = [
    servers &&
      moves &&
      supervisor('servers', [
        ...servers.children(),
        task('backup-settings', 2_000, () => backups.shared?.sync(), { shutdown: 'brutal_kill' }),
        task('data-moves', 1_000, (signal) => moves.fetchAll(signal), copying),
      ]),
    jobs.spec(),
    https?.orders && task('acme', 1_000, () => https.orders?.poll()),
    https?.reloadFiles && task('certificate-files', 5_000, https.reloadFiles),
    // `Backups.close` aborts a backup, whether it was scheduled or requested.
    task('backups', 10_000, () => backups.runIfDue(), { ...copying, shutdown: 'brutal_kill' }),
    task('replaced-data', 600_000, expire, copying),
    task('package-gc', 600_000, () => packages.sweep()),
    identities && task('certificate-reload', 2_000, () => reloader.poll(identities)),
    task('usage', SAMPLE_MS, checkUsage, immediately),
    task('app-actors', 60_000, () => actors.check(), {
      shutdown: 'brutal_kill',
    }),
    ...dashboard.children,
    // Stops first, so that the shutdown of the others raises no alert.
    task('notices', 5_000, (signal) => alerts.poll(signal), immediately),
  ];
  return supervisor(
    BACKGROUND_ID,
    children.filter((child) => child !== undefined),
  );
}
