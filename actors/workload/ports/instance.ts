import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { Configuration } from '../../../machines/workload/plan.ts';
import type {
  InstanceChange,
  LaunchSettings,
  PreparedFiles,
} from '../../../machines/workload/instance-rules.ts';
import type { Certificates } from './certificates.ts';
import type { Fabric } from './fabric.ts';
import type { HealthProbe, LogFiles, OwnPorts, PortPicker, Processes } from './process.ts';
import type { Supervision } from './supervision.ts';

/** Spores as an instance needs them: verified files in a private folder. */
export interface SporeFiles {
  /**
   * Resolves when the verified binary lies in the instance's own folder (0700). Rejects with the
   * codes of verification, of the repo and of extraction. Idempotent per instance.
   */
  prepare(record: InstanceRecord, signal: AbortSignal): Promise<PreparedFiles>;
  /**
   * What the manifest of a published digest says, without touching files of an instance. The path of a socket
   * is that of `instance`.
   */
  settings(digest: Digest, instance?: string): Promise<LaunchSettings>;
  /** Removes the instance's folder. Idempotent. */
  discard(instance: string): Promise<void>;
}

/** The edge's side of the end of an instance. */
interface RequestDrain {
  /**
   * No new request from now on; resolves when the last one has ended, or at the deadline with the
   * number of those that were cut.
   */
  drain(
    instance: string,
    options: { readonly deadlineMs: number; readonly signal: AbortSignal },
  ): Promise<{ readonly cancelled: number }>;
}

/** Which instances the edge prefers. */
interface Rotation {
  /**
   * Others are preferred to an instance that is not available. Unknown ones are ignored. `hasCrashed`: its process has
   * ended by itself, so a request may have been the cause.
   */
  setAvailable(instance: string, isAvailable: boolean, hasCrashed?: boolean): void;
  /** A number that changes with each request to the instance. Absent: it may get some at any time. */
  begun?(instance: string): number;
}

/** What operators set for an app: read just before a start, so that no secret is in anybody's state. */
export interface Variables {
  /**
   * Rejects with MESH_ERR_FABRIC_SECRET where one cannot be opened. Secrets that are given as files are
   * written for that instance; they go with its other files. `configuration`: in place of what is in force.
   */
  of(
    record: Pick<InstanceRecord, 'app' | 'restart' | 'instance'>,
    configuration?: Configuration,
  ): Promise<Readonly<Record<string, string>>>;
}

/** Where errors go that no caller waits for; each becomes a log line and is counted. */
export type Warn = (about: string, error: unknown) => void;

/** Everything that the workload actors need of the world. */
export interface WorkloadPorts {
  readonly tree: Supervision;
  readonly fabric: Fabric;
  readonly processes: Processes;
  readonly ports: PortPicker;
  /** Absent: programs have to listen where they are told. */
  readonly ownPorts?: OwnPorts;
  readonly health: HealthProbe;
  readonly logs: LogFiles;
  readonly files: SporeFiles;
  readonly variables: Variables;
  readonly requests: RequestDrain & Rotation;
  /** Absent: this mesh has no Coordinator. */
  readonly certificates?: Certificates;
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: Warn;
  /** Hears what the slot of an instance hears of it. */
  readonly onInstance?: (record: InstanceRecord, change: InstanceChange) => void;
  /** Apps that stand still while their data is copied: that they do not answer is no fault. */
  readonly paused?: Set<string>;
  /** Names this mesh's state folder in the environment of its processes. */
  readonly homeId: string;
  readonly onRuntimeDeath: 'keep' | 'kill';
}
