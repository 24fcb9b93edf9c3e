/** The commands that change apps. Each publishes a plan, which the agents then carry out. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import compare from 'semver/functions/compare.js';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import type { AppView } from '../../../actors/workload/ports/fabric.ts';
import { pause } from '../../../machines/kernel/clock.ts';
import { isDigest, isName, type Digest } from '../../../machines/kernel/ids.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import { goodDeployments, isDeployedWith } from '../../../machines/workload/changes.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type {
  Budget,
  Configuration,
  Deployment,
  Origin,
  Plan,
  PlanRequest,
} from '../../../machines/workload/plan.ts';
import { isPackageMissing } from '../../../machines/workload/spore-errors.ts';
import { manifestFor } from '../../../machines/workload/related-apps.ts';
import { limitsOf } from '../../../machines/workload/resource-limits.schema.ts';
import { forgetAnnouncement } from '../../workload/actor-files.fs.ts';
import { dataNameIn, usersOf } from '../../workload/data/names.ts';
import { removeData } from '../../workload/data/records.ts';
import { assertImageRuns } from '../../workload/image/support.ts';
import { scheduleProblem } from '../../workload/schedule.ts';
import { accessError } from '../access/errors.ts';
import { watchAccess, type UserOrigin } from '../access/revocation.ts';
import { refuseDowngrade } from '../certificates/certificate-control.ts';
import type { MeshParts } from '../compose.ts';
import type {
  AppSettings,
  ConfigureRequest,
  DeploymentProgress,
  MeshControl,
  RunRequest,
  ScaleRequest,
} from '../control/mesh-control.ts';
import { refuseWithoutData } from '../data/data-guards.ts';
import { journalWarnings, rescueDatabases } from '../data/rescue.ts';
import { serverForVolume } from '../servers/drained.ts';
import { refuseFullDisks } from '../server-api/server-views.ts';
import { instanceRows, progressOf, unknownApp, viewOf } from './mesh-view.ts';
import { release } from '../jobs/one-offs.ts';
import { authorizeChange, type NextVersion } from './authorize-change.ts';
import { refuseOpening, trustWarnings } from './gate-guard.ts';
import { pruneVersions } from './orphans.ts';
import { refuseDashboardHost } from '../login/dashboard-host.ts';
import { packageOfProcess, processesFor, processesOf, tiesFor, twinOf } from './processes.ts';

/**
 * Most instances exit within seconds. If draining takes longer than this, the user has to repeat
 * the command.
 */
const REMOVE_TIMEOUT_MS = 330_000;
const REMOVE_POLL_MS = 20;
/** How long another server may take to see a change in the fabric. */
const PROPAGATION_TIMEOUT_MS = 800;

/** Two deployments this close together may come from the same script. */
const SAME_SCRIPT_MS = 900_000;

const NO_LIMITS: Omit<Budget, 'app'> = { maxInstances: 0, cpuMilli: 0, memoryMb: 0 };

/** The control operations implemented in this file. */
export const appCommands = (mesh: MeshParts) =>
  ({
    run: (...request) => runApp(mesh, ...request),
    setBudget: (...request) => setBudget(mesh, ...request),
    scale: (...request) => scaleApp(mesh, ...request),
    rollback: (...request) => rollbackApp(mesh, ...request),
    restart: (...request) => restartApp(mesh, ...request),
    configure: (...request) => configureApp(mesh, ...request),
    settings: (...request) => settingsOf(mesh, ...request),
    differingSecrets: (...request) => differingSecrets(mesh, ...request),
    follow: (...request) => followDeployment(mesh, ...request),
    stopApp: (app, origin) => mesh.fabric.stopApp(app, origin),
  }) satisfies Partial<MeshControl>;

async function setBudget(
  { fabric }: MeshParts,
  given: Parameters<MeshControl['setBudget']>[0],
): Promise<Budget> {
  const budget = { ...NO_LIMITS, ...(await fabric.budget(given.app)), ...given };
  await fabric.setBudget(budget);
  return budget;
}

async function planOf({ fabric }: MeshParts, app: string): Promise<Plan> {
  const plan = await fabric.plan(app);
  if (plan === null) throw unknownApp(app);
  return plan;
}

type Draft = Omit<PlanRequest, 'version' | 'nutrients'>;
type Counts = RunRequest['processes'] | null;

interface Candidate extends NextVersion {
  readonly request: Draft;
  readonly settings: Configuration | null;
}

/** Each feature's check before a deployment. They run in this order, and any one can reject it. */
const PREFLIGHT_CHECKS: Record<string, (mesh: MeshParts, next: Candidate) => unknown> = {
  variables: (_, { request, manifest, settings }) => refuseMissing(request.app, manifest, settings),
  volume: (mesh, { request, manifest }) => refuseWithoutData(mesh, request.app, manifest),
  gate: (mesh, { request, manifest }) => refuseOpening(mesh, request, manifest),
  diskSpace: (mesh, { request }) => refuseFullDisks(mesh, request),
  serviceNames: ({ services }, { request, manifest }) => services.refuseClashes(request, manifest),
  async certificates(mesh, { request, manifest: { identity }, apps }) {
    if (identity === 'none') return;
    if (identity === 'required' && mesh.ports.certificates === undefined)
      throw noCoordinator(request.app, request.digest);
    for (const app of apps) await mesh.coordinator?.admit({ app, digest: request.digest });
    await refuseDowngrade(mesh, request);
  },
  trustedKeys: ({ servers }) => servers?.syncTrust(),
};

/**
 * Publishes a plan for a stored spore, taking the version and resource limits from its manifest.
 * `counts` sets the instance count of each process type; null leaves the processes untouched.
 */
const publish = (mesh: MeshParts, request: Draft, counts?: Counts): Promise<Plan> =>
  mesh.packages.whileStarting(request.digest, () => checkAndPublish(mesh, request, counts));

async function checkAndPublish(mesh: MeshParts, request: Draft, counts: Counts): Promise<Plan> {
  const { fabric, repo, ports } = mesh;
  const packed = await repo.manifest(request.digest);
  const ties = await tiesFor(mesh, request, packed);
  const manifest = manifestFor(request.app, packed, ties);
  const { version, nutrients } = manifest;
  const others =
    counts === null || ties.partOf !== undefined
      ? undefined
      : await processesFor(mesh, request.app, manifest, counts);
  const apps = [request, ...(others?.processes ?? [])].map(({ app }) => app);

  // Access can be revoked at any time, so it is checked before, during and after the slow steps.
  const authorized = () => authorizeChange(mesh, request, { manifest, ties, apps });
  await authorized();
  const settings = request.configuration ?? (await fabric.configuration(request.app));
  for (const check of Object.values(PREFLIGHT_CHECKS))
    await check(mesh, { request, manifest, ties, apps, settings });

  const rescued = await rescueDatabases(mesh, request.app, { digest: request.digest, manifest });
  // A database moves to the volume after its instance has stopped, and before the release command.
  const isCarrying = rescued.carriedOn !== undefined;
  const dataOn =
    rescued.carriedOn ?? (manifest.data === true ? await serverForVolume(mesh) : undefined);

  let releaseOutput: readonly string[] | undefined;
  if (manifest.release && !isCarrying) {
    using access = watchAccess(mesh.clock, authorized);
    const next = { ...request, version, ...(dataOn && { dataOn }) };
    releaseOutput = await release(mesh, next, manifest.release, settings, access.signal);
  }
  const unfinished = await unfinishedVolume(mesh, request.app, manifest);

  // Another deployment may have added a gate while the release command ran.
  if (releaseOutput) await refuseOpening(mesh, request, manifest);
  await authorized();
  const plan = await fabric.publishPlan({
    ...request,
    ...(isCarrying && { strategy: 'stop_first' }),
    ties,
    ...(others && { processes: others.processes }),
    ...(dataOn && { dataOn }),
    version,
    nutrients: { cpuMilli: nutrients.cpu_milli, memoryMb: nutrients.memory_mb },
  });
  await pruneVersions(mesh, request.app).catch((error: unknown) =>
    ports.warn('removing the files of old versions', error),
  );
  const warnings = [...rescued.warnings, ...(others?.warnings ?? []), ...unfinished];
  if (counts !== null) warnings.push(...trustWarnings(mesh, request.app, manifest));
  return {
    ...plan,
    ...(warnings.length > 0 && { warnings }),
    ...(releaseOutput && { releaseOutput }),
  };
}

/** A database that was stopped during its first start takes its half-written volume for complete. */
async function unfinishedVolume({ fabric }: MeshParts, app: string, manifest: SporeManifest) {
  if (!manifest.data || !(manifest.image ?? manifest.type === 'tcp')) return [];
  const history = await fabric.history(app);
  if (history.length === 0 || history.some(({ outcome }) => outcome === 'succeeded')) return [];
  return [
    `The first deployment of ${app} did not succeed, so its volume may be half initialized. To start with an empty one: mesh rm ${app} --data`,
  ];
}

export function refuseMissing(
  app: string,
  { needs = [], runtime }: Pick<SporeManifest, 'needs' | 'runtime'>,
  settings: Configuration | null,
): void {
  const given = { ...runtime.env, ...settings?.env, ...settings?.secrets, ...settings?.once };
  const missing = needs.filter((name) => !(name in given));
  if (missing.length > 0) throw missingSettings(app, missing);
}

const missingSettings = (app: string, names: readonly string[]): Error =>
  fabricError('MESH_ERR_FABRIC_NEEDS', `Cannot deploy ${app}: it requires ${names.join(', ')}.`, {
    hint: `Run: mesh env set ${app} ${names[0]}=VALUE, or mesh secret set ${app} ${names[0]}.`,
    details: { app, missing: names },
  });

/**
 * Builds the configuration for a deployment. Variables set for a single run are dropped at the next
 * one.
 */
async function configurationOf(
  { fabric }: MeshParts,
  { app, env, variables }: RunRequest,
): Promise<Pick<PlanRequest, 'configuration'>> {
  const { once, ...stored } = (await fabric.configuration(app)) ?? { env: {}, secrets: {} };
  const isChanged = variables !== undefined && !isDeepStrictEqual({ ...variables }, stored.env);
  if (env === undefined && once === undefined && !isChanged) return {};
  return { configuration: { ...stored, env: variables ?? stored.env, ...(env && { once: env }) } };
}

/** Changes environment variables and secrets; see `Fabric.configure`. */
async function configureApp(
  mesh: MeshParts,
  { app, env = {}, secrets: given = {}, asFiles, remove = [], origin }: ConfigureRequest,
): Promise<Plan | undefined> {
  const { fabric, repo, secrets } = mesh;
  const plan = await fabric.plan(app);
  const { needs = [] } = plan?.intent === 'run' ? await repo.manifest(plan.digest) : {};
  const needed = needs.filter((name) => remove.includes(name));
  if (needed.length > 0) throw missingSettings(app, needed);
  const sealed: Record<string, string> = {};
  for (const [name, value] of Object.entries(given))
    sealed[name] = await secrets.seal(value, asFiles);
  const change = { env, secrets: sealed, remove, ...(origin && { origin }) };
  const { warnings } = await rescueDatabases(mesh, app);
  await authorizeChange(mesh, { app, ...(origin && { origin }) });
  const next = await fabric.configure(app, change);
  return next === null ? undefined : { ...next, ...(warnings.length > 0 && { warnings }) };
}

async function settingsOf(
  { fabric }: MeshParts,
  app: string,
  generation?: number,
): Promise<AppSettings> {
  const then =
    generation === undefined
      ? undefined
      : (await fabric.history(app)).find((deployment) => deployment.generation === generation);
  if (generation !== undefined && then === undefined)
    throw fabricError(
      'MESH_ERR_FABRIC_NO_ROLLBACK',
      `Cannot read the settings of ${app}: generation ${generation} is not in its history.`,
      { details: { app, generation } },
    );
  const configuration = await fabric.configuration(app, then?.restart);
  const secrets = Object.keys(configuration?.secrets ?? {}).toSorted();
  return { env: { ...configuration?.env, ...configuration?.once }, secrets };
}

/** The host of a URL, or the address that replaces it. */
const HOST = /\{address:[a-z0-9-]+\}|(?<=@|\/\/)[\w.-]+(?::\d+)?(?=$|[/?,;\s])/g;

async function differingSecrets(mesh: MeshParts, { app, secrets = {} }: ConfigureRequest) {
  const stored = (await mesh.fabric.configuration(app))?.secrets ?? {};
  return Object.entries(secrets).flatMap(([name, wanted]) => {
    const value = Object.hasOwn(stored, name) ? mesh.secrets.open(stored[name] ?? '') : wanted;
    const isLinked =
      value.includes('{address:') && value.replace(HOST, '') === wanted.replace(HOST, '');
    return value === wanted || isLinked ? [] : name;
  });
}

const noCoordinator = (app: string, digest: string): Error =>
  certificateError(
    'MESH_ERR_CERTIFICATE_NO_COORDINATOR',
    `Cannot deploy ${app}: it requires a mesh certificate, but this mesh has no Coordinator.`,
    { details: { app, digest } },
  );

async function runApp(mesh: MeshParts, request: RunRequest): Promise<Plan> {
  refuseDashboardHost(mesh, request.hosts);
  const target = await resolvePackage(mesh, request);
  await assertDeployable(mesh, request, target);

  const last = await mesh.fabric.plan(request.app);
  const draft = await draftPlan(mesh, request, target, last);
  const twin = last === null ? await twinOf(mesh, target.manifest) : undefined;

  const published = await publish(mesh, draft, request.processes);
  const plan = withBudgetWarning(published, request, target.manifest);
  return twin ? retireTwin(mesh, request, plan, twin) : plan;
}

interface ResolvedPackage {
  readonly digest: Digest;
  /** The manifest as it applies to the app, which may be one process of the package. */
  readonly manifest: SporeManifest;
}

async function resolvePackage(mesh: MeshParts, request: RunRequest): Promise<ResolvedPackage> {
  const { app, digest: requested } = request;
  if (!isName(app) || !isDigest(requested))
    throw fabricError(
      'MESH_ERR_FABRIC_INVALID',
      `Cannot deploy ${app}: an app name must consist of lower-case letters, digits and hyphens, and a digest must be 64 hex digits.`,
      { details: { app, digest: requested } },
    );

  const parentDigest =
    request.anyName === true ? undefined : await packageOfProcess(mesh, app, requested);
  const digest = parentDigest ?? requested;
  const packed = await mesh.repo.manifest(digest);
  const manifest = manifestFor(app, packed, await tiesFor(mesh, { app, digest }, packed));

  if (manifest.name !== app && request.anyName !== true && parentDigest === undefined)
    throw nameMismatch(app, digest, manifest.name);
  return { digest, manifest };
}

async function assertDeployable(
  mesh: MeshParts,
  request: RunRequest,
  { digest, manifest }: ResolvedPackage,
): Promise<void> {
  const { app } = request;
  refuseOthersData(request, manifest);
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

/** Fills in what the request leaves open from the manifest and the app's last plan. */
async function draftPlan(
  mesh: MeshParts,
  request: RunRequest,
  { digest, manifest }: ResolvedPackage,
  last: Plan | null,
) {
  const { app, hosts, origin } = request;
  const { app: _, ...lastBudget } = (await mesh.fabric.budget(app)) ?? { app, ...NO_LIMITS };
  const defaultStrategy = isSingleton(manifest) ? 'stop_first' : (last?.strategy ?? 'blue_green');
  // A job has no long-running instances.
  const range = manifest.schedule === undefined ? rangeOf(request, last) : { min: 0, max: 0 };

  return {
    app,
    digest,
    ...range,
    strategy: request.strategy ?? defaultStrategy,
    budget: { ...lastBudget, ...request.budget },
    ...(request.restart === true && { restart: true }),
    ...(hosts && { hosts, ...(request.takesHosts === true && { takesHosts: true }) }),
    ...(await configurationOf(mesh, request)),
    ...(origin && { origin }),
  };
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
  const { userSince: _since, ...author }: UserOrigin = request.origin ?? {};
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

async function scaleApp(mesh: MeshParts, { app, min, max, origin }: ScaleRequest): Promise<Plan> {
  const { digest, strategy, intent } = await planOf(mesh, app);
  const what = { app, digest, min, max, strategy, ...(origin && { origin }) };
  return publish(mesh, what, intent === 'run' ? null : undefined);
}

async function restartApp(mesh: MeshParts, app: string, origin?: Origin): Promise<Plan> {
  const { digest, strategy, min, max } = await planOf(mesh, app);
  const what = { app, digest, min, max, strategy, restart: true };
  return publish(mesh, { ...what, ...(origin && { origin }) });
}

const NO_SETTINGS: Configuration = { env: {}, secrets: {} };

/** The variables and secrets of instances with the given restart count. */
const settingsAt = async ({ fabric }: MeshParts, app: string, restart: number) =>
  (await fabric.configuration(app, restart)) ?? NO_SETTINGS;

/**
 * Finds the requested generation, or else the newest successful one with a different digest (or,
 * with `withSettings`, different settings).
 */
async function rollbackTarget(
  mesh: MeshParts,
  plan: Plan,
  generation: number | undefined,
  withSettings: boolean,
): Promise<Deployment | undefined> {
  const history = await mesh.fabric.history(plan.app);
  if (generation !== undefined)
    return history.find((one) => one.generation === generation && one.outcome === 'succeeded');
  const now = await settingsAt(mesh, plan.app, plan.restart);
  for (const one of goodDeployments(history)) {
    if (one.digest !== plan.digest) return one;
    if (withSettings && !isDeepStrictEqual(await settingsAt(mesh, plan.app, one.restart), now))
      return one;
  }
  return undefined;
}

/**
 * The values of `mesh run --env` belong to a version, so they return with it. The exception is a
 * name whose stored variable or secret has changed since then, and MESH_ACCEPT, which overrode the
 * release check for the actors of that time.
 */
function withRunVariablesOf(
  then: Configuration,
  { once: _replaced, ...stored }: Configuration,
): Configuration {
  const restored = Object.entries(then.once ?? {}).filter(
    ([name]) =>
      name !== 'MESH_ACCEPT' &&
      then.env[name] === stored.env[name] &&
      then.secrets[name] === stored.secrets[name],
  );
  return restored.length === 0 ? stored : { ...stored, once: Object.fromEntries(restored) };
}

async function rollbackApp(
  mesh: MeshParts,
  app: string,
  generation?: number,
  withSettings = false,
  origin?: Origin,
): Promise<Plan> {
  const plan = await planOf(mesh, app);
  const partOf = plan.ties?.partOf;
  const refusal = (found: string, hint?: string): Error =>
    fabricError('MESH_ERR_FABRIC_NO_ROLLBACK', `Cannot roll back ${app}: ${found}.`, {
      details: { app, generation },
      ...(hint !== undefined && { hint }),
    });
  if (partOf !== undefined)
    throw refusal(
      `it is a process of ${partOf}`,
      `Roll back the whole app: mesh rollback ${partOf}`,
    );
  const target = await rollbackTarget(mesh, plan, generation, withSettings);
  if (target === undefined && generation !== undefined)
    throw refusal(`generation ${generation} did not succeed or does not exist`);
  if (target === undefined)
    throw refusal(
      `no earlier deployment with a different package ${withSettings ? 'or different settings ' : ''}succeeded, apart from those already rolled back`,
      (await rollbackTarget(mesh, plan, undefined, true)) === undefined
        ? `To return to a specific generation from \`mesh history ${app}\`, run: mesh rollback ${app} GENERATION`
        : `To undo the last change to its variables and secrets, run: mesh rollback ${app} --settings`,
    );
  const { min, max, strategy } = plan;
  const { digest, generation: rollbackTo, restart } = target;
  const then = await settingsAt(mesh, app, restart);
  const now = await settingsAt(mesh, app, plan.restart);
  const configuration = withRunVariablesOf(then, withSettings ? then : now);
  return publish(mesh, {
    app,
    digest,
    min,
    max,
    strategy,
    rollbackTo,
    ...((withSettings || !isDeepStrictEqual(configuration, now)) && { configuration }),
    ...(origin && { origin }),
  });
}

/**
 * Stops an app, waits for its processes to exit, and removes it and its logs. `withData` also
 * deletes its volume.
 */
export async function removeApp(
  mesh: MeshParts,
  app: string,
  withData = false,
  keepsSettings = false,
): Promise<void> {
  const { fabric, clock, ports, paths, servers } = mesh;
  const plan = await fabric.plan(app);
  const home = (await fabric.dataHomes()).find((one) => one.app === app);
  const hasData = isName(app) && (home !== undefined || existsSync(join(paths.data, app)));
  if (plan === null && !(withData && hasData)) throw unknownApp(app);
  const processes = (await processesOf(mesh, app)).map((one) => one.app);
  if (withData) await refuseSharedData(mesh, app, [app, ...processes]);
  if (plan !== null) await fabric.stopApp(app);
  await attemptAll(processes, (process) => removeApp(mesh, process));
  const deadline = clock.monotonicNow() + REMOVE_TIMEOUT_MS;
  while ((await instanceRows(mesh, { app, withJobs: true })).length > 0) {
    if (clock.monotonicNow() > deadline) throw stillRunning(app);
    await pause(clock, REMOVE_POLL_MS);
  }
  // A process keeps its directory if its copy fails, and must not block `--data` for its app.
  if (!withData && plan?.ties?.partOf === undefined) await rescueDatabases(mesh, app);
  if (plan !== null) await fabric.removeApp(app, keepsSettings);
  if (withData && home !== undefined) await fabric.putDataHome(home, null);
  await servers?.claims
    .forget(app)
    .catch((error: unknown) => ports.warn(`removing the job claims of ${app}`, error));
  const path = `/forget/${app}${withData ? '?data' : ''}`;
  for (const server of servers?.others() ?? [])
    await servers?.links.json(server, path, { method: 'POST' }).catch((error: unknown) => {
      ports.warn(`removing the files of ${app} on ${server}`, error);
    });
  await forgetApp(mesh, app, withData);
}

const stillRunning = (app: string): Error =>
  fabricError(
    'MESH_ERR_FABRIC_APP_RUNNING',
    `${app} was stopped, but not all of its processes have exited yet.`,
    { details: { app } },
  );

/** A volume can be deleted only under its own name, and only if no remaining app uses it. */
async function refuseSharedData(
  { fabric }: MeshParts,
  app: string,
  removed: readonly string[],
): Promise<void> {
  const name = await dataNameIn(fabric, app);
  const others = (await usersOf(fabric, name)).filter((one) => !removed.includes(one));
  if (name === app && others.length === 0) return;
  throw fabricError(
    'MESH_ERR_FABRIC_APP_RUNNING',
    `Cannot remove ${app}: the volume ${name} is ${others.length > 0 ? `also used by ${others.join(', ')}` : 'shared'}. Nothing was removed.`,
    { hint: `Remove the apps without --data, then delete the volume: mesh rm ${name} --data` },
  );
}

/**
 * Cleans up a removed app at the request of another server, which may have seen the removal
 * slightly before this one.
 */
export async function forgetRemoved(
  mesh: MeshParts,
  app: string,
  withData: boolean,
): Promise<void> {
  const { fabric, clock } = mesh;
  const isKnown = async (): Promise<boolean> =>
    (await fabric.plan(app)) !== null ||
    (withData && (await fabric.dataHomes()).some((home) => home.app === app));
  const deadline = clock.monotonicNow() + PROPAGATION_TIMEOUT_MS;
  while (await isKnown()) {
    if (clock.monotonicNow() > deadline)
      throw fabricError('MESH_ERR_FABRIC_APP_RUNNING', `${app} was not removed.`);
    await pause(clock, REMOVE_POLL_MS);
  }
  await forgetApp(mesh, app, withData);
}

/** Deletes what this server stores for a removed app. */
async function forgetApp(mesh: MeshParts, app: string, withData: boolean): Promise<void> {
  const { ports, accessLog, services, paths } = mesh;
  await mesh.jobRuns.forget(app);
  await ports.logs.discard(app);
  await mesh.guardedFiles.forget(app, withData);
  await forgetAnnouncement(paths, app);
  for (const name of [app, ...(await services.forget(app))]) await accessLog?.discard(name);
  if (withData) await removeData(paths, app);
  await mesh.packages.forget(app, withData);
  await pruneVersions(mesh, app);
}

/** The warning from the release check of the deployment's instances on this server. */
async function releaseWarnings({ fabric, ports }: MeshParts, { app, generation }: Deployment) {
  for (const one of await fabric.instances({ app })) {
    const report =
      one.generation === generation ? await ports.actorFiles?.report(one.instance) : null;
    if (report?.warning) return [report.warning];
  }
  return [];
}

async function withWarning(
  mesh: MeshParts,
  progress: DeploymentProgress,
): Promise<DeploymentProgress> {
  const warnings = [
    ...(await releaseWarnings(mesh, progress.deployment)),
    ...(await journalWarnings(mesh, progress.deployment.app)),
  ];
  return warnings.length > 0 ? { ...progress, warning: warnings.join('\n') } : progress;
}

/**
 * Yields the current progress and then each change, until the deployment finishes. Intermediate
 * states may be skipped.
 */
async function* followDeployment(
  mesh: MeshParts,
  app: string,
  generation: number,
  signal?: AbortSignal,
): AsyncGenerator<DeploymentProgress> {
  viewOf(mesh, app);
  let wake = Promise.withResolvers<void>();
  const processes = (await processesOf(mesh, app)).map((one) => one.app);
  const stops = [app, ...processes].map((one) => mesh.fabric.watchApp(one, () => wake.resolve()));
  const abort = (): void => wake.resolve();
  signal?.addEventListener('abort', abort, { once: true });
  try {
    while (signal?.aborted !== true) {
      wake = Promise.withResolvers<void>();
      const progress = await progressWith(mesh, app, generation, processes);
      if (progress === null) return;
      yield progress.deployment.outcome === 'succeeded'
        ? await withWarning(mesh, progress)
        : progress;
      if (progress.deployment.outcome !== 'pending') return;
      await wake.promise;
    }
  } finally {
    for (const stop of stops) stop();
    signal?.removeEventListener('abort', abort);
  }
}

/**
 * A deployment's progress, including the processes deployed with it. It succeeds only when all of
 * them have.
 */
async function progressWith(
  mesh: MeshParts,
  app: string,
  generation: number,
  processes: readonly string[],
): Promise<DeploymentProgress | null> {
  const view = viewOf(mesh, app);
  // Read all views synchronously, so that they are consistent.
  const others = processes.flatMap((process) => {
    const seen: (AppView | null)[] = [];
    mesh.fabric.watchApp(process, (one) => seen.push(one))();
    const [one] = seen;
    const found = one?.deployments.find((deployment) => isDeployedWith(deployment, generation));
    return one && found ? [progressOf(mesh, one, found.generation)] : [];
  });
  const [own, ...parts] = await Promise.all([progressOf(mesh, view, generation), ...others]);
  if (own === null) return null;
  const sum = (count: 'wanted' | 'ready' | 'serving'): number =>
    parts.reduce((all, one) => all + (one?.[count] ?? 0), own[count]);
  const isWaiting =
    own.deployment.outcome === 'succeeded' &&
    parts.some((one) => one?.deployment.outcome === 'pending');
  return {
    ...own,
    ...(isWaiting && { deployment: { ...own.deployment, outcome: 'pending', endedAtMs: null } }),
    wanted: sum('wanted'),
    ready: sum('ready'),
    serving: sum('serving'),
  };
}
