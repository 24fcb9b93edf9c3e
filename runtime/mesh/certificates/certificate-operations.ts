/** The control API for the certificates that a mesh has issued. */
import type { Replacement, Root } from '../../../machines/coordinator/roots.ts';
import type { IssuedCertificate } from '../../coordinator/client/issued.fs.ts';
import type { Operation } from '../../system/socket/operation.ts';

export interface CertificateControl {
  /** Lists the last few thousand certificates issued on each server, newest first. */
  issuedCertificates(): Promise<{
    readonly certificates: readonly IssuedCertificate[];
    /** The servers that did not respond. */
    readonly silent: readonly string[];
    /** The apps with a certificate that the mesh neither notifies nor restarts after a renewal. */
    readonly notReloading?: readonly string[];
  }>;
  /**
   * Rotates the root certificate of the built-in or `mesh dev` Coordinator, and resolves to its
   * roots, oldest first. Rejects with MESH_ERR_CERTIFICATE_NO_COORDINATOR if the mesh uses an
   * external Coordinator or none.
   */
  replaceRoot(replacement: Replacement): Promise<readonly Root[]>;
}

const TIMEOUT_MS = 30_000;

/**
 * Each half of the overlap is longer than a certificate's lifetime, so even a client that misses a
 * step has renewed by the next one.
 */
export const OVERLAP_MS_DEFAULT = 48 * 3_600_000;
export const OVERLAP_MS_MAX = 365 * 24 * 3_600_000;

export const CERTIFICATE_OPERATIONS = {
  issuedCertificates: {
    method: 'GET',
    path: '/v1/certificates/issued',
    takes: [],
    timeoutMs: TIMEOUT_MS,
  },
  replaceRoot: {
    method: 'POST',
    path: '/v1/certificates/roots',
    timeoutMs: TIMEOUT_MS,
    input: (z) =>
      z.strictObject({
        overlapMs: z.int().min(0).max(OVERLAP_MS_MAX),
        revoked: z.array(z.string().min(1).max(128)).max(256).optional(),
      }),
  },
} as const satisfies Record<keyof CertificateControl, Operation>;
