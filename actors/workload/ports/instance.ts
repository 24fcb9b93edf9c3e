import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Digest } from '../../../machines/kernel/ids.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import type { RefusalCode } from '../../../machines/workload/diagnosis.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { Configuration, Origin } from '../../../machines/workload/plan.ts';
import type {
  InstanceChange,
  LaunchSettings,
  PreparedFiles,
} from '../../../machines/workload/instance-rules.ts';
import type { Certificates } from './certificates.ts';
import type { Fabric } from './fabric.ts';
import type { HealthProbe, LogFiles, OwnPorts, PortPicker, Processes } from './process.ts';
import type { Supervision } from './supervision.ts';

export type TriedInstance = Pick<InstanceRecord, 'app' | 'instance' | 'digest' | 'restart'>;

/** Provides an instance with its spore's verified files in a private directory. */
export interface SporeFiles {
  /**
   * Resolves when the verified files are in the instance's directory (mode 0700). Rejects with
   * verification, repo or extraction errors. Idempotent per instance.
   */
  prepare(record: InstanceRecord, signal: AbortSignal): Promise<PreparedFiles>;
  /**
   * Does the slow part of `prepare` in advance, while the previous version is still running. Rejects
   * like `prepare`. Idempotent.
   */
  unpack?(
    version: Pick<InstanceRecord, 'app' | 'digest' | 'restart'>,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Reads the launch settings of a published spore without touching instance files. `instance`
   * determines the socket path.
   */
  settings(digest: Digest, instance?: string): Promise<LaunchSettings>;
  /**
   * If the instance of a new version has written a database outside its volume, `ActorFiles.report`
   * has a refusal afterwards.
   */
  checkTrial?(instance: TriedInstance): Promise<void>;
  /** Removes the instance's folder. Idempotent. `app` avoids a search through all instances. */
  discard(instance: string, app?: string): Promise<void>;
}

/** The files through which the mesh and the keyed actors of an app inform each other. */
export interface ActorFiles {
  /** Gives an instance `MESH_ACTORS_FILE`, in which it can say where its journal is. */
  offer(app: string, files: PreparedFiles): Promise<PreparedFiles>;
  /** Whether the app has said on this server that it has keyed actors. Never rejects. */
  hasActors(app: string): Promise<boolean>;
  /**
   * Gives an instance the files of a trial, which are removed with it. `kind` is the content of
   * `MESH_TRIAL_FILE`: whether the previous release keeps running during the trial. Null creates no
   * such file, because there is no release to return to.
   */
  beginTrial(
    instance: string,
    files: PreparedFiles,
    kind: 'standby' | 'alone' | null,
  ): Promise<PreparedFiles>;
  /** Removes `MESH_TRIAL_FILE`. Idempotent. */
  endTrial(instance: string): Promise<void>;
  /** The instance's check of its release, or null if it was never on trial. Never rejects. */
  report(instance: string): Promise<{
    readonly isChecking?: boolean;
    readonly refusal?: string;
    /** The code of the refusal. Absent for misfits, and if the app bundles a library that sends none. */
    readonly finding?: RefusalCode;
    readonly warning?: string;
  } | null>;
}

/** The proxy's part in stopping an instance. */
interface RequestDrain {
  /**
   * Stops routing new requests to the instance. Resolves when its last request finishes, or at the
   * deadline with the number of requests cancelled.
   */
  drain(
    instance: string,
    options: { readonly deadlineMs: number; readonly signal: AbortSignal },
  ): Promise<{ readonly cancelled: number }>;
}

/** Controls which instances the proxy prefers. */
interface Rotation {
  /**
   * The proxy prefers available instances. Unknown instances are ignored. `hasCrashed` means that
   * the process crashed, possibly because of a request.
   */
  setAvailable(instance: string, isAvailable: boolean, hasCrashed?: boolean): void;
  /**
   * A counter that changes with each request to the instance. If absent, the instance is never
   * considered idle.
   */
  requestCount?(instance: string): number;
}

/**
 * An app's environment variables and secrets. They are read just before each start, so that no
 * actor's state contains a secret.
 */
export interface Variables {
  /**
   * Rejects with MESH_ERR_FABRIC_SECRET if a secret cannot be decrypted. File secrets are written
   * for this instance and removed with its other files. `configuration` overrides the stored
   * configuration, and `origin` is that of a deployment which has not been published yet.
   */
  of(
    record: Pick<InstanceRecord, 'app' | 'restart' | 'instance'>,
    configuration?: Configuration,
    origin?: Origin,
  ): Promise<Readonly<Record<string, string>>>;
}

/** Logs and counts an error that has no caller to receive it. */
export type Warn = (subject: string, error: unknown) => void;

/** The dependencies of the workload actors. */
export interface WorkloadPorts {
  readonly tree: Supervision;
  readonly fabric: Fabric;
  readonly processes: Processes;
  readonly ports: PortPicker;
  /** If absent, programs must listen on PORT. */
  readonly ownPorts?: OwnPorts;
  readonly health: HealthProbe;
  readonly logs: LogFiles;
  readonly files: SporeFiles;
  /** If absent, the mesh knows nothing of an app's keyed actors. */
  readonly actorFiles?: ActorFiles;
  readonly variables: Variables;
  readonly requests: RequestDrain & Rotation;
  /** Absent if the mesh has no Coordinator. */
  readonly certificates?: Certificates;
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: Warn;
  /** Receives the same instance events as the instance's slot. */
  readonly onInstance?: (record: InstanceRecord, change: InstanceChange) => void;
  /** Apps that are paused while their volume is copied. Their failed health checks are ignored. */
  readonly paused?: Set<string>;
  /** The paths of the pairs whose newest report could not be stored. */
  readonly unreported?: Set<string>;
  /** Identifies this mesh's state directory in the environment of its processes. */
  readonly homeId: string;
  readonly onRuntimeDeath: 'keep' | 'kill';
}
