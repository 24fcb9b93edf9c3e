import type { GateSettings } from '../../../machines/workload/gate.schema.ts';
import type { Endpoint, HostClaim } from '../../../machines/workload/plan.ts';

/** An instance, as seen by the proxy's data plane. */
export interface EdgeTarget {
  readonly instance: string;
  readonly app: string;
  readonly host: string;
  readonly port: number;
  /** The Unix socket that the instance listens on, instead of host and port. */
  readonly socket?: string;
  /** The instance serves TLS with its app's mesh certificate. */
  readonly tls?: 'mesh';
  /** The instance serves HTTP/2 without TLS. */
  readonly protocol?: 'h2c';
  /** The instance's server; absent for this server. */
  readonly machine?: string;
}

/** Per-app proxy settings: the app's hosts and the `edge` section of its manifest. */
export interface EdgeAppSettings {
  readonly hosts?: readonly HostClaim[];
  readonly limits?: {
    readonly bodyBytesMax?: number;
    readonly headBytesMax?: number;
    readonly fieldsMax?: number;
    readonly responseTimeoutMs?: number;
    readonly bodyIdleTimeoutMs?: number;
  };
  readonly streamsRequests?: boolean;
  readonly requestsPerSecond?: number;
  readonly gate?: GateSettings;
  readonly sessions?: 'cookie';
  readonly compress?: boolean;
  /** Whether the app sees the full path, including its host's path prefix. Default: false. */
  readonly keepPath?: boolean;
  /** Whether the app's other hosts redirect to its first host. Default: false. */
  readonly redirectToFirstHost?: boolean;
  /** How long requests wait while the app has no instance. 0 means that no instance is expected. */
  readonly waitMs?: number;
  /** Whether open streams get the whole drain time while requests wait. Default: false. */
  readonly drainsStreams?: boolean;
  /** The generation of the app's plan. */
  readonly generation?: number;
}

/** Selects an app's settings by the instances that are serving it. */
export type SettingsFor = (endpoints: readonly Endpoint[]) => EdgeAppSettings;

/** Write access to the routing table. */
export interface Routes {
  /**
   * Replaces all of an app's targets. Null removes the app, and [] keeps it with no targets.
   * Settings are unchanged unless given.
   */
  publish(app: string, targets: readonly EdgeTarget[] | null, settings?: EdgeAppSettings): void;
}

/** One listening port of the proxy. */
export interface EdgeListener {
  /** Rejects with MESH_ERR_EDGE_LISTEN if the port is in use or not permitted. */
  listen(): Promise<{ readonly port: number }>;
  /** Waits up to `deadlineMs` for in-flight requests, then aborts the rest. Idempotent. */
  close(deadlineMs: number): Promise<unknown>;
}
