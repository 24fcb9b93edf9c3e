/**
 * Validates any kind of evidence against a manifest's reference values, and returns the identity
 * that it proves.
 */
import { timingSafeEqual } from 'node:crypto';
import { z } from 'zod';
import type { Validator, ValidatorSource } from '../../../actors/coordinator/ports/attestation.ts';
import { appraise } from '../../../machines/coordinator/appraisal.ts';
import { attestError, type AttestErrorCode } from '../../../machines/coordinator/attest-errors.ts';
import {
  EVIDENCE_BYTES_MAX,
  EVIDENCE_KINDS,
  EVIDENCE_TYPES,
  type AttestedClaims,
  type AttestedIdentity,
  type Evidence,
  type EvidenceKind,
  type SnpProduct,
} from '../../../machines/coordinator/evidence.ts';
import type { ReferenceValues } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { CodedError } from '../../../machines/kernel/coded-error.ts';
import { parseStrictJsonBytes } from '../../../machines/workload/strict-json.ts';
import { commonNameOf } from './certificate-chain.ts';
import type { Collateral } from './collateral.ts';
import { verifyProcessEvidence } from './process-evidence.ts';
import { verifySnpReport } from './sev-snp/verify-report.ts';
import { tdxCollateralSchema, type TdxCollateral } from './tdx/collateral.schema.ts';
import { verifyTdxQuote, verifyTdxSignatures, type TdxVerification } from './tdx/verify-quote.ts';

/** The inputs for verification, other than the evidence. */
export interface ValidatorOptions {
  readonly clock: Pick<Clock, 'now'>;
  /** The pinned roots, by fingerprint. Default: AMD's and Intel's roots. */
  readonly amdRoots?: ReadonlyMap<string, SnpProduct>;
  readonly intelRoots?: ReadonlySet<string>;
  /**
   * The revocation lists of AMD's roots as DER, by product. Without a list, SEV-SNP revocation is
   * not checked.
   */
  readonly amdRevocationLists?: Partial<Readonly<Record<SnpProduct, Uint8Array>>>;
  /** The collateral to use for quotes that include none. */
  readonly tdxCollateral?: TdxCollateral;
  /**
   * A source of revocation lists and collateral. If it is set, a report whose revocation cannot be
   * checked is rejected, and the current collateral takes precedence over the collateral included
   * with a quote.
   */
  readonly collateral?: Pick<Collateral, 'amdRevocationList' | 'tdx'>;
}

type Verified = { readonly attested: AttestedClaims; readonly reportData: Buffer };
type Verify = (bytes: Uint8Array, options: ValidatorOptions) => Promise<Verified> | Verified;

const VERIFIERS: Readonly<Record<EvidenceKind, Verify>> = {
  process: (bytes) => {
    const { claims, reportData } = verifyProcessEvidence(bytes);
    return { attested: { kind: 'process', claims }, reportData };
  },
  'sev-snp': verifySnp,
  tdx: verifyTdx,
};

/** Whether a manifest has reference values for each kind of evidence. */
const hasReferences: Readonly<Record<EvidenceKind, (references: ReferenceValues) => boolean>> = {
  process: ({ process }) => process !== undefined,
  'sev-snp': ({ sevSnp }) => sevSnp !== undefined,
  tdx: ({ tdx }) => tdx !== undefined,
};

const KIND_OF_TYPE: ReadonlyMap<string, EvidenceKind> = new Map(
  EVIDENCE_KINDS.map((kind) => [EVIDENCE_TYPES[kind], kind]),
);

/** Creates a source of validators that share one set of roots and one clock. */
export const createValidatorSource = (options: ValidatorOptions): ValidatorSource => ({
  validatorFor: (references) => createValidator(references, options),
});

/** Creates the validator for one manifest. See `Validator` for its errors. */
export const createValidator = (
  references: ReferenceValues,
  options: ValidatorOptions,
): Validator => ({
  accepts: EVIDENCE_KINDS.filter((kind) => hasReferences[kind](references)).map(
    (kind) => EVIDENCE_TYPES[kind],
  ),
  validate: async (evidence, reportData, signal): Promise<AttestedIdentity> => {
    signal.throwIfAborted();
    const kind = acceptedKind(evidence, references);
    try {
      const { attested, reportData: bound } = await VERIFIERS[kind](evidence.bytes, options);
      if (bound.length !== reportData.length || !timingSafeEqual(bound, reportData))
        throw refusal('MESH_ERR_ATTEST_REPORT_DATA', 'it is bound to different report data');
      return appraise(attested, references, options.clock.now());
    } catch (error) {
      if (error instanceof CodedError) throw error;
      // Any parser error on untrusted input means that the evidence is malformed.
      throw refusal('MESH_ERR_ATTEST_MALFORMED', 'it could not be parsed', error);
    }
  },
});

/** Rejects evidence that the manifest could never accept, before any of it is parsed. */
function acceptedKind({ type, bytes }: Evidence, references: ReferenceValues): EvidenceKind {
  const kind = KIND_OF_TYPE.get(type);
  if (kind === undefined)
    throw refusal('MESH_ERR_ATTEST_TYPE', `unknown type ${type.slice(0, 64)}`);
  if (kind === 'process' && references.hardware === 'required')
    throw refusal(
      'MESH_ERR_ATTEST_SOFTWARE_ONLY',
      'it is software evidence, but the manifest requires hardware',
    );
  if (!hasReferences[kind](references))
    throw refusal('MESH_ERR_ATTEST_TYPE', `the manifest has no reference values for ${kind}`);
  if (bytes.length > EVIDENCE_BYTES_MAX)
    throw refusal(
      'MESH_ERR_ATTEST_MALFORMED',
      `expected at most ${EVIDENCE_BYTES_MAX} bytes, got ${bytes.length}`,
    );
  return kind;
}

/*
 * The wire format of hardware evidence: strict JSON around the vendor's own bytes, so that
 * this file does not depend on their layout. `x5c` is base64 DER, leaf first (RFC 7515
 * §4.1.6).
 *
 *     sev-snp   { "report": base64, "x5c": [VCEK or VLEK, AMD's intermediate, AMD's root] }
 *     tdx       { "quote": base64, "collateral": { … } }    collateral is optional
 */

const base64 = (textMax: number) => z.base64().min(4).max(textMax);

/** A report and its certificates. */
const snpEvidenceSchema = z.strictObject({
  report: base64(2048),
  x5c: z.array(base64(4096)).length(3),
});

/** A quote, with its platform's collateral if the attester fetched it. */
const tdxEvidenceSchema = z.strictObject({
  quote: base64(48 * 1024),
  collateral: tdxCollateralSchema.exactOptional(),
});

/** Parses either format. Throws MESH_ERR_ATTEST_MALFORMED. */
function parseHardwareEvidence<Schema extends z.ZodType>(
  schema: Schema,
  bytes: Uint8Array,
): z.output<Schema> {
  let value: unknown;
  try {
    value = parseStrictJsonBytes(bytes);
  } catch (cause) {
    const found = 'The hardware evidence is not strict JSON.';
    throw attestError('MESH_ERR_ATTEST_MALFORMED', found, { cause });
  }
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const problems = parsed.error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`);
  throw attestError(
    'MESH_ERR_ATTEST_MALFORMED',
    `The hardware evidence is malformed: ${problems.slice(0, 5).join('; ')}.`,
  );
}

async function verifySnp(bytes: Uint8Array, options: ValidatorOptions): Promise<Verified> {
  const { report, x5c } = parseHardwareEvidence(snpEvidenceSchema, bytes);
  const { collateral } = options;
  const { claims, reportData } = await verifySnpReport(Buffer.from(report, 'base64'), {
    chain: x5c.map((der) => Buffer.from(der, 'base64')),
    nowMs: options.clock.now(),
    ...(options.amdRoots && { roots: options.amdRoots }),
    ...(options.amdRevocationLists && { revocationLists: options.amdRevocationLists }),
    ...(collateral && { revocationListOf: (product) => collateral.amdRevocationList(product) }),
  });
  return { attested: { kind: 'sev-snp', claims }, reportData };
}

async function verifyTdx(bytes: Uint8Array, options: ValidatorOptions): Promise<Verified> {
  const evidence = parseHardwareEvidence(tdxEvidenceSchema, bytes);
  const quote = Buffer.from(evidence.quote, 'base64');
  const at = {
    nowMs: options.clock.now(),
    ...(options.intelRoots && { roots: options.intelRoots }),
  };
  const collateral =
    (await publishedFor(quote, options, at)) ?? evidence.collateral ?? options.tdxCollateral;
  if (collateral === undefined)
    throw refusal(
      'MESH_ERR_ATTEST_COLLATERAL',
      'the quote includes no collateral, and none is available locally',
    );
  const { claims, reportData } = await verifyTdxQuote(quote, collateral, at);
  return { attested: { kind: 'tdx', claims }, reportData };
}

/**
 * Fetches Intel's current collateral for a quote's platform. The signatures are verified first, so
 * that a forged quote cannot trigger downloads. Returns `undefined` if it is unavailable, and the
 * quote's own collateral is then used.
 */
async function publishedFor(
  quote: Buffer,
  { collateral }: ValidatorOptions,
  at: TdxVerification,
): Promise<TdxCollateral | undefined> {
  if (collateral === undefined) return undefined;
  const { chain, platform } = await verifyTdxSignatures(quote, at);
  const authority = commonNameOf(chain[1]).includes('Processor') ? 'processor' : 'platform';
  try {
    return await collateral.tdx(authority, platform.fmspc);
  } catch {
    // The collateral state records the error. Falling back is safe, because the quote's own
    // collateral expires too.
    return undefined;
  }
}

function refusal(code: AttestErrorCode, found: string, cause?: unknown): Error {
  return attestError(code, `Evidence rejected: ${found}.`, { cause });
}
