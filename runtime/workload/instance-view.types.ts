/** Views of an app's instances and their certificates, for the CLI and the dashboard. */
import type { InstanceRole } from '../../machines/workload/instance-record.ts';

export type AppState =
  | 'deploying'
  | 'running'
  | 'degraded'
  | 'crash_looping'
  | 'failed'
  | 'scheduled'
  | 'stopped';

/** A row of `mesh ps`. The field names are stable, because scripts use them. */
export interface InstanceView {
  readonly app: string;
  readonly node: string;
  readonly instance: string;
  /** Set for a run of a job and for a release command, and absent for an instance. */
  readonly kind?: 'job' | 'release';
  readonly role: InstanceRole;
  readonly state: string;
  readonly pid: number | null;
  /** Null if the instance has no port or listens on a Unix socket. */
  readonly port: number | null;
  /** The path of the Unix socket, if any. */
  readonly socket?: string;
  readonly digest: string;
  readonly version: string;
  readonly restarts: number;
  /** The launch time, in RFC 3339. */
  readonly since: string;
  /** The instance's mesh certificate, or null if it has none. */
  readonly identity: Pick<CertificateView, 'spiffeId' | 'state' | 'notAfter' | 'served'> | null;
}

/**
 * The state of a mesh certificate.
 *
 * - `obtaining`: no certificate has been issued yet.
 * - `valid`: the certificate is in the first half of its lifetime.
 * - `renewing`: the certificate is valid and past half its lifetime.
 * - `expired`: the certificate is no longer valid.
 * - `refused`: the Coordinator refused to issue one, and retrying will not help.
 */
export type CertificateState = 'obtaining' | 'valid' | 'renewing' | 'expired' | 'refused';

/** The mesh certificate of an instance or the edge. Contains only public information. */
export interface CertificateView {
  /** Null for the edge. */
  readonly app: string | null;
  readonly node: string | null;
  readonly instance: string | null;
  readonly state: CertificateState;
  /** This and the other certificate fields are null until a certificate is issued. */
  readonly spiffeId: string | null;
  /** Lower-case hex. */
  readonly serialNumber: string | null;
  /** The expiry time, in RFC 3339. */
  readonly notAfter: string | null;
  /** The renewal time, at half the lifetime, in RFC 3339. */
  readonly renewAt: string | null;
  /** The number of renewals since the certificate actor last started. */
  readonly renewals: number;
  /**
   * The reason that the last attempt failed, as one sentence starting with the error code. Null
   * after a success.
   */
  readonly failure: string | null;
  /** The certificate that the instance's port actually serves, if it is older than this one. */
  readonly served?: { readonly serialNumber: string; readonly notAfter: string };
  /** The earliest expiry time among the issuing CAs, in RFC 3339. */
  readonly authorityNotAfter?: string;
}
