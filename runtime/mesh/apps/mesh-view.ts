/** Builds the status views of a running mesh from the fabric and the supervision tree. */
import { instancePath, pairPath } from '../../../actors/workload/paths.ts';
import type { AppView } from '../../../actors/workload/ports/fabric.ts';
import { CodedError, codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import { gateIn } from '../../../machines/workload/gate.schema.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { DEFAULT_SETTINGS } from '../../../machines/workload/instance-rules.ts';
import { nextRunMs, scheduleOf } from '../../workload/schedule.ts';
import { stateText } from '../../../supervisor/describe.ts';
import {
  secureHosts,
  type Deployment,
  type Endpoint,
  type Plan,
  type SlotReport,
} from '../../../machines/workload/plan.ts';
import { formatLost, formatRequest } from '../../../machines/workload/requests.ts';
import type { HostCertificate } from '../../edge/tls/acme.ts';
import type { Https } from '../../edge/tls/https.ts';
import { keyId } from '../../workload/spore/signing.ts';
import { certificateOf } from '../certificates/certificate-view.ts';
import type { MeshParts } from '../compose.ts';
import type { DeploymentProgress, JobView } from '../control/mesh-control.ts';
import { blockedTimeOf, failureOf, formatBlocked, wasInterrupted } from '../jobs/job-history.ts';
import { manifestOfPlan } from '../jobs/jobs.ts';
import type { AppStatus, InstanceView } from '../../workload/mesh-status.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import { broadcast } from '../servers/broadcast.ts';
import { volumeBlockerOf, blockerOf, formatBlocker } from './blockers.ts';

export const unknownApp = (app: string) =>
  fabricError('MESH_ERR_FABRIC_UNKNOWN_APP', `There is no app named ${app}.`, { details: { app } });

/** The error for an app without a plan, which may be in the release command of its first deployment. */
export async function missingApp(mesh: MeshParts, app: string): Promise<CodedError> {
  const requests = (await mesh.requests.inProgress(app)).map((one) => mesh.requests.viewOf(one));
  const first = requests.find(({ version }) => version !== undefined);
  if (first === undefined) return unknownApp(app);
  return fabricError(
    'MESH_ERR_FABRIC_UNKNOWN_APP',
    `${app} is not deployed yet. It is ${formatRequest(first)}.`,
    {
      hint: first.expires
        ? formatLost(first)
        : 'Try again when that has finished. `mesh ps` lists the release command.',
      details: { app, requests },
    },
  );
}

/** The innermost state of an instance's state machine: `running.up.healthy` becomes `healthy`. */
function instanceState({ tree }: MeshParts, { node: agent, instance }: InstanceRecord): string {
  const snapshot = tree.snapshotOf(instancePath(agent, instance));
  if (snapshot === undefined || !('value' in snapshot)) return 'unattended';
  return stateText(snapshot.value).split('.').at(-1) ?? 'unattended';
}

interface RowFilter {
  readonly app?: string;
  /** Also lists active job runs and release commands. Default: false. */
  readonly withJobs?: boolean;
}

/**
 * Lists the instances of all servers. Servers that do not respond in time are omitted;
 * `silentMachines` lists them.
 */
export async function instanceRows(
  mesh: MeshParts,
  filter: RowFilter = {},
): Promise<InstanceView[]> {
  const own = ownInstanceRows(mesh, filter);
  const { servers } = mesh;
  if (servers === undefined) return own;
  const { app, withJobs } = filter;
  const query = new URLSearchParams({ ...(app && { app }), ...(withJobs && { jobs: '' }) });
  const path = `/instances?${query.toString()}`;
  const [rows, { responses }] = await Promise.all([own, broadcast<InstanceView[]>(mesh, path)]);
  return [rows, ...responses.values()].flat().toSorted(compareRows);
}

export async function ownInstanceRows(
  mesh: MeshParts,
  { withJobs = false, ...filter }: RowFilter = {},
): Promise<InstanceView[]> {
  const records = await mesh.fabric.instances(filter);
  const reports = new Map<string, SlotReport>();
  for (const app of new Set(records.map((record) => record.app)))
    for (const report of await mesh.fabric.slotReports(app))
      reports.set(`${app} ${report.node} ${report.ordinal}`, report);
  const reportOf = ({ app, node: agent, ordinal }: InstanceRecord): SlotReport | undefined =>
    reports.get(`${app} ${agent} ${ordinal}`);
  const rows = records.map(async (record): Promise<InstanceView> => ({
    app: record.app,
    node: record.node,
    instance: record.instance,
    role: record.role,
    state:
      (await unreportedState(mesh, record)) ??
      stateOf(instanceState(mesh, record), record, reportOf(record)),
    pid: record.process?.pid ?? null,
    ...(await addressOf(mesh, record)),
    digest: record.digest,
    version: record.version,
    restarts: reportOf(record)?.restarts ?? 0,
    since: new Date(record.createdAtMs).toISOString(),
    identity: identityOf(mesh, record),
  }));
  const runs = withJobs
    ? [mesh.jobRuns, mesh.releaseRuns].flatMap((all) => all.rows(filter.app))
    : [];
  return [...(await Promise.all(rows)), ...runs].toSorted(compareRows);
}

/**
 * The port or socket that an instance listens on. Falls back to the port if the manifest is
 * unreadable.
 */
async function addressOf(
  { ports: { files } }: MeshParts,
  { digest, instance, port }: InstanceRecord,
): Promise<Pick<InstanceView, 'port' | 'socket'>> {
  const { socket } = await files.settings(digest, instance).catch(() => DEFAULT_SETTINGS);
  return socket === undefined ? { port } : { port: null, socket };
}

/**
 * The state of an instance whose slot cannot store its report, or undefined for any other instance.
 * Such a slot keeps restarting and checks no health. These states also tell the other servers that
 * the stored report is stale.
 */
async function unreportedState({ ports }: MeshParts, record: InstanceRecord) {
  if (ports.unreported?.has(pairPath(record)) !== true) return undefined;
  const isAlive = record.process === null || (await ports.processes.isAlive(record.process));
  return isAlive ? 'unknown' : 'gone';
}

/** The agents whose stored reports of an app are stale, because they cannot store newer ones. */
export function staleAgents(
  { ports, servers }: MeshParts,
  { assignments, reports }: AppView,
  instances: readonly InstanceView[],
): ReadonlySet<string> {
  const own = assignments.filter((slot) => ports.unreported?.has(pairPath(slot)));
  const flagged = instances.filter(({ state }) => state === 'unknown' || state === 'gone');
  const unconfirmed = reports.filter(({ node: agent, state }) => {
    const server = servers?.serverOf(agent);
    const isFull = server !== undefined && servers?.hasFullDisk(server) === true;
    return isFull && state !== 'stopped' && !instances.some((one) => one.node === agent);
  });
  return new Set([...own, ...flagged, ...unconfirmed].map(({ node: agent }) => agent));
}

/** A crash-looping instance is not reported as healthy just because it is up at the moment. */
const stateOf = (state: string, { role }: InstanceRecord, report?: SlotReport): string =>
  role !== 'retired' && report?.state === 'crash_looping' ? 'crash looping' : state;

/** A summary of the instance's certificate. The certificate list has the details. */
function identityOf(mesh: MeshParts, record: InstanceRecord): InstanceView['identity'] {
  const seen = certificateOf(mesh, record);
  if (seen === null) return null;
  const { spiffeId, state, notAfter, served } = seen;
  return { spiffeId, state, notAfter, ...(served && { served }) };
}

const sortKey = ({ app, node: agent, role, instance }: InstanceView): string =>
  `${app} ${agent.padStart(80)} ${role} ${instance}`;

const compareRows = (a: InstanceView, b: InstanceView) => sortKey(a).localeCompare(sortKey(b));

type Verdict = Pick<AppStatus, 'state' | 'why' | 'whyCode'>;

/** An app's state, with a sentence of explanation if the state alone does not give the reason. */
function verdictOf({ plan, deployments, assignments, reports }: AppView): Verdict {
  const [newest] = deployments;
  const why = newest?.reason?.message ?? null;
  if (newest?.outcome === 'pending')
    return { state: 'deploying', why: `Generation ${plan.generation} is being deployed.` };
  if (plan.intent === 'stop')
    return newest?.outcome === 'failed'
      ? { state: 'failed', why: why ?? 'The first deployment failed.' }
      : { state: 'stopped', why: null };
  if (plan.max === 0 && reports.every(({ state }) => state === 'stopped'))
    return { state: 'stopped', why: 'It is scaled to zero.' };
  const looping = reports.find(({ state }) => state === 'crash_looping');
  if (looping)
    return {
      state: 'crash_looping',
      why: `${looping.node}: ${looping.reason?.message ?? 'it keeps exiting.'}`,
    };
  const serving = reports.filter(({ state }) => state === 'serving').length;
  if (serving < assignments.length || assignments.length === 0)
    return {
      state: 'degraded',
      why: `${serving} of ${assignments.length} instances are healthy.`,
    };
  return { state: 'running', why: null };
}

/**
 * The current view of one app. Throws MESH_ERR_FABRIC_UNKNOWN_APP or MESH_ERR_FABRIC_UNAVAILABLE.
 */
export function viewOf({ fabric }: MeshParts, app: string): AppView {
  let seen: AppView | null | undefined;
  fabric.watchApp(app, (view) => (seen = view))();
  if (seen === undefined)
    throw fabricError(
      'MESH_ERR_FABRIC_UNAVAILABLE',
      `The state of ${app} cannot be read right now.`,
    );
  if (seen === null) throw unknownApp(app);
  return seen;
}

const imageFlag = ({ repo }: MeshParts, digest: Digest) =>
  repo.manifest(digest).then(
    ({ image }) => image && { isImage: true },
    () => undefined,
  );

async function gateFields({ repo, fabric }: MeshParts, { app, digest, restart, ties }: Plan) {
  if (ties?.partOf !== undefined) return undefined;
  // The app's state already reports an unreadable package.
  const manifest = await repo.manifest(digest).catch(() => undefined);
  const gate = gateIn({ ...manifest?.edge, ...(await fabric.gate(app, restart)) });
  return gate && { gate: Object.keys(gate) };
}

async function signerOf({ repo }: MeshParts, digest: Digest): Promise<string | null> {
  try {
    const { integrity } = await repo.manifest(digest);
    return keyId(Buffer.from(integrity.public_key, 'base64'));
  } catch {
    // An app is still listed if its package is missing or damaged.
    return null;
  }
}

/**
 * Refines `verdictOf`: a job waiting for its next run is scheduled, not stopped, and an app without
 * its data is degraded.
 */
async function stateOfApp(mesh: MeshParts, view: AppView): Promise<Verdict> {
  const verdict = verdictOf(view);
  const { plan } = view;
  const isWanted = plan.intent === 'run' || verdict.state === 'failed';
  const volume = isWanted ? await volumeBlockerOf(mesh, plan.app) : undefined;
  if (volume !== undefined)
    return {
      state: plan.intent === 'run' ? 'degraded' : 'failed',
      why: formatBlocker(volume),
      whyCode: 'volume_unavailable',
    };
  const isShort = verdict.state === 'deploying' || verdict.state === 'degraded';
  const blocker = isShort ? await blockerOf(mesh, plan) : undefined;
  if (blocker) return { ...verdict, why: `${verdict.why} ${formatBlocker(blocker)}` };
  if (verdict.state !== 'stopped' || plan.intent === 'stop') return verdict;
  const schedule = scheduleOf(await manifestOfPlan(mesh, plan));
  const next = schedule && nextRunMs(schedule, mesh.clock.now());
  return next === null
    ? verdict
    : { state: 'scheduled', why: `The next run is at ${new Date(next).toISOString()}.` };
}

/** Replaces a verdict that rests on missing reports. */
function withStale(verdict: Verdict, stale: ReadonlySet<string>): Verdict {
  if (stale.size === 0 || verdict.state === 'failed' || verdict.whyCode) return verdict;
  const unknown =
    `The state of its instances on ${[...stale].join(', ')} is unknown, because it cannot be stored. ` +
    'Check whether the disk is full.';
  const isKept = verdict.state === 'deploying' || verdict.state === 'crash_looping';
  return isKept
    ? { ...verdict, why: `${verdict.why} ${unknown}` }
    : { state: 'degraded', why: unknown };
}

const failedWith = (error: unknown): Verdict => ({
  state: 'failed',
  why: [errorMessage(error), ...(error instanceof CodedError ? [error.hint] : [])].join(' '),
});

/** Marks a job as `failed` from a failed or blocked run until the next successful one. */
export async function withLastRun(
  status: AppStatus,
  jobOf: (app: string) => Promise<JobView>,
): Promise<AppStatus> {
  if (status.state !== 'scheduled') return status;
  try {
    const { runs } = await jobOf(status.app);
    const last = runs.find((run) => run.endedAt !== null && !wasInterrupted(run));
    const failure = last && failureOf(last);
    const blocked = blockedTimeOf(runs);
    const problem = failure
      ? `The run at ${last.startedAt} failed. ${failure}`
      : blocked && `The ${formatBlocked(blocked)}.`;
    if (!problem) return status;
    return { ...status, state: 'failed', why: `${problem} ${status.why}`, whyCode: 'run_failed' };
  } catch (error) {
    // The job was stopped in the meantime.
    if (codeOf(error) === 'MESH_ERR_FABRIC_INVALID') return status;
    return { ...status, ...failedWith(error) };
  }
}

/** The status of all apps, querying the other servers only once. */
export async function appStatuses(mesh: MeshParts): Promise<readonly AppStatus[]> {
  const [apps, rows] = await Promise.all([mesh.fabric.apps(), instanceRows(mesh)]);
  const byApp = Map.groupBy(rows, ({ app }) => app);
  const statuses = apps.map((app) =>
    appStatus(mesh, app, byApp.get(app) ?? []).catch((error: unknown) => {
      // The app was removed in the meantime.
      if (codeOf(error) === 'MESH_ERR_FABRIC_UNKNOWN_APP') return [];
      throw error;
    }),
  );
  return (await Promise.all(statuses)).flat();
}

/** Whether the agent's server is reachable. Reports from an unreachable server are stale. */
export function isReachable({ servers }: MeshParts, row: { readonly node: string }): boolean {
  const server = servers?.serverOf(row.node);
  return server === undefined || servers?.isUnreachable(server) !== true;
}

export async function appStatus(
  mesh: MeshParts,
  app: string,
  instances?: readonly InstanceView[],
): Promise<AppStatus> {
  const requests = (await mesh.requests.inProgress(app)).map((one) => mesh.requests.viewOf(one));
  if (requests.length > 0 && (await mesh.fabric.plan(app)) === null)
    throw await missingApp(mesh, app);
  const rows = instances ?? (await instanceRows(mesh, { app }));
  const all = viewOf(mesh, app);
  const stale = staleAgents(mesh, all, rows);
  const reports = all.reports.filter((one) => isReachable(mesh, one) && !stale.has(one.node));
  const view = { ...all, reports };
  const isGone = ({ instance }: Endpoint): boolean =>
    rows.some((row) => row.instance === instance && row.state === 'gone');
  const serviceAddress = mesh.services.tcpAddressOf(app);
  return {
    app,
    ...withStale(await stateOfApp(mesh, view).catch(failedWith), stale),
    plan: view.plan,
    signedBy: await signerOf(mesh, view.plan.digest),
    ...(await imageFlag(mesh, view.plan.digest)),
    ...(await gateFields(mesh, view.plan)),
    budget: await mesh.fabric.budget(app),
    slots: view.reports,
    endpoints: (await mesh.fabric.endpoints(app)).filter(
      (one) => isReachable(mesh, one) && !isGone(one),
    ),
    ...(serviceAddress !== undefined && { serviceAddress }),
    instances: rows,
    deployments: view.deployments.map((one) => withoutSecrets(mesh, one)),
    requests,
    ...(mesh.https && { certificates: certificatesOf(mesh.https, view.plan) }),
    lastEnd: mesh.instanceEvents.of(app).findLast(({ reason }) => reason !== null) ?? null,
    lastFailure: mesh.routes.routeOf(app)?.failures.last ?? null,
  };
}

/** The stored history can have output that was not masked when it was copied. */
function withoutSecrets({ logSecrets }: MeshParts, deployment: Deployment): Deployment {
  const { app, reason } = deployment;
  if (!reason?.logTail) return deployment;
  const logTail = reason.logTail.map(logSecrets.maskOf(app));
  return { ...deployment, reason: { ...reason, logTail } };
}

const certificatesOf = (https: Https, { hosts = [] }: Plan): readonly HostCertificate[] =>
  secureHosts(hosts).map((host) => https.certificateOf(host));

/** The progress of a generation's deployment, or null if it is not in the history. */
export async function progressOf(
  mesh: MeshParts,
  view: AppView,
  generation: number,
): Promise<DeploymentProgress | null> {
  const deployment = view.deployments.find((one) => one.generation === generation);
  if (deployment === undefined) return null;
  const { app } = deployment;
  const current = view.reports.filter((report) => report.generation === generation);
  const count = (...states: SlotReport['state'][]): number =>
    current.filter(({ state }) => states.includes(state)).length;
  const endpoints = await mesh.fabric.endpoints(app);
  const digestOf = new Map(view.deployments.map((one) => [one.generation, one.digest]));
  digestOf.set(view.plan.generation, view.plan.digest);
  const digests = endpoints.flatMap((endpoint) => digestOf.get(endpoint.generation) ?? []);
  const blocker = deployment.outcome === 'pending' && (await blockerOf(mesh, view.plan));
  return {
    deployment,
    ...(blocker && { waiting: formatBlocker(blocker) }),
    wanted: view.plan.generation === generation ? view.assignments.length : 0,
    ready: count('candidate_ready', 'serving'),
    serving: count('serving'),
    slots: current,
    servingDigests: [...new Set(digests)],
    reason: deployment.reason,
    ...(deployment.reason && (await imageFlag(mesh, deployment.digest))),
  };
}
