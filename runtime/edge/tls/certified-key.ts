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
  readonly onNotValidNow?: (error: unknown) => void;
}

/**
 * Validates a certificate and key, and returns them as normalized PEM. Throws
 * MESH_ERR_EDGE_CERTIFICATE.
 */
export function certifiedKey(
  cert: string,
  key: string,
  { where, nowMs, onNotValidNow }: Usage,
): CertifiedKey {
  const refused: Refuse = (found, cause) =>
    edgeError('MESH_ERR_EDGE_CERTIFICATE', `Cannot use the certificate ${where}: ${found}.`, {
      cause,
    });
  const chain = readChain(cert, refused);
  const [leaf] = chain;
  if (leaf === undefined)
    throw refused(`the file contains no PEM certificate${describeContents(cert)}`);
  const privateKey = readKey(key, refused);
  if (!leaf.checkPrivateKey(privateKey))
    throw refused(
      chain.some((one) => one.checkPrivateKey(privateKey))
        ? 'the file starts with the chain. Put the server certificate first'
        : 'it does not match its key',
    );
  const notAfterMs = Date.parse(leaf.validTo);
  const notBeforeMs = Date.parse(leaf.validFrom);
  if (notAfterMs <= nowMs || notBeforeMs > nowMs) {
    const error = refused(
      notAfterMs <= nowMs
        ? `it expired on ${dayOf(notAfterMs)}`
        : `it is not valid until ${dayOf(notBeforeMs)}`,
    );
    if (onNotValidNow === undefined) throw error;
    onNotValidNow(error);
  }
  const missing = missingIssuer(chain);
  if (missing !== null)
    throw refused(
      `its chain is incomplete, so browsers would reject it. Add the certificate of the issuer ` +
        `"${missing}" to the file. The complete file is usually called fullchain.pem`,
    );
  const names = namesOf(leaf);
  if (names.length === 0) throw refused('it lists no host names');
  const checked = {
    cert: chain.join(''),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  };
  try {
    createSecureContext(checked);
  } catch (cause) {
    throw refused(`the TLS library rejected it (${causeOf(cause).message})`, cause);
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
function describeContents(text: string): string {
  const labels = new Set(blocksIn(text).map(({ label }) => label));
  if (labels.size > 0) return ` (found ${[...labels].join(' and ')})`;
  // DER starts with a SEQUENCE tag and contains many low bytes as tags and lengths.
  // oxlint-disable-next-line no-control-regex -- Control bytes distinguish DER from text.
  const isBinary = text.startsWith('0') && /[\0-\u0006]/.test(text);
  return isBinary ? ' (the file is binary DER or PKCS #12; convert it with openssl)' : '';
}

function readChain(cert: string, refused: Refuse): X509Certificate[] {
  const blocks = blocksIn(cert).filter(({ label }) => label === 'CERTIFICATE');
  return blocks.map(({ pem }, at) => {
    try {
      return new X509Certificate(pem);
    } catch (cause) {
      throw refused(`certificate ${at + 1} of ${blocks.length} in the file is damaged`, cause);
    }
  });
}

function readKey(key: string, refused: Refuse): KeyObject {
  const block = blocksIn(key).find(({ label }) => label.endsWith('PRIVATE KEY'));
  if (block === undefined)
    throw refused(`the key file contains no PEM private key${describeContents(key)}`);
  if (block.hasPassword)
    throw refused(
      'the key is protected by a password. To print it without one, run `openssl pkey -in KEY`',
    );
  try {
    return createPrivateKey(block.pem);
  } catch (cause) {
    throw refused(`the key (${block.label}) is damaged or not usable for TLS`, cause);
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
