/** What can be asked of a mesh about the certificates that it has issued. */
import type { Replacement, Root } from '../../../machines/coordinator/roots.ts';
import type { IssuedCertificate } from '../../coordinator/client/issued.fs.ts';
import type { Operation } from '../../system/socket/operation.ts';

export interface CertificateControl {
  /** The last few thousand of each machine, newest first. */
  issuedCertificates(): Promise<{
    readonly certificates: readonly IssuedCertificate[];
    /** Machines that did not answer. */
    readonly silent: readonly string[];
  }>;
  /**
   * Of the built-in Coordinator, or that of `mesh dev`; resolves to its roots, oldest first.
   * MESH_ERR_CERTIFICATE_NO_COORDINATOR where the mesh asks another one, or none.
   */
  replaceRoot(replacement: Replacement): Promise<readonly Root[]>;
}

const TIMEOUT_MS = 30_000;

/** Each half is longer than a certificate lives, so that who misses a step has renewed anyway. */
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
