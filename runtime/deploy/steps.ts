/** Computes the ordered changes that make a mesh match a project. */
import { isDeepStrictEqual } from 'node:util';
import { shortDigest } from '../../machines/kernel/ids.ts';
import type { SporeManifest } from '../../machines/workload/manifest.schema.ts';
import type { Plan } from '../../machines/workload/plan.ts';
import { manifestFor, processApp } from '../../machines/workload/related-apps.ts';
import type { AppSettings, RunRequest } from '../mesh/control/mesh-control.ts';
import { patched } from '../workload/folder-manifest.ts';
import { scheduleProblem, scheduleOf } from '../workload/schedule.ts';
import {
  parseHostClaim,
  formatHostClaim,
  OUTSIDE_PACKAGE,
  withoutPort,
  projectError,
  secretCommand,
  startOrder,
  type Project,
  type ProjectApp,
} from './apps-file.ts';
import { packageFields } from './package-fields.ts';
import { processStepsOf, type ProcessStep } from './process-settings.ts';

export interface MeshState {
  /** The plans of all apps in the mesh. */
  readonly plans: ReadonlyMap<string, Plan>;
  /** Settings by app. An app that was never deployed can have settings. */
  readonly settings: ReadonlyMap<string, AppSettings>;
  /** Manifests by digest. Packages stored only on another server are missing. */
  readonly manifests: ReadonlyMap<string, SporeManifest>;
  /** The digests in `manifests` whose signing key is no longer trusted. */
  readonly distrusted?: ReadonlySet<string>;
  /** The project that each app belongs to, if any. */
  readonly owners?: ReadonlyMap<string, string | undefined>;
}

export interface Step {
  readonly app: string;
  /** Human-readable changes, without variable values. If empty, the app is not deployed. */
  readonly changes: readonly string[];
  readonly request: RunRequest;
  readonly processes?: readonly ProcessStep[];
  /** The secrets to set before the deployment. */
  readonly secrets?: Readonly<Record<string, string>>;
  /** Those of `secrets` that are files. */
  readonly secretFiles?: readonly string[];
}

export const settingsIn = ({ settings }: MeshState, app: string): AppSettings =>
  settings.get(app) ?? { env: {}, secrets: [] };

export const hostsIn = (plan?: Plan): readonly string[] => (plan?.hosts ?? []).map(formatHostClaim);

/**
 * Computes the steps for a project whose sources are digests. Throws MESH_ERR_CLI_PROJECT_INVALID,
 * listing everything that the mesh is known to reject.
 */
export function stepsOf(project: Project, mesh: MeshState): readonly Step[] {
  const problems = [...project].flatMap(([app, entry]) => [...findProblems(app, entry, mesh)]);
  const waitsFor = new Map<string, readonly string[]>();
  for (const [app, { after, hosts }] of project) {
    const hostOwners: string[] = [];
    for (const [other, plan] of mesh.plans) {
      const taken = hostsIn(plan)
        .map(withoutPort)
        .find((host) => hosts.map(withoutPort).includes(host));
      if (other === app || taken === undefined) continue;
      if (project.has(other)) hostOwners.push(other);
      else
        problems.push(
          `${app} claims ${taken}, which belongs to ${other}, an app that is not in the file`,
        );
    }
    waitsFor.set(app, [...after, ...hostOwners]);
  }
  if (problems.length > 0) throw projectError('The project cannot be applied', problems);
  const order = startOrder(waitsFor, 'Release the moving host in a separate apply first');
  return [...project]
    .map(([app, entry]) => withMovingHosts(stepOf(app, withOnce(entry, mesh), mesh), project, mesh))
    .toSorted((one, other) => order.indexOf(one.app) - order.indexOf(other.app));
}

/** An app that runs `once` has no instances, unless its image turned out to have a port. */
const withOnce = (entry: ProjectApp, { manifests }: MeshState): ProjectApp =>
  entry.once && manifests.get(entry.source)?.type === 'worker'
    ? { ...entry, instances: { min: 0, max: 0 } }
    : entry;

/** A host that moves between apps stays with the old app until the new app is healthy. */
function withMovingHosts(step: Step, project: Project, { plans }: MeshState): Step {
  const { app, request } = step;
  const isAmong = (hosts: readonly string[]) => (host: string) =>
    hosts.map(withoutPort).includes(withoutPort(host));
  const others = [...project.keys()].filter((other) => other !== app);
  const leaving = hostsIn(plans.get(app)).filter(
    isAmong(others.flatMap((other) => project.get(other)?.hosts ?? [])),
  );
  const takesHosts = others
    .flatMap((other) => hostsIn(plans.get(other)))
    .some(isAmong(project.get(app)?.hosts ?? []));
  const hosts = [...(request.hosts ?? []), ...leaving.map(parseHostClaim)];
  return { ...step, request: { ...request, hosts, ...(takesHosts && { takesHosts: true }) } };
}

/** An exported file repeats the settings of each prebuilt package. Returns the keys that say anything else. */
function changedPackageKeys(app: string, entry: ProjectApp, mesh: MeshState): string[] {
  const keys = Object.keys(entry).filter((key) => !OUTSIDE_PACKAGE.includes(key));
  const manifest = mesh.manifests.get(entry.source);
  if (keys.length === 0 || manifest === undefined) return keys;

  const plan = mesh.plans.get(app);
  const ties = plan?.digest === entry.source ? plan.ties : undefined;
  const { fields } = packageFields(manifestFor(app, manifest, ties));
  return keys.filter((key) => !isDeepStrictEqual(patched(fields[key], entry[key]), fields[key]));
}

function* findProblems(app: string, entry: ProjectApp, mesh: MeshState): Generator<string> {
  const { secrets } = settingsIn(mesh, app);
  const manifest = mesh.manifests.get(entry.source);
  const given = { ...manifest?.runtime.env, ...entry.env };
  const needed = (manifest?.needs ?? []).filter((name) => !Object.hasOwn(given, name));
  for (const name of new Set([...entry.secrets, ...needed]))
    if (!secrets.includes(name) && entry.initialSecrets?.[name] === undefined)
      yield `${app} needs ${name} (${secretCommand(app, name, entry.secretFiles)})`;
  for (const name of secrets)
    if (Object.hasOwn(entry.env, name))
      yield `${name} is a secret of ${app}, but the file sets it in env (mesh env rm ${app} ${name})`;
  for (const one of processStepsOf(app, entry, mesh)) {
    if (!one.isNew && mesh.plans.get(one.app)?.ties?.partOf !== app)
      yield `${one.app} is a separate app, not a process of ${app}`;
    for (const name of one.isNew ? [] : one.missingSecrets)
      yield `${one.app} needs ${name} (mesh secret set ${one.app} ${name})`;
  }
  const changed = changedPackageKeys(app, entry, mesh).join(', ');
  if (changed !== '')
    yield `${changed} of ${app} cannot be set for a prebuilt package, because ${manifest ? 'its manifest is signed' : 'this server cannot compare them with its manifest'}`;
  if (manifest === undefined) return;
  if (entry.once !== undefined && !manifest.image)
    yield `once of ${app} needs an image as the source`;
  for (const name of Object.keys(entry.processes ?? {}))
    if (!Object.hasOwn(manifest.processes ?? {}, name)) yield `${app} has no process ${name}`;
  if (manifest.name !== app && mesh.plans.get(app)?.digest !== entry.source)
    yield `the package of ${app} is called ${manifest.name}`;
  const schedule = scheduleOf(manifest);
  const problem = schedule && scheduleProblem(schedule);
  if (problem) yield `the schedule of ${app} ${problem}`;
  if (schedule && entry.instances) yield `${app} is a job, which has no instances`;
}

function stepOf(app: string, entry: ProjectApp, mesh: MeshState): Step {
  const { source, project, instances, strategy, hosts, env } = entry;
  const steps = processStepsOf(app, entry, mesh);
  const processes = Object.fromEntries([
    ...Object.entries(entry.processes ?? {}).filter(([, one]) => typeof one === 'number'),
    ...steps.filter(({ isNew }) => isNew).map(({ name }) => [name, 0]),
  ]) as Record<string, number>;
  const plan = mesh.plans.get(app);
  const packageDiff = plan ? packageChanges(plan.digest, source, mesh) : ['new'];
  const before = settingsIn(mesh, app).env;
  const envDiff = [
    ...listChanges('variable', Object.keys(before), Object.keys(env)),
    ...Object.keys(env)
      .filter((name) => Object.hasOwn(before, name) && before[name] !== env[name])
      .map((name) => `change variable ${name}`),
  ];
  const secrets = Object.entries(entry.initialSecrets ?? {}).filter(
    ([name]) => !settingsIn(mesh, app).secrets.includes(name),
  );
  const changes = [
    ...packageDiff,
    ...(plan && project && mesh.owners?.get(app) !== project ? [`join project ${project}`] : []),
    ...(plan ? planChanges(plan, entry) : []),
    ...(plan ? processChanges(plan, entry, mesh) : []),
    ...listChanges('host', hostsIn(plan), hosts),
    ...envDiff,
    ...secrets.map(([name]) => `set secret ${name}`),
    ...steps.flatMap(({ name, env, range }) => [
      ...(env ? [`change variables of ${name}`] : []),
      ...(range ? [`scale ${name} to ${formatRange(range)}`] : []),
    ]),
  ];
  const request: RunRequest = {
    app,
    digest: plan && packageDiff.length === 0 ? plan.digest : source,
    anyName: true,
    hosts: hosts.map(parseHostClaim),
    variables: env,
    ...instances,
    ...(entry.processes && { processes }),
    ...(strategy && { strategy }),
    ...(project && { origin: { project } }),
  };
  return {
    app,
    changes,
    request,
    ...(steps.length > 0 && { processes: steps }),
    ...(secrets.length > 0 && { secrets: Object.fromEntries(secrets) }),
    ...(entry.secretFiles && { secretFiles: entry.secretFiles }),
  };
}

const formatRange = ({ min, max }: Pick<Plan, 'min' | 'max'>): string =>
  min === max ? String(min) : `${min} to ${max}`;

function* planChanges(plan: Plan, { instances, strategy }: ProjectApp): Generator<string> {
  if (plan.intent === 'stop') yield 'start';
  if (instances && formatRange(instances) !== formatRange(plan))
    yield `instances ${formatRange(plan)} → ${formatRange(instances)}`;
  if (strategy && strategy !== plan.strategy) yield `strategy ${plan.strategy} → ${strategy}`;
}

/** Returns the plans of the processes in an app's current version, by process name. */
export const processesIn = (
  { plans }: MeshState,
  { app, digest }: Plan,
): ReadonlyMap<string, Plan> =>
  new Map(
    [...plans.values()]
      .filter((one) => one.ties !== undefined && one.ties.partOf === app && one.digest === digest)
      .map((one) => [one.app.slice(app.length + 1), one]),
  );

/** Returns the instance count of each of an app's processes. */
export const countsIn = (mesh: MeshState, plan: Plan): Record<string, number> =>
  Object.fromEntries([...processesIn(mesh, plan)].map(([name, { min }]) => [name, min]));

function* processChanges(plan: Plan, entry: ProjectApp, mesh: MeshState): Generator<string> {
  const known = processesIn(mesh, plan);
  for (const name of Object.keys(mesh.manifests.get(plan.digest)?.processes ?? {})) {
    const [one, count] = [known.get(name), entry.processes?.[name]];
    if (
      one === undefined ? !mesh.plans.has(processApp(plan.app, name)) : one.intent !== plan.intent
    )
      yield `start ${name}`;
    if (one && typeof count === 'number' && String(count) !== formatRange(one))
      yield `${name} ${formatRange(one)} → ${count}`;
  }
}

const listChanges = (kind: string, from: readonly string[], to: readonly string[]): string[] => [
  ...to.filter((one) => !from.includes(one)).map((one) => `add ${kind} ${one}`),
  ...from.filter((one) => !to.includes(one)).map((one) => `remove ${kind} ${one}`),
];

/**
 * A different checkout or key gives the same files a different digest. That alone must not restart
 * a database, unless its current package is no longer trusted and so could not start again.
 */
function packageChanges(from: string, to: string, mesh: MeshState): readonly string[] {
  if (from === to) return [];
  const { manifests, distrusted } = mesh;
  const [before, after] = [manifests.get(from), manifests.get(to)];
  if (!before || !after) return [`package ${shortDigest(from)} → ${shortDigest(to)}`];
  const keys = Object.keys({ ...before, ...after }) as (keyof SporeManifest)[];
  return [
    ...(before.integrity.binary_sha256 === after.integrity.binary_sha256 ? [] : ['change files']),
    ...(distrusted?.has(from) === true ? ['sign with a key that is trusted'] : []),
    ...keys
      .filter((key) => key !== 'integrity' && !isDeepStrictEqual(before[key], after[key]))
      .map((key) =>
        key === 'version' ? `version ${before[key]} → ${after[key]}` : `change ${key}`,
      ),
  ];
}
