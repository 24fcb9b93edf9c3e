/** `mesh run`: drafts the plan of a new version from a request and the app's state. */
import compare from 'semver/functions/compare.js';
import type { Settled } from '../../../actors/workload/ports/fabric.ts';
import { isDigest, isName, type Digest } from '../../../machines/kernel/ids.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type { Budget, Configuration, Plan, PlanRequest } from '../../../machines/workload/plan.ts';
import { isPackageMissing } from '../../../machines/workload/spore-errors.ts';
import { manifestFor } from '../../../machines/workload/related-apps.ts';
import { limitsOf } from '../../../machines/workload/resource-limits.schema.ts';
import { assertImageRuns } from '../../workload/image/support.ts';
import { scheduleProblem } from '../../workload/schedule.ts';
import { accessError } from '../access/errors.ts';
import type { UserOrigin } from '../access/revocation.ts';
import type { MeshParts } from '../compose.ts';
import type { RunRequest } from '../control/mesh-control.ts';
import { manifestOf } from '../data/data-guards.ts';
import { refuseLocking } from './gate-guard.ts';
import { refuseDashboardHost } from '../login/dashboard-host.ts';
import { packageOfProcess, tiesFor, twinOf } from './processes.ts';
import {
  NO_SETTINGS,
  type Draft,
  type Drafted,
  publish,
  ifChanged,
  restoredGate,
} from './publish.ts';
import { scaleApp } from './adjust-app.ts';

/** Two deployments this close together may come from the same script. */
const SAME_SCRIPT_MS = 900_000;

export const NO_LIMITS: Omit<Budget, 'app'> = { maxInstances: 0, cpuMilli: 0, memoryMb: 0 };

/** The state that a `run` is drafted from. */
interface Start {
  readonly plan: Plan | null;
  /** Set if the run replaces an unfinished version. */
  readonly settled: Settled | null;
  readonly configuration: Configuration;
}

async function startOf({ fabric }: MeshParts, app: string, digest: Digest): Promise<Start> {
  const plan = await fabric.plan(app);
  const settled = plan?.digest === digest ? null : await fabric.settled(app);
  const configuration = settled?.configuration ?? (await fabric.configuration(app));
  return { plan, settled, configuration: configuration ?? NO_SETTINGS };
}

/** What the last draft of a `run` has found. */
interface Found {
  readonly manifest: SporeManifest;
  readonly twin: Plan | undefined;
}

export async function runApp(
  mesh: MeshParts,
  request: RunRequest,
  signal?: AbortSignal,
): Promise<Plan> {
  const { app, digest, origin } = request;
  refuseDashboardHost(mesh, request.hosts);
  if (!isName(app) || !isDigest(digest))
    throw fabricError(
      'MESH_ERR_FABRIC_INVALID',
      `Cannot deploy ${app}: an app name must consist of lower-case letters, digits and hyphens, and a digest must be 64 hex digits.`,
      { details: { app, digest } },
    );

  let found: Found | undefined;
  const sender = { app, kind: 'deployment', origin, isPatient: true, signal } as const;
  const published = await publish(mesh, sender, async () => {
    const target = await resolvePackage(mesh, request, digest);
    await assertDeployable(mesh, request, target);

    const start = await startOf(mesh, app, target.digest);

    const { manifest } = target;
    const twin = start.plan === null ? await twinOf(mesh, manifest) : undefined;
    found = { manifest, twin };

    // Only `mesh apply` replaces the variables, and it deploys the jobs itself.
    const jobs = request.variables ? [] : request.onlyData;
    return { ...(await draftPlan(mesh, request, target, start)), jobs };
  });

  const { manifest, twin } = found as Found;
  const plan = withBudgetWarning(published, request, manifest);
  return twin ? retireTwin(mesh, request, plan, twin) : plan;
}

interface ResolvedPackage {
  readonly digest: Digest;
  /** The manifest as it applies to the app, which may be one process of the package. */
  readonly manifest: SporeManifest;
}

async function resolvePackage(
  mesh: MeshParts,
  request: RunRequest,
  requested: Digest,
): Promise<ResolvedPackage> {
  const { app } = request;
  const parentDigest =
    request.anyName === true ? undefined : await packageOfProcess(mesh, app, requested);
  const digest = parentDigest ?? requested;
  const packed = await mesh.repo.manifest(digest);
  const manifest = manifestFor(app, packed, await tiesFor(mesh, { app, digest }, packed));

  const isNamed = manifest.name === app || request.anyName === true || parentDigest !== undefined;
  if (!isNamed && !(await runsPackagesNamed(mesh, app, manifest.name)))
    throw nameMismatch(app, digest, manifest.name);
  return { digest, manifest };
}

/** Whether a project file has already given the app a package of that name, as in a staging copy. */
async function runsPackagesNamed(mesh: MeshParts, app: string, name: string): Promise<boolean> {
  const [[newest], plan] = [await mesh.fabric.history(app), await mesh.fabric.plan(app)];
  if (newest?.origin?.packageName === name) return true;
  if (plan === null || newest?.origin?.project === undefined) return false;
  return (await manifestOf(mesh, plan.digest))?.name === name;
}

async function assertDeployable(
  mesh: MeshParts,
  request: RunRequest,
  { digest, manifest }: ResolvedPackage,
): Promise<void> {
  const { app } = request;
  refuseOthersData(request, manifest);
  await refuseLocking(mesh, request, manifest);
  // With several servers, each one checks this when it starts an instance.
  if (manifest.image && mesh.servers === undefined)
    await assertImageRuns(manifest.image.architecture, mesh.paths.instances);
  if (request.newerOnly === true) await refuseOlder(mesh, app, digest);

  const { schedule, timeZone } = manifest;
  const zone = timeZone !== undefined && { timeZone };
  const problem = schedule === undefined ? undefined : scheduleProblem({ schedule, ...zone });
  if (problem !== undefined)
    throw fabricError(
      'MESH_ERR_FABRIC_INVALID',
      `Cannot deploy ${app}: its schedule "${schedule}" ${problem}.`,
    );
}

/**
 * Fills in what the request leaves open from the manifest and the app's last plan. Nothing is taken
 * from an unfinished deployment of another version.
 */
async function draftPlan(
  mesh: MeshParts,
  request: RunRequest,
  { digest, manifest }: ResolvedPackage,
  { plan, settled, configuration }: Start,
): Promise<Drafted> {
  const { app, origin } = request;
  const [last, hosts] = [settled ?? plan, request.hosts ?? settled?.hosts];
  const { app: _, ...lastBudget } = (await mesh.fabric.budget(app)) ?? { app, ...NO_LIMITS };
  const defaultStrategy = isSingleton(manifest) ? 'stop_first' : (last?.strategy ?? 'blue_green');
  // A job has no long-running instances.
  const range = manifest.schedule === undefined ? rangeOf(request, last) : { min: 0, max: 0 };

  const draft: Draft = {
    app,
    digest,
    ...range,
    strategy: request.strategy ?? defaultStrategy,
    budget: { ...lastBudget, ...request.budget },
    ...(request.restart === true && { restart: true }),
    ...(request.rollbackTo !== undefined && { rollbackTo: request.rollbackTo }),
    ...(request.gate ? { gate: request.gate } : await restoredGate(mesh, app, settled)),
    ...(hosts && { hosts, ...(request.takesHosts === true && { takesHosts: true }) }),
    ...(await configurationOf(mesh, request, configuration)),
    ...(origin && { origin }),
  };
  return { request: draft, counts: request.processes, cancelsUnfinished: settled !== null };
}

/**
 * Builds the configuration for a deployment. Variables set for a single run are dropped at the next
 * one.
 */
async function configurationOf(
  mesh: MeshParts,
  { app, env, variables }: RunRequest,
  { once: _dropped, ...stored }: Configuration,
): Promise<Pick<PlanRequest, 'configuration'>> {
  const configuration = { ...stored, env: { ...(variables ?? stored.env) } };
  return env
    ? { configuration: { ...configuration, once: env } }
    : ifChanged(mesh, app, configuration);
}

/** Two instances cannot run side by side if they write the same files or bind the same port. */
function isSingleton({ data, type, image, port, ports = {} }: SporeManifest): boolean {
  const hasFixedPort = port !== undefined || Object.values(ports).some((extra) => extra !== 'auto');
  return data === true || type === 'tcp' || (!image && hasFixedPort);
}

/** Warns of a process that runs the same Procfile line, and scales it to 0 if it is unwanted. */
async function retireTwin(
  mesh: MeshParts,
  request: RunRequest,
  plan: Plan,
  twin: Plan,
): Promise<Plan> {
  if (request.onlyData?.includes(twin.ties?.partOf ?? '') === false) return plan;

  // A script that deploys each Procfile line separately has just created that process
  // unintentionally.
  const isUnwanted =
    twin.generation === 1 && plan.publishedAtMs - twin.publishedAtMs < SAME_SCRIPT_MS;
  if (!isUnwanted)
    return addWarning(
      plan,
      `${twin.app} runs the same Procfile line. If you need only one of them: mesh scale ${twin.app} 0`,
    );

  // The user may change the parent app, but need not have access to the process by its own name.
  const { userSince: _since, request: _id, ...author }: UserOrigin = request.origin ?? {};
  await scaleApp(mesh, {
    app: twin.app,
    min: 0,
    max: 0,
    ...(request.origin && { origin: author }),
  });
  return addWarning(
    plan,
    `${twin.app} ran the same Procfile line and was scaled to 0. To undo that: mesh scale ${twin.app} 1`,
  );
}

const addWarning = (plan: Plan, warning: string): Plan => ({
  ...plan,
  warnings: [...(plan.warnings ?? []), warning],
});

/** Docker and Dokku have options of the same names, which limit what a container can use. */
function withBudgetWarning(plan: Plan, { budget }: RunRequest, { nutrients }: SporeManifest): Plan {
  const limits = limitsOf(nutrients);
  if ((!budget?.memoryMb || limits.memoryMb) && (!budget?.cpuMilli || limits.cpuMilli)) return plan;
  const warning = `--memory and --cpu limit only what ${plan.app} may reserve. To limit what an instance can use, set nutrients.memory_mb and nutrients.cpu_milli in mesh.json or apps.toml.`;
  return addWarning(plan, warning);
}

/**
 * Rejects the use of a volume that the user has no access to, because the deployed program could
 * read and change it.
 */
function refuseOthersData(
  { app, onlyData }: { readonly app: string; readonly onlyData?: readonly string[] },
  { dataName }: SporeManifest,
): void {
  if (dataName === undefined || dataName === app || (onlyData?.includes(dataName) ?? true)) return;
  throw accessError(
    'MESH_ERR_ACCESS_REFUSED',
    `Cannot deploy ${app}: you may not use the volume ${dataName}.`,
    {
      hint: `Ask the administrator of this mesh to add ${dataName} to your apps.`,
    },
  );
}

/**
 * The instance range of a new version. It defaults to that of the previous version, or to one
 * instance if the app was scaled to zero.
 */
export function rangeOf(
  { min, max }: Pick<RunRequest, 'min' | 'max'>,
  last: Pick<Plan, 'min' | 'max'> | null,
): Pick<Plan, 'min' | 'max'> {
  const previous = last === null || last.max === 0 ? { min: 1, max: 1 } : last;
  const least = min ?? Math.min(previous.min, max ?? Infinity);
  return { min: least, max: max ?? Math.max(least, previous.max) };
}

/**
 * Throws MESH_ERR_FABRIC_OLDER if the app's last successful deployment is newer than this package.
 */
async function refuseOlder(
  { fabric, repo }: MeshParts,
  app: string,
  digest: Digest,
): Promise<void> {
  const last = (await fabric.history(app)).find(({ outcome }) => outcome === 'succeeded');
  if (last === undefined || last.digest === digest) return;
  const { version, integrity } = await repo.manifest(digest);
  const order = compare(version, last.version);
  if (order > 0) return;
  if (order === 0) {
    const before = await repo.manifest(last.digest).catch((error: unknown) => {
      // Without the previous package, there is nothing to compare with.
      if (isPackageMissing(error)) return undefined;
      throw error;
    });
    const packedAt = before?.integrity.created_at ?? '';
    if (integrity.created_at >= packedAt) return;
  }
  throw fabricError(
    'MESH_ERR_FABRIC_OLDER',
    `Cannot deploy ${app}: version ${version} is older than ${last.version}, which was deployed last.`,
    { details: { app, digest, version, deployed: last.version } },
  );
}

const nameMismatch = (app: string, digest: string, name: string): Error =>
  fabricError(
    'MESH_ERR_FABRIC_NAME_MISMATCH',
    `Cannot deploy ${app}: the package ${digest} is named ${name}.`,
    { details: { app, digest, name } },
  );
