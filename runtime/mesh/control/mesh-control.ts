/**
 * The control API of a running mesh. Scripts call it directly, and the CLI calls it over the
 * control socket.
 */
import type { WrittenGate } from '../../../machines/workload/gate.schema.ts';
import type {
  Budget,
  Configuration,
  Deployment,
  Endpoint,
  HostClaim,
  Origin,
  Plan,
  Reason,
  SlotReport,
  Strategy,
} from '../../../machines/workload/plan.ts';
import type { CommandLine } from '../../../actors/workload/ports/process.ts';
import type { TreeNode } from '../../../supervisor/index.ts';
import type { SelfTest } from '../../workload/process/self-test.ts';
import type { ActorsControl } from '../actors/actors-control.ts';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type {
  Invitation,
  InvitationOptions,
  SendRequest,
} from '../../library/inspector/inspectors.ts';
import type {
  AppStatus,
  CertificateView,
  InstanceView,
  MeshInfo,
} from '../../workload/mesh-status.ts';
import type { GroupUsage } from '../../workload/process/usage.ts';
import type { LogLine } from '../../workload/logs/log-follow.ts';
import type { CertificateControl } from '../certificates/certificate-operations.ts';
import type { DataControl } from '../data/data-control.ts';
import type { MachineView } from '../servers/servers.ts';
import type { ServerConfiguration } from '../servers/shared-configuration.ts';
import type { NoticeControl } from '../alerts/alert-control.ts';
import type { PageControl } from '../login/dashboard-control.ts';
import type { UsageControl } from '../usage/usage-control.ts';

export interface StepsRequest {
  readonly apps: readonly string[];
  /**
   * `project` cancels the unfinished deployments of the apps. `data` waits for them, and later ones
   * wait for it. `adjustment` does neither.
   */
  readonly kind: 'project' | 'data' | 'adjustment';
  readonly origin?: Origin;
}

export interface RunRequest {
  readonly app: string;
  /** The digest of a published spore. */
  readonly digest: string;
  /** Minimum number of instances. Default: unchanged, or 1 for a new app. */
  readonly min?: number;
  /** Maximum number of instances. Default: unchanged, but at least `min`. */
  readonly max?: number;
  /** Rollout strategy. Default: unchanged, or `blue_green` for a new app. */
  readonly strategy?: Strategy;
  /** Resource budget. Default: unlimited, with `maxInstances` equal to `max`. */
  readonly budget?: Partial<Omit<Budget, 'app'>>;
  /** The hosts that route to the app, in addition to `/{app}/`. Default: unchanged. */
  readonly hosts?: readonly HostClaim[];
  /**
   * Instance counts for the other process types in the Procfile, by name. Default: unchanged, or 1.
   */
  readonly processes?: Readonly<Record<string, number>>;
  /** Rejects a package whose `dataName` is not in this list. Default: any name is allowed. */
  readonly onlyData?: readonly string[];
  /** Environment variables for this run only. They override the stored ones. */
  readonly env?: Readonly<Record<string, string>>;
  /**
   * Replaces all stored environment variables in the same deployment. Secrets are kept. Default:
   * unchanged.
   */
  readonly variables?: Readonly<Record<string, string>>;
  /**
   * Replaces the app's stored `basicAuth` and `allowFrom`, which override those of its packages.
   * Default: unchanged.
   */
  readonly gate?: WrittenGate;
  /** Replaces the instances even if nothing has changed. Default: false. */
  readonly restart?: boolean;
  /** Allows the spore's name to differ from `app`. Default: false. */
  readonly anyName?: boolean;
  /**
   * Moves any of `hosts` that belong to other apps to this app once it is deployed. Default: such
   * hosts are rejected.
   */
  readonly takesHosts?: boolean;
  /** Rejects a spore that is older than the last successfully deployed one. Default: false. */
  readonly newerOnly?: boolean;
  /** @internal Records the deployment as a rollback to this generation. A failed `apply` sets it. */
  readonly rollbackTo?: number;
  /** The user and commit behind this deployment. Default: unknown. */
  readonly origin?: Origin;
}

export interface ConfigureRequest {
  readonly app: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Stored encrypted, and passed only to instances. */
  readonly secrets?: Readonly<Record<string, string>>;
  /** Passes `secrets` to instances as files, with their paths in the variables. Default: false. */
  readonly asFiles?: boolean;
  /** Names of the variables or secrets to remove. */
  readonly remove?: readonly string[];
  readonly origin?: Origin;
}

export interface AppSettings {
  readonly env: Readonly<Record<string, string>>;
  /** Present if `env` includes values from `mesh run --env`: the stored variables, and those values. */
  readonly envParts?: Pick<Configuration, 'env' | 'once'>;
  /** The names of the secrets, without their values. */
  readonly secrets: readonly string[];
  /** See `RunRequest.gate`. Absent if none is stored. */
  readonly gate?: WrittenGate;
}

export interface ExecRequest {
  readonly app: string;
  /** A program and its arguments. It runs in the app's directory. */
  readonly command: readonly string[];
  /** The terminal type (TERM). Default: no terminal. */
  readonly terminal?: string;
}

/**
 * A progress update of a job run. The first carries only the instance name used in the logs, and
 * the last carries the exit status.
 */
export interface ExecStep {
  readonly instance: string;
  /** Output of a run on another server, sent in separate steps between the first and the last. */
  readonly output?: string;
  readonly exitCode?: number | null;
  readonly signal?: string | null;
}

/** One run of a job, or a record of skipped runs. */
export interface JobRun {
  readonly instance: string;
  /** The scheduled time, or null for a manual run. All three times are RFC 3339. */
  readonly due: string | null;
  /** Null if the run was skipped because the mesh was down or the previous run was still active. */
  readonly startedAt: string | null;
  readonly endedAt: string | null;
  readonly exitCode: number | null;
  readonly signal: string | null;
  /**
   * The reason for a failure that the exit status does not show: the run could not start, timed
   * out, or its exit was not recorded.
   */
  readonly failure: string | null;
  /** True if a user or a shutdown stopped the run, which does not count as a failure. */
  readonly isInterrupted?: boolean;
  /** True if the run was skipped because another run was still active. */
  readonly isBlocked?: boolean;
  /** The server that ran the job. Set only in a multi-server mesh. */
  readonly machine?: string;
  /** The number of scheduled runs skipped before this one. */
  readonly missed: number;
}

export interface JobView {
  readonly app: string;
  readonly schedule: string;
  readonly timeZone?: string;
  /** The next scheduled time (RFC 3339). */
  readonly next: string | null;
  /** Newest first, at most 100. */
  readonly runs: readonly JobRun[];
}

export interface ScaleRequest {
  readonly app: string;
  readonly min: number;
  readonly max: number;
  readonly origin?: Origin;
}

/** The progress of a deployment. The last update has an `outcome` other than `pending`. */
export interface DeploymentProgress {
  readonly deployment: Deployment;
  readonly wanted: number;
  readonly ready: number;
  readonly serving: number;
  readonly slots: readonly SlotReport[];
  /** The digests that are serving now, regardless of the deployment's outcome. */
  readonly servingDigests: readonly string[];
  /** What a pending deployment is waiting for, if its instances have no server to run on. */
  readonly waiting?: string;
  /** After a success, what the release check of the app's keyed actors has warned about. */
  readonly warning?: string;
  /** True if the deployment has a `reason`, and its package is a container image. */
  readonly isImage?: boolean;
  readonly reason: Reason | null;
}

export interface LogRequest {
  /** May be omitted for access logs, to select all apps. */
  readonly app?: string | undefined;
  /** Reads access logs instead of the apps' output. Default: false. */
  readonly isAccess?: boolean;
  /** How many of the most recent lines to return per instance (per app for access logs). */
  readonly lines: number;
  /** Returns only those lines written since this time. Default: all. */
  readonly sinceMs?: number | undefined;
  /** Keeps streaming new lines as they are written. Default: false. */
  readonly isFollowing?: boolean;
}

/** The responses of the servers that replied, and the names of those that did not. */
export interface FromMachines<Answer> {
  readonly answers: readonly { readonly machine: string; readonly answer: Answer }[];
  readonly silent: readonly string[];
}

export interface MachineUsage {
  /** The time of the sample on that server's monotonic clock. */
  readonly atMs: number;
  /** Resource usage by instance name, for instances that have a process. */
  readonly instances: Readonly<Record<string, GroupUsage>>;
}

export interface LogStep {
  readonly lines: readonly LogLine[];
  /**
   * The servers that are currently unreachable. Their lines are missing until they respond again.
   */
  readonly silent: readonly string[];
}

interface RecordRequest {
  /** Stops the recording after this duration. Default: no limit. */
  readonly forMs?: number;
}

export interface UpgradeRequest {
  /** Absolute paths of the Node binary and the `mesh` script. */
  readonly program: readonly [node: string, script: string];
}

interface InspectRequest extends InvitationOptions {
  /** Also opens the inspectors of the other servers. Default: false. */
  readonly machines?: boolean;
}

export interface MachineInspector {
  readonly machine: string;
  /** A single-use URL on this server. */
  readonly url: string;
}

/**
 * An inspector link. `machines` and `silent` are set only in a multi-server mesh when all
 * inspectors were requested.
 */
export interface MeshInvitation extends Invitation {
  readonly machines?: readonly MachineInspector[];
  /** The servers that did not respond. */
  readonly silent?: readonly string[];
}

/** Controls a running mesh. Methods reject with coded errors, such as MESH_ERR_FABRIC_UNKNOWN_APP. */
export interface MeshControl
  extends ActorsControl, CertificateControl, DataControl, NoticeControl, PageControl, UsageControl {
  info(): Promise<MeshInfo>;
  /**
   * Starts a new runtime, which takes over without dropping requests once it has read its
   * configuration; `info` then reports its pid. If it fails to start, rejects with
   * MESH_ERR_CLI_UPGRADE and the current runtime keeps running.
   */
  upgrade(request: UpgradeRequest): Promise<{ readonly pid: number }>;
  /** Starts a sandboxed program and a container on this server, and has each resolve `host`. */
  selfTest(request: { readonly host: string }): Promise<SelfTest>;
  /**
   * Enables the mesh's gossip peer for invited contacts. If no external relay is configured, the
   * mesh runs its own (`isOwn`). `at` is the `HOST` or `HOST:PORT` at which contacts reach this
   * server; it defaults to the previous value or the server's first address. Rejects with
   * MESH_ERR_PEER_RELAY or MESH_ERR_RELAY_LISTEN.
   */
  openRelay(request?: {
    readonly at?: string;
  }): Promise<{ readonly urls: readonly string[]; readonly isOwn: boolean }>;
  /**
   * Deploys an app: atomically sets its budget and publishes its plan. Rejects with
   * MESH_ERR_REPO_UNKNOWN for an unpublished digest, MESH_ERR_FABRIC_NAME_MISMATCH for a spore with
   * a different name, MESH_ERR_FABRIC_OLDER, MESH_ERR_FABRIC_NEEDS or MESH_ERR_FABRIC_RELEASE.
   */
  run(request: RunRequest): Promise<Plan>;
  /**
   * Changes the given limits of an app's budget, and resolves to the whole budget. 0 means no limit. The app need not be
   * deployed yet. The budget applies from the next deployment, and running instances are not affected.
   */
  setBudget(budget: Pick<Budget, 'app'> & Partial<Budget>): Promise<Budget>;
  /** Lists the instances that the edge routes an app's requests to. Rejects with MESH_ERR_FABRIC_UNKNOWN_APP. */
  endpoints(app: string): Promise<readonly Endpoint[]>;
  /**
   * Changes environment variables and secrets, and redeploys the app if it is running. For a
   * stopped app, resolves to undefined and the changes apply at its next start.
   */
  configure(request: ConfigureRequest): Promise<Plan | undefined>;
  /**
   * Yields the command line that runs a command in the app's environment, including its secrets.
   * The caller spawns it, so that it inherits the caller's streams. When iteration stops or
   * `signal` aborts, all processes that the command started are terminated.
   */
  exec(request: ExecRequest, signal?: AbortSignal): AsyncIterable<CommandLine>;
  /**
   * Returns a job's next scheduled time and recent runs. Rejects with MESH_ERR_FABRIC_INVALID if
   * the app is not a job.
   */
  job(app: string): Promise<JobView>;
  /**
   * Runs a job now; aborting `signal` stops it. Rejects with MESH_ERR_FABRIC_JOB_RUNNING or
   * MESH_ERR_FABRIC_JOB_TIMED_OUT.
   */
  runJob(app: string, signal?: AbortSignal): AsyncIterable<ExecStep>;
  /**
   * Returns the environment variables and secret names, either current or from an earlier
   * generation. Rejects with MESH_ERR_FABRIC_NO_ROLLBACK.
   */
  settings(app: string, generation?: number): Promise<AppSettings>;
  /** Returns the names in `secrets` whose stored value is different. An address in a stored value matches any host. */
  differingSecrets(request: Pick<ConfigureRequest, 'app' | 'secrets'>): Promise<readonly string[]>;
  scale(request: ScaleRequest): Promise<Plan>;
  /**
   * Rolls back to the code of `generation`, by default the last successful one with a different
   * digest. `withSettings` (default: false) also restores that generation's variables and secrets;
   * the default is then the last successful generation whose code or settings differ. Rejects with
   * MESH_ERR_FABRIC_NO_ROLLBACK.
   */
  rollback(
    app: string,
    generation?: number,
    withSettings?: boolean,
    origin?: Origin,
  ): Promise<Plan>;
  /** Redeploys the current digest with new instances. */
  restart(app: string, origin?: Origin): Promise<Plan>;
  stopApp(app: string, origin?: Origin): Promise<Plan>;
  /**
   * Stops the app, waits for its instances and job runs to exit, and removes it. `withData` also
   * deletes its volume. Its variables and secrets stay for the next app with that name if a volume
   * stays, or with `keepsSettings`, which can be a change to those variables. Both default to false.
   */
  remove(
    app: string,
    withData?: boolean,
    keepsSettings?:
      | boolean
      | { readonly env: AppSettings['env']; readonly remove: readonly string[] },
    origin?: Origin,
  ): Promise<void>;
  /**
   * Gives a command of several steps its place among the other commands for these apps. Yields an
   * ID once it may begin, which each step passes as `origin.request`. After a newer command has
   * cancelled the request for an app, it yields `isCancelled` and that app, whose steps then reject
   * with MESH_ERR_CLI_DEPLOYMENT_OVERTAKEN. The request ends with the iteration.
   */
  openRequest(
    request: StepsRequest,
    signal?: AbortSignal,
  ): AsyncIterable<{ readonly id: string; readonly isCancelled?: boolean; readonly app?: string }>;
  /**
   * Yields the current progress and then every change, until that generation's deployment finishes.
   */
  follow(app: string, generation: number, signal?: AbortSignal): AsyncIterable<DeploymentProgress>;
  /**
   * Streams logs from all servers: first the existing lines in time order, then new lines as they
   * are written.
   */
  logs(request: LogRequest, signal?: AbortSignal): AsyncIterable<LogStep>;
  /** Lists the instances and job runs of all servers that respond within two seconds. */
  ps(): Promise<readonly InstanceView[]>;
  /** Lists the servers in the order they joined. Empty for a single-server mesh. */
  machines(): Promise<readonly MachineView[]>;
  /**
   * Creates an invitation that lets one server join within an hour. Rejects with
   * MESH_ERR_MACHINE_ALONE.
   */
  invite(): Promise<{ readonly invitation: string }>;
  /**
   * Resolves once a quorum has this server's users and trusted keys, and at once on a single
   * server. Rejects with MESH_ERR_FABRIC_UNAVAILABLE.
   */
  shareAccess(): Promise<void>;
  /**
   * Reads how a server was last started, even if it is unreachable. Resolves to undefined if it has
   * stored nothing. Rejects with MESH_ERR_MACHINE_UNKNOWN.
   */
  machineConfiguration(name: string): Promise<ServerConfiguration | undefined>;
  /** Removes a server that is permanently gone. Rejects with MESH_ERR_MACHINE_UNKNOWN. */
  removeMachine(name: string): Promise<void>;
  /**
   * Starts moving instances off a server and places no new ones there; `false` undoes this. Rejects
   * with MESH_ERR_MACHINE_UNKNOWN.
   */
  drainMachine(name: string, isDrained: boolean): Promise<void>;
  /**
   * Starts moving an app's volume to another server, where the app then runs. The app is stopped
   * during the move. Naming the current server cancels a move. Rejects with
   * MESH_ERR_MACHINE_UNKNOWN, or MESH_ERR_FABRIC_UNKNOWN_APP if the app has no volume.
   */
  moveData(app: string, machine: string, origin?: Origin): Promise<void>;
  /**
   * Sets whether a server is an etcd member. Rejects with MESH_ERR_MACHINE_UNKNOWN or
   * MESH_ERR_MACHINE_VOTERS.
   */
  setVoter(name: string, isVoter: boolean): Promise<void>;
  /**
   * Renames a server. Resolves once that server has begun to replace its runtime under the new
   * name. Rejects with MESH_ERR_MACHINE_NAME.
   */
  renameMachine(name: string, to: string): Promise<void>;
  /**
   * Removes this server from its mesh and stops the runtime. Rejects with MESH_ERR_MACHINE_DATA or
   * MESH_ERR_MACHINE_VOTERS.
   */
  leave(): Promise<void>;
  /**
   * Lists the mesh certificates, starting with the edge's. Empty if the mesh has no Coordinator.
   */
  certificates(): Promise<readonly CertificateView[]>;
  apps(): Promise<readonly AppStatus[]>;
  status(app: string): Promise<AppStatus>;
  history(app: string): Promise<readonly Deployment[]>;
  /**
   * Lists the servers that do not respond within two seconds. Their instances are missing from
   * other results.
   */
  silentMachines(): Promise<readonly string[]>;
  describe(): Promise<TreeNode>;
  /** Returns the supervision trees of all servers that respond within two seconds. */
  trees(): Promise<FromMachines<TreeNode>>;
  /** Returns the resource usage of instances on all servers that respond within two seconds. */
  instanceUsage(): Promise<FromMachines<MachineUsage>>;
  /** Returns the metrics in the Prometheus text exposition format. */
  metrics(): Promise<string>;
  /** Describes the Coordinator embedded in this mesh, or returns undefined if there is none. */
  coordinator(): Promise<CoordinatorView | undefined>;
  /**
   * Serves the inspector on 127.0.0.1 until the mesh stops, and returns a single-use URL. Rejects
   * with MESH_ERR_INSPECT_PORT or MESH_ERR_INSPECT_PAGE.
   */
  inspect(request?: InspectRequest): Promise<MeshInvitation>;
  /**
   * Streams a recording line by line until `signal` aborts, the duration elapses or the size limit
   * is reached; see `recordTree`.
   */
  record(request?: RecordRequest, signal?: AbortSignal): AsyncIterable<string>;
  /**
   * Sends an event to an actor and logs the action. Rejects with MESH_ERR_INSPECT_READ_ONLY unless
   * the mesh or one of its inspectors was started with sending allowed, and with
   * MESH_ERR_INSPECT_UNKNOWN if no actor received the event.
   */
  send(request: SendRequest): Promise<void>;
}
