import type { Revision } from './plan.ts';

/** PIDs are reused, but these four fields together identify a process permanently. */
export interface ProcessIdentity {
  readonly pid: number;
  /** Field 22 of /proc/PID/stat. */
  readonly startTicks: number;
  /** /proc/sys/kernel/random/boot_id. */
  readonly bootId: string;
  /** A random value, passed to the process as MESH_TOKEN. */
  readonly token: string;
}

export type InstanceRole = 'active' | 'candidate' | 'retired';

/**
 * Everything that a restarted runtime needs to adopt a running instance. The record is stored
 * before the process is spawned, so no process exists without one.
 */
export interface InstanceRecord extends Revision {
  /** A permanently unique ID, which also names the instance's directory and log file. */
  readonly instance: string;
  readonly app: string;
  readonly node: string;
  readonly ordinal: number;
  readonly generation: number;
  readonly version: string;
  readonly role: InstanceRole;
  readonly token: string;
  /** Null until the process was started. */
  readonly process: ProcessIdentity | null;
  readonly port: number | null;
  readonly createdAtMs: number;
}

/** How a process exited. Both fields are null if it was not a child of this runtime. */
export interface ProcessExit {
  readonly exitCode: number | null;
  readonly signal: string | null;
  /** The process was killed for exceeding its memory limit. */
  readonly isOverMemory?: true;
}
