/** What an instance is given, knows and tells: the terms that its chart, its slot and the runtime share. */
import type { Confinement, ResourceLimits } from './confinement.ts';
import type { InstanceRecord, ProcessExit, ProcessIdentity } from './instance-record.ts';
import type { IdentityPolicy, StopSignal } from './manifest.schema.ts';
import type { Reason } from './plan.ts';

/** What the manifest asks of a launch; milliseconds. */
export interface LaunchSettings {
  /** What its port is for; absent: HTTP. */
  readonly type?: 'web' | 'tcp' | 'worker';
  /** Where it listens, if it cannot be told. */
  readonly port?: number;
  readonly healthPath: string;
  /** What says whether it is healthy, beside all else. */
  readonly healthCommand?: readonly string[];
  /** Where it says whether it may get requests. Default: `healthPath`. */
  readonly readyPath?: string;
  readonly healthHeaders?: Readonly<Record<string, string>>;
  /** Path of the Unix socket that it serves on. Default: it serves on its port. */
  readonly socket?: string;
  /** Default: where it serves. */
  readonly healthPort?: number;
  readonly startTimeoutMs: number;
  readonly intervalMs: number;
  readonly failuresMax: number;
  readonly warmupMs: number;
  /** How long it may answer nothing before it is replaced. */
  readonly replaceAfterMs: number;
  /** How long the instances of a new release must serve before it counts as deployed. */
  readonly stableMs: number;
  readonly drainTimeoutMs: number;
  /** What asks the process to end. Default: SIGTERM. */
  readonly stopSignal?: StopSignal;
  /** From that to SIGKILL. */
  readonly stopTimeoutMs: number;
  readonly limits?: ResourceLimits;
  /** Absent until the manifest is read: there is nothing to ask for yet. */
  readonly identity?: IdentityPolicy;
  /** The instance speaks TLS with its mesh certificate. */
  readonly tls?: 'mesh';
  /** It speaks HTTP/2 without TLS, and has no health path: it accepts connections. */
  readonly protocol?: 'h2c';
}

/** Verified files, ready to be executed. */
export interface PreparedFiles {
  readonly settings: LaunchSettings;
  readonly command: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly folder: string;
  /** Paths in it that lead to its data. */
  readonly keep?: readonly string[];
  readonly confinement?: Confinement;
}

/** A process that runs, and where it shall listen. */
export interface StartedProcess {
  readonly process: ProcessIdentity;
  readonly port: number;
  /** What it has as PORT. Absent: it is not known. */
  readonly toldPort?: number;
}

/** A process and the log that it writes. */
export interface ProcessWatch extends Pick<InstanceRecord, 'app' | 'instance'> {
  readonly process: ProcessIdentity | null;
  readonly memoryMb: number | undefined;
}

/** What the health effects look at. */
export interface HealthWatch {
  /** Whose mesh certificate is shown, where the instance speaks TLS. */
  readonly owner: Pick<
    InstanceRecord,
    'app' | 'node' | 'instance' | 'digest' | 'version' | 'restart'
  >;
  readonly process: ProcessIdentity | null;
  readonly port: number | null;
  readonly toldPort: number | null;
  readonly settings: LaunchSettings;
}

export interface InstanceInput {
  readonly record: InstanceRecord;
  /** The process lives already; it is taken over, not started. */
  readonly adopt: boolean;
}

export interface InstanceContext extends InstanceInput {
  readonly files: PreparedFiles | null;
  readonly process: ProcessIdentity | null;
  /** Where it is reached. */
  readonly port: number | null;
  readonly toldPort: number | null;
  /** It has neither served nor been started twice. */
  readonly mayRetry: boolean;
  /** The ports that its first process could not have, as far as they are known; null: that was not so. */
  readonly taken: readonly number[] | null;
  readonly settings: LaunchSettings;
  readonly failedProbes: number;
  readonly lastProbe: string | null;
  readonly exit: ProcessExit | null;
  readonly failure: Reason | null;
  /** Why it is being ended: nobody's fault, when it was asked for. */
  readonly isAsked: boolean;
}

type InstanceCommand = { type: 'drain' } | { type: 'abort' } | { type: 'mesh.stop' };
export type InstanceFact =
  | { type: 'process.exited'; exit: ProcessExit }
  | { type: 'health.passed' }
  | { type: 'health.failed'; message: string }
  | { type: 'port.found'; port: number }
  | { type: 'port.hijacked' };
export type InstanceEvent = InstanceCommand | InstanceFact;

/** What an instance tells its agent/app machine. */
export type InstanceChange =
  | { readonly type: 'instance.ready'; readonly instance: string; readonly port: number }
  | {
      readonly type: 'instance.ended';
      readonly instance: string;
      /** Null when its end was asked for. */
      readonly reason: Reason | null;
      /** In [0, 1), for the back-off of whoever respawns it. */
      readonly jitter: number;
      /** Since its launch. */
      readonly livedMs?: number;
    };

export interface InstanceOutput {
  readonly failure: Reason | null;
}

/** How long an instance waits at most while others start before it. */
export const QUEUE_MS_MAX = 300_000;

/** Until the manifest is read: the manifest's own defaults. */
export const DEFAULT_SETTINGS: LaunchSettings = {
  healthPath: '/health',
  startTimeoutMs: 30_000,
  intervalMs: 1_000,
  failuresMax: 3,
  warmupMs: 200,
  // Longer than the edge waits for a response: a slow one may still come.
  replaceAfterMs: 60_000,
  stableMs: 5_000,
  drainTimeoutMs: 10_000,
  stopTimeoutMs: 10_000,
};

/** What a rejected effect says of itself; never a stack. */
export function reasonOf(error: unknown, instance?: string): Reason {
  const { code, message } = (error ?? {}) as { code?: unknown; message?: unknown };
  return {
    code: typeof code === 'string' ? code : 'MESH_ERR_INSTANCE_FAILED',
    message: typeof message === 'string' ? message : String(error),
    ...(instance === undefined ? {} : { instance }),
  };
}
