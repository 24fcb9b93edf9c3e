import type {
  CertificateSubject,
  CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';

/** A one-off command in an app's environment. */
export type Command = Pick<InstanceRecord, 'app' | 'digest' | 'node' | 'instance' | 'token'>;

/**
 * Manages mesh certificates as files in each holder's private directory. The files are replaced
 * atomically and removed with that directory. Renewals keep the same key.
 */
export interface Certificates {
  /** The Coordinator runs in this process, so it may be slow but is never unreachable. */
  readonly isBuiltIn?: boolean;
  /**
   * Returns the existing certificate if it is valid and unexpired, or null. Rejects only if the
   * directory cannot be read.
   */
  read(subject: CertificateSubject): Promise<CertificateInfo | null>;
  /**
   * Requests a certificate from the Coordinator, and resolves when its files are written. Rejects
   * with MESH_ERR_CERTIFICATE_REFUSED, _UNAVAILABLE, _UNTRUSTED, _UNSOUND or _IO, leaving existing
   * files unchanged.
   */
  obtain(subject: CertificateSubject, signal: AbortSignal): Promise<CertificateInfo>;
  /**
   * Requests a throwaway certificate, to check whether this version would get one. Rejects like
   * `obtain`.
   */
  rehearse?(
    version: { readonly app: string; readonly digest: string },
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Whether the mesh's trust domain or roots have changed, so that holders of newer certificates
   * will soon reject this one. False if no Coordinator confirms a change. Never rejects.
   */
  isOutdated?(certificate: CertificateInfo): Promise<boolean>;
  /** Certificates for one-off commands. */
  readonly commands?: {
    /**
     * Obtains a certificate, keeps renewing it, and resolves like `environment`. Rejects like
     * `obtain`.
     */
    provide(command: Command, signal: AbortSignal): Promise<Readonly<Record<string, string>>>;
    /** Cleans up after `provide`, whether or not it succeeded. Resolves like `settled`. Idempotent. */
    release(instance: string): Promise<void>;
  };
  /**
   * Resolves when no write for the subject is pending. An aborted attempt may still have a file
   * open.
   */
  settled(subject: CertificateSubject): Promise<void>;
  /** The environment variables that tell a process where its certificate files are. */
  environment(subject: CertificateSubject): Promise<Readonly<Record<string, string>>>;
}
