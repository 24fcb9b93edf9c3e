/** Validates a certificate, its chain and its key before they are served. */
import { X509Certificate, createPrivateKey, type KeyObject } from 'node:crypto';
import { createSecureContext, getCACertificates } from 'node:tls';
import { causeOf } from '../../../machines/kernel/coded-error.ts';
import { edgeError } from '../errors.ts';

export interface CertifiedKey {
  /** PEM: the certificate, then its chain. */
  readonly cert: string;
  readonly key: string;
  /**
   * The host names and addresses that the certificate covers, in lower case. `*.example.com`
   * matches one label.
   */
  readonly names: readonly string[];
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
}

/** Matches a PEM block (RFC 7468), even if its END line is missing. */
const BLOCK = /-----BEGIN ([A-Z\d ]+)-----([^]*?)(?:-----END \1-----|(?=-----BEGIN )|$)/g;
/** Characters that editors, email and JSON insert into base64. */
const BETWEEN = /\\[rn]|[\s\u200B-\u200F\u2060]/g;

type Refuse = (found: string, cause?: unknown) => Error;

export interface Usage {
  /** How errors refer to the certificate. */
  readonly where: string;
  readonly nowMs: number;
  /**
   * If set, this is called instead of throwing when the certificate is expired or not yet valid.
   */
  readonly onOutOfTime?: (error: unknown) => void;
}

/**
 * Validates a certificate and key, and returns them as normalized PEM. Throws
 * MESH_ERR_EDGE_CERTIFICATE.
 */
export function certifiedKey(
  cert: string,
  key: string,
  { where, nowMs, onOutOfTime }: Usage,
): CertifiedKey {
  const refused: Refuse = (found, cause) =>
    edgeError('MESH_ERR_EDGE_CERTIFICATE', `Using the certificate ${where}: ${found}.`, { cause });
  const chain = readChain(cert, refused);
  const [leaf] = chain;
  if (leaf === undefined) throw refused(`the file holds no certificate in PEM form${heldBy(cert)}`);
  const privateKey = readKey(key, refused);
  if (!leaf.checkPrivateKey(privateKey))
    throw refused(
      chain.some((one) => one.checkPrivateKey(privateKey))
        ? 'the file begins with its chain. Put the certificate itself first'
        : 'it does not match its key',
    );
  const notAfterMs = Date.parse(leaf.validTo);
  const notBeforeMs = Date.parse(leaf.validFrom);
  if (notAfterMs <= nowMs || notBeforeMs > nowMs) {
    const error = refused(
      notAfterMs <= nowMs
        ? `it ended on ${dayOf(notAfterMs)}`
        : `it begins on ${dayOf(notBeforeMs)}`,
    );
    if (onOutOfTime === undefined) throw error;
    onOutOfTime(error);
  }
  const missing = missingIssuer(chain);
  if (missing !== null)
    throw refused(
      `its chain is incomplete, so browsers would refuse it. Add the certificate of its issuer ` +
        `"${missing}" to the file; authorities call the complete one fullchain.pem`,
    );
  const names = namesOf(leaf);
  if (names.length === 0) throw refused('it names no host');
  const checked = {
    cert: chain.join(''),
    key: String(privateKey.export({ type: 'pkcs8', format: 'pem' })),
  };
  try {
    createSecureContext(checked);
  } catch (cause) {
    throw refused(`TLS cannot use it (${causeOf(cause).message})`, cause);
  }
  return { ...checked, names, notBeforeMs, notAfterMs };
}

function blocksIn(text: string) {
  return [...text.matchAll(BLOCK)].map(([, label = '', body = '']) => {
    const lines = body.replaceAll(BETWEEN, '').replaceAll(/.{1,64}/g, '$&\n');
    const hasPassword = `${label}${body}`.includes('ENCRYPTED');
    return {
      label,
      hasPassword,
      pem: `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`,
    };
  });
}

/** Describes what a file contains instead of the expected PEM block. */
function heldBy(text: string): string {
  const labels = new Set(blocksIn(text).map(({ label }) => label));
  if (labels.size > 0) return `, but ${[...labels].join(' and ')}`;
  // ASN.1 begins with a sequence, and has short lengths and tags all over.
  // oxlint-disable-next-line no-control-regex -- That is how it is told from text.
  const isBinary = text.startsWith('0') && /[\0-\u0006]/.test(text);
  return isBinary ? ', but is binary (DER or PKCS #12): openssl converts it' : '';
}

function readChain(cert: string, refused: Refuse): X509Certificate[] {
  const blocks = blocksIn(cert).filter(({ label }) => label === 'CERTIFICATE');
  return blocks.map(({ pem }, at) => {
    try {
      return new X509Certificate(pem);
    } catch (cause) {
      throw refused(`the file holds a damaged certificate (${at + 1} of ${blocks.length})`, cause);
    }
  });
}

function readKey(key: string, refused: Refuse): KeyObject {
  const block = blocksIn(key).find(({ label }) => label.endsWith('PRIVATE KEY'));
  if (block === undefined) throw refused(`its key is not a private key in PEM form${heldBy(key)}`);
  if (block.hasPassword)
    throw refused('its key has a password. `openssl pkey -in KEY` prints it without');
  try {
    return createPrivateKey(block.pem);
  } catch (cause) {
    throw refused(`its key is a ${block.label} that is damaged, or of no use for TLS`, cause);
  }
}

const dayOf = (ms: number): string => new Date(ms).toISOString().slice(0, 10);

const namesOf = ({ subjectAltName = '' }: X509Certificate): string[] =>
  [...subjectAltName.matchAll(/(?:DNS|IP Address):([^,\s]+)/g)].map(([, name = '']) =>
    name.toLowerCase(),
  );

/**
 * Returns the name of the leaf's issuer if that issuer is neither in the file nor trusted. The rest
 * of the chain is not checked, because a private root may be installed only on clients.
 */
function missingIssuer([leaf, ...others]: readonly X509Certificate[]): string | null {
  if (leaf === undefined || leaf.checkIssued(leaf) || isKnownIssuer(leaf)) return null;
  if (others.some((one) => leaf.checkIssued(one))) return null;
  return /(?:^|\n)CN=(.*)/.exec(leaf.issuer)?.[1] ?? leaf.issuer.replaceAll('\n', ', ');
}

/** Whether a CA that this server trusts issued the certificate. Installed private CAs count too. */
const isKnownIssuer = (certificate: X509Certificate): boolean =>
  [...getCACertificates('bundled'), ...getCACertificates('system')].some((root) => {
    const authority = new X509Certificate(root);
    return certificate.issuer === authority.subject && certificate.checkIssued(authority);
  });
