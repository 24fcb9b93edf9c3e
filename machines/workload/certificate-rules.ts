/** Types, timeouts and retry rules for mesh certificates, used by `certificate.machine.ts`. */

/** The holder of a certificate. */
export type CertificateSubject =
  | {
      readonly kind: 'instance';
      readonly app: string;
      readonly node: string;
      readonly instance: string;
      /** The spore's digest. */
      readonly digest: string;
    }
  | { readonly kind: 'edge' };

/** Public details of an issued certificate. */
export interface CertificateInfo {
  readonly spiffeId: string;
  /** Lower-case hex. */
  readonly serialNumber: string;
  /** When this mesh received the certificate. Renewal is timed from here. */
  readonly issuedAtMs: number;
  readonly notAfterMs: number;
  /** Serial numbers of the roots that the holder trusts, with its own root first. */
  readonly roots?: readonly string[];
  /** The earliest expiry among the CA certificates in the chain. */
  readonly authorityNotAfterMs?: number;
  /** The key had an earlier certificate, which a process may still have in memory. */
  readonly isRenewed?: boolean;
}

/** Why an attempt failed. */
export interface CertificateFailure {
  readonly code: string;
  readonly message: string;
  /** Retrying will fail until the configuration changes. */
  readonly isFinal: boolean;
}

export interface CertificateInput {
  readonly subject: CertificateSubject;
  /** A number in [0, 1) that spreads out the retries of holders that failed together. */
  readonly jitter: number;
}

export interface CertificateContext extends CertificateInput {
  /** The most recent certificate. In the `missing` state, it has expired. */
  readonly certificate: CertificateInfo | null;
  /** Failures since the last success. */
  readonly failures: number;
  readonly failure: CertificateFailure | null;
  readonly renewals: number;
}

/** `renew` renews immediately, regardless of the certificate's age. */
type CertificateCommand = { type: 'renew' } | { type: 'mesh.stop' };
export type CertificateFact = { type: 'renewal.due' } | { type: 'certificate.expired' };
export type CertificateEvent = CertificateCommand | CertificateFact;

/** Reading two small files. */
export const READ_TIMEOUT_MS = 5_000;
/** Allows for three addresses that time out after five seconds each, and one that answers. */
export const OBTAIN_TIMEOUT_MS = 20_000;
/** Initial and maximum backoff after a failed attempt. The delay doubles each time. */
const RETRY_MS_MIN = 250;
export const RETRY_MS_MAX = 60_000;
/** The backoff varies by this fraction, so that a recovering Coordinator is not flooded. */
const RETRY_JITTER = 0.2;
/** Retry interval after a refusal, so that a corrected manifest takes effect soon. */
export const REFUSED_MS = 30_000;
/** A certificate is renewed once a second at most, however short its life. */
export const RENEWAL_MS_MIN = 1_000;

/** A CA with less validity left than this triggers a warning. */
export const AUTHORITY_LEFT_MS = 8 * 7 * 24 * 3_600_000;

/**
 * The actor recorded in an app's history for a restart after renewal. These restarts can happen
 * twice a day, so they are not announced.
 */
export const BY_RENEWAL = 'certificate renewal';

/** Exponential backoff with jitter. */
export function retryMs(failures: number, jitter: number): number {
  const doubled = RETRY_MS_MIN * 2 ** Math.min(failures - 1, 30);
  return Math.round(Math.min(RETRY_MS_MAX, doubled) * (1 + RETRY_JITTER * (2 * jitter - 1)));
}

/** The renewal time: halfway through the certificate's lifetime. */
export const renewAtMs = ({ issuedAtMs, notAfterMs }: CertificateInfo): number =>
  issuedAtMs + Math.max(RENEWAL_MS_MIN, Math.floor((notAfterMs - issuedAtMs) / 2));

/** Summarises a failed attempt's error, without its stack. */
export function failureOf(error: unknown): CertificateFailure {
  const { code, message, retryable } = (error ?? {}) as Readonly<Record<string, unknown>>;
  return {
    code: typeof code === 'string' ? code : 'MESH_ERR_CERTIFICATE_FAILED',
    message: typeof message === 'string' ? message : String(error),
    isFinal: retryable === false,
  };
}

export const TIMED_OUT: CertificateFailure = {
  code: 'MESH_ERR_CERTIFICATE_TIMEOUT',
  message: 'The Coordinator did not issue a certificate in time.',
  isFinal: false,
};
