/** Where the pages beside the tree come from; each part that is missing is named on its page. */
import type { AnyStateMachine } from 'xstate';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { Plan } from '../../../machines/workload/plan.ts';
import type { InstanceEvent } from '../../workload/instance-events.ts';
import type { AppLog } from '../../workload/logs/app-log.ts';
import type { AppStatus, CertificateView, MeshInfo } from '../../workload/mesh-status.ts';
import type { FeedMessage } from '../ui/feed/wire.types.ts';
import type {
  AppDisk,
  AppKind,
  JobLine,
  MachineLoad,
  Members,
  PeerLine,
  Traffic,
  Trend,
  TroubleLine,
  UsageLine,
} from '../ui/views.types.ts';

/** What the package of an app says of it. */
export interface AppManifest {
  readonly kind: AppKind;
  readonly env: Readonly<Record<string, string>>;
}

/** A machine of the mesh; without a load it does not answer. */
export interface MachineState {
  readonly name: string;
  readonly address: string | null;
  readonly nodes: readonly string[];
  readonly load: MachineLoad | null;
  readonly lostSinceMs: number | null;
}

/** What is taken on all machines that answer. */
export interface MeshUsage {
  /** This machine's first. */
  readonly machines: readonly MachineState[];
  readonly apps: ReadonlyMap<string, UsageLine>;
  /** By name. */
  readonly instances: ReadonlyMap<string, UsageLine>;
}

/** A mesh, as far as the inspector asks it. A tree that is no mesh has none. */
export interface MeshSource {
  info(): Promise<MeshInfo>;
  apps(): Promise<readonly AppStatus[]>;
  /** MESH_ERR_FABRIC_UNKNOWN_APP. */
  status(app: string): Promise<AppStatus>;
  /**
   * To `generation`, by default the last succeeded one with another digest. `by`, here and below: whose doing it is,
   * where it is not that of somebody on this machine.
   */
  rollback(app: string, generation?: number, by?: string, since?: string): Promise<Plan>;
  restart(app: string, by?: string, since?: string): Promise<Plan>;
  scale(
    request: { readonly app: string; readonly min: number; readonly max: number },
    by?: string,
    since?: string,
  ): Promise<Plan>;
  stopApp(app: string, by?: string, since?: string): Promise<Plan>;
  /** Variables that were set for an app, and names of its secrets. */
  settings(app: string): Promise<{
    readonly env: Readonly<Record<string, string>>;
    readonly secrets: readonly string[];
  }>;
  /** Of a published digest; undefined where it cannot be read. */
  manifest?(digest: Digest): Promise<AppManifest | undefined>;
  /** Undefined if the app is not a job, is stopped, or cannot be read. */
  jobLine?(app: string): Promise<JobLine | undefined>;
  /** Starts a job run, and resolves with its instance ID once it has started. */
  startJob?(app: string): Promise<string>;
  /** The built-in state machines, whether or not they are running. */
  machines?(): Promise<readonly AnyStateMachine[]>;
  /** On this machine, oldest first. */
  events?(app: string): readonly InstanceEvent[];
  /** Follows the logs until it is closed. */
  openLog?(app: string): Pick<AppLog, 'lines' | 'close'>;
  /** What is wrong beside the states of apps, such as a disk that is full. */
  troubles?(): Promise<readonly TroubleLine[]>;
  usage?(): Promise<MeshUsage>;
  /** Null where nothing was measured. */
  trend?(app: string): Trend | null;
  /** As it was measured last; asking has it measured again. */
  disk?(app: string): AppDisk | undefined;
  /** In periods that begin at these moments. MESH_ERR_FABRIC_UNKNOWN_APP. */
  traffic?(app: string, startsMs: readonly number[]): Promise<Traffic>;
  /** Null for a mesh on one machine. */
  members?(): Promise<Members | null>;
  /** Where the inspector of another machine can be opened from this one, once. */
  inspectorOf?(machine: string): Promise<string>;
  /** Undefined where none belongs to this mesh. */
  coordinator?(): Promise<CoordinatorView | undefined>;
  certificates?(): Promise<readonly CertificateView[]>;
  /** Newest first. Undefined if there is no message store; the next two, if no peer is running. */
  messages?(): Promise<readonly FeedMessage[] | undefined>;
  peers?(): Promise<readonly PeerLine[] | undefined>;
  relay?(): Promise<{ readonly address: string; readonly state: string } | undefined>;
}
