/**
 * Parses certificates in the mesh's fixed profile. node-forge parses the structure and OpenSSL
 * verifies signatures. Anything that `certificate-authority.ts` would not write is rejected, even
 * if RFC 5280 allows it.
 */
import { X509Certificate, hash } from 'node:crypto';
import { coordinatorError } from '../../../machines/coordinator/errors.ts';
import {
  OIDS,
  SAN_TAGS,
  basicConstraints,
  extKeyUsage,
  keyIdentifierOf,
  keyUsage,
  type Extension,
} from './certificate-form.ts';
import { DerReader, encode, type Der } from './der.ts';

const reader = new DerReader();

export type CertificateKind = 'root' | 'mesh' | 'leaf';

/** The contents of a verified leaf. */
export interface VerifiedLeaf {
  readonly spiffeId: string;
  /** DNS names. */
  readonly hosts: readonly string[];
  readonly serialNumber: string;
  readonly notAfterMs: number;
}

/** The size limit of a certificate. The largest leaf that a manifest allows is about 10 KiB. */
const CERTIFICATE_BYTES_MAX = 16 * 1024;

const SPIFFE_ID = /^spiffe:\/\/[a-z0-9.-]{1,255}(?:\/[A-Za-z0-9._-]{1,255}){1,8}$/;

interface ExtensionRow {
  readonly id: string;
  readonly isCritical: boolean;
  /** The required value, if the profile fixes it. */
  readonly value?: Extension['value'];
}

const authorityRows = (pathLength: number): readonly ExtensionRow[] => [
  basicConstraints(pathLength),
  keyUsage('authority'),
  { id: OIDS.subjectKeyIdentifier, isCritical: false },
  { id: OIDS.authorityKeyIdentifier, isCritical: false },
];
const ROWS_OF: Readonly<Record<CertificateKind, () => readonly ExtensionRow[]>> = {
  root: () => authorityRows(1),
  mesh: () => authorityRows(0),
  leaf: () => [
    basicConstraints(undefined),
    keyUsage('leaf'),
    extKeyUsage(),
    { id: OIDS.subjectAltName, isCritical: false },
    { id: OIDS.subjectKeyIdentifier, isCritical: false },
    { id: OIDS.authorityKeyIdentifier, isCritical: false },
  ],
};
const rows = new Map<CertificateKind, readonly ExtensionRow[]>();
function rowsOf(kind: CertificateKind): readonly ExtensionRow[] {
  const made = rows.get(kind) ?? ROWS_OF[kind]();
  rows.set(kind, made);
  return made;
}

/**
 * A cache of CA certificates. All leaves share the same few, and verifying them costs more than
 * verifying a leaf.
 */
const authorities = new Map<string, X509Certificate>();
const AUTHORITIES_CACHED_MAX = 32;
const verifiedIssuers = new WeakMap<X509Certificate, X509Certificate>();

/**
 * Parses a certificate of the given kind. Throws MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED for
 * anything else.
 */
export function readCertificate(der: Uint8Array, kind: CertificateKind): X509Certificate {
  if (kind === 'leaf') return parseCertificate(der, kind);
  const key = `${kind} ${hash('sha256', der, 'base64')}`;
  const certificate = authorities.get(key) ?? parseCertificate(der, kind);
  if (authorities.size >= AUTHORITIES_CACHED_MAX) authorities.clear();
  authorities.set(key, certificate);
  return certificate;
}

function parseCertificate(der: Uint8Array, kind: CertificateKind): X509Certificate {
  try {
    if (der.length > CERTIFICATE_BYTES_MAX)
      throw new RangeError(`expected at most ${CERTIFICATE_BYTES_MAX} bytes, got ${der.length}`);
    const certificate = new X509Certificate(der);
    checkBody(reader.children(reader.parse(der), 3), certificate, kind);
    return certificate;
  } catch (cause) {
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED',
      `The ${kind} certificate (${der.length} bytes) does not match the mesh's certificate profile.`,
      { cause },
    );
  }
}

/**
 * Verifies a leaf against `anchor` at `nowMs`. A mesh certificate anchors the leaf directly, and a
 * root anchors it through the intermediate. Throws MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED.
 */
export function verifyLeaf(
  chain: readonly Uint8Array[],
  anchor: { readonly certificate: Uint8Array; readonly kind: 'root' | 'mesh' },
  nowMs: number,
): VerifiedLeaf {
  const [leafDer, intermediateDer, ...rest] = chain;
  if (leafDer === undefined || rest.length > 0) throw refused('the chain has the wrong length');
  const leaf = readCertificate(leafDer, 'leaf');
  const path = [leaf];
  if (anchor.kind === 'root') {
    if (intermediateDer === undefined) throw refused('the intermediate is missing');
    path.push(readCertificate(intermediateDer, 'mesh'));
  }
  path.push(readCertificate(anchor.certificate, anchor.kind));
  for (const [at, certificate] of path.entries()) {
    const issuer = path[at + 1] ?? certificate;
    if (!isIssuedBy(certificate, issuer))
      throw refused(`${certificate.subject} was not issued by ${issuer.subject}`);
    if (nowMs < certificate.validFromDate.getTime() || nowMs > certificate.validToDate.getTime())
      throw refused(`${certificate.subject} is not valid at ${new Date(nowMs).toISOString()}`);
  }
  const names = namesIn(leafDer);
  return {
    spiffeId: names.uris[0] ?? '',
    hosts: names.hosts,
    serialNumber: leaf.serialNumber.toLowerCase(),
    notAfterMs: leaf.validToDate.getTime(),
  };
}

function isIssuedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  if (verifiedIssuers.get(certificate) === issuer) return true;
  if (!certificate.checkIssued(issuer) || !certificate.verify(issuer.publicKey)) return false;
  verifiedIssuers.set(certificate, issuer);
  return true;
}

const refused = (found: string): Error =>
  coordinatorError(
    'MESH_ERR_COORDINATOR_CERTIFICATE_REFUSED',
    `Invalid leaf certificate: ${found}.`,
  );

const latin1 = (node: Der | undefined): string => reader.bytes(node).toString('latin1');

/**
 * Checks that the body has exactly a version, serial number, algorithm, names, validity, key and
 * extensions.
 */
function checkBody(
  [body, algorithm]: readonly Der[],
  certificate: X509Certificate,
  kind: CertificateKind,
): void {
  const parts = reader.children(body, 8);
  if (latin1(reader.children(parts[0], 1)[0]) !== '\x02') throw new TypeError('expected version 3');
  for (const one of [algorithm, parts[2]])
    if (reader.oid(reader.children(one, 1)[0]) !== OIDS.ecdsaWithSha384)
      throw new TypeError('the signature algorithm is not ECDSA with SHA-384');
  const due = rowsOf(kind);
  const extensions = reader.children(reader.children(parts[7], 1)[0], due.length);
  for (const [at, row] of due.entries()) checkExtension(extensions[at], row, certificate);
}

function checkExtension(
  extension: Der | undefined,
  row: ExtensionRow,
  certificate: X509Certificate,
): void {
  const parts = reader.children(extension, row.isCritical ? 3 : 2);
  if (reader.oid(parts[0]) !== row.id)
    throw new TypeError(`expected extension ${row.id}, got ${reader.oid(parts[0])}`);
  if (row.isCritical && latin1(parts[1]) !== '\xff')
    throw new TypeError('an extension is not marked critical');
  const value = latin1(parts.at(-1));
  if (row.value !== undefined && value !== encode(row.value).toString('latin1'))
    throw new TypeError(`extension ${row.id} has an unexpected value`);
  if (row.id === OIDS.subjectKeyIdentifier) {
    const own = keyIdentifierOf(certificate.publicKey).toString('latin1');
    if (value !== `\x04\x14${own}`)
      throw new TypeError('the subject key identifier does not match the key');
  }
  if (row.id === OIDS.authorityKeyIdentifier && !isKeyIdentifier(value))
    throw new TypeError('the authority key identifier is malformed');
  if (row.id === OIDS.subjectAltName) checkNames(namesOf(value));
}

/** A SEQUENCE that contains a [0] of 20 octets (RFC 5280 §4.2.1.1). */
const isKeyIdentifier = (value: string): boolean =>
  value.startsWith('0\x16\x80\x14') && value.length === 24;

interface Names {
  readonly hosts: readonly string[];
  readonly uris: readonly string[];
  readonly count: number;
}

function namesOf(value: string): Names {
  const names = reader.children(reader.parse(Buffer.from(value, 'latin1')));
  const withTag = (tag: Der['type']): string[] =>
    names.filter(({ type }) => type === tag).map((one) => latin1(one));
  const [hosts, uris] = [withTag(SAN_TAGS.dns), withTag(SAN_TAGS.uri)];
  if (hosts.length + uris.length + withTag(SAN_TAGS.ip).length !== names.length)
    throw new TypeError('a subject alternative name has an unsupported type');
  return { hosts, uris, count: names.length };
}

function checkNames({ uris, count }: Names): void {
  const [uri = '', ...more] = uris;
  if (more.length > 0 || !SPIFFE_ID.test(uri))
    throw new TypeError('expected exactly one SPIFFE ID');
  if (count < 2) throw new TypeError('the certificate has no host name or IP address');
}

function namesIn(leaf: Uint8Array): Names {
  const extensions = reader.extensions(leaf);
  return namesOf(extensions.get(OIDS.subjectAltName)?.toString('latin1') ?? '');
}
