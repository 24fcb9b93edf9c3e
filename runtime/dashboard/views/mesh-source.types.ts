/** The dashboard's data source. The dashboard reports each missing optional part as unavailable. */
import type { AnyStateMachine } from 'xstate';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { Plan } from '../../../machines/workload/plan.ts';
import type { InstanceEvent } from '../../workload/instance-events.ts';
import type { AppLog } from '../../workload/logs/app-log.ts';
import type { AppStatus, CertificateView, MeshInfo } from '../../workload/mesh-status.ts';
import type { ClusterRequest } from '../../library/inspector/server/link.types.ts';
import type { FeedMessage } from '../ui/feed/wire.types.ts';
import type {
  AppDisk,
  AppKind,
  JobLine,
  ServerLoad,
  ServerList,
  PeerLine,
  Traffic,
  Trend,
  ProblemLine,
  UsageLine,
} from '../ui/views.types.ts';

/** The fields of an app's manifest that the dashboard uses. */
export interface AppManifest {
  readonly kind: AppKind;
  readonly env: Readonly<Record<string, string>>;
}

/** A server of the mesh. `load` is null if the server is unreachable. */
export interface ServerState {
  readonly name: string;
  readonly address: string | null;
  readonly nodes: readonly string[];
  readonly load: ServerLoad | null;
  readonly lostSinceMs: number | null;
}

/** The resource usage of all reachable servers. */
export interface MeshUsage {
  /** This server comes first. */
  readonly machines: readonly ServerState[];
  readonly apps: ReadonlyMap<string, UsageLine>;
  /** Keyed by instance name. */
  readonly instances: ReadonlyMap<string, UsageLine>;
}

/** Tells which apps have changed. */
export interface AppChanges {
  /** Returns all apps, and those that have changed or were added since the last call. */
  take(): Promise<{ readonly apps: readonly string[]; readonly changed: ReadonlySet<string> }>;
  close(): void;
}

/** The mesh operations that the inspector uses. A tree that is not a mesh has no source. */
export interface MeshSource {
  info(): Promise<MeshInfo>;
  apps(): Promise<readonly AppStatus[]>;
  /** Without this method, an open dashboard reads all apps at every poll. */
  watchApps?(): AppChanges;
  /** Rejects with MESH_ERR_FABRIC_UNKNOWN_APP. */
  status(app: string): Promise<AppStatus>;
  /**
   * Rolls back to `generation`, by default the last successful one with another digest. In this and
   * the next methods, `by` is the logged-in user, and is omitted for local access.
   */
  rollback(app: string, generation?: number, by?: string, since?: string): Promise<Plan>;
  restart(app: string, by?: string, since?: string): Promise<Plan>;
  scale(
    request: { readonly app: string; readonly min: number; readonly max: number },
    by?: string,
    since?: string,
  ): Promise<Plan>;
  stopApp(app: string, by?: string, since?: string): Promise<Plan>;
  /** Returns an app's environment variables and the names of its secrets. */
  settings(app: string): Promise<{
    readonly env: Readonly<Record<string, string>>;
    readonly secrets: readonly string[];
  }>;
  /** Answers a request of the Cluster page from an app's journal. */
  actors?(app: string, request: ClusterRequest): Promise<unknown>;
  /** Returns the manifest of a published package, or undefined if it cannot be read. */
  manifest?(digest: Digest): Promise<AppManifest | undefined>;
  /** Undefined if the app is not a job, is stopped, or cannot be read. */
  jobLine?(app: string): Promise<JobLine | undefined>;
  /** Starts a job run, and resolves with its instance ID once it has started. */
  startJob?(app: string): Promise<string>;
  /** The built-in state machines, whether or not they are running. */
  machines?(): Promise<readonly AnyStateMachine[]>;
  /** Returns the app's instance events on this server, oldest first. */
  events?(app: string): readonly InstanceEvent[];
  /** Follows the app's logs until the result is closed. */
  openLog?(app: string): Pick<AppLog, 'lines' | 'close'>;
  /** Returns the incidents that no app's state shows, such as a full disk. */
  problems?(): Promise<readonly ProblemLine[]>;
  usage?(): Promise<MeshUsage>;
  /** Null if there are no samples. */
  trend?(app: string): Trend | null;
  /** Returns the last measurement and triggers a new one. */
  disk?(app: string): AppDisk | undefined;
  /**
   * Returns the traffic in periods that start at `startsMs`. Rejects with
   * MESH_ERR_FABRIC_UNKNOWN_APP.
   */
  traffic?(app: string, startsMs: readonly number[]): Promise<Traffic>;
  /** Null for a single-server mesh. */
  serverList?(): Promise<ServerList | null>;
  /** Returns a one-time URL at which this server can open another server's inspector. */
  inspectorOf?(server: string): Promise<string>;
  /** Undefined if the mesh has no Coordinator. */
  coordinator?(): Promise<CoordinatorView | undefined>;
  certificates?(): Promise<readonly CertificateView[]>;
  /**
   * Newest first, or undefined if there is no message store. `peers` and `relay` return undefined
   * if no peer is running.
   */
  messages?(): Promise<readonly FeedMessage[] | undefined>;
  peers?(): Promise<readonly PeerLine[] | undefined>;
  relay?(): Promise<{ readonly address: string; readonly state: string } | undefined>;
}
