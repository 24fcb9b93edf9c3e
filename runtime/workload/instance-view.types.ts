/** What is shown of an app's instances and their certificates, in a terminal and on the page. */
import type { InstanceRole } from '../../machines/workload/instance-record.ts';

export type AppState =
  | 'deploying'
  | 'running'
  | 'degraded'
  | 'crash_looping'
  | 'failed'
  | 'scheduled'
  | 'stopped';

/** A line of `mesh ps`. The field names are fixed: scripts use them. */
export interface InstanceView {
  readonly app: string;
  readonly node: string;
  readonly instance: string;
  /** Set for a run of a job, and absent for an instance. */
  readonly kind?: 'job';
  readonly role: InstanceRole;
  readonly state: string;
  readonly pid: number | null;
  /** Null also where it listens on a Unix socket. */
  readonly port: number | null;
  /** Path of that socket. */
  readonly socket?: string;
  readonly digest: string;
  readonly version: string;
  readonly restarts: number;
  /** RFC 3339, when it was launched. */
  readonly since: string;
  /** Its mesh certificate; null where it has none. */
  readonly identity: Pick<CertificateView, 'spiffeId' | 'state' | 'notAfter' | 'served'> | null;
}

/**
 * `obtaining` there is none yet; `valid`; `renewing` it is valid and past its half life; `expired`;
 * `refused` the Coordinator does not give one, for a reason that a retry does not change.
 */
export type CertificateState = 'obtaining' | 'valid' | 'renewing' | 'expired' | 'refused';

/** The mesh certificate of an instance, or of the edge. Public facts only. */
export interface CertificateView {
  /** Null for the edge. */
  readonly app: string | null;
  readonly node: string | null;
  readonly instance: string | null;
  readonly state: CertificateState;
  /** Null while there is none, as are the others. */
  readonly spiffeId: string | null;
  /** Lower-case hex. */
  readonly serialNumber: string | null;
  /** RFC 3339. */
  readonly notAfter: string | null;
  /** RFC 3339: half of its life; when it is renewed. */
  readonly renewAt: string | null;
  /** How often it was renewed by the actor of this moment. */
  readonly renewals: number;
  /** Why the last try failed, in one sentence that begins with the code; null after a success. */
  readonly failure: string | null;
  /** What its port shows, where that is an earlier one than this. */
  readonly served?: { readonly serialNumber: string; readonly notAfter: string };
  /** RFC 3339: when the first of the authorities above it ends. */
  readonly authorityNotAfter?: string;
}
