/** What can be asked of a running mesh: from a script directly, from the CLI over the socket. */
import type {
  Budget,
  Deployment,
  HostClaim,
  Origin,
  Plan,
  Reason,
  SlotReport,
  Strategy,
} from '../../../machines/workload/plan.ts';
import type { CommandLine } from '../../../actors/workload/ports/process.ts';
import type { TreeNode } from '../../../supervisor/index.ts';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type { Invitation, InvitationOptions, SendRequest } from '../../inspector/inspectors.ts';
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
import type { NoticeControl } from '../notices/notice-control.ts';
import type { PageControl } from '../team-page/page-control.ts';
import type { UsageControl } from '../usage/usage-control.ts';

export interface RunRequest {
  readonly app: string;
  /** Of a published spore. */
  readonly digest: string;
  /** Default: as it was, or 1 for a new app. */
  readonly min?: number;
  /** Default: as it was, or `min` where that is more. */
  readonly max?: number;
  /** Default: as it was, or `blue_green` for a new app. */
  readonly strategy?: Strategy;
  /** Default: unlimited, with `maxInstances` = `max`. */
  readonly budget?: Partial<Omit<Budget, 'app'>>;
  /** Where it answers beside `/{app}/`. Default: unchanged. */
  readonly hosts?: readonly HostClaim[];
  /** How many instances the other lines of its Procfile get, by name. Default: as it was, or 1. */
  readonly processes?: Readonly<Record<string, number>>;
  /** Refuses a package whose `dataName` is none of these. Default: it may have any. */
  readonly onlyData?: readonly string[];
  /** Variables for this run alone; they take precedence. */
  readonly env?: Readonly<Record<string, string>>;
  /** All its variables from now on, in the same deployment. Secrets stay. Default: unchanged. */
  readonly variables?: Readonly<Record<string, string>>;
  /** Whether the spore may have another name than `app`. Default false. */
  readonly anyName?: boolean;
  /** Those of `hosts` that other apps have move to this one once it is deployed. Default: they are refused. */
  readonly takesHosts?: boolean;
  /** Refuses a spore that is older than the last one that succeeded. Default false. */
  readonly newerOnly?: boolean;
  /** Who wants it, and from which commit. Default: it is not known. */
  readonly origin?: Origin;
}

export interface ConfigureRequest {
  readonly app: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Kept sealed, and given to instances alone. */
  readonly secrets?: Readonly<Record<string, string>>;
  /** Whether instances get `secrets` as files, and their paths as variables. Default false. */
  readonly asFiles?: boolean;
  /** Names of variables or secrets. */
  readonly remove?: readonly string[];
  readonly origin?: Origin;
}

export interface AppSettings {
  readonly env: Readonly<Record<string, string>>;
  /** Names alone. */
  readonly secrets: readonly string[];
}

export interface ExecRequest {
  readonly app: string;
  /** A program and its arguments; it runs in the folder of the app. */
  readonly command: readonly string[];
  /** What its terminal is (TERM). Default: it has none. */
  readonly terminal?: string;
}

/** The first has only the name under which the output is in the logs; the last one how it ended. */
export interface ExecStep {
  readonly instance: string;
  /** What a run on another machine has printed, in steps of their own between the two. */
  readonly output?: string;
  readonly exitCode?: number | null;
  readonly signal?: string | null;
}

/** One run of a job, or times that were left out. */
export interface JobRun {
  readonly instance: string;
  /** RFC 3339, as are the next two; null where somebody started it by hand. */
  readonly due: string | null;
  /** Null: it did not run, as the mesh did not, or the last run had not ended. */
  readonly startedAt: string | null;
  readonly endedAt: string | null;
  readonly exitCode: number | null;
  readonly signal: string | null;
  /** Why it failed, if its exit does not tell: it could not start, exceeded its time limit, or its end was not recorded. */
  readonly failure: string | null;
  /** A user or a shutdown ended it, so it does not count as a failure of the job. */
  readonly isInterrupted?: boolean;
  /** Only where there are several. */
  readonly machine?: string;
  /** Times before it that were left out. */
  readonly missed: number;
}

export interface JobView {
  readonly app: string;
  readonly schedule: string;
  readonly timeZone?: string;
  /** RFC 3339. */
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

/** How far a deployment is; the last one has an `outcome` other than `pending`. */
export interface DeploymentProgress {
  readonly deployment: Deployment;
  readonly wanted: number;
  readonly ready: number;
  readonly serving: number;
  readonly slots: readonly SlotReport[];
  /** What serves now, whatever came of the deployment. */
  readonly servingDigests: readonly string[];
  readonly reason: Reason | null;
}

export interface LogRequest {
  /** Undefined for all, which access logs allow. */
  readonly app?: string | undefined;
  /** The requests to apps in place of their output. Default false. */
  readonly isAccess?: boolean;
  /** Lines of each instance, or of each app, that are there already: the last ones. */
  readonly lines: number;
  /** Of those, the ones that were written since. Default: all. */
  readonly sinceMs?: number | undefined;
  /** Whether to go on with lines as they are written. Default false. */
  readonly isFollowing?: boolean;
}

/** What machines have answered, and which of them did not. */
export interface FromMachines<Answer> {
  readonly answers: readonly { readonly machine: string; readonly answer: Answer }[];
  readonly silent: readonly string[];
}

export interface MachineUsage {
  /** On a clock of that machine which never goes back. */
  readonly atMs: number;
  /** Of those that have a process, by name. */
  readonly instances: Readonly<Record<string, GroupUsage>>;
}

export interface LogStep {
  readonly lines: readonly LogLine[];
  /** Machines that do not answer, from here on: their lines are missing until they do. */
  readonly silent: readonly string[];
}

interface RecordRequest {
  /** When it ends by itself. Default: it does not. */
  readonly forMs?: number;
}

export interface UpgradeRequest {
  /** Node and the script of `mesh`, as absolute paths. */
  readonly program: readonly [node: string, script: string];
}

/** All methods reject with coded errors; MESH_ERR_FABRIC_UNKNOWN_APP where an app is not known. */
interface InspectRequest extends InvitationOptions {
  /** Whether the inspectors of the other machines are wanted, too. Default false. */
  readonly machines?: boolean;
}

export interface MachineInspector {
  readonly machine: string;
  /** On this machine; it works once. */
  readonly url: string;
}

/** `machines` and `silent` only where there are several machines, and all were wanted. */
export interface MeshInvitation extends Invitation {
  readonly machines?: readonly MachineInspector[];
  /** Those that did not answer. */
  readonly silent?: readonly string[];
}

export interface MeshControl
  extends CertificateControl, DataControl, NoticeControl, PageControl, UsageControl {
  info(): Promise<MeshInfo>;
  /**
   * Starts another runtime, which takes over once it has read its settings: `info` has its pid then. No request fails.
   * MESH_ERR_CLI_UPGRADE where it does not start, and this one goes on.
   */
  upgrade(request: UpgradeRequest): Promise<{ readonly pid: number }>;
  /**
   * Runs its peer from now on, for people who are invited. Without a relay of others the mesh becomes one (`isOwn`). `at`:
   * `HOST` or `HOST:PORT` by which they reach this machine; default: as before, or its first address.
   * MESH_ERR_PEER_RELAY, MESH_ERR_RELAY_LISTEN.
   */
  openRelay(request?: {
    readonly at?: string;
  }): Promise<{ readonly urls: readonly string[]; readonly isOwn: boolean }>;
  /**
   * Sets the budget and publishes the plan, both or neither. MESH_ERR_REPO_UNKNOWN for an unpublished
   * digest, MESH_ERR_FABRIC_NAME_MISMATCH for a spore of another name, MESH_ERR_FABRIC_OLDER,
   * MESH_ERR_FABRIC_NEEDS, MESH_ERR_FABRIC_RELEASE.
   */
  run(request: RunRequest): Promise<Plan>;
  /**
   * Changes variables and secrets. A running app is deployed again with them; undefined for one that does not run,
   * which has them from its next start on.
   */
  configure(request: ConfigureRequest): Promise<Plan | undefined>;
  /**
   * Gives what to start for a command in the environment of the app: secrets are in it. The caller starts it, so that
   * it has the caller's streams. When no more is read, or `signal` says so, all that it started is ended.
   */
  exec(request: ExecRequest, signal?: AbortSignal): AsyncIterable<CommandLine>;
  /** When a job runs next, and what came of its last runs. MESH_ERR_FABRIC_INVALID for an app that is no job. */
  job(app: string): Promise<JobView>;
  /** Runs a job now; `signal` ends it. MESH_ERR_FABRIC_JOB_RUNNING, MESH_ERR_FABRIC_JOB_TIMED_OUT. */
  runJob(app: string, signal?: AbortSignal): AsyncIterable<ExecStep>;
  /** Variables, and names of secrets: of now, or of a generation in its history. MESH_ERR_FABRIC_NO_ROLLBACK. */
  settings(app: string, generation?: number): Promise<AppSettings>;
  scale(request: ScaleRequest): Promise<Plan>;
  /**
   * To the code of `generation`, by default of the last succeeded one with another digest. `withSettings` also takes
   * back variables and secrets as they were then, and the default is the last succeeded one in which either differs;
   * default false. MESH_ERR_FABRIC_NO_ROLLBACK.
   */
  rollback(
    app: string,
    generation?: number,
    withSettings?: boolean,
    origin?: Origin,
  ): Promise<Plan>;
  /** The same digest again, as a new switch. */
  restart(app: string, origin?: Origin): Promise<Plan>;
  stopApp(app: string, origin?: Origin): Promise<Plan>;
  /**
   * Stops, waits until the instances and job runs are gone, and forgets the app. `keepsSettings`: its variables and secrets stay for
   * the next app of that name. Both default to false.
   */
  remove(app: string, withData?: boolean, keepsSettings?: boolean): Promise<void>;
  /** Current, then each change, until the deployment of that generation has ended. */
  follow(app: string, generation: number, signal?: AbortSignal): AsyncIterable<DeploymentProgress>;
  /** Of all machines: first what is there, in the order of its times, then lines as they are written. */
  logs(request: LogRequest, signal?: AbortSignal): AsyncIterable<LogStep>;
  /** The instances and job runs of all servers that answer within two seconds. */
  ps(): Promise<readonly InstanceView[]>;
  /** In the order in which they joined; none for a mesh on one machine. */
  machines(): Promise<readonly MachineView[]>;
  /** The text that lets one machine join within an hour. MESH_ERR_MACHINE_ALONE. */
  invite(): Promise<{ readonly invitation: string }>;
  /** Forgets a machine that is gone. MESH_ERR_MACHINE_UNKNOWN. */
  removeMachine(name: string): Promise<void>;
  /** Its instances begin to leave, and it gets no more; false lets it have some again. MESH_ERR_MACHINE_UNKNOWN. */
  drainMachine(name: string, isDrained: boolean): Promise<void>;
  /**
   * Begins to move what an app keeps to that machine, where it then runs; it does not run meanwhile. Where it is
   * now, that ends a move. MESH_ERR_MACHINE_UNKNOWN, MESH_ERR_FABRIC_UNKNOWN_APP for an app that keeps none.
   */
  moveData(app: string, machine: string, origin?: Origin): Promise<void>;
  /** Whether it is to keep the plans. MESH_ERR_MACHINE_UNKNOWN, MESH_ERR_MACHINE_VOTERS. */
  setVoter(name: string, isVoter: boolean): Promise<void>;
  /** Resolves when that machine has begun to replace its runtime by one with the new name. MESH_ERR_MACHINE_NAME. */
  renameMachine(name: string, to: string): Promise<void>;
  /** Takes this machine out of its mesh, and ends it. MESH_ERR_MACHINE_DATA, MESH_ERR_MACHINE_VOTERS. */
  leave(): Promise<void>;
  /** The edge's first; empty for a mesh without a Coordinator. */
  certificates(): Promise<readonly CertificateView[]>;
  apps(): Promise<readonly AppStatus[]>;
  status(app: string): Promise<AppStatus>;
  history(app: string): Promise<readonly Deployment[]>;
  /** Those that do not answer within two seconds: what they run is missing in other answers. */
  silentMachines(): Promise<readonly string[]>;
  describe(): Promise<TreeNode>;
  /** The trees of all machines that answer within two seconds. */
  trees(): Promise<FromMachines<TreeNode>>;
  /** What instances have taken so far, on all machines that answer within two seconds. */
  instanceUsage(): Promise<FromMachines<MachineUsage>>;
  /** Prometheus text exposition format. */
  metrics(): Promise<string>;
  /** The Coordinator that is part of this mesh; undefined where there is none. */
  coordinator(): Promise<CoordinatorView | undefined>;
  /**
   * Serves the inspector on 127.0.0.1 for as long as the mesh runs, and gives an address that works
   * once. MESH_ERR_INSPECT_PORT, MESH_ERR_INSPECT_PAGE.
   */
  inspect(request?: InspectRequest): Promise<MeshInvitation>;
  /** Lines of a recording, until `signal` says so, the time is over, or it is full; see `recordTree`. */
  record(request?: RecordRequest, signal?: AbortSignal): AsyncIterable<string>;
  /**
   * Sends an event to an actor, and writes that down. MESH_ERR_INSPECT_READ_ONLY unless the mesh, or
   * an inspector of it, was started to allow it; MESH_ERR_INSPECT_UNKNOWN where nobody took it.
   */
  send(request: SendRequest): Promise<void>;
}
