/**
 * The certificate authority (CA) whose certificates authenticate the servers of a mesh to each
 * other.
 */
import {
  createPrivateKey,
  generateKeyPairSync,
  hash,
  randomBytes,
  X509Certificate,
  type KeyObject,
} from 'node:crypto';
import {
  authorityKeyIdentifier,
  basicConstraints,
  extKeyUsage,
  keyUsage,
  signCertificate,
  signRevocationList,
  subjectAltName,
  subjectKeyIdentifier,
} from '../../coordinator/x509/certificate-form.ts';

const DAY_MS = 24 * 3_600_000;
/** The lifetime of a server certificate. It is renewed halfway through. */
export const SERVER_CERTIFICATE_MS = 30 * DAY_MS;
/** The tolerated clock skew between servers. */
const SKEW_MS = DAY_MS;
/** The value for "no well-defined expiration date" (RFC 5280 §4.1.2.5). */
const NEVER = new Date('9999-12-31T23:59:59Z');

/** The CA's certificate and private key, in PEM. */
export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

/** The contents of a server certificate. */
export interface ServerCertificateRequest {
  readonly mesh: string;
  readonly name: string;
  readonly address: string;
  /** The local address, if it differs from `address`. */
  readonly listen?: string | undefined;
  readonly publicKey: KeyObject;
}

const pem = (der: Uint8Array): string => new X509Certificate(der).toString();
const seconds = (atMs: number): Date => new Date(Math.floor(atMs / 1_000) * 1_000);

/** Turns random bytes into a positive 127-bit serial number. */
function serialNumber(bytes: Buffer): Buffer {
  bytes[0] = ((bytes[0] ?? 0) & 0x3f) | 0x40;
  return bytes;
}

/**
 * Serial numbers are derived from the key and the day, so the key hash is enough to revoke all of a
 * server's certificates.
 */
const serialOn = (keyHash: string, day: number): Buffer =>
  serialNumber(hash('sha256', `${keyHash} ${day}`, 'buffer').subarray(0, 16));

const issuerOf = (mesh: string): string => `Mesh ${mesh} machines`;

/** Creates the CA of a new mesh. */
export function createServerAuthority(mesh: string, nowMs: number): Authority {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-384' });
  const certificate = signCertificate(
    {
      serialNumber: serialNumber(randomBytes(16)),
      issuer: issuerOf(mesh),
      subject: issuerOf(mesh),
      notBefore: seconds(nowMs - SKEW_MS),
      notAfter: NEVER,
      publicKey,
      extensions: [
        basicConstraints(0),
        keyUsage('authority'),
        subjectKeyIdentifier(publicKey),
        authorityKeyIdentifier(publicKey),
      ],
    },
    privateKey,
  );
  return {
    certificate: pem(certificate),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  };
}

/** Issues a server certificate, in PEM. */
export function certifyServer(
  authority: Authority,
  { mesh, name, address, listen, publicKey }: ServerCertificateRequest,
  nowMs: number,
): string {
  const key = createPrivateKey(authority.key);
  const certificate = signCertificate(
    {
      serialNumber: serialOn(hashOf(publicKey), Math.floor(nowMs / DAY_MS)),
      issuer: issuerOf(mesh),
      subject: name,
      notBefore: seconds(nowMs - SKEW_MS),
      notAfter: seconds(nowMs + SERVER_CERTIFICATE_MS),
      publicKey,
      extensions: [
        basicConstraints(undefined),
        keyUsage('leaf'),
        extKeyUsage(),
        subjectAltName(
          listen === undefined ? [address] : [address, listen],
          `spiffe://${mesh}/machine/${name}`,
        ),
        subjectKeyIdentifier(publicKey),
        authorityKeyIdentifier(new X509Certificate(authority.certificate).publicKey),
      ],
    },
    key,
  );
  return pem(certificate);
}

/** A server that no longer belongs to the mesh. */
export interface RemovedServer {
  readonly name: string;
  readonly keyHash: string;
  readonly removedAtMs: number;
}

/** Builds a revocation list (DER) of every certificate of these servers that may still be valid. */
export function revokeServers(
  authority: Authority,
  removed: readonly RemovedServer[],
  nowMs: number,
): Uint8Array {
  const { subject } = new X509Certificate(authority.certificate);
  // Allow for clock skew on the server that issued the last certificate.
  const days = (SERVER_CERTIFICATE_MS + 2 * SKEW_MS) / DAY_MS;
  return signRevocationList(
    {
      issuer: subject.replace(/^CN=/, ''),
      thisUpdate: seconds(nowMs),
      serialNumbers: removed.flatMap(({ keyHash, removedAtMs }) => {
        const last = Math.floor((removedAtMs + SKEW_MS) / DAY_MS);
        return Array.from({ length: days + 1 }, (_, ago) => serialOn(keyHash, last - ago));
      }),
    },
    createPrivateKey(authority.key),
  );
}

const hashOf = (key: KeyObject): string =>
  hash('sha256', key.export({ type: 'spki', format: 'der' }), 'base64url');

const keyHashes = new WeakMap<X509Certificate, string>();

/** The SHA-256 hash of the public key. Invitations identify the CA by it. */
export function keyHashOf(certificate: X509Certificate): string {
  const keyHash = keyHashes.get(certificate) ?? hashOf(certificate.publicKey);
  keyHashes.set(certificate, keyHash);
  return keyHash;
}

/** The server name in a verified certificate of this mesh. */
export function serverNameIn(certificate: X509Certificate, mesh: string): string | undefined {
  const prefix = `URI:spiffe://${mesh}/machine/`;
  const names = (certificate.subjectAltName ?? '')
    .split(', ')
    .filter((one) => one.startsWith('URI:'));
  const [only = ''] = names;
  return names.length === 1 && only.startsWith(prefix) ? only.slice(prefix.length) : undefined;
}
