/** Finds the apps for which the user must do something because of an upgrade. */
import { existsSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { lostVolumes } from '../../../../machines/workload/docker-syntax.ts';
import { drainsStreams } from '../../../../machines/workload/manifest.schema.ts';
import { SITE_PLACEHOLDER } from '../../../../machines/workload/placeholders.ts';
import { manifestFor } from '../../../../machines/workload/related-apps.ts';
import { homePaths } from '../../../system/home.ts';
import { hiddenFromApps } from '../../../workload/data/app-permissions.ts';
import type { AppStatus, MeshInfo } from '../../../workload/mesh-status.ts';
import { readEnvironment } from '../../../workload/process/proc.ts';
import { PATH_DEFAULT, programOnPath } from '../../../workload/process/program.ts';
import {
  pathOfMesh,
  visibleDirFor,
  visiblePrograms,
} from '../../../workload/process/visible-programs.ts';
import { peekManifest } from '../../../workload/spore/stored-manifests.fs.ts';
import {
  type Check,
  type Control,
  type Deployed,
  type Finding,
  nextSettings,
} from './upgrade-checks/check.ts';
import { DATA_CHECKS } from './upgrade-checks/data.ts';
import { publicAnnouncements } from './upgrade-checks/gossip.ts';
import { INGRESS_CHECKS } from './upgrade-checks/ingress.ts';
import { PACKAGES_CHECKS } from './upgrade-checks/packages.ts';
import { PORTS_CHECKS } from './upgrade-checks/ports.ts';
import { PROJECTS_CHECKS } from './upgrade-checks/projects.ts';

export interface UpgradeStep {
  readonly app: string;
  /** What changes for the app, and what to do about it. */
  readonly step: string;
  /** The upgrade is refused until the user has done it. */
  readonly isRefusal?: true;
}

const volumesWithoutData: Check = ({ app, plan, manifest }) =>
  plan.ties?.partOf === undefined ? lostVolumes(app, manifest).map((refusal) => ({ refusal })) : [];

// Release 0.6.0 runs some apps with the defaults of the release that deployed them. Its state directory marks these
// apps, and the next runtime deletes the marks.

function marksIn<Marks>({ home }: MeshInfo, name: string): Partial<Marks> {
  const file = join(home, name);
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Marks) : {};
}

function isFrom020({ app, plan, mesh }: Deployed): boolean {
  type Marks = { apps: Record<string, { packages?: string[] }> };
  const { apps } = marksIn<Marks>(mesh, 'earlier-release.json');
  return apps?.[app]?.packages?.includes(plan.digest) ?? false;
}

const isSandboxed = ({ mesh, manifest }: Deployed): boolean =>
  mesh.isolation.noSandbox === null && !manifest.image;

const isRoot = ({ pid }: MeshInfo): boolean => statSync(`/proc/${pid}`).uid === 0;

function keysOfUser(deployed: Deployed): string[] {
  const { app, plan, mesh } = deployed;
  const { earlierVersions } = marksIn<{ earlierVersions: string[] }>(mesh, 'hidden-keys.json');
  if (!earlierVersions?.includes(`${app} ${plan.digest}`)) return [];
  if (!isSandboxed(deployed) || isRoot(mesh)) return [];
  return [
    'The next instance cannot read ~/.ssh or the keys of custom certificates. If the app needs them, add their directory to visible_dirs in mesh.toml.',
  ];
}

async function privatePrograms(deployed: Deployed): Promise<string[]> {
  if (!isFrom020(deployed) || !isSandboxed(deployed)) return [];
  const { app, control, mesh, manifest } = deployed;
  const { command, env } = manifest.runtime;
  const path = (await control.settings(app)).env['PATH'] ?? env['PATH'] ?? PATH_DEFAULT;
  const sandbox = {
    // It only matters whether apps have their own users.
    user: isRoot(mesh) ? 1 : null,
    hidden: hiddenFromApps(homePaths(mesh.home)),
    visible: nextSettings(mesh).visibleDirs,
    readable: [],
    writable: [],
    data: null,
  };
  const file = programOnPath(command, path) ?? '/bin/sh';
  const meshPath = pathOfMesh(process.execPath, readEnvironment(mesh.pid)?.get('PATH') ?? '');
  const { refused } = visiblePrograms(file, path, sandbox, meshPath);

  const folders = new Set([refused.program ?? [], refused.path].flat().map(visibleDirFor));
  return [...folders].map(
    (folder) =>
      `The next instance cannot use the programs in ${folder}. Add that directory to visible_dirs in mesh.toml, and run \`mesh upgrade\` again.`,
  );
}

function directService({ app, plan, mesh, manifest: { type, port } }: Deployed): string[] {
  const canBeDirect =
    type === 'tcp' && port === undefined && plan.strategy === 'stop_first' && plan.max <= 1;
  const hasFile = (name: string) => existsSync(join(homePaths(mesh.home).services, name));
  if (!canBeDirect || !hasFile(app) || hasFile(`.proxied-${app}`)) return [];
  if (nextSettings(mesh).directServices !== null) return [];
  return [
    `The service will no longer listen on its address itself, so each restart of the mesh will close its connections. To keep it direct, add "${app}" to direct_services in mesh.toml before the upgrade.`,
  ];
}

function overlappingRuns(deployed: Deployed): string[] {
  const { schedule, overlap } = deployed.manifest;
  if (schedule === undefined || overlap === true || !isFrom020(deployed)) return [];
  return [
    '`mesh job run` will be refused while the job is running. To allow that, set "overlap": true and deploy the job again.',
  ];
}

function openStreams(deployed: Deployed): string[] {
  const { plan, manifest } = deployed;
  const isWeb = (manifest.type ?? 'web') === 'web' && manifest.schedule === undefined;
  if (!isWeb || plan.strategy !== 'stop_first') return [];
  if (drainsStreams(manifest) || !isFrom020(deployed)) return [];
  return [
    'When the only instance is replaced, open streams are now closed after two seconds. To give them the whole drain time, set drainTimeoutMs and deploy the app again.',
  ];
}

/** The releases that served every unknown page from index.html did not record a deployment's `changes`. */
async function indexFallback({ app, plan, control, manifest }: Deployed): Promise<string[]> {
  if (!manifest.runtime.args.includes(SITE_PLACEHOLDER)) return [];
  const history = await control.history(app);
  if (!history.some(({ digest, changes }) => digest === plan.digest && changes === undefined))
    return [];
  return [
    'The next instance answers unknown paths with status 404, unless it recognizes a single-page app. To keep serving index.html for them, copy it to 200.html and deploy the site again.',
  ];
}

const CHECKS_FROM_060: readonly Check[] = [
  keysOfUser,
  privatePrograms,
  directService,
  overlappingRuns,
  openStreams,
  indexFallback,
  ...DATA_CHECKS,
  ...INGRESS_CHECKS,
  ...PACKAGES_CHECKS,
  ...PORTS_CHECKS,
  ...PROJECTS_CHECKS,
];

/** Call this before the handover. Never rejects, because the upgrade may be the repair. */
export async function upgradeSteps(
  control: Control,
  mesh: MeshInfo,
  warn: (text: string) => void,
): Promise<readonly UpgradeStep[]> {
  const failed = (what: string) => (error: unknown) => {
    warn(`Could not check ${what}: ${errorMessage(error)}`);
    return [];
  };
  const isFrom060 = mesh.version.startsWith('0.6.');
  const checks = [volumesWithoutData, ...(isFrom060 ? CHECKS_FROM_060 : [])];
  const stepsOf = async (status: AppStatus): Promise<Finding[]> => {
    const { app, plan } = status;
    const packed = peekManifest(join(homePaths(mesh.home).repo, `${plan.digest}.spore`));
    // The servers that have the package check it.
    if (packed === undefined) return [];
    const manifest = manifestFor(app, packed, plan.ties ?? {});
    const deployed = { ...status, control, mesh, manifest };
    return (await Promise.all(checks.map(async (check) => check(deployed)))).flat();
  };

  const ofPeer = isFrom060
    ? await Promise.try(publicAnnouncements, mesh).catch(failed('gossip'))
    : [];
  const steps: UpgradeStep[] = ofPeer.map((step) => ({ app: 'gossip', step }));
  for (const status of await control.apps().catch(failed('the apps')))
    for (const step of await stepsOf(status).catch(failed(status.app)))
      steps.push(
        typeof step === 'string'
          ? { app: status.app, step }
          : { app: status.app, step: step.refusal, isRefusal: true },
      );
  return steps;
}
