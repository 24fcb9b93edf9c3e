/** Certificate revocation lists (RFC 5280 §5), as AMD and Intel publish them. */
import { constants, verify, type X509Certificate } from 'node:crypto';
import { attestError, type AttestErrorCode } from '../../../machines/coordinator/attest-errors.ts';
import { evidenceReader, encode, type Der, type DerReader } from '../x509/der.ts';

/** The size limit of a list. Intel's largest is about 10 KiB. */
const LIST_BYTES_MAX = 256 * 1024;

/** Signature algorithms of the two vendors, by OID. */
const ALGORITHMS: Readonly<Record<string, { readonly hash: string; readonly pss?: true }>> = {
  '1.2.840.10045.4.3.2': { hash: 'sha256' },
  '1.2.840.10045.4.3.3': { hash: 'sha384' },
  '1.2.840.113549.1.1.10': { hash: 'sha384', pss: true },
};
const PSS_SALT_BYTES = 48;

interface RevocationList {
  readonly signed: Buffer;
  readonly algorithm: string;
  readonly signature: Buffer;
  readonly issuer: Buffer;
  readonly thisUpdateMs: number;
  readonly nextUpdateMs: number;
  /** Revoked serial numbers, in lower-case hex without leading zeros. */
  readonly serials: ReadonlySet<string>;
}

/**
 * Throws if `certificate` is on the list. The list must be current and signed by `issuer`. Error
 * codes: MESH_ERR_ATTEST_REVOKED, _SIGNATURE, _EXPIRED, _CHAIN (the list has a different issuer)
 * and _MALFORMED.
 */
export function checkNotRevoked(
  certificate: X509Certificate,
  issuer: X509Certificate,
  list: Uint8Array,
  nowMs: number,
): void {
  const parsed = parseRevocationList(list, issuer);
  if (!isSignedBy(parsed, issuer))
    throw listError('MESH_ERR_ATTEST_SIGNATURE', 'the list is not signed by its issuer');
  if (nowMs < parsed.thisUpdateMs || nowMs > parsed.nextUpdateMs)
    throw listError(
      'MESH_ERR_ATTEST_EXPIRED',
      `the list is only valid from ${isoOf(parsed.thisUpdateMs)} to ${isoOf(parsed.nextUpdateMs)}`,
    );
  if (parsed.serials.has(trimmed(certificate.serialNumber)))
    throw listError(
      'MESH_ERR_ATTEST_REVOKED',
      `certificate ${certificate.serialNumber} is revoked`,
    );
}

function parseRevocationList(bytes: Uint8Array, issuer: X509Certificate): RevocationList {
  const der: DerReader = evidenceReader('a revocation list');
  if (bytes.length > LIST_BYTES_MAX)
    der.fail(`expected at most ${LIST_BYTES_MAX} bytes, got ${bytes.length}`);
  const [tbs, algorithm, signature] = der.children(der.parse(bytes));
  const [version, , issuerName, thisUpdate, nextUpdate, ...rest] = der.children(tbs);
  if (der.integer(version) !== 1) der.fail('expected version 2');
  const issuerCertificate = der.children(der.children(der.parse(issuer.raw))[0]);
  const subject = issuerCertificate[5];
  if (issuerName === undefined || subject === undefined || tbs === undefined)
    der.fail('the issuer is missing');
  const list = {
    signed: encode(tbs),
    algorithm: der.oid(der.children(algorithm)[0]),
    signature: bitsOf(der, signature),
    issuer: encode(issuerName),
    thisUpdateMs: der.timeMs(thisUpdate),
    nextUpdateMs: der.timeMs(nextUpdate),
    serials: new Set(serialsOf(der, rest)),
  };
  if (!list.issuer.equals(encode(subject)))
    throw listError('MESH_ERR_ATTEST_CHAIN', 'the list is from a different issuer');
  return list;
}

/** `revokedCertificates` is an optional untagged SEQUENCE, whereas `crlExtensions` is tagged. */
function serialsOf(der: DerReader, rest: readonly Der[]): string[] {
  const revoked = rest.find((node) => !der.isTagged(node));
  if (revoked === undefined) return [];
  return der
    .children(revoked)
    .map((entry) => trimmed(der.bytes(der.children(entry)[0]).toString('hex')));
}

function bitsOf(der: DerReader, node: Der | undefined): Buffer {
  const bits = der.bytes(node);
  if (bits[0] !== 0) der.fail('the signature is not a whole number of bytes');
  return bits.subarray(1);
}

function isSignedBy(list: RevocationList, issuer: X509Certificate): boolean {
  const algorithm = ALGORITHMS[list.algorithm];
  if (algorithm === undefined) return false;
  const pss = algorithm.pss && {
    padding: constants.RSA_PKCS1_PSS_PADDING,
    saltLength: PSS_SALT_BYTES,
  };
  const key = { key: issuer.publicKey, ...pss };
  return verify(algorithm.hash, list.signed, key, list.signature);
}

const isoOf = (timeMs: number): string => new Date(timeMs).toISOString();
const trimmed = (hex: string): string => hex.toLowerCase().replace(/^0+(?=.)/, '');

const listError = (code: AttestErrorCode, found: string): Error =>
  attestError(code, `The revocation check failed: ${found}.`);
