/** The commands that change apps. Each publishes a plan, which the agents then carry out. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import compare from 'semver/functions/compare.js';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import type { AppView, Settled } from '../../../actors/workload/ports/fabric.ts';
import { pause } from '../../../machines/kernel/clock.ts';
import { isDigest, isName, type Digest } from '../../../machines/kernel/ids.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import { goodDeployments, isDeployedWith } from '../../../machines/workload/changes.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { gateToStore, widenedField } from '../../../machines/workload/gate.schema.ts';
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
import { manifestFor, withParentChanges } from '../../../machines/workload/related-apps.ts';
import { claimOf, isDeploying, type OpenRequest } from '../../../machines/workload/requests.ts';
import {
  carrierOf,
  hasChange,
  isKeptByStop,
  setsVersion,
  wasReleased,
} from '../../../machines/workload/unfinished.ts';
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
  StepsRequest,
} from '../control/mesh-control.ts';
import { QUEUE_TIMEOUT_MS } from '../control/operations.ts';
import { manifestOf, refuseWithoutData } from '../data/data-guards.ts';
import { journalWarnings, rescueDatabases } from '../data/rescue.ts';
import { serverForVolume } from '../servers/drained.ts';
import { refuseFullDisks } from '../server-api/server-views.ts';
import { instanceRows, progressOf, unknownApp, viewOf } from './mesh-view.ts';
import { release } from '../jobs/one-offs.ts';
import { outdatedJobWarnings } from '../jobs/outdated-jobs.ts';
import { authorizeChange, type NextVersion } from './authorize-change.ts';
import { gateWarnings, refuseLocking, refuseOpening } from './gate-guard.ts';
import { pruneVersions } from './orphans.ts';
import {
  busyError,
  overtakenError,
  QUEUE_POLL_MS,
  type Checked,
  type Command,
  type Ready,
} from './requests.ts';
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
    stopApp: (...request) => stopApp(mesh, ...request),
    openRequest: (...request) => openRequest(mesh, ...request),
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

interface Drafted {
  readonly request: Draft;
  /** The instance count of each process type. Null leaves the processes untouched. */
  readonly counts?: RunRequest['processes'] | null;
  /** True if it replaces an unfinished version. */
  readonly cancelsUnfinished?: boolean;
  readonly staysStopped?: boolean;
}

type Sender = Omit<Command<Plan>, 'check'>;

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
 * `draft` is called again whenever the app has changed since its last call.
 */
function publish(
  mesh: MeshParts,
  sender: Sender,
  draft: (id: string) => Promise<Drafted>,
): Promise<Plan> {
  const release: Release = {};
  const published: Promise<Plan> = mesh.requests.carryOut<Plan>({
    ...sender,
    async check(id) {
      const drafted = await draft(id);
      // The caller of `publish` gets the error.
      mesh.packages.whileStarting(drafted.request.digest, () => published).catch(() => undefined);
      return check(mesh, { ...sender, id }, drafted, release);
    },
  });
  return published;
}

/** The result of a command's release command, which outlasts a stale draft. */
interface Release {
  output?: readonly string[] | undefined;
}

async function check(
  mesh: MeshParts,
  sender: Sender & { readonly id: string },
  { request, counts, cancelsUnfinished, staysStopped = false }: Drafted,
  released: Release,
): Promise<Checked<Plan>> {
  const { fabric, repo, ports } = mesh;
  const { app, digest } = request;
  const packed = await repo.manifest(digest);
  const ties = await tiesFor(mesh, request, packed);
  const manifest = manifestFor(app, packed, ties);
  const others =
    counts === null || ties.partOf !== undefined
      ? undefined
      : await processesFor(mesh, app, manifest, counts, cancelsUnfinished);
  const apps = [request, ...(others?.processes ?? [])].map((one) => one.app);

  // Access can be revoked at any time, so it is checked before, during and after the slow steps.
  const authorized = () => authorizeChange(mesh, request, { manifest, ties, apps });
  await authorized();
  const settings = request.configuration ?? (await fabric.configuration(app));
  for (const preflight of Object.values(PREFLIGHT_CHECKS))
    await preflight(mesh, { request, manifest, ties, apps, settings });

  async function rescue(): Promise<Ready<Plan>> {
    const rescued = await rescueDatabases(mesh, app, { digest, manifest });
    // A database moves to the volume after its instance has stopped, and before the release command.
    const isCarrying = rescued.carriedOn !== undefined;
    const dataOn =
      rescued.carriedOn ?? (manifest.data === true ? await serverForVolume(mesh) : undefined);
    const { cpu_milli: cpuMilli, memory_mb: memoryMb } = manifest.nutrients;
    const next: PlanRequest = {
      ...request,
      ...(isCarrying && { strategy: 'stop_first' }),
      ties,
      ...(request.gate && { gate: gateToStore(request.gate, manifest.edge) }),
      ...(others && { processes: others.processes }),
      ...(dataOn && { dataOn }),
      version: manifest.version,
      nutrients: { cpuMilli, memoryMb },
    };

    const command = !isCarrying && (await needsRelease(mesh, sender, request)) && manifest.release;
    const run = async (words: readonly string[]): Promise<void> => {
      using access = watchAccess(mesh.clock, authorized);
      released.output = await release(mesh, next, words, settings, access.signal);
    };
    return {
      ...(command && { release: { claim: claimOf(next), run: () => run(command) } }),
      async publish(condition) {
        const unfinished = await unfinishedVolume(mesh, app, manifest);
        await authorized();
        const plan = await fabric.publishIf(next, { ...condition, staysStopped });
        if (typeof plan === 'string') return plan;
        await pruneVersions(mesh, app).catch((error: unknown) =>
          ports.warn('removing the files of old versions', error),
        );
        const warnings = [...rescued.warnings, ...(others?.warnings ?? []), ...unfinished];
        if (counts !== null) warnings.push(...(await gateWarnings(mesh, request, manifest)));
        return {
          ...plan,
          ...(warnings.length > 0 && { warnings }),
          ...(released.output && { releaseOutput: released.output }),
        };
      },
    };
  }
  return { rescue };
}

/**
 * A deployment repeats the release command of a version whose rollout has failed. An adjustment
 * never repeats one that has succeeded.
 */
async function needsRelease(
  { fabric }: MeshParts,
  { id, kind }: Sender & { readonly id: string },
  { app, digest }: Draft,
): Promise<boolean> {
  if ((await fabric.requests(app)).some((one) => one.id === id && one.released === digest))
    return false;
  const history = await fabric.history(app);
  const isCurrent = ({ outcome }: Deployment) => outcome === 'succeeded' || outcome === 'pending';
  return !wasReleased(kind === 'adjustment' ? history : history.filter(isCurrent), digest);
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

/** The `configuration` of a draft. It is left out if it is the current one, because it replaces the instances. */
async function ifChanged({ fabric }: MeshParts, app: string, configuration: Configuration) {
  const now = (await fabric.configuration(app)) ?? NO_SETTINGS;
  return isDeepStrictEqual(configuration, now) ? {} : { configuration };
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

/** Changes environment variables and secrets; see `Fabric.configure`. */
async function configureApp(mesh: MeshParts, request: ConfigureRequest): Promise<Plan | undefined> {
  const { app, origin } = request;
  const check = () => checkSettings(mesh, request);
  return (await mesh.requests.carryOut({ app, kind: 'adjustment', origin, check })) ?? undefined;
}

async function checkSettings(
  mesh: MeshParts,
  { app, env = {}, secrets: given = {}, asFiles, remove = [], origin }: ConfigureRequest,
): Promise<Checked<Plan | null>> {
  const { fabric, repo, secrets } = mesh;
  const plan = await fabric.plan(app);
  const { needs = [] } = plan?.intent === 'run' ? await repo.manifest(plan.digest) : {};
  const needed = needs.filter((name) => remove.includes(name));
  if (needed.length > 0) throw missingSettings(app, needed);
  const sealed: Record<string, string> = {};
  for (const [name, value] of Object.entries(given))
    sealed[name] = await secrets.seal(value, asFiles);
  const change = { env, secrets: sealed, remove, ...(origin && { origin }) };
  return {
    isUnconditional: remove.length === 0,
    async rescue() {
      const { warnings } = await rescueDatabases(mesh, app);
      return {
        async publish(condition) {
          await authorizeChange(mesh, { app, ...(origin && { origin }) });
          const next = await fabric.configureIf(app, change, condition);
          if (next === null || typeof next === 'string') return next;
          return { ...next, ...(warnings.length > 0 && { warnings }) };
        },
      };
    },
  };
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
  const gate = await fabric.gate(app, then?.restart);
  const env = { ...configuration?.env, ...configuration?.once };
  return { env, secrets, ...(Object.keys(gate).length > 0 && { gate }) };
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

/** The state that a `run` is drafted from. */
interface Start {
  readonly plan: Plan | null;
  /** Set if the run replaces an unfinished version. */
  readonly settled: Settled | null;
  readonly configuration: Configuration;
}

const baseDigest = ({ plan, settled }: Start) => (settled ? settled.base : plan)?.digest;

/** Adjustments since the first draft are newer than the request, so they override its values. */
function withAdjustments(request: RunRequest, first: Start, now: Start): RunRequest {
  const [then, range] = [first.settled ?? first.plan, now.settled ?? now.plan];
  if (baseDigest(first) !== baseDigest(now)) return request;
  const isScaled = then && range && (then.min !== range.min || then.max !== range.max);
  const own = { env: request.variables ?? {}, secrets: {} };
  const { env } = withParentChanges(own, first.configuration, now.configuration);
  return {
    ...request,
    ...(isScaled && { min: range.min, max: range.max }),
    ...(request.variables && { variables: env }),
  };
}

/** What the last draft of a `run` has found. */
interface Found {
  readonly manifest: SporeManifest;
  readonly twin: Plan | undefined;
  readonly outdated: readonly string[];
}

async function runApp(mesh: MeshParts, request: RunRequest, signal?: AbortSignal): Promise<Plan> {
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
  let first: Start | undefined;
  const published = await publish(mesh, sender, async () => {
    const target = await resolvePackage(mesh, request, digest);
    await assertDeployable(mesh, request, target);
    const last = await mesh.fabric.plan(app);
    const { manifest } = target;
    const twin = last === null ? await twinOf(mesh, manifest) : undefined;
    // Only `mesh apply` replaces the variables, and it deploys the jobs itself.
    const outdated = request.variables ? [] : await outdatedJobWarnings(mesh, request, manifest);
    found = { manifest, twin, outdated };
    const settled = last?.digest === target.digest ? null : await mesh.fabric.settled(app);
    const configuration = settled?.configuration ?? (await mesh.fabric.configuration(app));
    const start = { settled, plan: last, configuration: configuration ?? NO_SETTINGS };
    return draftPlan(mesh, withAdjustments(request, (first ??= start), start), target, start);
  });

  const { manifest, twin, outdated } = found as Found;
  const plan = outdated.reduce(addWarning, withBudgetWarning(published, request, manifest));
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
    ...(request.gate ? { gate: request.gate } : await restoredGate(mesh, app, settled)),
    ...(hosts && { hosts, ...(request.takesHosts === true && { takesHosts: true }) }),
    ...(await configurationOf(mesh, request, configuration)),
    ...(origin && { origin }),
  };
  return { request: draft, counts: request.processes, cancelsUnfinished: settled !== null };
}

/** The gate from before an unfinished deployment that has opened it. A stricter gate stays. */
async function restoredGate({ fabric }: MeshParts, app: string, settled: Settled | null) {
  const gate = settled?.base && (await fabric.gate(app, settled.base.restart));
  return gate && widenedField(gate, await fabric.gate(app)) ? { gate } : {};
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

function scaleApp(mesh: MeshParts, { app, min, max, origin }: ScaleRequest): Promise<Plan> {
  return publish(mesh, { app, kind: 'adjustment', origin }, async () => {
    const { digest, strategy, intent } = await planOf(mesh, app);
    const request = { app, digest, min, max, strategy, ...(origin && { origin }) };
    return { request, ...(intent === 'run' && { counts: null }) };
  });
}

function restartApp(mesh: MeshParts, app: string, origin?: Origin): Promise<Plan> {
  return publish(mesh, { app, kind: 'adjustment', origin }, async () => {
    const { digest, strategy, min, max } = await planOf(mesh, app);
    return {
      request: { app, digest, min, max, strategy, restart: true, ...(origin && { origin }) },
    };
  });
}

async function stopApp({ fabric }: MeshParts, app: string, origin?: Origin): Promise<Plan> {
  const { request } = origin ?? {};
  const isOpen = ({ id, fate }: OpenRequest): boolean => id === request && fate !== 'cancelled';
  if (request !== undefined && !(await fabric.requests(app)).some(isOpen))
    throw overtakenError(app);
  // The unfinished version is the request's own: `apply` puts a stopped app back this way.
  return fabric.stopApp(
    app,
    origin,
    request === undefined ? {} : { stepOf: request, keepsVersion: true },
  );
}

/** Implements `MeshControl.openRequest`. */
async function* openRequest(
  mesh: MeshParts,
  { apps, kind, origin }: StepsRequest,
  signal: AbortSignal = new AbortController().signal,
) {
  await using request = await mesh.requests.open(apps, kind, origin);
  const step = { ...origin, request: request.id };
  for (const app of kind === 'adjustment' ? [] : apps) {
    await request.awaitTurn(app, { signal });
    if (kind === 'data') await untilSettled(mesh, app, signal);
    else await cancelUnfinished(mesh, app, step);
  }
  yield { id: request.id };

  // The caller must know this before it loses the connection, and the request with it.
  const isCancelled = ({ id, fate }: OpenRequest) => id === request.id && fate === 'cancelled';
  for (let isNotified = false; !signal.aborted; await pause(mesh.clock, QUEUE_POLL_MS, signal))
    for (const app of apps)
      if (!isNotified && (await mesh.fabric.requests(app)).some(isCancelled)) {
        isNotified = true;
        yield { id: request.id, isCancelled: true };
      }
}

async function untilSettled({ fabric, clock }: MeshParts, app: string, signal: AbortSignal) {
  const deadlineMs = clock.monotonicNow() + QUEUE_TIMEOUT_MS;
  while (!signal.aborted && (await fabric.settled(app)) !== null) {
    if (clock.monotonicNow() > deadlineMs) throw busyError(app, 'is being deployed');
    await pause(clock, QUEUE_POLL_MS, signal);
  }
}

/** Returns an app to the version that it had before its unfinished deployment. */
async function cancelUnfinished(mesh: MeshParts, app: string, origin: Origin): Promise<void> {
  const settled = await mesh.fabric.settled(app);
  if (settled === null || (await planOf(mesh, app)).ties?.partOf !== undefined) return;
  const { base } = settled;
  if (base === undefined || base.outcome === 'stopped')
    await mesh.fabric.stopApp(app, origin, { stepOf: origin.request });
  else
    await publish(mesh, { app, kind: 'rollback', origin }, () =>
      draftReturn(mesh, app, base, origin),
    );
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

function rollbackApp(
  mesh: MeshParts,
  app: string,
  generation?: number,
  withSettings = false,
  origin?: Origin,
): Promise<Plan> {
  return publish(mesh, { app, kind: 'rollback', origin }, (id) =>
    draftRollback(mesh, { app, id, generation, withSettings, origin }),
  );
}

interface RollbackRequest {
  readonly app: string;
  readonly id: string;
  readonly generation: number | undefined;
  readonly withSettings: boolean;
  readonly origin: Origin | undefined;
}

/** The entry of the version that runs, if a `run` or `apply` before the request `id` is unfinished. */
async function beforeUnfinished({ fabric }: MeshParts, app: string, id: string) {
  const [settled, history] = [await fabric.settled(app), await fabric.history(app)];
  const isGood = ({ outcome }: Deployment): boolean => outcome === 'succeeded';
  if (settled !== null) {
    // A second rollback goes further back, as it would after the first one.
    if (hasChange(history.find(setsVersion) ?? {}, 'rollback')) return undefined;
    return history.find((one) => isGood(one) && one.generation <= (settled.base?.generation ?? 0));
  }
  const all = await fabric.requests(app);
  const earlier = all.slice(
    0,
    all.findIndex((one) => one.id === id),
  );
  return earlier.some((one) => isDeploying(one) && one.kind !== 'rollback')
    ? history.find(isGood)
    : undefined;
}

/** Drafts the version of an earlier entry, with the settings that `change` makes of the current ones. */
async function draftReturn(
  mesh: MeshParts,
  app: string,
  { digest, generation: rollbackTo }: Deployment,
  origin: Origin | undefined,
  change?: { readonly of: (now: Configuration) => Configuration; readonly isForced: boolean },
): Promise<Drafted> {
  const [plan, settled] = [await planOf(mesh, app), await mesh.fabric.settled(app)];
  const { min, max, strategy } = settled ?? plan;
  const now = settled?.configuration ?? (await settingsAt(mesh, app, plan.restart));
  const configuration = change?.of(now) ?? now;
  const request: Draft = {
    app,
    digest,
    min,
    max,
    strategy,
    rollbackTo,
    ...(settled && { hosts: settled.hosts }),
    ...(await restoredGate(mesh, app, settled)),
    ...(change?.isForced ? { configuration } : await ifChanged(mesh, app, configuration)),
    ...(origin && { origin }),
  };
  return { request, cancelsUnfinished: settled !== null };
}

async function draftRollback(
  mesh: MeshParts,
  { app, id, generation, withSettings, origin }: RollbackRequest,
): Promise<Drafted> {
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
  const running = generation === undefined ? await beforeUnfinished(mesh, app, id) : undefined;
  if (running && !withSettings) {
    const base = (await mesh.fabric.settled(app))?.base;
    const staysStopped = base ? base.outcome === 'stopped' : plan.intent === 'stop';
    return { ...(await draftReturn(mesh, app, running, origin)), staysStopped };
  }
  const target = running ?? (await rollbackTarget(mesh, plan, generation, withSettings));
  if (target === undefined && generation !== undefined)
    throw refusal(`generation ${generation} did not succeed or does not exist`);
  if (target === undefined)
    throw refusal(
      `no earlier deployment with a different package ${withSettings ? 'or different settings ' : ''}succeeded, apart from those already rolled back`,
      (await rollbackTarget(mesh, plan, undefined, true)) === undefined
        ? `To return to a specific generation from \`mesh history ${app}\`, run: mesh rollback ${app} GENERATION`
        : `To undo the last change to its variables and secrets, run: mesh rollback ${app} --settings`,
    );
  const then = await settingsAt(mesh, app, target.restart);
  const of = (now: Configuration) => withRunVariablesOf(then, withSettings ? then : now);
  return draftReturn(mesh, app, target, origin, { of, isForced: withSettings });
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
  origin?: Origin,
  signal?: AbortSignal,
): Promise<void> {
  const { fabric, clock, ports, paths, servers } = mesh;
  const isDeployed = (await fabric.requests(app)).some(isDeploying);
  const find = async () => {
    const plan = await fabric.plan(app);
    const home = (await fabric.dataHomes()).find((one) => one.app === app);
    const hasData = home !== undefined || existsSync(join(paths.data, app));
    if (plan === null && !isDeployed && !(withData && hasData)) throw unknownApp(app);
    const processes = (await processesOf(mesh, app)).map((one) => one.app);
    if (withData) await refuseSharedData(mesh, app, [app, ...processes]);
    return { plan, home, processes };
  };
  // A removal that is refused cancels nothing.
  const apps = [app, ...(await find()).processes];
  await using request = await mesh.requests.open(apps, 'removal', origin);
  if ((await fabric.plan(app)) !== null)
    await fabric.stopApp(app, undefined, { stepOf: request.id });
  await request.awaitTurn(app, { signal });

  const { plan, home, processes } = await find();
  const step: Origin = { request: request.id };
  await attemptAll(processes, (process) => removeApp(mesh, process, false, false, step));
  const deadline = clock.monotonicNow() + REMOVE_TIMEOUT_MS;
  while ((await instanceRows(mesh, { app, withJobs: true })).length > 0) {
    if (clock.monotonicNow() > deadline) throw stillRunning(app);
    await pause(clock, REMOVE_POLL_MS);
  }
  // A process keeps its directory if its copy fails, and must not block `--data` for its app.
  if (!withData && plan?.ties?.partOf === undefined) await rescueDatabases(mesh, app);
  if (plan !== null || (isDeployed && origin === undefined))
    await fabric.removeApp(app, keepsSettings);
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
 * states may be skipped. If the change lives on in a later generation, that one is followed.
 */
async function* followDeployment(
  mesh: MeshParts,
  app: string,
  generation: number,
  signal?: AbortSignal,
): AsyncGenerator<DeploymentProgress> {
  viewOf(mesh, app);
  let wake = Promise.withResolvers<void>();
  const stops = new Map<string, () => void>();
  const abort = (): void => wake.resolve();
  signal?.addEventListener('abort', abort, { once: true });
  try {
    while (signal?.aborted !== true) {
      const processes = (await processesOf(mesh, app)).map((one) => one.app);
      for (const one of [app, ...processes])
        if (!stops.has(one))
          stops.set(
            one,
            mesh.fabric.watchApp(one, () => wake.resolve()),
          );
      wake = Promise.withResolvers<void>();
      if (signal?.aborted) return;

      const view = viewOf(mesh, app);
      const carrier = carrierOf(view.deployments, generation);
      const progress = carrier && (await progressWith(mesh, view, carrier.generation, processes));
      if (!progress) return;
      const { outcome } = progress.deployment;
      if (outcome === 'succeeded') yield await withWarning(mesh, progress);
      else
        yield outcome === 'stopped' ? await afterStop(mesh, view, generation, progress) : progress;
      if (outcome !== 'pending') return;
      await wake.promise;
    }
  } finally {
    for (const stop of stops.values()) stop();
    signal?.removeEventListener('abort', abort);
  }
}

/** A change that a stop has kept has succeeded, although its rollout was ended. */
async function afterStop(
  { fabric }: MeshParts,
  { plan, deployments }: AppView,
  generation: number,
  progress: DeploymentProgress,
): Promise<DeploymentProgress> {
  const own = deployments.find((one) => one.generation === generation);
  const requests = await fabric.requests(plan.ties?.partOf ?? plan.app);
  if (!own || !isKeptByStop(own, plan) || requests.some(({ kind }) => kind === 'removal'))
    return progress;
  return {
    ...progress,
    deployment: { ...own, outcome: 'succeeded' },
    warning: `${plan.app} is stopped. The change applies at its next start.`,
  };
}

/**
 * A deployment's progress, including the processes deployed with it. It succeeds only when all of
 * them have.
 */
async function progressWith(
  mesh: MeshParts,
  view: AppView,
  generation: number,
  processes: readonly string[],
): Promise<DeploymentProgress | null> {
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
