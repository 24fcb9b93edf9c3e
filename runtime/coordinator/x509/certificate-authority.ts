/**
 * The certificate hierarchy: root → mesh → leaf. The root key is derived from the seed, so the root
 * certificate has the same contents on every Coordinator. Each manifest transition has its own mesh
 * key. That key is certified by the root, for chains, and also self-signed, for clients that trust
 * only this transition.
 */
import {
  X509Certificate,
  createPrivateKey,
  createPublicKey,
  hkdfSync,
  randomBytes,
  type KeyObject,
} from 'node:crypto';
import type {
  Authorities,
  CertificateAuthority,
  LeafRequest,
} from '../../../actors/coordinator/ports/authority.ts';
import type { SeedEngine } from '../../../actors/coordinator/ports/keys.ts';
import type { Secret } from '../../../actors/coordinator/secret.ts';
import type { CoordinatorState } from '../../../actors/coordinator/state-cell.ts';
import { EVIDENCE_SKEW_MS } from '../../../machines/coordinator/appraisal.ts';
import { coordinatorError } from '../../../machines/coordinator/errors.ts';
import { isUsableSan } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { rootsAt } from '../../../machines/coordinator/roots.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { deterministicKey, KEY_SEED_BYTES, rootSerialOf } from '../seed-engine.ts';
import {
  authorityKeyIdentifier,
  basicConstraints,
  extKeyUsage,
  keyIdentifierOf,
  keyUsage,
  signCertificate,
  subjectAltName,
  subjectKeyIdentifier,
} from './certificate-form.ts';

/** The default lifetime of a leaf. Its holder renews it halfway through. */
export const LEAF_LIFETIME_MS = 24 * 3_600_000;
/** The tolerated clock difference between servers, which is the same as for evidence. */
export const CLOCK_SKEW_MS = EVIDENCE_SKEW_MS;
/**
 * The mesh key changes only with the manifest, so its certificate must outlast a mesh whose
 * manifest never changes.
 */
const MESH_LIFETIME_MS = 10 * 365 * 24 * 3_600_000;

/** A fixed date before any Coordinator existed, so that all root certificates agree. */
const ROOT_NOT_BEFORE = new Date('2025-01-01T00:00:00Z');
/** The value for "no well-defined expiration date" (RFC 5280 §4.1.2.5). */
const ROOT_NOT_AFTER = new Date('9999-12-31T23:59:59Z');
const ROOT_NAME = 'Mycelium Mesh Root CA';
const SERIAL_BYTES = 16;
const COMMON_NAME = /^[a-z0-9](?:[a-z0-9.-]{0,61}[a-z0-9])?$/;
const SPIFFE_ID = /^spiffe:\/\/[a-z0-9.-]{1,255}(?:\/[A-Za-z0-9._-]{1,255}){1,8}$/;

/** Options for a certificate authority. */
export interface AuthorityOptions {
  /** The lifetime of a leaf in milliseconds. Default: 24 hours. */
  readonly leafLifetimeMs?: number;
  /** Supplies the seed engine of a root, if roots are not derived from the state's seed. */
  readonly engineOfRoot?: ((rootId: string) => SeedEngine) | undefined;
}

/** Creates a factory for certificate authorities that use `clock`. */
export const createAuthorities = (
  clock: Pick<Clock, 'now'>,
  { leafLifetimeMs = LEAF_LIFETIME_MS, engineOfRoot }: AuthorityOptions = {},
): Authorities => ({
  create: (engine, meshKey) => {
    const made = new Map<string, CertificateAuthority>();
    const under = (rootId: string): CertificateAuthority => {
      const known = made.get(rootId);
      if (known !== undefined) return known;
      const root = { engine: engineOfRoot?.(rootId) ?? engine, rootId };
      const signingKey = rootId === '' ? privateKeyOf(meshKey) : meshKeyUnder(meshKey, rootId);
      const times = { now: () => clock.now(), leafLifetimeMs };
      const authority = { ...createAuthority(root, signingKey, times), under };
      made.set(rootId, authority);
      return authority;
    };
    return under('');
  },
});

const meshKeyUnder = (meshKey: Secret, rootId: string): KeyObject =>
  deterministicKey(
    Buffer.from(
      hkdfSync('sha256', meshKey.reveal(), rootId, 'mycelium-mesh/mesh-key/v1', KEY_SEED_BYTES),
    ),
  );

/**
 * Returns an authority for each root that is trusted at `nowMs`, starting with the one that issues.
 */
export const authoritiesAt = (
  { manifest: { roots }, authority }: Pick<CoordinatorState, 'manifest' | 'authority'>,
  nowMs: number,
): readonly CertificateAuthority[] =>
  roots === undefined ? [authority] : rootsAt(roots, nowMs).map(({ id }) => authority.under(id));

/** Returns the serial number of a DER certificate in lower-case hex. */
export const serialOf = (der: Uint8Array): string =>
  new X509Certificate(der).serialNumber.toLowerCase();

/** Makes a serial number positive and non-zero, with 127 bits. */
const positive = (serial: Buffer): Buffer => {
  const bytes = Buffer.from(serial);
  bytes[0] = ((bytes[0] ?? 0) & 0x3f) | 0x40;
  return bytes;
};

const randomSerial = (): Buffer => positive(randomBytes(SERIAL_BYTES));

const meshName = (key: KeyObject): string =>
  `Mycelium Mesh CA ${keyIdentifierOf(key).toString('hex').slice(0, 16)}`;

const authorityExtensions = (pathLength: number, key: KeyObject, issuer: KeyObject) => [
  basicConstraints(pathLength),
  keyUsage('authority'),
  subjectKeyIdentifier(key),
  authorityKeyIdentifier(issuer),
];

function createAuthority(
  { engine, rootId }: { readonly engine: SeedEngine; readonly rootId: string },
  signingKey: KeyObject,
  { now, leafLifetimeMs }: { readonly now: () => number; readonly leafLifetimeMs: number },
): Omit<CertificateAuthority, 'under'> {
  const rootKey = privateKeyOf(engine.rootKey(rootId));
  const publicRoot = createPublicKey(rootKey);
  const publicMesh = createPublicKey(signingKey);
  const issuer = meshName(publicMesh);
  const createdAtMs = now();

  const rootCertificate = signCertificate(
    {
      serialNumber: positive(rootSerialOf(engine, rootId)),
      issuer: ROOT_NAME,
      subject: ROOT_NAME,
      notBefore: ROOT_NOT_BEFORE,
      notAfter: ROOT_NOT_AFTER,
      publicKey: publicRoot,
      extensions: authorityExtensions(1, publicRoot, publicRoot),
    },
    rootKey,
  );

  const mesh = {
    subject: issuer,
    notBefore: secondsOf(createdAtMs - CLOCK_SKEW_MS),
    notAfter: secondsOf(createdAtMs + MESH_LIFETIME_MS),
    publicKey: publicMesh,
  };
  const certify = (by: { name: string; key: KeyObject; publicKey: KeyObject }): Uint8Array =>
    signCertificate(
      {
        ...mesh,
        serialNumber: randomSerial(),
        issuer: by.name,
        extensions: authorityExtensions(0, publicMesh, by.publicKey),
      },
      by.key,
    );

  return {
    rootCertificate,
    meshCertificate: certify({ name: issuer, key: signingKey, publicKey: publicMesh }),
    intermediateCertificate: certify({ name: ROOT_NAME, key: rootKey, publicKey: publicRoot }),
    issue: (request) => {
      const nowMs = now();
      const publicKey = checkRequest(request);
      const serialNumber = randomSerial();
      const notAfter = secondsOf(nowMs + leafLifetimeMs);

      const certificate = signCertificate(
        {
          serialNumber,
          issuer,
          subject: request.commonName,
          notBefore: secondsOf(nowMs - CLOCK_SKEW_MS),
          notAfter,
          publicKey,
          extensions: [
            basicConstraints(undefined),
            keyUsage('leaf'),
            extKeyUsage(),
            subjectAltName(request.san, request.spiffeId),
            subjectKeyIdentifier(publicKey),
            authorityKeyIdentifier(publicMesh),
          ],
        },
        signingKey,
      );
      return {
        certificate,
        serialNumber: serialNumber.toString('hex'),
        notAfterMs: notAfter.getTime(),
      };
    },
  };
}

/** X.509 times have a resolution of one second. */
const secondsOf = (atMs: number): Date => new Date(Math.floor(atMs / 1000) * 1000);

function privateKeyOf(pkcs8: Secret): KeyObject {
  const key = tryPrivateKey(pkcs8);
  if (key?.asymmetricKeyDetails?.namedCurve === 'secp384r1') return key;
  // Omit the cause. OpenSSL's message is unhelpful and the bytes are secret.
  throw coordinatorError(
    'MESH_ERR_COORDINATOR_PEER_REFUSED',
    `The mesh key (${pkcs8.length} bytes) is not a P-384 private key.`,
  );
}

function tryPrivateKey(pkcs8: Secret): KeyObject | undefined {
  try {
    return createPrivateKey({ key: Buffer.from(pkcs8.reveal()), type: 'pkcs8', format: 'der' });
  } catch {
    // The caller reports the error without a cause, which could quote the key.
    return undefined;
  }
}

const LEAF_CURVES = ['prime256v1', 'secp384r1'];

function checkRequest({ publicKey, commonName, san, spiffeId }: LeafRequest): KeyObject {
  const refuse = (found: string, cause?: unknown): Error =>
    coordinatorError(
      'MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED',
      `Cannot issue a certificate for ${spiffeId.slice(0, 300)}: ${found}.`,
      { cause },
    );
  if (!COMMON_NAME.test(commonName)) throw refuse('the common name is not a valid host name');
  if (!SPIFFE_ID.test(spiffeId)) throw refuse('the SPIFFE ID is invalid');
  if (san.length === 0) throw refuse('the request has no host name or IP address');
  if (!san.every(isUsableSan))
    throw refuse('a subject alternative name is neither a host name nor an IP address');
  try {
    const key = createPublicKey({ key: Buffer.from(publicKey), type: 'spki', format: 'der' });
    const curve = key.asymmetricKeyDetails?.namedCurve ?? '';
    if (key.asymmetricKeyType === 'ed25519' || LEAF_CURVES.includes(curve)) return key;
  } catch (cause) {
    throw refuse('the public key cannot be parsed', cause);
  }
  throw refuse('the public key must be P-256, P-384 or Ed25519');
}
