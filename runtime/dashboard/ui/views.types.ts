/**
 * The JSON types of the dashboard: apps, servers, messages and logins.
 *
 *     GET  /api/workloads                   WorkloadsView
 *     GET  /api/workloads/:app              AppView
 *     GET  /api/workloads/:app/traffic?hours=N   Traffic; N is 24, 168 or 840
 *     POST /api/workloads/:app/rollback     {"generation"?: n} → {"app", "generation"}
 *     POST /api/workloads/:app/restart      → {"app", "generation"}
 *     POST /api/workloads/:app/scale        {"instances": n} → {"app", "generation"}
 *     POST /api/workloads/:app/stop         → {"app", "generation"}
 *     POST /api/workloads/:app/run          starts a job run → {"app", "instance"}
 *     GET  /api/mesh                        MeshView
 *     GET  /api/members                     Members; null on a single server
 *     GET  /api/messages                    MessagesView
 *
 * A POST to an app requires permission to change it. Errors are `{"error": {code, message, hint}}`.
 *
 * The views `workloads`, `app/NAME`, `mesh` and `messages` are also pushed: send `{type:'follow',
 * view}` on the WebSocket to receive `{type:'view', view, body}` immediately and after each change.
 *
 * Add `?machine=NAME` to forward the WebSocket or a GET to that server's read-only inspector.
 */
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type {
  AppState,
  CertificateView,
  InstanceView,
} from '../../workload/instance-view.types.ts';
import type { FeedMessage } from './feed/wire.types.ts';
import type { Availability } from '../../library/inspector/ui/views.types.ts';

/** One OS process of an app. */
export interface InstanceLine extends Omit<InstanceView, 'since' | 'identity'> {
  readonly sinceMs: number;
  /** The path of the instance's actor. */
  readonly path: string;
}

/** A deployment and its outcome. */
export interface DeploymentLine {
  readonly generation: number;
  readonly digest: string;
  readonly version: string;
  readonly strategy: string;
  readonly outcome: 'pending' | 'succeeded' | 'reverted' | 'failed' | 'superseded' | 'stopped';
  /** The reason for the outcome. `mesh explain` describes the code. */
  readonly reason: {
    readonly code: string;
    readonly message: string;
    readonly logTail: readonly string[];
  } | null;
  readonly startedAtMs: number;
  readonly endedAtMs: number | null;
  /** The user who requested the deployment, or null if unknown. */
  readonly by: string | null;
  /** Such as `3f2a1bc Fix the cart`, or null if unknown. */
  readonly commit: string | null;
  /** Such as `new version, MODE set`, or null if unknown. */
  readonly changes: string | null;
  /** Whether this deployment stopped the app. */
  readonly isStop: boolean;
  /** For a rollback, the environment variables that kept their current values. */
  readonly keptSettings: readonly string[];
}

/**
 * An app's traffic and resource usage over the last ten seconds. A value is null if it is unknown
 * or does not apply.
 */
export interface UsageLine {
  readonly requestsPerSecond: number | null;
  /** Responses with a 5xx status. */
  readonly failuresPerSecond: number | null;
  /** The 95th percentile of the response time. */
  readonly p95Ms: number | null;
  /** 100 is one full core. */
  readonly cpuPercent: number | null;
  readonly memoryBytes: number | null;
}

/**
 * Samples from the last 30 minutes, newest last: one per ten seconds, or one per minute in the app
 * list. Missing samples are null, and the series is shorter if measuring began recently.
 */
export type Series = readonly (number | null)[];

/** The history of each usage value. */
export type Trend = { readonly [Name in keyof UsageLine]: Series };

/** An app's traffic and resource usage from `fromMs` until the next period. */
export interface Period {
  readonly fromMs: number;
  /** How much of the period was measured. */
  readonly measuredMs: number;
  /**
   * Distinct address and User-Agent pairs that got a successful response. Estimated above 1,000.
   */
  readonly visitors: number;
  /** Successful GETs, excluding images, scripts and other assets. */
  readonly pages: number;
  readonly requests: number;
  /** Responses with a 4xx status. */
  readonly clientErrors: number;
  /** Responses with a 5xx status. */
  readonly errors: number;
  readonly bytesOut: number;
  readonly p95Ms: number | null;
  /** CPU and memory are means, or null if nothing ran. */
  readonly cpuPercent: number | null;
  readonly memoryBytes: number | null;
  /** The number of unexpected exits. */
  readonly restarts: number;
}

/** An app's traffic history across all servers. */
export interface Traffic {
  readonly app: string;
  readonly toMs: number;
  /** A visitor who appears in several periods is counted once. */
  readonly total: Period;
  readonly periods: readonly Period[];
  /** False if the access log is disabled, because visitors and page views are counted from it. */
  readonly countsVisits: boolean;
  /** The servers whose data is missing. */
  readonly silent: readonly string[];
}

export interface VersionDisk {
  readonly digest: string;
  readonly version: string;
  readonly packageBytes: number;
  /** The unpacked package, plus each instance's copy and the files written there. */
  readonly filesBytes: number;
}

/**
 * An app's disk usage across all servers. Shared packages and data count towards every app that
 * uses them.
 */
export interface AppDisk {
  readonly app: string;
  readonly totalBytes: number;
  readonly dataBytes: number;
  /** The app's output and access log. */
  readonly logsBytes: number;
  /** Every version in the deployment history, newest first. */
  readonly versions: readonly VersionDisk[];
}

export type AppKind = 'web' | 'files' | 'tcp' | 'worker' | 'job';

/** A cron job's schedule and recent runs. */
export interface JobLine {
  readonly schedule: string;
  readonly timeZone: string;
  readonly nextMs: number | null;
  /** Newest last, at most 14. */
  readonly runs: readonly {
    readonly startedAtMs: number;
    /** Null while the run is in progress. */
    readonly tookMs: number | null;
    readonly isFailed: boolean;
    readonly instance: string;
    readonly isManual: boolean;
    /** The result in words, such as `succeeded` or `exit code 3`. */
    readonly outcome: string;
  }[];
}

/** The unexpected exits of the last ten minutes. */
export interface FailureLine {
  /** Such as `exited with code 1`. */
  readonly what: string;
  readonly count: number;
  readonly firstMs: number;
  readonly lastMs: number;
  /** The last ten lines of output, at most. */
  readonly logTail: readonly string[];
}

/** The progress of the newest deployment, as instance counts. */
export interface ProgressLine {
  readonly wanted: number;
  readonly started: number;
  readonly ready: number;
  readonly serving: number;
}

export interface WorkloadLine {
  readonly app: string;
  readonly state: AppState;
  /** One sentence that explains why the state is not `running`. */
  readonly why: string | null;
  readonly kind: AppKind;
  readonly job: JobLine | null;
  readonly failure: FailureLine | null;
  /** Null unless a deployment is in progress. */
  readonly progress: ProgressLine | null;
  /** The commands that have not published their plan yet, as text. Absent if there are none. */
  readonly requests?: readonly string[];
  /** This field and the next five come from the current plan. */
  readonly digest: string;
  readonly version: string;
  readonly generation: number;
  readonly strategy: string;
  readonly min: number;
  readonly max: number;
  readonly restarts: number;
  readonly serving: number;
  /** The app's address, or null if it accepts no connections. */
  readonly address: string | null;
  /** Null if usage is not measured. */
  readonly usage: UsageLine | null;
  /** Null until the first measurement. */
  readonly diskBytes: number | null;
  /** One sample per minute. */
  readonly trend: Pick<Trend, 'requestsPerSecond' | 'failuresPerSecond' | 'p95Ms'> | null;
  readonly instances: readonly InstanceLine[];
  /** Newest first, at most ten. */
  readonly deployments: readonly DeploymentLine[];
}

/** An incident that no app's state shows. */
export interface ProblemLine {
  /** Null if the incident does not concern an app. */
  readonly app: string | null;
  readonly text: string;
  /** The command to run next. */
  readonly command: string;
}

export type ServerAgents = Pick<ServerLine, 'name' | 'nodes'>;

/** The Apps page. */
export type WorkloadsView = Availability<{
  readonly troubles: readonly ProblemLine[];
  readonly apps: readonly WorkloadLine[];
  readonly nodes: readonly string[];
  /** The servers with their agents. Absent for users who may only see their own apps. */
  readonly servers?: readonly ServerAgents[];
  /** The names of the unreachable servers. */
  readonly unreachable: readonly string[];
}>;

/** A line of an app's output, or a lifecycle event of an instance. */
export interface LogEntry {
  /** Unique within the app. */
  readonly id: string;
  readonly atMs: number;
  readonly instance: string;
  /** The agent, or null if it is no longer known. */
  readonly node: string | null;
  readonly text: string;
  /** Absent for the app's own output. */
  readonly ofMesh?: 'good' | 'bad';
}

/** An unexpected exit. */
export interface RestartLine {
  readonly atMs: number;
  readonly node: string;
  readonly version: string;
  readonly exitCode: number | null;
}

/** An environment variable. A secret's value is null. */
export interface VariableLine {
  readonly name: string;
  readonly value: string | null;
}

/** An app's page. */
export type AppView = Availability<{
  readonly app: WorkloadLine;
  readonly trend: Trend | null;
  /** Null until the first measurement. */
  readonly disk: AppDisk | null;
  /** Keyed by instance name. */
  readonly usage: Readonly<Record<string, Pick<UsageLine, 'cpuPercent' | 'memoryBytes'>>>;
  /** Oldest first, at most 100. */
  readonly restarts: readonly RestartLine[];
  /** Null if the user may view the app but not its environment variables. */
  readonly environment: readonly VariableLine[] | null;
  /** Oldest first, at most 500. Null during the first read. */
  readonly log: readonly LogEntry[] | null;
}>;

/** A gossip peer. */
export interface PeerLine {
  readonly peer: string;
  readonly state: string;
  /** How the last sync ended, such as `done`. Absent before the first. */
  readonly outcome?: string;
  readonly address: string | null;
  readonly lastSeenMs: number | null;
}

/** One end of a connection. */
export interface AccessEnd {
  readonly name: string;
  /** The identity in its certificate, or null if there is none or more than one. */
  readonly spiffeId: string | null;
}

/** A connection that the mesh allows. */
export interface AccessLine {
  readonly from: AccessEnd;
  readonly to: AccessEnd;
  readonly over:
    | 'mutual TLS'
    | 'plain HTTP'
    | 'mutual TLS, plain HTTP'
    | 'attested TLS'
    | 'TLS with their key'
    | 'TLS'
    | 'nothing';
  /**
   * `proven`: both ends authenticate. `open`: anyone who can reach the target may connect.
   * `broken`: authentication is required but not possible. `silent`: the connection is currently
   * unused.
   */
  readonly guard: 'proven' | 'open' | 'broken' | 'silent';
  /** The security implications, in full sentences. */
  readonly meaning: string;
}

/** The usage of a limited resource. */
export interface RoomLine {
  readonly usedBytes: number;
  readonly totalBytes: number;
}

/** A server's capacity and load. */
export interface ServerLoad {
  readonly cores: number;
  /** 100 is all cores. Null until the first measurement. */
  readonly cpuPercent: number | null;
  readonly memory: RoomLine;
  /** The file system of the state directory. */
  readonly disk: RoomLine | null;
  readonly upSinceMs: number;
  /** CPU usage, sampled every ten seconds. */
  readonly trend: Series;
}

export interface ServerLine {
  readonly name: string;
  /** Null for a single-server mesh. */
  readonly address: string | null;
  readonly nodes: readonly string[];
  /** Null if the server is unreachable. */
  readonly load: ServerLoad | null;
  /** When this server first found it unreachable. */
  readonly lostSinceMs: number | null;
  readonly apps: readonly {
    readonly app: string;
    readonly instances: readonly Pick<InstanceLine, 'instance' | 'role' | 'state'>[];
    readonly cpuPercent: number | null;
    readonly memoryBytes: number | null;
  }[];
}

/** The servers of a multi-server mesh. */
export interface ServerList {
  /** The server that hosts this dashboard. */
  readonly here: string;
  readonly machines: readonly { readonly name: string; readonly nodes: readonly string[] }[];
  /** Warnings about failing servers and missing data, as sentences. */
  readonly notes: readonly string[];
}

/** The Servers page. */
export type MeshView = Availability<{
  /** Unreachable servers come first. */
  readonly machines: readonly ServerLine[];
  readonly version: string;
  readonly pid: number;
  readonly home: string;
  readonly edgeUrl: string;
  readonly nodes: readonly string[];
  readonly startedAtMs: number;
  readonly coordinator: Availability<CoordinatorView>;
  readonly certificates: Availability<{ readonly rows: readonly CertificateView[] }>;
  /** The allowed connections, from the clients inwards. */
  readonly access: Availability<{
    readonly rows: readonly AccessLine[];
    /** The number of apps omitted from `rows`. */
    readonly hiddenApps: number;
  }>;
  readonly peers: Availability<{ readonly rows: readonly PeerLine[] }>;
  readonly relay: Availability<{ readonly address: string; readonly state: string }>;
}>;

/** The Messages page; newest first, at most 500. */
export type MessagesView = Availability<{
  /** Public messages. */
  readonly rows: readonly FeedMessage[];
  /** Direct and group messages, and the local event log. */
  readonly privateRows: readonly FeedMessage[];
}>;

/** The views that are available both over the WebSocket and at `GET /api/…`. */
export interface Views {
  readonly workloads: WorkloadsView;
  readonly [app: `app/${string}`]: AppView;
  readonly mesh: MeshView;
  readonly messages: MessagesView;
}

export type ViewName = keyof Views;

/** The logged-in user of a dashboard on its own hostname. */
export interface LoggedIn {
  readonly name: string;
  /** The apps that the user may view, or null for all. */
  readonly apps: readonly string[] | null;
  /** Whether the user is an administrator, who also sees servers and actors. */
  readonly seesAll: boolean;
  readonly passkeys: readonly { readonly id: string; readonly createdAtMs: number }[];
}
