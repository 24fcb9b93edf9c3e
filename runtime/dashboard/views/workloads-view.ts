import { formatRequest } from '../../../machines/workload/requests.ts';
import { instancePath } from '../../../actors/workload/paths.ts';
import { formatDeployer, formatChanges, formatCommit } from '../../../machines/workload/changes.ts';
import type { Deployment, SlotReport } from '../../../machines/workload/plan.ts';
import { appAddress } from '../../workload/app-address.ts';
import type { InstanceEvent } from '../../workload/instance-events.ts';
import type { AppStatus, InstanceView, MeshInfo } from '../../workload/mesh-status.ts';
import type {
  DeploymentLine,
  FailureLine,
  InstanceLine,
  ProgressLine,
  Trend,
  WorkloadLine,
  WorkloadsView,
} from '../ui/views.types.ts';
import type { MeshSource, MeshUsage } from './mesh-source.types.ts';
import { byMinute, roundedUsage } from './usage-history.ts';

/** The most deployments shown per app. `mesh history` lists all of them. */
const DEPLOYMENTS_MAX = 10;
/** The number of log lines shown for an app's last failure. */
const LOG_LINES = 10;
/** The most apps to list. */
export const APPS_MAX = 500;
/** Older exits no longer count as a current failure. */
const FAILURE_AGE_MS = 600_000;

/**
 * Builds the app list, sorted by name, with instances, usage and recent deployments. A caller that
 * polls passes caching versions of `statusesOf` and `lineOf`.
 */
export async function workloadsView(
  source: MeshSource,
  statusesOf: (conditions: string) => Promise<readonly AppStatus[]> = () => source.apps(),
  lineOf = (
    status: AppStatus,
    info: MeshInfo,
    usage: MeshUsage | undefined,
  ): Promise<WorkloadLine> => workloadLine(source, status, info, usage),
): Promise<WorkloadsView> {
  const [info, usage, problems = []] = await Promise.all([
    source.info(),
    source.usage?.(),
    source.problems?.(),
  ]);
  const unreachable = (usage?.machines ?? []).flatMap(({ name, load }) => (load ? [] : [name]));
  const apps = await statusesOf(JSON.stringify([problems, unreachable]));
  const shown = apps.toSorted((a, b) => (a.app < b.app ? -1 : 1)).slice(0, APPS_MAX);
  return {
    available: true,
    troubles: problems,
    apps: await Promise.all(shown.map((app) => lineOf(app, info, usage))),
    nodes: usage?.machines.flatMap(({ nodes: agents }) => agents).toSorted() ?? info.nodes,
    servers: (usage?.machines ?? [])
      .map(({ name, nodes: agents }) => ({ name, nodes: agents }))
      .toSorted((a, b) => (a.name < b.name ? -1 : 1)),
    unreachable,
  };
}

export async function workloadLine(
  source: MeshSource,
  status: AppStatus,
  info: MeshInfo,
  usage: MeshUsage | undefined,
): Promise<WorkloadLine> {
  const { app, state, why, plan, slots, instances, deployments } = status;
  const { digest, version, generation, strategy, min, max } = plan;
  // A secondary Procfile process shares its app's package but serves no requests.
  const isProcess = plan.ties?.partOf !== undefined;
  const kind = isProcess ? 'worker' : ((await source.manifest?.(digest))?.kind ?? 'web');
  const job = (kind === 'job' && (await source.jobLine?.(app))) || null;
  const isServing = kind === 'web' || kind === 'files';
  const trend = isServing && source.trend?.(app);
  const measured = usage?.apps.get(app);
  const used = measured ? roundedUsage(measured) : null;
  return {
    app,
    state,
    why,
    kind,
    job,
    failure: failureOf(slots, source.events?.(app) ?? []),
    progress: state === 'deploying' ? progressOf(status) : null,
    ...(status.requests?.length && { requests: status.requests.map(formatRequest) }),
    address: isServing
      ? appAddress(info, status).url
      : kind === 'tcp'
        ? ((status.serviceAddress && `tcp://${status.serviceAddress}`) ??
          status.endpoints[0]?.url ??
          null)
        : null,
    usage: used && !isServing ? { ...used, ...NO_REQUESTS } : used,
    diskBytes: source.disk?.(app)?.totalBytes ?? null,
    trend: trend ? minutesOf(trend) : null,
    digest,
    version,
    generation,
    strategy,
    min,
    max,
    restarts: slots.reduce((sum, slot) => sum + slot.restarts, 0),
    serving: slots.filter((slot) => slot.state === 'serving').length,
    instances: instances.map(instanceLine),
    deployments: deployments.slice(0, DEPLOYMENTS_MAX).map(deploymentLine),
  };
}

const minutesOf = (trend: Trend): WorkloadLine['trend'] => ({
  requestsPerSecond: byMinute(trend.requestsPerSecond),
  failuresPerSecond: byMinute(trend.failuresPerSecond),
  p95Ms: byMinute(trend.p95Ms),
});

const NO_REQUESTS = { requestsPerSecond: null, failuresPerSecond: null, p95Ms: null };

/**
 * Summarizes recent unexpected exits from this server's events, or else from the slots on other
 * servers.
 */
function failureOf(
  slots: readonly SlotReport[],
  events: readonly InstanceEvent[],
): FailureLine | null {
  const exits = exitsOf(events).filter(({ atMs }) => atMs > Date.now() - FAILURE_AGE_MS);
  const last = exits.at(-1);
  if (last)
    return {
      what: phraseOf(last.reason.message),
      count: exits.length,
      firstMs: exits[0]?.atMs ?? last.atMs,
      lastMs: last.atMs,
      logTail: last.reason.logTail?.slice(-LOG_LINES) ?? [],
    };
  const slot = slots.find((one) => one.state === 'crash_looping' && one.reason !== null);
  if (!slot?.reason) return null;
  const { reason, restarts, updatedAtMs } = slot;
  const logTail = reason.logTail?.slice(-LOG_LINES) ?? [];
  const when = { firstMs: updatedAtMs, lastMs: updatedAtMs };
  return { what: phraseOf(reason.message), count: Math.max(1, restarts), ...when, logTail };
}

type Exit = InstanceEvent & { readonly reason: NonNullable<InstanceEvent['reason']> };

/** Returns the unexpected exits. */
export const exitsOf = (events: readonly InstanceEvent[]): readonly Exit[] =>
  events.filter((one): one is Exit => one.reason !== null);

/** Shortens `The process exited with code 1.` to `exited with code 1`. */
export const phraseOf = (message: string): string =>
  message.replace(/^The process /, '').replace(/\.$/, '');

function progressOf({ plan, slots }: AppStatus): ProgressLine {
  const own = slots.filter(({ generation }) => generation === plan.generation);
  const count = (...states: SlotReport['state'][]): number =>
    own.filter(({ state }) => states.includes(state)).length;
  return {
    wanted: Math.max(own.length, plan.min),
    started: count('launching', 'candidate_ready', 'serving'),
    ready: count('candidate_ready', 'serving'),
    serving: count('serving'),
  };
}

const instanceLine = ({ since, ...row }: InstanceView): InstanceLine => ({
  ...row,
  sinceMs: Date.parse(since),
  path: instancePath(row.node, row.instance),
});

function deploymentLine({ reason, ...row }: Deployment): DeploymentLine {
  const { generation, digest, version, strategy, outcome, startedAtMs, endedAtMs } = row;
  const { origin, changes } = row;
  return {
    generation,
    digest,
    version,
    strategy,
    outcome,
    reason: reason && {
      code: reason.code,
      message: reason.message,
      logTail: reason.logTail ?? [],
    },
    startedAtMs,
    endedAtMs,
    by: formatDeployer(origin) ?? null,
    commit: formatCommit(origin) ?? null,
    changes: formatChanges(changes) ?? null,
    isStop: changes?.some(({ kind }) => kind === 'stop') === true,
    keptSettings: changes?.flatMap((one) => (one.kind === 'rollback' ? one.kept : [])) ?? [],
  };
}
