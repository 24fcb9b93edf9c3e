import {
  createPublicKey,
  generateKeyPairSync,
  randomBytes,
  constants,
  type KeyObject,
} from 'node:crypto';
import { createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls';
import { basicConstraints, extKeyUsage, signCertificate } from '../x509/certificate-form.ts';

/** A TLS key and its certificates. */
export interface TlsIdentity {
  readonly privateKey: KeyObject;
  /** SubjectPublicKeyInfo, DER. */
  readonly publicKey: Uint8Array;
  /** PEM, leaf first. */
  readonly certificates: string;
}

/**
 * The validity in both directions from now, to allow for clock differences. No peer checks these
 * dates.
 */
const LIFETIME_MS = 365 * 24 * 3_600_000;

/** Encodes one certificate as PEM (RFC 7468). */
export const pemOf = (der: Uint8Array): string => {
  const lines =
    Buffer.from(der)
      .toString('base64')
      .match(/.{1,64}/g) ?? [];
  return `-----BEGIN CERTIFICATE-----\n${lines.join('\n')}\n-----END CERTIFICATE-----\n`;
};

const newKey = (namedCurve: string): KeyObject =>
  generateKeyPairSync('ec', { namedCurve }).privateKey;

/**
 * Creates an untrusted certificate that only carries a key, by default a new P-256 key. Evidence is
 * bound to that key, or an owner proves possession of it. Pass the P-384 key that needs a leaf, or
 * an owner's key, which may be RSA.
 */
export function createTlsIdentity(
  nowMs: number,
  privateKey: KeyObject = newKey('P-256'),
): TlsIdentity {
  const publicKey = createPublicKey(privateKey);
  const certificate = signCertificate(
    {
      serialNumber: Buffer.concat([Buffer.of(0x40), randomBytes(15)]),
      issuer: 'mycelium-mesh',
      subject: 'mycelium-mesh',
      notBefore: new Date(nowMs - LIFETIME_MS),
      notAfter: new Date(nowMs + LIFETIME_MS),
      publicKey,
      extensions: [basicConstraints(undefined), extKeyUsage()],
    },
    // The profile only has ECDSA signatures, so other key types are signed with a throwaway key.
    privateKey.asymmetricKeyType === 'ec' ? privateKey : newKey('P-384'),
  );
  return {
    privateKey,
    publicKey: publicKey.export({ type: 'spki', format: 'der' }),
    certificates: pemOf(certificate),
  };
}

/**
 * The key types allowed in a handshake: those that leaves may have, plus RSA for unattested
 * clients.
 */
const SIGNATURE_ALGORITHMS =
  'ecdsa_secp256r1_sha256:ecdsa_secp384r1_sha384:ed25519:rsa_pss_rsae_sha256';

/**
 * Allows only TLS 1.3, which has no renegotiation. Resumption would skip the certificate, so
 * stateless tickets and the session cache are off, and the tickets that OpenSSL still sends are
 * useless. Chains are not verified, because trust comes from evidence or from the key itself.
 */
export const tlsOptionsOf = ({ privateKey, certificates }: TlsIdentity): SecureContextOptions => ({
  key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  cert: certificates,
  minVersion: 'TLSv1.3',
  maxVersion: 'TLSv1.3',
  sigalgs: SIGNATURE_ALGORITHMS,
  secureOptions: constants.SSL_OP_NO_TICKET,
});

const contexts = new WeakMap<TlsIdentity, SecureContext>();

/**
 * Returns a cached client context with the same options. Creating one costs a tenth of a handshake.
 */
export function secureContextOf(identity: TlsIdentity): SecureContext {
  const known = contexts.get(identity);
  if (known !== undefined) return known;
  const context = createSecureContext(tlsOptionsOf(identity));
  contexts.set(identity, context);
  return context;
}
