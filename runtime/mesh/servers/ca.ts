/** Certificates by which the machines of a mesh know each other. */
import {
  createHash,
  createPrivateKey,
  generateKeyPairSync,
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
/** Renewed at half of it. */
export const MACHINE_CERTIFICATE_MS = 30 * DAY_MS;
/** Clocks of machines may differ. */
const SKEW_MS = DAY_MS;
/** RFC 5280 §4.1.2.5: there is no well-defined end. */
const NEVER = new Date('9999-12-31T23:59:59Z');

/** PEM. */
export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

/** What a machine's certificate is to say. */
export interface MachineCertificateRequest {
  readonly mesh: string;
  readonly name: string;
  readonly address: string;
  /** A further address. */
  readonly listen?: string | undefined;
  readonly publicKey: KeyObject;
}

const pem = (der: Uint8Array): string => new X509Certificate(der).toString();
const seconds = (atMs: number): Date => new Date(Math.floor(atMs / 1_000) * 1_000);

/** A positive number of 127 bits. */
function serialNumber(bytes: Buffer): Buffer {
  bytes[0] = ((bytes[0] ?? 0) & 0x3f) | 0x40;
  return bytes;
}

/** Follows from key and day: whoever knows the key of a machine can revoke its certificates. */
const serialOn = (keyHash: string, day: number): Buffer =>
  serialNumber(createHash('sha256').update(`${keyHash} ${day}`).digest().subarray(0, 16));

const issuerOf = (mesh: string): string => `Mesh ${mesh} machines`;

/** The authority of a new mesh. */
export function createMachineAuthority(mesh: string, nowMs: number): Authority {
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
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
  };
}

/** PEM. */
export function certifyMachine(
  authority: Authority,
  { mesh, name, address, listen, publicKey }: MachineCertificateRequest,
  nowMs: number,
): string {
  const key = createPrivateKey(authority.key);
  const certificate = signCertificate(
    {
      serialNumber: serialOn(hashOf(publicKey), Math.floor(nowMs / DAY_MS)),
      issuer: issuerOf(mesh),
      subject: name,
      notBefore: seconds(nowMs - SKEW_MS),
      notAfter: seconds(nowMs + MACHINE_CERTIFICATE_MS),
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

/** A machine that does not belong to the mesh any more. */
export interface RemovedMachine {
  readonly name: string;
  readonly keyHash: string;
  readonly removedAtMs: number;
}

/** DER: the list of all certificates of these machines that may still be valid. */
export function revokeMachines(
  authority: Authority,
  removed: readonly RemovedMachine[],
  nowMs: number,
): Uint8Array {
  const { subject } = new X509Certificate(authority.certificate);
  // Whoever issued the last one may have had another clock.
  const days = (MACHINE_CERTIFICATE_MS + 2 * SKEW_MS) / DAY_MS;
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
  createHash('sha256')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest('base64url');

const keyHashes = new WeakMap<X509Certificate, string>();

/** SHA-256 of the public key, by which an invitation names the authority. */
export function keyHashOf(certificate: X509Certificate): string {
  const hash = keyHashes.get(certificate) ?? hashOf(certificate.publicKey);
  keyHashes.set(certificate, hash);
  return hash;
}

/** The machine that a verified certificate of this mesh names. */
export function machineIn(certificate: X509Certificate, mesh: string): string | undefined {
  const prefix = `URI:spiffe://${mesh}/machine/`;
  const names = (certificate.subjectAltName ?? '')
    .split(', ')
    .filter((one) => one.startsWith('URI:'));
  const [only = ''] = names;
  return names.length === 1 && only.startsWith(prefix) ? only.slice(prefix.length) : undefined;
}
