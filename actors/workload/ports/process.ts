import type { Confinement, ResourceLimits } from '../../../machines/workload/confinement.ts';
import type {
  InstanceRecord,
  ProcessExit,
  ProcessIdentity,
} from '../../../machines/workload/instance-record.ts';
import type { StopSignal } from '../../../machines/workload/manifest.schema.ts';
import type { Unsubscribe } from './fabric.ts';

/** The command and environment of an instance's process. */
export interface ProcessSpec {
  readonly instance: string;
  /** A path, or a program found on PATH. */
  readonly command: string;
  readonly args: readonly string[];
  /** The complete environment. Nothing is inherited from the runtime. */
  readonly env: Readonly<Record<string, string>>;
  /** Working folder. */
  readonly cwd: string;
  /** Becomes MESH_TOKEN in the environment. */
  readonly token: string;
  /**
   * The file that stdout and stderr are appended to. Logging continues if the runtime exits. Output
   * that cannot be written is dropped, without an error for the process.
   */
  readonly logPath: string;
  /**
   * With `kill`, the process dies with the runtime, even if the runtime crashes. PR_SET_PDEATHSIG
   * covers only this process, so surviving descendants run until the next runtime starts.
   */
  readonly onRuntimeDeath: 'keep' | 'kill';
  /** Isolation settings. If absent, the process has the same access as the runtime. */
  readonly confinement?: Confinement;
  /** The process inherits the caller's terminal and streams. Default: false. */
  readonly isAttached?: boolean;
  /** Gives the process its own network namespace. If absent, it uses the host network. */
  readonly network?: {
    /** The ports that the process needs to bind itself; empty if unknown. */
    readonly taken: readonly number[];
    /** Port forwards, as pairs of a host loopback port and a port inside the namespace. */
    readonly inward: readonly (readonly [number, number])[];
  };
  /** Memory limits are always enforced. The others depend on the server's support. */
  readonly limits?: ResourceLimits;
}

export interface CommandLine {
  readonly file: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  readonly cwd: string;
}

/** A loopback address and port. */
export interface Address {
  readonly host: '127.0.0.1' | '::1';
  readonly port: number;
}

export type Ownership = 'own' | 'foreign' | 'none';

/** Lets instances start a few at a time. */
export interface StartQueue {
  /** Resolves when it is the instance's turn, or after QUEUE_MS_MAX at the latest. */
  enter(instance: string, signal: AbortSignal): Promise<void>;
  /** Frees the instance's place once it is up or has exited. Idempotent. */
  leave(instance: string): void;
}

/** OS processes, each in its own process group and session. */
export interface Processes {
  /** If absent, all instances start at once. */
  readonly starts?: StartQueue;
  /**
   * Resolves once the program has been executed. Rejects with MESH_ERR_PROCESS_PROGRAM_MISSING,
   * MESH_ERR_PROCESS_NOT_EXECUTABLE or MESH_ERR_PROCESS_SPAWN_FAILED.
   */
  spawn(spec: ProcessSpec, signal?: AbortSignal): Promise<ProcessIdentity>;
  /**
   * Returns the command line that `spawn` would execute, for a caller that starts the process
   * itself. Rejects like `spawn`.
   */
  commandLine(spec: ProcessSpec): Promise<CommandLine>;
  /** Stops every process with this token: SIGTERM, a grace period, then SIGKILL. */
  endAll(token: string): Promise<void>;
  /** False for a zombie, and for another process that reused the PID. */
  isAlive(identity: ProcessIdentity): Promise<boolean>;
  /**
   * Calls the listener once, within 50 ms of the exit, even if the process is not a child of this
   * one. If it has already exited, the call comes on the next turn. After a stop signal, the call
   * waits until the instance's other processes have exited too, or until SIGKILL or `reap`. It
   * also waits until the process's output is in the log.
   */
  watchExit(identity: ProcessIdentity, listener: (exit: ProcessExit) => void): Unsubscribe;
  /**
   * Kills the process if its group exceeds the memory limit, until unsubscribed. The exit then has
   * `isOverMemory` set.
   */
  limitMemory(identity: ProcessIdentity, megabytes: number): Unsubscribe;
  /**
   * Signals the whole process group. Resolves to false if the process is gone. Never signals a
   * reused PID.
   */
  signal(identity: ProcessIdentity, signal: StopSignal | 'SIGKILL'): Promise<boolean>;
  /**
   * Kills the rest of the group after its leader has exited, and resolves to the number killed
   * once their output is in the log. Idempotent.
   */
  reap(identity: ProcessIdentity): Promise<number>;
  /**
   * Reports whether a loopback TCP port belongs to this process group, another process, or nobody.
   */
  listenerOf(identity: ProcessIdentity, port: number, host?: Address['host']): Promise<Ownership>;
  /** TCP ports on which its process group listens, on any address. */
  portsOf(identity: ProcessIdentity): Promise<readonly number[]>;
  /** Living processes whose environment has MESH_HOME_ID = `homeId` and a token not in `known`. */
  strays(homeId: string, known: ReadonlySet<string>): Promise<readonly ProcessIdentity[]>;
}

/** Supports programs that choose their own port. */
export interface OwnPorts {
  /** The recorded port of a local instance; null if it listens on PORT. */
  of(instance: string): number | null;
  keep(instance: string, port: number | null): void;
  /** Whether anything listens on this port in the host network. */
  isTaken(port: number): boolean;
  /** The process group's ports that other computers can reach. The proxy uses the `routed` ones. */
  publicPortsOf(identity: ProcessIdentity, routed: readonly number[]): Promise<readonly number[]>;
  /** By app, the last version that needed its own network namespace to close these ports. */
  readonly exposed: Map<string, { readonly digest: string; readonly ports: readonly number[] }>;
  /** Why network namespaces are unavailable; null if they are available. */
  whyNoNetwork(): Promise<string | null>;
  /** The addresses at which the process group accepts connections on its own loopback. */
  addressesOf(identity: ProcessIdentity): Promise<readonly Address[]>;
  /**
   * Returns a host address that leads to `inside`; null if no more can be forwarded. Idempotent.
   */
  reach(instance: string, identity: ProcessIdentity, inside: Address): Promise<Address | null>;
  /** The loopback address at which this host port reaches the process. */
  hostOf(identity: ProcessIdentity, port: number): Promise<Address['host']>;
  /**
   * Forwards newly opened host loopback ports into the process's namespace. Resolves to false if it
   * uses the host network. Rejects with MESH_ERR_PROCESS_SPAWN_FAILED.
   */
  follow(instance: string, identity: ProcessIdentity): Promise<boolean>;
  /**
   * The processes that connect the process's own namespace to the host, by pid. Those that start
   * later are added to the result until `signal` aborts.
   */
  forwardersOf(
    identity: ProcessIdentity,
    signal: AbortSignal,
  ): Promise<ReadonlyMap<number, ProcessIdentity>>;
}

/** Finds ports for instances. */
export interface PortPicker {
  /**
   * Returns a free TCP port on 127.0.0.1 that was not assigned in the last minute. A named
   * `service` always gets the same port.
   */
  pick(service?: string): Promise<number>;
  /**
   * Assigns the manifest's additional `ports`, by name, to an instance that is about to start.
   * Default: none.
   */
  extraPorts?(record: InstanceRecord): Promise<Record<string, number>>;
  /** The ports that `extraPorts` assigned to an instance. */
  extraPortsOf?(instance: string): readonly number[];
}

export type ProbeResult =
  /** `status` is null for a TCP service. */
  | { readonly ok: true; readonly status: number | null }
  | {
      readonly ok: false;
      readonly status: number | null;
      readonly message: string;
      /**
       * Set if the instance's health is unknown. `runtime`: the runtime ran out of descriptors,
       * ports or memory. `own_identity`: the prober has no valid certificate. `identity`: the
       * service did not present a valid certificate.
       */
      readonly fault?: 'runtime' | 'own_identity' | 'identity';
      /** The connection was refused. */
      readonly isRefused?: boolean;
    };

/** The target and timeout of a health check. */
export interface ProbeRequest {
  readonly port: number;
  /** Default 127.0.0.1. */
  readonly host?: Address['host'];
  /** Path of a Unix socket, in place of the port. */
  readonly socket?: string;
  /** Use TLS, and expect this app's mesh certificate. */
  readonly tlsApp?: string;
  /** Null for a TCP service, which only has to accept a connection. */
  readonly path: string | null;
  readonly headers?: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /**
   * For a starting process: keep retrying a refused connection for this long, so that a new
   * listener is found within about 1 ms or 2% of the wait. Default: 0 (no retries).
   */
  readonly connectWithinMs?: number;
}

/** Asks a service whether it is healthy. */
export interface HealthProbe {
  /**
   * Makes one GET request or TCP connection on loopback, within `timeoutMs`. Rejects only on abort.
   */
  probe(request: ProbeRequest, signal: AbortSignal): Promise<ProbeResult>;
}

/** Instance log files, by app and instance. */
export interface LogFiles {
  /** Creates the log directory (mode 0700) and returns the path of the instance's log. */
  prepare(app: string, instance: string): Promise<string>;
  /**
   * Returns the last `lines` lines, reading rotated files if needed. Each line is truncated to
   * 1,000 characters.
   */
  tail(app: string, instance: string, lines: number): Promise<readonly string[]>;
  /** Appends a line from the mesh to an existing log. */
  note(app: string, instance: string, message: string): Promise<void>;
  /**
   * Rotates the log until unsubscribed, unless the log writer does. That is needed for instances that
   * 0.6.0 started. `onError` gets only the first of consecutive failures.
   */
  limit(app: string, instance: string, onError: (error: unknown) => void): Unsubscribe;
  /** Removes all but a few recent logs of instances that are not in `keep`. */
  prune(app: string, keep: ReadonlySet<string>): Promise<void>;
  /** Removes all logs of a deleted app. Idempotent. */
  discard(app: string): Promise<void>;
}
