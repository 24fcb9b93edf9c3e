/**
 * Verifies a TDX quote with its collateral, and extracts the claims. These checks do not depend on
 * the manifest.
 */
import {
  createHash,
  createPublicKey,
  verify,
  type KeyObject,
  type X509Certificate,
} from 'node:crypto';
import type { z } from 'zod';
import {
  attestError,
  type AttestErrorCode,
} from '../../../../machines/coordinator/attest-errors.ts';
import type { TdxClaims, TdxTcbStatus } from '../../../../machines/coordinator/evidence.ts';
import { commonNameOf, parseCertificate, parseChain, verifyChain } from '../certificate-chain.ts';
import { checkNotRevoked } from '../revocation-list.ts';
import {
  qeIdentitySchema,
  tcbInfoSchema,
  type TdxCollateral,
  type QeIdentity,
  type TcbInfo,
} from './collateral.schema.ts';
import {
  tdxPlatformOf,
  parseTdxQuote,
  type TdxPlatform,
  type TdxQuote,
  type QeReport,
  type TdReport,
} from './quote.ts';

/** The time and roots for verifying a quote. */
export interface TdxVerification {
  /** The time at which validity is checked, in milliseconds since the epoch. */
  readonly nowMs: number;
  /** The SHA-256 fingerprints of the pinned roots. Default: Intel's root. */
  readonly roots?: ReadonlySet<string>;
}

/** A quote with valid signatures, whose platform has not been rated yet. */
export interface SignedTdxQuote {
  readonly quote: TdxQuote;
  readonly chain: readonly [X509Certificate, X509Certificate, X509Certificate];
  readonly platform: TdxPlatform;
}

/** The claims of a verified quote and the report data that it is bound to. */
export interface VerifiedTdxQuote {
  readonly claims: TdxClaims;
  readonly reportData: Buffer;
}

/**
 * Verifies a quote's chain, its signatures, and the binding of its key to the quoting enclave.
 * Throws MESH_ERR_ATTEST_MALFORMED, _CHAIN, _EXPIRED or _SIGNATURE.
 */
export async function verifyTdxSignatures(
  bytes: Uint8Array,
  { nowMs, roots = INTEL_ROOTS }: TdxVerification,
): Promise<SignedTdxQuote> {
  const quote = parseTdxQuote(bytes);
  const chain = parseChain(quote.pckChain.map(derOfPem), 'a TDX quote');
  verifyChain(chain, { roots, nowMs, what: 'a TDX quote' });
  if (commonNameOf(chain[0]) !== 'Intel SGX PCK Certificate')
    throw quoteError('MESH_ERR_ATTEST_CHAIN', 'the leaf is not a PCK certificate');
  if (!isSigned(quote.qeSigned, chain[0].publicKey, quote.qeSignature))
    throw quoteError(
      'MESH_ERR_ATTEST_SIGNATURE',
      "the PCK did not sign the quoting enclave's report",
    );
  const bound = createHash('sha256').update(quote.attestationKey).update(quote.qeAuthData).digest();
  if (!quote.qe.reportData.equals(Buffer.concat([bound, Buffer.alloc(32)])))
    throw quoteError(
      'MESH_ERR_ATTEST_SIGNATURE',
      'the attestation key does not belong to the quoting enclave',
    );
  if (!isSigned(quote.signed, publicKeyOf(quote.attestationKey), quote.signature))
    throw quoteError('MESH_ERR_ATTEST_SIGNATURE', 'the quoting enclave did not sign the quote');
  return { quote, chain, platform: tdxPlatformOf(chain[0]) };
}

/**
 * Verifies a quote against Intel's collateral for its platform. Throws the errors of
 * `verifyTdxSignatures`, and MESH_ERR_ATTEST_COLLATERAL, _REVOKED or _TCB.
 */
export async function verifyTdxQuote(
  bytes: Uint8Array,
  collateral: TdxCollateral,
  options: TdxVerification,
): Promise<VerifiedTdxQuote> {
  const { quote, chain, platform } = await verifyTdxSignatures(bytes, options);
  const { nowMs, roots = INTEL_ROOTS } = options;
  const signer = collateralSignerOf(collateral, { nowMs, roots });
  const [pck, intermediate, root] = chain;
  const rootCrl = Buffer.from(collateral.rootCrl, 'base64');
  checkNotRevoked(pck, intermediate, Buffer.from(collateral.pckCrl, 'base64'), nowMs);
  checkNotRevoked(intermediate, root, rootCrl, nowMs);
  checkNotRevoked(signer, root, rootCrl, nowMs);
  const documents = documentsOf(collateral, signer.publicKey, nowMs);
  const { fmspc, pceId } = documents.tcbInfo;
  if (fmspc.toLowerCase() !== platform.fmspc || pceId.toLowerCase() !== platform.pceId)
    throw quoteError(
      'MESH_ERR_ATTEST_COLLATERAL',
      `the quote is from platform ${platform.fmspc}, but the TCB information is for ${fmspc}`,
    );
  const { status, advisories } = rateTdx({ td: quote.td, qe: quote.qe, platform }, documents);
  const { mrTd, rtMrs, mrSeam, mrConfigId, xfam, tdAttributes } = quote.td;
  return {
    reportData: quote.td.reportData,
    claims: {
      mrTd,
      rtMrs,
      mrSeam,
      mrConfigId,
      xfam,
      tdAttributes,
      fmspc: platform.fmspc,
      tcbStatus: status,
      tcbEvaluation: Math.min(
        documents.tcbInfo.tcbEvaluationDataNumber ?? 0,
        documents.qeIdentity.tcbEvaluationDataNumber ?? 0,
      ),
      advisories,
    },
  };
}

const COLLATERAL_SIGNER = "the signer of Intel's collateral";

/**
 * Returns the certificate that signs Intel's documents. Its name and position in the chain are
 * checked, because platform certificates chain to the same root and their owners must not rate
 * themselves.
 */
function collateralSignerOf(
  { signerChain }: TdxCollateral,
  { nowMs, roots }: Required<TdxVerification>,
): X509Certificate {
  const chain = signerChain
    .split(/(?<=-----END CERTIFICATE-----)\s*/)
    .filter(Boolean)
    .map((pem) => parseCertificate(derOfPem(pem), COLLATERAL_SIGNER));
  verifyChain(chain, { roots, nowMs, what: COLLATERAL_SIGNER });
  const [signer] = chain;
  if (
    signer !== undefined &&
    chain.length === 2 &&
    commonNameOf(signer) === 'Intel SGX TCB Signing'
  )
    return signer;
  throw quoteError(
    'MESH_ERR_ATTEST_CHAIN',
    `the collateral is signed by "${signer ? commonNameOf(signer) : ''}" instead of Intel's TCB signing certificate`,
  );
}

function documentsOf(collateral: TdxCollateral, signer: KeyObject, nowMs: number) {
  const read = <Schema extends z.ZodType<{ issueDate: string; nextUpdate: string }>>(
    what: string,
    schema: Schema,
    text: string,
    signature: string,
  ): z.output<Schema> => {
    if (!isSigned(Buffer.from(text), signer, Buffer.from(signature, 'hex')))
      throw quoteError('MESH_ERR_ATTEST_SIGNATURE', `Intel did not sign the ${what}`);
    const parsed = schema.safeParse(parseJson(what, text));
    if (!parsed.success) throw quoteError('MESH_ERR_ATTEST_MALFORMED', `the ${what} is malformed`);
    const { issueDate, nextUpdate } = parsed.data;
    if (nowMs < Date.parse(issueDate) || nowMs > Date.parse(nextUpdate))
      throw quoteError(
        'MESH_ERR_ATTEST_EXPIRED',
        `the ${what} is only valid from ${issueDate} to ${nextUpdate}`,
      );
    return parsed.data;
  };
  const { tcbInfo, tcbInfoSignature, qeIdentity, qeIdentitySignature } = collateral;
  return {
    tcbInfo: read('TCB information', tcbInfoSchema, tcbInfo, tcbInfoSignature),
    qeIdentity: read('QE identity', qeIdentitySchema, qeIdentity, qeIdentitySignature),
  };
}

function parseJson(what: string, text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw quoteError('MESH_ERR_ATTEST_MALFORMED', `the ${what} is not JSON`, cause);
  }
}

const isSigned = (bytes: Buffer, key: KeyObject, signature: Buffer): boolean =>
  verify('sha256', bytes, { key, dsaEncoding: 'ieee-p1363' }, signature);

/** Throws for a point that is not on the curve. */
function publicKeyOf(point: Buffer): KeyObject {
  const x = point.subarray(0, 32).toString('base64url');
  const y = point.subarray(32).toString('base64url');
  try {
    return createPublicKey({ key: { kty: 'EC', crv: 'P-256', x, y }, format: 'jwk' });
  } catch (cause) {
    throw quoteError(
      'MESH_ERR_ATTEST_MALFORMED',
      'the attestation key is not a point on P-256',
      cause,
    );
  }
}

const derOfPem = (pem: string): Buffer =>
  Buffer.from(pem.replaceAll(/-----[A-Z ]+-----|\s/g, ''), 'base64');

function quoteError(code: AttestErrorCode, found: string, cause?: unknown): Error {
  return attestError(code, `Invalid TDX quote: ${found}.`, { cause });
}

/** Intel's SGX root: SHA-256 of the DER that certificates.trustedservices.intel.com serves. */
export const INTEL_ROOTS: ReadonlySet<string> = new Set([
  '44a0196b2b99f889b8e149e95b807a350e7424964399e885a7cbb8ccfab674d3',
]);

/* How Intel rates a platform (Intel, PCS v4, "TCB Info" and "Determining TCB status"). */

/** A TCB status and the security advisories that explain it. */
export interface TcbRating {
  readonly status: TdxTcbStatus;
  readonly advisories: readonly string[];
}

/**
 * The component that holds the TDX module's major version. Version 0 predates module identities.
 */
const MODULE_VERSION_AT = 1;
/** If the module has its own identity, its two components are skipped when levels are compared. */
const FIRST_PLATFORM_COMPONENT = 2;

/**
 * Rates a quote's platform, module and quoting enclave, and returns the worst rating. Throws
 * MESH_ERR_ATTEST_TCB if Intel lists no matching level, and MESH_ERR_ATTEST_CHAIN if the module or
 * enclave has the wrong signer.
 */
export function rateTdx(
  parts: { readonly td: TdReport; readonly qe: QeReport; readonly platform: TdxPlatform },
  documents: { readonly tcbInfo: TcbInfo; readonly qeIdentity: QeIdentity },
): TcbRating {
  const ratings = [
    ratePlatform(parts.td, parts.platform, documents.tcbInfo),
    rateModule(parts.td, documents.tcbInfo),
    rateQe(parts.qe, documents.qeIdentity),
  ];
  return {
    status: converge(ratings.map(({ status }) => status)),
    advisories: [...new Set(ratings.flatMap(({ advisories }) => advisories))].toSorted(),
  };
}

/**
 * Rates the platform by the SGX components in its PCK certificate and the TDX components in the
 * report.
 */
export function ratePlatform(td: TdReport, platform: TdxPlatform, tcbInfo: TcbInfo): TcbRating {
  const first = td.teeTcbSvn[MODULE_VERSION_AT] === 0 ? 0 : FIRST_PLATFORM_COMPONENT;
  const level = tcbInfo.tcbLevels.find(
    ({ tcb }) =>
      tcb.sgxtcbcomponents.every(({ svn }, at) => (platform.components[at] ?? 0) >= svn) &&
      platform.pceSvn >= tcb.pcesvn &&
      tcb.tdxtcbcomponents.every(({ svn }, at) => at < first || (td.teeTcbSvn[at] ?? 0) >= svn),
  );
  if (level === undefined) throw tcbError('the platform meets no TCB level that Intel lists');
  return { status: level.tcbStatus, advisories: level.advisoryIDs ?? [] };
}

/** Rates the TDX module by its own identity, which exists from major version 1. */
export function rateModule(td: TdReport, tcbInfo: TcbInfo): TcbRating {
  const version = td.teeTcbSvn[MODULE_VERSION_AT] ?? 0;
  const id = `TDX_${version.toString(16).padStart(2, '0')}`;
  const own = tcbInfo.tdxModuleIdentities?.find((one) => one.id.toUpperCase() === id.toUpperCase());
  if (version > 0 && own === undefined) throw tcbError(`unknown TDX module ${id}`);
  const { mrsigner, attributes, attributesMask } = own ?? tcbInfo.tdxModule;
  const masked = maskedHex(td.seamAttributes, attributesMask);
  if (mrsigner.toLowerCase() !== td.mrSignerSeam || attributes.toLowerCase() !== masked)
    throw attestError('MESH_ERR_ATTEST_CHAIN', "The TDX module does not match Intel's identity.");
  if (own === undefined) return { status: 'UpToDate', advisories: [] };
  const isvSvn = td.teeTcbSvn[0] ?? 0;
  const level = own.tcbLevels.find(({ tcb }) => isvSvn >= tcb.isvsvn);
  if (level === undefined) throw tcbError(`TDX module ${id} meets no TCB level that Intel lists`);
  return { status: level.tcbStatus, advisories: level.advisoryIDs ?? [] };
}

/** Rates the quoting enclave. */
export function rateQe(qe: QeReport, identity: QeIdentity): TcbRating {
  const isIntels =
    identity.mrsigner.toLowerCase() === qe.mrSigner &&
    identity.isvprodid === qe.isvProdId &&
    maskedHex(qe.miscSelect.toString('hex'), identity.miscselectMask) ===
      identity.miscselect.toLowerCase() &&
    maskedHex(qe.attributes.toString('hex'), identity.attributesMask) ===
      identity.attributes.toLowerCase();
  if (!isIntels)
    throw attestError(
      'MESH_ERR_ATTEST_CHAIN',
      "The quoting enclave does not match Intel's identity.",
    );
  const level = identity.tcbLevels.find(({ tcb }) => qe.isvSvn >= tcb.isvsvn);
  if (level === undefined)
    throw tcbError('the quoting enclave meets no TCB level that Intel lists');
  return { status: level.tcbStatus, advisories: level.advisoryIDs ?? [] };
}

/**
 * Combines statuses. One out-of-date part makes the result out of date, and any need for
 * configuration is preserved.
 */
function converge(statuses: readonly TdxTcbStatus[]): TdxTcbStatus {
  const [platform = 'Revoked', ...parts] = statuses;
  if (statuses.includes('Revoked')) return 'Revoked';
  if (!parts.some((one) => one === 'OutOfDate')) return platform;
  if (platform === 'UpToDate' || platform === 'SWHardeningNeeded') return 'OutOfDate';
  return platform.startsWith('Configuration') ? 'OutOfDateConfigurationNeeded' : platform;
}

/** Applies a bytewise AND and returns lower-case hex. */
function maskedHex(value: string, mask: string): string {
  const masks = Buffer.from(mask, 'hex');
  return Buffer.from(Buffer.from(value, 'hex').map((byte, at) => byte & (masks[at] ?? 0))).toString(
    'hex',
  );
}

const tcbError = (found: string): Error =>
  attestError('MESH_ERR_ATTEST_TCB', `Cannot rate the TDX quote: ${found}.`);
