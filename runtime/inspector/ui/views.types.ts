/**
 * What the pages beside the tree show: workloads, the mesh around them, messages, coverage of charts,
 * and recordings. All of it is plain JSON.
 *
 *     GET  /api/workloads                   WorkloadsView
 *     GET  /api/workloads/:app              AppView
 *     GET  /api/workloads/:app/traffic?hours=N   Traffic of the last 24, 168 or 840
 *     POST /api/workloads/:app/rollback     {"generation"?: n} → {"app", "generation"}; who may change the app
 *     POST /api/workloads/:app/restart      the same answer, as of the next two
 *     POST /api/workloads/:app/scale        {"instances": n}
 *     POST /api/workloads/:app/stop
 *     POST /api/workloads/:app/run          starts a job run → {"app", "instance"}
 *     GET  /api/mesh                        MeshView
 *     GET  /api/members                     Members; null on one machine
 *     GET  /api/messages                    MessagesView
 *     GET  /api/cluster?find=KEY            ClusterView
 *     GET  /api/machines/:key/coverage      CoverageView
 *     POST /api/recordings                  a recording's bytes → 201 OpenedRecording
 *
 * `workloads`, `app/NAME`, `mesh` and `messages` also come live: `{type:'follow', view}` on the socket, and from
 * then on `{type:'view', view, body}` at once and after each change. A recording is looked at as if it were
 * live, at `/live?recording=ID` and `/api/…?recording=ID`; `{type:'at', seq}` goes to a moment of it.
 * With `?machine=NAME` the socket and each GET are those of that machine's inspector, which only shows.
 * A refused request answers `{"error": {code, message, hint}}`.
 */
import type {
  ClusterOverview,
  KeyedActorView,
  LetterView,
} from '../../../supervisor/cluster/cluster.types.ts';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type {
  AppState,
  CertificateView,
  InstanceView,
} from '../../workload/instance-view.types.ts';
import type { FeedMessage } from './feed/wire.types.ts';

/** Something that need not be there; then why, and the command that brings it. */
export type Offer<Body> =
  | ({ readonly available: true } & Body)
  | { readonly available: false; readonly why: string; readonly hint: string };

/** One OS process of an app. */
export interface InstanceLine extends Omit<InstanceView, 'since' | 'identity'> {
  readonly sinceMs: number;
  /** Path of its actor, for a link. */
  readonly path: string;
}

/** One deployment, and how it ended. */
export interface DeploymentLine {
  readonly generation: number;
  readonly digest: string;
  readonly version: string;
  readonly strategy: string;
  readonly outcome: 'pending' | 'succeeded' | 'reverted' | 'failed' | 'superseded' | 'stopped';
  /** Why it ended so: the code can be explained by `mesh explain`. */
  readonly reason: {
    readonly code: string;
    readonly message: string;
    readonly logTail: readonly string[];
  } | null;
  readonly startedAtMs: number;
  readonly endedAtMs: number | null;
  /** Who wanted it; null where nobody said so, as for the next two. */
  readonly by: string | null;
  /** `3f2a1bc Mend the cart` */
  readonly commit: string | null;
  /** `new version, MODE set` */
  readonly changes: string | null;
  /** It ended the app. */
  readonly isStop: boolean;
  /** Of a rollback: names of settings that are not as they were then. */
  readonly keptSettings: readonly string[];
}

/** What an app takes and does, over the last ten seconds; null where that does not apply or is not known yet. */
export interface UsageLine {
  readonly requestsPerSecond: number | null;
  /** Answered with a 5xx. */
  readonly failuresPerSecond: number | null;
  /** 95 of 100 requests took no longer. */
  readonly p95Ms: number | null;
  /** Of one core. */
  readonly cpuPercent: number | null;
  readonly memoryBytes: number | null;
}

/**
 * One value for each ten seconds of the last half an hour, or for each minute in a list of apps; newest last, null
 * where it is not known. Shorter where it was measured for less time.
 */
export type Series = readonly (number | null)[];

/** How a usage came about. */
export type Trend = { readonly [Name in keyof UsageLine]: Series };

/** What an app did and took from a moment on, until the next period. */
export interface Period {
  readonly fromMs: number;
  /** For how long of it the mesh has measured. */
  readonly measuredMs: number;
  /** Pairs of an address and a User-Agent that were answered with success; beyond 1,000 an estimate. */
  readonly visitors: number;
  /** Successful GETs of anything but pictures, scripts and other files. */
  readonly pages: number;
  readonly requests: number;
  /** Answered with a 4xx. */
  readonly clientErrors: number;
  /** Answered with a 5xx. */
  readonly errors: number;
  readonly bytesOut: number;
  readonly p95Ms: number | null;
  /** The mean, as is the next; null where nothing ran. */
  readonly cpuPercent: number | null;
  readonly memoryBytes: number | null;
  /** Ends that nobody asked for. */
  readonly restarts: number;
}

/** The past of an app on all machines. */
export interface Traffic {
  readonly app: string;
  readonly toMs: number;
  /** Somebody who came in several periods is one visitor here. */
  readonly total: Period;
  readonly periods: readonly Period[];
  /** False where the access log is off, from which visitors and pages are counted. */
  readonly countsVisits: boolean;
  /** Machines whose part is missing. */
  readonly silent: readonly string[];
}

export interface VersionDisk {
  readonly digest: string;
  readonly version: string;
  readonly packageBytes: number;
  /** Unpacked, with the copies of its instances and what they have written there. */
  readonly filesBytes: number;
}

/** What an app takes of the disks of all machines. Packages and data that several apps share count for each. */
export interface AppDisk {
  readonly app: string;
  readonly totalBytes: number;
  readonly dataBytes: number;
  /** Its output, and the log of its requests. */
  readonly logsBytes: number;
  /** All that its history names, newest first. */
  readonly versions: readonly VersionDisk[];
}

/** What an app is for its clients. */
export type AppKind = 'web' | 'files' | 'tcp' | 'worker' | 'job';

/** What came of the runs of a job. */
export interface JobLine {
  readonly schedule: string;
  readonly timeZone: string;
  readonly nextMs: number | null;
  /** Newest last, at most 14. */
  readonly runs: readonly {
    readonly startedAtMs: number;
    /** Null while it runs. */
    readonly tookMs: number | null;
    readonly isFailed: boolean;
    readonly instance: string;
    readonly isManual: boolean;
    /** The result in words, such as `succeeded` or `exit code 3`. */
    readonly outcome: string;
  }[];
}

/** Ends that nobody asked for, within the last ten minutes. */
export interface FailureLine {
  /** Such as `exited with code 1`. */
  readonly what: string;
  readonly count: number;
  readonly firstMs: number;
  readonly lastMs: number;
  /** What it last wrote, at most ten lines. */
  readonly logTail: readonly string[];
}

/** How far the newest deployment is, in instances. */
export interface ProgressLine {
  readonly wanted: number;
  readonly started: number;
  readonly ready: number;
  readonly serving: number;
}

export interface WorkloadLine {
  readonly app: string;
  readonly state: AppState;
  /** Why it is not `running`, in one sentence. */
  readonly why: string | null;
  readonly kind: AppKind;
  readonly job: JobLine | null;
  readonly failure: FailureLine | null;
  /** Null unless it is being deployed. */
  readonly progress: ProgressLine | null;
  /** Of the plan. */
  readonly digest: string;
  readonly version: string;
  readonly generation: number;
  readonly strategy: string;
  readonly min: number;
  readonly max: number;
  readonly restarts: number;
  readonly serving: number;
  /** Where people reach it; null where they cannot. */
  readonly address: string | null;
  /** Null where nobody measures it. */
  readonly usage: UsageLine | null;
  /** Null until it was measured. */
  readonly diskBytes: number | null;
  /** By the minute. */
  readonly trend: Pick<Trend, 'requestsPerSecond' | 'failuresPerSecond' | 'p95Ms'> | null;
  readonly instances: readonly InstanceLine[];
  /** Newest first, at most ten. */
  readonly deployments: readonly DeploymentLine[];
}

/** Something that is wrong, and no state of an app. */
export interface TroubleLine {
  /** Null where it concerns none. */
  readonly app: string | null;
  readonly text: string;
  /** What to type next. */
  readonly command: string;
}

export type ServerAgents = Pick<MachineLine, 'name' | 'nodes'>;

/** The Apps page. */
export type WorkloadsView = Offer<{
  readonly troubles: readonly TroubleLine[];
  readonly apps: readonly WorkloadLine[];
  readonly nodes: readonly string[];
  /** The servers with their agents. Absent for users who may only see their own apps. */
  readonly servers?: readonly ServerAgents[];
  /** Machines that do not answer. */
  readonly unreachable: readonly string[];
}>;

/** A line of a log, or what the mesh saw of an instance. */
export interface LogEntry {
  /** Unique within the app. */
  readonly id: string;
  readonly atMs: number;
  readonly instance: string;
  /** Null where it is not known any more. */
  readonly node: string | null;
  readonly text: string;
  /** Absent for what the app wrote. */
  readonly ofMesh?: 'good' | 'bad';
}

/** An end that nobody asked for. */
export interface RestartLine {
  readonly atMs: number;
  readonly node: string;
  readonly version: string;
  readonly exitCode: number | null;
}

/** A variable of an app; of a secret only the name is told. */
export interface VariableLine {
  readonly name: string;
  readonly value: string | null;
}

/** The page of one app. */
export type AppView = Offer<{
  readonly app: WorkloadLine;
  readonly trend: Trend | null;
  /** Null until it was measured. */
  readonly disk: AppDisk | null;
  /** Of the instances, by name. */
  readonly usage: Readonly<Record<string, Pick<UsageLine, 'cpuPercent' | 'memoryBytes'>>>;
  /** Oldest first, at most 100. */
  readonly restarts: readonly RestartLine[];
  /** Null for somebody who may look at the app, and not at its settings. */
  readonly environment: readonly VariableLine[] | null;
  /** Oldest first, at most 500; null while it is read for the first time. */
  readonly log: readonly LogEntry[] | null;
}>;

/** Somebody with whom messages are exchanged. */
export interface PeerLine {
  readonly peer: string;
  readonly state: string;
  readonly address: string | null;
  readonly lastSeenMs: number | null;
}

/** One end of a connection, as far as it is known. */
export interface AccessEnd {
  readonly name: string;
  /** What its certificate says; null where it has none, or where they are many. */
  readonly spiffeId: string | null;
}

/** Somebody who may speak to somebody. */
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
   * `proven` both ends show who they are; `open` anybody may, who reaches it; `broken` they should
   * and cannot; `silent` nobody does at present.
   */
  readonly guard: 'proven' | 'open' | 'broken' | 'silent';
  /** What follows, in whole sentences. */
  readonly meaning: string;
}

/** Something of which there is only so much. */
export interface RoomLine {
  readonly usedBytes: number;
  readonly totalBytes: number;
}

/** What a machine has, and takes. */
export interface MachineLoad {
  readonly cores: number;
  /** Of all cores; null until it was measured. */
  readonly cpuPercent: number | null;
  readonly memory: RoomLine;
  /** Where the mesh keeps its state. */
  readonly disk: RoomLine | null;
  readonly upSinceMs: number;
  /** Every ten seconds. */
  readonly trend: Series;
}

export interface MachineLine {
  readonly name: string;
  /** Null for a mesh on one machine. */
  readonly address: string | null;
  readonly nodes: readonly string[];
  /** Null where it does not answer. */
  readonly load: MachineLoad | null;
  /** When it stopped answering, as far as this machine saw it. */
  readonly lostSinceMs: number | null;
  readonly apps: readonly {
    readonly app: string;
    readonly instances: readonly Pick<InstanceLine, 'instance' | 'role' | 'state'>[];
    readonly cpuPercent: number | null;
    readonly memoryBytes: number | null;
  }[];
}

/** The machines of a mesh that has several. */
export interface Members {
  /** The one that serves the page. */
  readonly here: string;
  readonly machines: readonly { readonly name: string; readonly nodes: readonly string[] }[];
  /** What is wrong with them, and what is not known of them, in sentences. */
  readonly notes: readonly string[];
}

/** The Nodes page. */
export type MeshView = Offer<{
  /** Those that do not answer first. */
  readonly machines: readonly MachineLine[];
  readonly version: string;
  readonly pid: number;
  readonly home: string;
  readonly edgeUrl: string;
  readonly nodes: readonly string[];
  readonly startedAtMs: number;
  readonly coordinator: Offer<CoordinatorView>;
  readonly certificates: Offer<{ readonly rows: readonly CertificateView[] }>;
  /** Who may speak to whom, from the clients inwards. */
  readonly access: Offer<{
    readonly rows: readonly AccessLine[];
    /** Apps beyond those that are shown. */
    readonly hiddenApps: number;
  }>;
  readonly peers: Offer<{ readonly rows: readonly PeerLine[] }>;
  readonly relay: Offer<{ readonly address: string; readonly state: string }>;
}>;

/** The Messages page; newest first, at most 500. */
export type MessagesView = Offer<{
  /** Public messages. */
  readonly rows: readonly FeedMessage[];
  /** Direct and group messages, and the local event log. */
  readonly privateRows: readonly FeedMessage[];
}>;

/** How often a walk of the model, or the specs, took each transition. */
export type CoverageView = Offer<{
  readonly machine: string;
  /** Whether it is of the chart as it is now; of another one, ids may mean something else. */
  readonly isCurrent: boolean;
  readonly covered: number;
  readonly total: number;
  readonly transitions: readonly {
    /** As in the chart. */
    readonly id: string;
    readonly count: number;
  }[];
}>;

/** What can be followed on the socket, and is there at `GET /api/…`. */
export interface Views {
  readonly workloads: WorkloadsView;
  readonly [app: `app/${string}`]: AppView;
  readonly mesh: MeshView;
  readonly messages: MessagesView;
}

export type ViewName = keyof Views;

/** Mail of a keyed actor, without secrets. */
export interface LetterLine extends Omit<LetterView, 'event'> {
  readonly event: string;
  readonly detail: string;
  /** Why it is a dead letter. */
  readonly reason?: string;
}

export type ClusterView = Offer<
  Omit<ClusterOverview, 'mail' | 'deadLetters'> & {
    /** Of the process that serves the page. */
    readonly node: number | null;
    readonly mail: { readonly count: number; readonly rows: readonly LetterLine[] };
    readonly deadLetters: { readonly count: number; readonly rows: readonly LetterLine[] };
    readonly found: readonly KeyedActorView[];
    readonly hasMore: boolean;
  }
>;

/** What a recording says of itself. */
export interface RecordingInfo {
  readonly title: string;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  /** Numbers of log lines: `at` is one of them. */
  readonly firstSeq: number;
  readonly lastSeq: number;
  /** Why it ended; `torn` when its end is missing. */
  readonly end: string;
}

/** The answer to a recording that was given to the server; the last two given are kept. */
export interface OpenedRecording {
  readonly id: string;
  readonly recording: RecordingInfo;
}
