/**
 * Verifies a hardware vendor's certificate chain against roots pinned by the SHA-256 of their DER.
 */
import { X509Certificate, hash } from 'node:crypto';
import { attestError, type AttestErrorCode } from '../../../machines/coordinator/attest-errors.ts';

/** Leaf, intermediate and root. Both vendors use exactly three certificates. */
export type CertificateChain = readonly [X509Certificate, X509Certificate, X509Certificate];

/** SHA-256 of a certificate's DER, lower-case hex. */
export const fingerprintOf = (certificate: X509Certificate): string =>
  hash('sha256', certificate.raw);

/** Returns the subject's common name, or an empty string unless there is exactly one. */
export function commonNameOf({ subject }: X509Certificate): string {
  const names = subject.split('\n').filter((line) => line.startsWith('CN='));
  return names.length === 1 ? (names[0]?.slice('CN='.length) ?? '') : '';
}

/** Parses one DER certificate. Throws MESH_ERR_ATTEST_MALFORMED, even for trailing bytes. */
export function parseCertificate(bytes: Uint8Array, what: string): X509Certificate {
  let certificate: X509Certificate;
  try {
    certificate = new X509Certificate(bytes);
  } catch (cause) {
    throw chainError('MESH_ERR_ATTEST_MALFORMED', `${what}: the data is not a certificate`, cause);
  }
  if (!certificate.raw.equals(bytes))
    throw chainError('MESH_ERR_ATTEST_MALFORMED', `${what}: expected exactly one DER certificate`);
  return certificate;
}

/** Parses a chain of three certificates with `parseCertificate`. */
export function parseChain(ders: readonly Uint8Array[], what: string): CertificateChain {
  const [leaf, intermediate, root] = ders.map((der) => parseCertificate(der, what));
  if (leaf === undefined || intermediate === undefined || root === undefined || ders.length !== 3)
    throw chainError(
      'MESH_ERR_ATTEST_MALFORMED',
      `${what}: expected 3 certificates, got ${ders.length}`,
    );
  return [leaf, intermediate, root];
}

/**
 * Checks names, signatures, CA flags and validity periods. Throws MESH_ERR_ATTEST_CHAIN or
 * MESH_ERR_ATTEST_EXPIRED.
 */
export function verifyChain(
  chain: readonly X509Certificate[],
  options: { readonly roots: ReadonlySet<string>; readonly nowMs: number; readonly what: string },
): void {
  const { what, nowMs } = options;
  const root = chain.at(-1);
  if (root === undefined || !options.roots.has(fingerprintOf(root)))
    throw chainError('MESH_ERR_ATTEST_CHAIN', `${what}: the root is not a pinned root`);
  for (const [index, certificate] of chain.entries()) {
    const issuer = chain[index + 1] ?? root;
    if (!issuer.ca || !certificate.checkIssued(issuer) || !certificate.verify(issuer.publicKey))
      throw chainError(
        'MESH_ERR_ATTEST_CHAIN',
        `${what}: certificate ${index} was not issued by the next one`,
      );
    const isValid =
      certificate.validFromDate.getTime() <= nowMs && nowMs <= certificate.validToDate.getTime();
    if (!isValid)
      throw chainError(
        'MESH_ERR_ATTEST_EXPIRED',
        `${what}: certificate ${index} is valid from ${certificate.validFrom} to ${certificate.validTo}, but the time is ${new Date(nowMs).toISOString()}`,
      );
  }
}

function chainError(code: AttestErrorCode, found: string, cause?: unknown): Error {
  return attestError(code, `Invalid certificate chain for ${found}.`, { cause });
}
