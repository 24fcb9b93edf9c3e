/**
 * Builds X.509 certificates in the mesh's fixed profile (RFC 5280). OpenSSL signs them, because
 * node-forge supports only RSA.
 */
import { createHash, sign, type KeyObject } from 'node:crypto';
import { isIPv4, isIPv6, SocketAddress } from 'node:net';
import { DerReader, encode, integer, oid, sequence, tagged, time, typed, type Der } from './der.ts';

/** Object identifiers: RFC 5280 §4.2, RFC 5758 §3.2. */
export const OIDS = {
  basicConstraints: '2.5.29.19',
  keyUsage: '2.5.29.15',
  extKeyUsage: '2.5.29.37',
  subjectAltName: '2.5.29.17',
  subjectKeyIdentifier: '2.5.29.14',
  authorityKeyIdentifier: '2.5.29.35',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
  ecdsaWithSha384: '1.2.840.10045.4.3.3',
  commonName: '2.5.4.3',
} as const;

/** An extension with its DER value. */
export interface Extension {
  readonly id: string;
  readonly isCritical: boolean;
  readonly value: Der;
}

/** The contents of a certificate. */
export interface CertificateForm {
  /** Positive, at most 20 octets. */
  readonly serialNumber: Buffer;
  readonly issuer: string;
  readonly subject: string;
  readonly notBefore: Date;
  readonly notAfter: Date;
  readonly publicKey: KeyObject;
  readonly extensions: readonly Extension[];
}

const reader = new DerReader();

const SIGNATURE_ALGORITHM = (): Der => sequence(oid(OIDS.ecdsaWithSha384));

/** Builds a name that has only a common name, as a UTF8String. */
const name = (commonName: string): Der =>
  sequence(typed('SET', [sequence(oid(OIDS.commonName), typed('UTF8', Buffer.from(commonName)))]));

const spkiOf = (key: KeyObject): Buffer => key.export({ type: 'spki', format: 'der' });

/**
 * Returns the SHA-1 of the key bits (RFC 5280 §4.2.1.2, method 1). It only identifies the key and
 * has no security role.
 */
export function keyIdentifierOf(key: KeyObject): Buffer {
  const [, bits] = reader.children(reader.parse(spkiOf(key)));
  // Skip the first octet, which counts unused bits and is always zero for keys.
  const content = reader.bytes(bits).subarray(1);
  return createHash('sha1').update(content).digest();
}

/** Pass `undefined` for a leaf. */
export const basicConstraints = (pathLength: number | undefined): Extension => ({
  id: OIDS.basicConstraints,
  isCritical: true,
  value:
    pathLength === undefined
      ? sequence()
      : sequence(typed('BOOLEAN', '\xff'), integer(Buffer.of(pathLength))),
});

/** Bit 0 digitalSignature, 5 keyCertSign, 6 cRLSign (RFC 5280 §4.2.1.3). */
const KEY_USAGE = { leaf: '\x07\x80', authority: '\x01\x06' } as const;

export const keyUsage = (of: keyof typeof KEY_USAGE): Extension => ({
  id: OIDS.keyUsage,
  isCritical: true,
  value: typed('BITSTRING', KEY_USAGE[of]),
});

export const extKeyUsage = (): Extension => ({
  id: OIDS.extKeyUsage,
  isCritical: false,
  value: sequence(oid(OIDS.serverAuth), oid(OIDS.clientAuth)),
});

export const subjectKeyIdentifier = (key: KeyObject): Extension => ({
  id: OIDS.subjectKeyIdentifier,
  isCritical: false,
  value: typed('OCTETSTRING', keyIdentifierOf(key)),
});

export const authorityKeyIdentifier = (issuer: KeyObject): Extension => ({
  id: OIDS.authorityKeyIdentifier,
  isCritical: false,
  value: sequence(tagged(0, keyIdentifierOf(issuer))),
});

/** GeneralName tags (RFC 5280 §4.2.1.6). */
export const SAN_TAGS = { dns: 2, uri: 6, ip: 7 } as const;

/**
 * Lists hosts, IP addresses and the SPIFFE ID, which must be the only URI (SPIFFE X.509-SVID §2).
 */
export const subjectAltName = (san: readonly string[], spiffeId: string): Extension => ({
  id: OIDS.subjectAltName,
  isCritical: false,
  value: sequence(
    ...san.map((one) => {
      const address = addressBytes(one);
      return address === undefined ? tagged(SAN_TAGS.dns, one) : tagged(SAN_TAGS.ip, address);
    }),
    tagged(SAN_TAGS.uri, spiffeId),
  ),
});

function addressBytes(text: string): Buffer | undefined {
  if (isIPv4(text)) return Buffer.from(text.split('.').map(Number));
  if (!isIPv6(text)) return undefined;
  // Let Node normalize the address to its canonical form.
  const { address } = new SocketAddress({ address: text, family: 'ipv6' });
  return Buffer.from(groupsOf(address).flatMap((group) => [group >> 8, group & 0xff]));
}

function groupsOf(address: string): number[] {
  const parse = (part: string): number[] =>
    part === ''
      ? []
      : part.split(':').flatMap((group) => {
          if (!group.includes('.')) return [Number.parseInt(group, 16)];
          const [a = 0, b = 0, c = 0, d = 0] = group.split('.').map(Number);
          return [(a << 8) | b, (c << 8) | d];
        });
  const [head = '', tail] = address.split('::');
  const [left, right] = [parse(head), tail === undefined ? [] : parse(tail)];
  return [...left, ...Array.from({ length: 8 - left.length - right.length }, () => 0), ...right];
}

/** Signs a certificate with the issuer's P-384 key and returns DER. */
export const signCertificate = (form: CertificateForm, issuerKey: KeyObject): Uint8Array =>
  signed(bodyOf(form), issuerKey);

/** The contents of a certificate revocation list. */
export interface RevocationForm {
  readonly issuer: string;
  readonly thisUpdate: Date;
  readonly serialNumbers: readonly Buffer[];
}

/** Signs a version 2 revocation list (RFC 5280 §5.1) and returns DER. */
export function signRevocationList(
  { issuer, thisUpdate, serialNumbers }: RevocationForm,
  issuerKey: KeyObject,
): Uint8Array {
  const entries = serialNumbers.map((one) => sequence(integer(one), time(thisUpdate)));
  const body = sequence(
    integer(Buffer.of(1)),
    SIGNATURE_ALGORITHM(),
    name(issuer),
    time(thisUpdate),
    // An empty list must be omitted.
    ...(entries.length > 0 ? [sequence(...entries)] : []),
  );
  return signed(body, issuerKey);
}

function signed(body: Der, issuerKey: KeyObject): Uint8Array {
  const bits = Buffer.concat([Buffer.of(0), sign('sha384', encode(body), issuerKey)]);
  return Uint8Array.from(encode(sequence(body, SIGNATURE_ALGORITHM(), typed('BITSTRING', bits))));
}

/** TBSCertificate, version 3 (RFC 5280 §4.1). */
function bodyOf(form: CertificateForm): Der {
  const extensions = form.extensions.map(({ id, isCritical, value }) =>
    sequence(
      oid(id),
      // DER omits default values, and FALSE is the default.
      ...(isCritical ? [typed('BOOLEAN', '\xff')] : []),
      typed('OCTETSTRING', encode(value)),
    ),
  );
  return sequence(
    tagged(0, [integer(Buffer.of(2))]),
    integer(form.serialNumber),
    SIGNATURE_ALGORITHM(),
    name(form.issuer),
    sequence(time(form.notBefore), time(form.notAfter)),
    name(form.subject),
    reader.parse(spkiOf(form.publicKey)),
    tagged(3, [sequence(...extensions)]),
  );
}
