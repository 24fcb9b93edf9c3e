import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { WrittenGate } from '../../../machines/workload/gate.schema.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type {
  Assignment,
  Budget,
  Configuration,
  ConfigurationChange,
  DataHome,
  Deployment,
  Endpoint,
  HostClaim,
  AgentCapacity,
  AgentRecord,
  Origin,
  Permission,
  Plan,
  PlanRequest,
  Reason,
  Slot,
  SlotReport,
  Ties,
} from '../../../machines/workload/plan.ts';
import type { Admission, OpenRequest, ReleaseClaim } from '../../../machines/workload/requests.ts';

export type Unsubscribe = () => void;

/** An app's desired state and its progress. */
export interface AppView {
  readonly plan: Plan;
  /** Newest first. The first entry belongs to the plan, unless the plan is a revert or a stop. */
  readonly deployments: readonly Deployment[];
  readonly assignments: readonly Assignment[];
  readonly reports: readonly SlotReport[];
}

/** The condition of a write. */
export interface Condition {
  /** The ID of an open request, which the write closes. Default: the write has no request. */
  readonly id?: string;
  /** What `Fabric.basis` returned before the draft. Default: the write depends on no draft. */
  readonly basis?: string;
  /** Unless the app is listed, the same transaction stops it again, with its unlisted processes. Default: all run. */
  readonly onlyRunning?: readonly string[] | undefined;
  /** The values that an adjustment sets, which earlier deployments then keep. Default: none. */
  readonly names?: readonly string[];
}

export interface StopOptions {
  /** The request that the stop is a step of. It overtakes only the earlier ones. */
  readonly stepOf?: string | undefined;
  /** Keeps an unfinished version for the next start. Default: false. */
  readonly keepsVersion?: boolean;
}

/** Why a conditional write has changed nothing. */
export type NotAdmitted = Exclude<Admission, 'admitted'>;

/** What an app has once its unfinished version is cancelled. */
export interface Settled extends Pick<Plan, 'min' | 'max' | 'strategy'> {
  /** The history entry of its version. Undefined if it has had no other version. */
  readonly base: Deployment | undefined;
  readonly hosts: readonly HostClaim[];
  readonly configuration: Configuration;
}

/**
 * The control plane: level-triggered desired state, which late or restarted agents also see, and
 * the progress towards it.
 *
 * Once its promise resolves, every write survives a process crash and is safe between processes.
 * Budgets, plans and deployments also survive a power loss. State that is meaningless after a
 * reboot (agents, permissions, reports, endpoints, instances) may lose its latest writes, but is
 * never half-written. Every method rejects with MESH_ERR_FABRIC_UNAVAILABLE if the store is
 * unusable, and with MESH_ERR_FABRIC_INVALID for a malformed argument.
 *
 * A watch calls its listener with the current state before returning (or as soon as it can be
 * read), and then after each change, before the write's promise resolves. The listener always gets
 * the full latest state, so a slow one misses only intermediate versions. A listener that throws is
 * reported and does not affect the others.
 */
export interface Fabric {
  /** Idempotent. The budget applies from the next plan or placement. */
  setBudget(budget: Budget): Promise<void>;
  budget(app: string): Promise<Budget | null>;

  /**
   * In one transaction: increments the generation, marks any pending deployment `superseded`,
   * places the slots, and records a `pending` deployment. If `min` instances do not fit, changes
   * nothing and rejects with MESH_ERR_FABRIC_BUDGET_EXCEEDED or MESH_ERR_FABRIC_CAPACITY_EXCEEDED,
   * whose details name the limit.
   */
  publishPlan(request: PlanRequest): Promise<Plan>;
  /** Like `publishPlan`, if the condition holds. A deployment cancels the earlier ones. */
  publishIf(request: PlanRequest, condition: Condition): Promise<Plan | NotAdmitted>;
  /** A text that changes whenever the plans, settings or budget of an app or its processes do. */
  basis(app: string): Promise<string>;
  /** Null unless the deployment of a version is unfinished. */
  settled(app: string): Promise<Settled | null>;
  /**
   * Publishes a generation with no instances, marks any pending deployment `stopped`, and records
   * `origin` in the history. An unfinished version is cancelled, and adjustments are kept. It
   * overtakes the open requests. Idempotent: a stopped app keeps its generation. Rejects with MESH_ERR_FABRIC_UNKNOWN_APP.
   */
  stopApp(app: string, origin?: Origin, options?: StopOptions): Promise<Plan>;
  /**
   * Deletes the app's plan, budget and history. Idempotent. Rejects with
   * MESH_ERR_FABRIC_APP_RUNNING while instances are recorded. With `keepsSettings` (default:
   * false), its configuration is kept for a later deployment, with the change if one is given.
   * Otherwise the configurations kept by removed apps that shared its volume are deleted too.
   */
  removeApp(
    app: string,
    keepsSettings?: boolean | Pick<ConfigurationChange, 'env' | 'remove'>,
  ): Promise<void>;
  plan(app: string): Promise<Plan | null>;
  /** The configuration for a restart count. Default: that of the current or next instances. */
  configuration(app: string, restart?: number): Promise<Configuration | null>;
  /** How the app is related to other apps, for instances with that restart count. */
  ties(app: string, restart: number): Promise<Ties>;
  /** The stored gate for a restart count. Default: that of the current or next instances. */
  gate(app: string, restart?: number): Promise<WrittenGate>;
  /**
   * Updates the configuration of an app and its processes. A running app gets a new plan and a
   * normal deployment. For a stopped or unknown app this resolves to null, and the change applies
   * at the next start. Rejects with MESH_ERR_FABRIC_INVALID when removing a name that is not set.
   */
  configure(app: string, change: ConfigurationChange): Promise<Plan | null>;
  configureIf(
    app: string,
    change: ConfigurationChange,
    /** `stopFirst` lists the app or the processes whose strategy becomes `stop_first`. */
    condition: Condition & { readonly stopFirst?: readonly string[] },
  ): Promise<Plan | null | NotAdmitted>;

  /** Oldest first. The rules are in `machines/workload/requests.ts`. */
  requests(app: string): Promise<readonly OpenRequest[]>;
  appsWithRequests(): Promise<readonly string[]>;
  /** Opens it for all apps at once. Resolves to false if it is a step of a request that was cancelled. */
  openRequest(apps: readonly string[], request: OpenRequest): Promise<boolean>;
  /** Whether a request may go on. With `claim`, it then holds the app's only release command. */
  admit(
    app: string,
    condition: Condition & { id: string },
    claim?: ReleaseClaim,
  ): Promise<Admission>;
  /**
   * Idempotent. If the request has a claim, `failure` becomes a history entry. While a deployment is
   * pending, the request stays open with its failure, and the call has to be repeated. The requests
   * in `lost` may never publish a plan.
   */
  closeRequest(app: string, id: string, failure?: Reason, lost?: readonly string[]): Promise<void>;

  /**
   * Reports whether this server is the leader, which runs deployments. A single server is always
   * the leader.
   */
  watchLeading(listener: (isLeading: boolean) => void): Unsubscribe;
  watchPlans(listener: (plans: readonly Plan[]) => void): Unsubscribe;
  /**
   * Newest first. Up to 100 deployments are kept per app, always including the last successful one.
   */
  history(app: string): Promise<readonly Deployment[]>;

  /**
   * Finishes that generation's deployment; ignored unless it is pending. `reverted` republishes the
   * last successful plan in the same transaction, as a new generation whose slots may `serve` (with
   * `revertOf` set). If there is no such plan, the outcome is `failed` and the app is stopped.
   * The same applies if the app was stopped, and the deployment had another version or settings.
   */
  endDeployment(
    app: string,
    generation: number,
    outcome: 'succeeded' | 'reverted',
    reason: Reason | null,
  ): Promise<Deployment | null>;

  /** Sets what slots of that generation may do; ignored for any other generation. */
  permit(
    app: string,
    generation: number,
    slots: readonly Slot[],
    permission: Permission,
  ): Promise<void>;
  /** Watches all slots of an agent. Slots of a stopped app disappear from the list. */
  watchAssignments(agent: string, listener: (all: readonly Assignment[]) => void): Unsubscribe;
  assignments(app: string): Promise<readonly Assignment[]>;
  /**
   * Idempotent upsert. A report is ignored if its generation is older than the last report's or
   * newer than the plan's, if its app is unknown, or if both its slot and its agent are unknown. It
   * is deleted once its slot is gone and was reported `stopped`.
   */
  reportSlot(report: SlotReport): Promise<void>;
  slotReports(app: string): Promise<readonly SlotReport[]>;
  /** Watches an app's complete state. The view is null while the app is unknown. */
  watchApp(app: string, listener: (view: AppView | null) => void): Unsubscribe;

  /**
   * Registers or updates an agent of this server and starts its LEASE_MS lease. Also places slots
   * for plans that lacked capacity. A new slot gets the initial permission of its pending
   * deployment, or `serve` if there is none.
   */
  registerAgent(agent: AgentCapacity): Promise<void>;
  /** Removes an agent and its endpoints, and places its slots elsewhere. */
  removeAgent(agent: string): Promise<void>;
  agents(): Promise<readonly AgentRecord[]>;
  /**
   * The heartbeat, which renews an agent's lease. Rejects with MESH_ERR_FABRIC_UNKNOWN_NODE if the
   * lease had expired; the caller must then register again and restore its endpoints.
   */
  renew(agent: string): Promise<void>;
  /**
   * Removes a server's agents permanently. Even singletons are placed elsewhere, but apps with a
   * volume on that server are not placed anywhere.
   */
  removeServer(server: string): Promise<void>;
  /**
   * Drains a server, or puts it back into service. Its instances stop once replacements are
   * serving. Instances of `stop_first` apps stop before their replacements start, and apps with a
   * volume stay.
   */
  drainServer(server: string, isDrained: boolean): Promise<void>;
  drainedServers(): Promise<readonly string[]>;
  watchDrained(listener: (servers: readonly string[]) => void): Unsubscribe;
  dataHomes(): Promise<readonly DataHome[]>;
  /**
   * A compare-and-swap of a volume's location: ignored unless it is currently `from`. While `next`
   * is set, the app has no instances; otherwise they run on `machine`. Null deletes the record. An
   * app without a record counts as being on REMOVED_SERVER.
   */
  putDataHome(from: DataHome, to: DataHome | null): Promise<void>;
  /**
   * Removes the agents whose lease has expired, and resolves to their names. Slots of `stop_first`
   * apps stay on another server's agents, because that server may still be running them. Leases use
   * the store's monotonic clock, and all restart if this was not called for longer than a heartbeat
   * interval.
   */
  sweep(): Promise<readonly string[]>;

  /**
   * Adds or replaces endpoints and removes those of `removeInstances`, in one transaction. If an
   * added endpoint's instance is no longer recorded, changes nothing and rejects with
   * MESH_ERR_FABRIC_UNKNOWN_INSTANCE.
   */
  switchEndpoints(add: readonly Endpoint[], removeInstances: readonly string[]): Promise<void>;
  /**
   * In one transaction: adds the endpoint and marks its instance `active`, then removes the
   * endpoint of `previous` and marks it `retired`. Rejects with MESH_ERR_FABRIC_UNKNOWN_INSTANCE
   * like `switchEndpoints`.
   */
  promote(endpoint: Endpoint, previous: string | null): Promise<void>;
  /** Adds the endpoints whose instance is recorded as `active`, and ignores the rest. */
  restoreEndpoints(endpoints: readonly Endpoint[]): Promise<void>;
  endpoints(app: string): Promise<readonly Endpoint[]>;
  watchEndpoints(listener: (all: readonly Endpoint[]) => void): Unsubscribe;

  /** Upsert. The record is stored before this resolves, so the next runtime knows every process. */
  recordInstance(record: InstanceRecord): Promise<void>;
  /** Idempotent; removes its endpoint, too. */
  forgetInstance(instance: string): Promise<void>;
  instances(filter?: {
    readonly app?: string;
    readonly node?: string;
  }): Promise<readonly InstanceRecord[]>;

  /** Apps that are known, running or stopped. */
  apps(): Promise<readonly string[]>;
  /** Stops all watches and makes later calls reject. Idempotent. */
  close(): Promise<void>;
}

/** Whether the store is temporarily unusable. Running instances are unaffected. */
export const isUnavailable = (error: unknown): boolean =>
  codeOf(error) === 'MESH_ERR_FABRIC_UNAVAILABLE';
