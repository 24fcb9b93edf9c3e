/** The dashboard's data source. Everything is fetched on demand. */
import { MACHINES } from '../built-in-machines/catalog.ts';
import { gossipOf } from '../dashboard/views/gossip-source.ts';
import type { AppManifest, MeshSource } from '../dashboard/views/mesh-source.types.ts';
import type { JobLine, ServerList, ProblemLine } from '../dashboard/ui/views.types.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import type { Origin } from '../../machines/workload/plan.ts';
import { FOLDER_PLACEHOLDER, SITE_PLACEHOLDER } from '../../machines/workload/placeholders.ts';
import { AppLog } from '../workload/logs/app-log.ts';
import { limitedControl } from './access/limited-control.ts';
import { readUsers } from './access/users.ts';
import { activeUser } from './access/revocation.ts';
import type { TroubleKind } from './alerts/incidents.ts';
import { watchApps } from './apps/app-changes.ts';
import type { MeshParts } from './compose.ts';
import type { JobRun, MeshControl } from './control/mesh-control.ts';
import { serverProblems } from './servers/server-problems.ts';
import { meshLogs } from './server-api/server-logs.ts';
import type { NoticesView } from './alerts/alert-control.ts';
import type { Measurements } from './usage/measurements.ts';

/** How many existing log lines per instance are shown when a log is opened. */
const OLD_LINES_MAX = 200;
/** How many runs of a job are shown. */
const RUNS_MAX = 14;
/** The size of the manifest cache. Manifests never change. */
const MANIFESTS_MAX = 1_000;

/** `mesh` is called lazily, when a user opens a dashboard view. */
export function inspectorSource(
  parts: MeshParts,
  measurements: Measurements,
  mesh: () => MeshControl,
  meshId?: string,
): MeshSource {
  const { paths, ports } = parts;
  const manifests = new Map<string, AppManifest>();
  /** Only a limited user has a `since`. */
  const controlFor = async (name = '', since?: string): Promise<MeshControl> =>
    since === undefined
      ? mesh()
      : limitedControl(mesh(), activeUser(await readUsers(paths.home), { name, since }));

  return {
    info: () => mesh().info(),
    apps: () => mesh().apps(),
    watchApps: () => watchApps(parts),
    status: (app) => mesh().status(app),

    rollback: async (app, generation, by, since) =>
      (await controlFor(by, since)).rollback(app, generation, false, originOf(by)),
    restart: async (app, by, since) => (await controlFor(by, since)).restart(app, originOf(by)),
    scale: async (request, by, since) => {
      const origin = originOf(by);
      return (await controlFor(by, since)).scale({ ...request, ...(origin && { origin }) });
    },
    stopApp: async (app, by, since) => (await controlFor(by, since)).stopApp(app, originOf(by)),

    actors: (app, query) =>
      mesh().actors({ app, method: 'order' in query ? 'order' : 'page', args: [query] }),
    settings: (app) => mesh().settings(app),
    manifest: async (digest) => {
      const manifest = manifests.get(digest) ?? (await manifestOf(parts, digest));
      if (manifest) manifests.set(digest, manifest);
      for (const oldest of manifests.keys())
        if (manifests.size > MANIFESTS_MAX) manifests.delete(oldest);
      return manifest;
    },

    jobLine: async (app) => {
      const job = await mesh()
        .job(app)
        .catch(() => {
          // The job is stopped or cannot be read, which its status already says.
          return undefined;
        });
      if (job === undefined) return undefined;
      const { schedule, timeZone = 'UTC', next, runs } = job;
      const nextMs = next === null ? null : Date.parse(next);
      return { schedule, timeZone, nextMs, runs: runLines(runs) };
    },
    startJob: async (app) => {
      const steps = mesh().runJob(app)[Symbol.asyncIterator]();
      const first = await steps.next();
      // Keep reading, because closing the stream would stop a run on another server.
      const finish = async (): Promise<void> => {
        while ((await steps.next()).done !== true);
      };
      finish().catch((error: unknown) => ports.warn(`running the job ${app}`, error));
      return first.done === true ? '' : first.value.instance;
    },

    machines: () => Promise.all(Object.values(MACHINES).map(({ load }) => load())),
    events: (app) => measurements.eventsOf(app),
    openLog: (app) => {
      const request = { app, lines: OLD_LINES_MAX, isFollowing: true };
      return new AppLog(
        (signal) => meshLogs(parts, request, signal),
        (error) => ports.warn(`reading the logs of ${app}`, error),
      );
    },

    problems: async () => incidentLines(await mesh().notices()),
    serverList: () => membersOf(parts),
    usage: () => measurements.all(),
    trend: (app) => measurements.trendOf(app),
    disk: (app) => measurements.diskOf(app),
    traffic: (app, startsMs) => measurements.control.traffic({ app, startsMs }),
    ...(ports.certificates && { certificates: () => mesh().certificates() }),
    coordinator: () => mesh().coordinator(),
    ...gossipOf(paths.home, meshId),
  };
}

async function membersOf({ server, servers, fabric }: MeshParts): Promise<ServerList | null> {
  if (servers === undefined) return null;
  const [views, agents] = [servers.view(), await fabric.agents()];
  return {
    here: server,
    machines: views.map(({ name }) => ({
      name,
      nodes: agents.flatMap((one) => (one.machine === name ? [one.node] : [])),
    })),
    notes: serverProblems(views),
  };
}

/** The dashboard already shows these incidents as app states. */
const SHOWN_BY_APPS: ReadonlySet<TroubleKind> = new Set(['crash', 'deployment']);

/** Lists the open incidents and the failing alert channels. */
function incidentLines({ troubles: incidents, receivers: channels }: NoticesView): ProblemLine[] {
  const failingChannels = channels
    .filter(({ problem }) => problem !== null)
    .map(({ name, address, problem }) => ({
      app: null,
      text: `Alerts to ${name} (${address}) are not being delivered: ${problem}`,
      command: `mesh alerts test ${name}`,
    }));
  const others = incidents
    .filter(({ kind }) => !SHOWN_BY_APPS.has(kind) && kind !== 'notice')
    .map(({ app, text, command }) => ({ app, text, command }));
  return [...others, ...failingChannels];
}

const originOf = (by: string | undefined): Origin | undefined => (by === undefined ? by : { by });

async function manifestOf({ repo }: MeshParts, digest: Digest): Promise<AppManifest | undefined> {
  try {
    const { type = 'web', schedule, runtime } = await repo.manifest(digest);
    const isSite = [runtime.command, ...runtime.args].includes(SITE_PLACEHOLDER);
    const kind = schedule === undefined ? (isSite ? 'files' : type) : 'job';
    // Hide variables that hold the unpack location, because no user set them.
    const env = Object.entries(runtime.env).filter(
      ([, value]) => !value.includes(FOLDER_PLACEHOLDER),
    );
    return { kind, env: Object.fromEntries(env) };
  } catch {
    // An app is still shown if its package is missing or damaged.
    return undefined;
  }
}

/** The most recent runs that were not skipped, oldest first. */
const runLines = (runs: readonly JobRun[]): JobLine['runs'] =>
  runs
    .filter(({ startedAt, failure }) => startedAt !== null || failure !== null)
    .slice(0, RUNS_MAX)
    .toReversed()
    .map((run) => {
      const { instance, startedAt, endedAt, exitCode, failure, due, isInterrupted = false } = run;
      const startedAtMs = Date.parse(startedAt ?? due ?? '');
      return {
        startedAtMs,
        tookMs: endedAt === null ? null : Date.parse(endedAt) - startedAtMs,
        isFailed: endedAt !== null && !isInterrupted && (exitCode !== 0 || failure !== null),
        instance,
        isManual: due === null,
        outcome: outcomeOf(run),
      };
    });

function outcomeOf({ endedAt, exitCode, signal, failure, isInterrupted }: JobRun): string {
  if (endedAt === null) return 'running';
  if (isInterrupted === true) return 'stopped';
  if (failure !== null) return failure;
  if (signal !== null) return `killed by ${signal}`;
  return exitCode === 0 ? 'succeeded' : `exit code ${String(exitCode)}`;
}
