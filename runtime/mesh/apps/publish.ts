/** Checks the draft of a plan, runs its release command, and publishes it. The commands share this. */
import { isDeepStrictEqual } from 'node:util';
import type { Settled } from '../../../actors/workload/ports/fabric.ts';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { gateToStore, widenedField } from '../../../machines/workload/gate.schema.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type {
  Configuration,
  Deployment,
  Plan,
  PlanRequest,
  ProcessRequest,
} from '../../../machines/workload/plan.ts';
import { manifestFor } from '../../../machines/workload/related-apps.ts';
import {
  adjustedFor,
  claimOf,
  rangeName,
  withStopFirst,
} from '../../../machines/workload/requests.ts';
import { wasReleased } from '../../../machines/workload/unfinished.ts';
import { watchAccess } from '../access/revocation.ts';
import { refuseDowngrade } from '../certificates/certificate-control.ts';
import type { MeshParts } from '../compose.ts';
import type { RunRequest } from '../control/mesh-control.ts';
import { refuseWithoutData } from '../data/data-guards.ts';
import { rescueDatabases } from '../data/rescue.ts';
import { serverForVolume } from '../servers/drained.ts';
import { refuseFullDisks } from '../server-api/server-views.ts';
import { missingApp } from './mesh-view.ts';
import { release } from '../jobs/one-offs.ts';
import { outdatedJobWarnings } from '../jobs/outdated-jobs.ts';
import { authorizeChange, type NextVersion } from './authorize-change.ts';
import { gateWarnings, refuseOpening } from './gate-guard.ts';
import { assertFree } from './held-apps.ts';
import { pruneVersions } from './orphans.ts';
import type { Checked, Command, Ready } from './requests.ts';
import { processesFor, tiesFor } from './processes.ts';

export const NO_SETTINGS: Configuration = { env: {}, secrets: {} };

export async function planOf(mesh: MeshParts, app: string): Promise<Plan> {
  const plan = await mesh.fabric.plan(app);
  if (plan === null) throw await missingApp(mesh, app);
  return plan;
}

export type Draft = Omit<PlanRequest, 'version' | 'nutrients'>;

export interface Drafted {
  readonly request: Draft;
  /** The instance count of each process type. Null leaves the processes untouched. */
  readonly counts?: RunRequest['processes'] | null;
  /** True if it replaces an unfinished version. */
  readonly cancelsUnfinished?: boolean;
  /** As in `Condition`. */
  readonly onlyRunning?: readonly string[];
  /** As in `Condition`. */
  readonly names?: readonly string[];
  readonly warnings?: readonly string[];
  /** The cron jobs that a warning may name. Default: all that the user has access to. */
  readonly jobs?: readonly string[] | undefined;
}

type Sender = Omit<Command<Plan>, 'check'>;

interface Candidate extends NextVersion {
  readonly request: Draft;
  readonly settings: Configuration | null;
}

/** Each feature's check before a deployment. They run in this order, and any one can reject it. */
const PREFLIGHT_CHECKS: Record<string, (mesh: MeshParts, next: Candidate) => unknown> = {
  hold: (mesh, { request }) => assertFree(mesh, request),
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
export function publish(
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
  drafted: Drafted,
  released: Release,
): Promise<Checked<Plan>> {
  const { request: draft, counts, cancelsUnfinished, onlyRunning, names = [] } = drafted;
  const { fabric, repo, ports } = mesh;
  const { app, digest } = draft;
  const packed = await repo.manifest(digest);
  const adjusted = adjustedFor(await fabric.requests(app), sender.id);
  // A job has no instances.
  const scaled =
    packed.schedule === undefined ? await withNewerRange(mesh, draft, adjusted) : draft;
  const request = await withNewerSettings(mesh, scaled, adjusted);

  const ties = await tiesFor(mesh, request, packed);
  const manifest = manifestFor(app, packed, ties);
  const others =
    counts === null || ties.partOf !== undefined
      ? undefined
      : await processesFor(mesh, app, manifest, counts, cancelsUnfinished);
  const processes = await Promise.all(
    (others?.processes ?? []).map((one) => withNewerRange(mesh, one, adjusted)),
  );
  const apps = [request, ...processes].map((one) => one.app);

  // Access can be revoked at any time, so it is checked before, during and after the slow steps.
  const authorized = () => authorizeChange(mesh, request, { manifest, ties, apps });
  await authorized();
  const settings = request.configuration ?? (await fabric.configuration(app));
  for (const preflight of Object.values(PREFLIGHT_CHECKS))
    await preflight(mesh, { request, manifest, ties, apps, settings });
  const outdated =
    sender.kind === 'adjustment'
      ? []
      : await outdatedJobWarnings(mesh, request, manifest, drafted.jobs);

  async function rescue(): Promise<Ready<Plan>> {
    const { min = 1, max = 1 } = (await fabric.plan(app)) ?? {};
    const addsInstances = request.max > 1 && (request.min > min || request.max > max);
    const rescued = await rescueDatabases(mesh, app, { digest, manifest, addsInstances });
    // A database moves to the volume after its instance has stopped, and before the release command.
    const isCarrying = rescued.carriedOn !== undefined;
    const dataOn =
      rescued.carriedOn ?? (manifest.data === true ? await serverForVolume(mesh) : undefined);
    const { cpu_milli: cpuMilli, memory_mb: memoryMb } = manifest.nutrients;
    const next: PlanRequest = {
      ...withStopFirst(request, rescued.stopFirst),
      ...(isCarrying && { strategy: 'stop_first' }),
      ties,
      ...(request.gate && { gate: gateToStore(request.gate, manifest.edge) }),
      ...(others && { processes: processes.map((one) => withStopFirst(one, rescued.stopFirst)) }),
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
        const plan = await fabric.publishIf(next, { ...condition, onlyRunning, names });
        if (typeof plan === 'string') return plan;
        await pruneVersions(mesh, app).catch((error: unknown) =>
          ports.warn('removing the files of old versions', error),
        );
        const warnings = [...rescued.warnings, ...(others?.warnings ?? []), ...unfinished];
        if (counts !== null) warnings.push(...(await gateWarnings(mesh, request, manifest)));
        warnings.push(...(drafted.warnings ?? []), ...outdated);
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

/** An adjustment that is newer than a request overrides the values of its draft. */
async function withNewerRange<Wanted extends ProcessRequest>(
  { fabric }: MeshParts,
  wanted: Wanted,
  adjusted: readonly string[],
): Promise<Wanted> {
  const now = adjusted.includes(rangeName(wanted.app)) && (await fabric.plan(wanted.app));
  return now ? { ...wanted, min: now.min, max: now.max } : wanted;
}

async function withNewerSettings({ fabric }: MeshParts, draft: Draft, adjusted: readonly string[]) {
  const { app, configuration: own } = draft;
  if (own === undefined || adjusted.length === 0) return draft;
  const now = (await fabric.configuration(app)) ?? NO_SETTINGS;
  const merged = (kind: 'env' | 'secrets') =>
    Object.fromEntries([
      ...Object.entries(own[kind]).filter(([name]) => !adjusted.includes(name)),
      ...Object.entries(now[kind]).filter(([name]) => adjusted.includes(name)),
    ]);
  return { ...draft, configuration: { ...own, env: merged('env'), secrets: merged('secrets') } };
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

export const missingSettings = (app: string, names: readonly string[]): Error =>
  fabricError('MESH_ERR_FABRIC_NEEDS', `Cannot deploy ${app}: it requires ${names.join(', ')}.`, {
    hint: `Run: mesh env set ${app} ${names[0]}=VALUE, or mesh secret set ${app} ${names[0]}.`,
    details: { app, missing: names },
  });

const noCoordinator = (app: string, digest: string): Error =>
  certificateError(
    'MESH_ERR_CERTIFICATE_NO_COORDINATOR',
    `Cannot deploy ${app}: it requires a mesh certificate, but this mesh has no Coordinator.`,
    { details: { app, digest } },
  );

/** The `configuration` of a draft. It is left out if it is the current one, because it replaces the instances. */
export async function ifChanged({ fabric }: MeshParts, app: string, configuration: Configuration) {
  const now = (await fabric.configuration(app)) ?? NO_SETTINGS;
  return isDeepStrictEqual(configuration, now) ? {} : { configuration };
}

/** The gate from before an unfinished deployment that has opened it. A stricter gate stays. */
export async function restoredGate({ fabric }: MeshParts, app: string, settled: Settled | null) {
  const gate = settled?.base && (await fabric.gate(app, settled.base.restart));
  return gate && widenedField(gate, await fabric.gate(app)) ? { gate } : {};
}
