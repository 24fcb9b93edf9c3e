/**
 * Appraisal (RFC 9334 §8.4): compares claims with the reference values of a manifest. Signatures
 * are verified earlier; this module decides whether genuine claims are acceptable.
 */
import { attestError, type AttestErrorCode } from './attest-errors.ts';
import type {
  AttestedClaims,
  AttestedIdentity,
  ProcessClaims,
  SnpClaims,
  SnpTcb,
  TdxClaims,
} from './evidence.ts';
import type { ReferenceValues, SnpReference, TdxReference } from './reference-values.schema.ts';

/**
 * Maximum clock skew between two servers. Freshness comes from the nonce in the evidence, but with
 * more skew one server would see the other's certificates as expired or not yet valid.
 */
export const EVIDENCE_SKEW_MS = 60 * 60_000;

/** ECMA-262, "Time Values and Time Range". */
const DATE_MS_MAX = 8.64e15;

/** Bits of an SNP guest policy (SEV-SNP ABI 1.58, table 10). */
const POLICY_RESERVED_ONE = 1n << 17n;
const POLICY_MIGRATE = 1n << 18n;
const POLICY_DEBUG = 1n << 19n;
const POLICY_KNOWN = (1n << 26n) - 1n;

/**
 * How a reference value constrains one bit: the bit may be set (`allowed`) or must be set (`due`).
 */
interface BitRule {
  readonly bit: bigint;
  readonly rule: 'allowed' | 'due';
  readonly isDefault: boolean;
  readonly what: string;
}

const GUEST_POLICY: Readonly<Record<keyof NonNullable<SnpReference['guestPolicy']>, BitRule>> = {
  smt: { bit: 16n, rule: 'allowed', isDefault: true, what: 'multithreading' },
  cxl: { bit: 21n, rule: 'allowed', isDefault: false, what: 'CXL memory' },
  singleSocket: { bit: 20n, rule: 'due', isDefault: false, what: 'a single socket' },
  memAes256Xts: { bit: 22n, rule: 'due', isDefault: false, what: 'AES-256-XTS' },
  raplDisabled: { bit: 23n, rule: 'due', isDefault: false, what: 'RAPL disabled' },
  ciphertextHiding: { bit: 24n, rule: 'due', isDefault: false, what: 'ciphertext hiding' },
  pageSwapDisabled: { bit: 25n, rule: 'due', isDefault: false, what: 'page swap disabled' },
};

/** SEV-SNP ABI 1.58, table 24. */
const PLATFORM_INFO: Readonly<Record<keyof NonNullable<SnpReference['platformInfo']>, BitRule>> = {
  smt: { bit: 0n, rule: 'allowed', isDefault: true, what: 'multithreading' },
  tsme: { bit: 1n, rule: 'due', isDefault: false, what: 'TSME' },
  ecc: { bit: 2n, rule: 'due', isDefault: false, what: 'ECC memory' },
  raplDisabled: { bit: 3n, rule: 'due', isDefault: false, what: 'RAPL disabled' },
  ciphertextHiding: { bit: 4n, rule: 'due', isDefault: false, what: 'ciphertext hiding' },
  aliasCheck: { bit: 5n, rule: 'due', isDefault: false, what: 'a check for memory aliases' },
};

/** Only SEPT_VE_DISABLE is set (Intel TDX module ABI, "ATTRIBUTES"). */
const TD_ATTRIBUTES_DEFAULT = '0000001000000000';
/** The low byte is the "TD under debug" group. */
const TD_DEBUG_GROUP = /^00/;
/** A policy digest, zero-padded to 48 bytes. */
const MR_CONFIG_ID = /^[0-9a-f]{64}0{32}$/;

/**
 * Returns the identity that the claims prove, if a reference value accepts them. Throws
 * MESH_ERR_ATTEST_SOFTWARE_ONLY, _TYPE, _UNKNOWN_KEY, _CLOCK, _REVOKED, _MEASUREMENT, _GUEST_POLICY
 * or _TCB.
 */
export function appraise(
  attested: AttestedClaims,
  references: ReferenceValues,
  nowMs: number,
): AttestedIdentity {
  switch (attested.kind) {
    case 'process':
      appraiseProcess(attested.claims, references, nowMs);
      return {
        attested,
        isHardware: false,
        identity: attested.claims.spore,
        measurements: [],
      };
    case 'sev-snp':
      return {
        attested,
        isHardware: true,
        identity: attested.claims.hostData,
        measurements: appraiseSnp(attested.claims, references.sevSnp ?? []),
      };
    case 'tdx':
      return {
        attested,
        isHardware: true,
        identity: attested.claims.mrConfigId.slice(0, 64),
        measurements: appraiseTdx(attested.claims, references.tdx ?? []),
      };
  }
}

function appraiseProcess(claims: ProcessClaims, references: ReferenceValues, nowMs: number): void {
  const about = `process evidence of instance ${claims.instance}`;
  if (references.hardware === 'required')
    throw refusal('MESH_ERR_ATTEST_SOFTWARE_ONLY', `${about}: the manifest requires hardware`);
  if (references.process === undefined) throw noReference(about);
  if (!references.process.nodeKeys.includes(claims.nodeKey))
    throw refusal('MESH_ERR_ATTEST_UNKNOWN_KEY', `${about}: node key ${claims.nodeKey} is unknown`);
  const aheadMs = claims.issuedAtMs - nowMs;
  if (Math.abs(aheadMs) > EVIDENCE_SKEW_MS) {
    const minutes = Math.round(Math.abs(aheadMs) / 60_000);
    const timeOf = (atMs: number): string => new Date(Math.min(atMs, DATE_MS_MAX)).toISOString();
    const found =
      `its server's clock reads ${timeOf(claims.issuedAtMs)}, ${minutes} minutes ` +
      `${aheadMs > 0 ? 'ahead of' : 'behind'} this server's clock (${timeOf(nowMs)})`;
    throw refusal('MESH_ERR_ATTEST_CLOCK', `${about}: ${found}`);
  }
}

/**
 * Checks claims against one reference value. `fault` describes the mismatch, or returns
 * `undefined`.
 */
type Check<Claims, Reference> = readonly [
  code: AttestErrorCode,
  fault: (claims: Claims, reference: Reference) => string | undefined,
];

/**
 * Returns the names of the reference values that pass every check. If none does, throws the error
 * for the closest match: the checks are ordered so that the ones that identify a reference value
 * come first.
 */
function matching<Claims, Reference extends { readonly name?: string }>(
  about: string,
  claims: Claims,
  references: readonly Reference[],
  checks: readonly Check<Claims, Reference>[],
): readonly string[] {
  let left = references;
  for (const [code, faultOf] of checks) {
    const faults = left.map((reference) => faultOf(claims, reference));
    const passed = left.filter((_, index) => faults[index] === undefined);
    if (passed.length === 0)
      throw refusal(code, `${about}: ${faults[0] ?? 'no reference value accepts it'}`);
    left = passed;
  }
  return left.flatMap(({ name }) => (name === undefined ? [] : [name]));
}

function appraiseSnp(claims: SnpClaims, references: readonly SnpReference[]): readonly string[] {
  const about = `an SEV-SNP report of ${claims.product}`;
  if (references.length === 0) throw noReference(about);
  const fault = snpPolicyFault(claims);
  if (fault !== undefined) throw refusal('MESH_ERR_ATTEST_GUEST_POLICY', `${about}: ${fault}`);
  return matching(about, claims, references, SNP_CHECKS);
}

const SNP_CHECKS: readonly Check<SnpClaims, SnpReference>[] = [
  [
    'MESH_ERR_ATTEST_MEASUREMENT',
    ({ product, measurement, chipId }, reference) =>
      reference.product === product &&
      reference.measurement === measurement &&
      (reference.chipIds?.includes(chipId) ?? true)
        ? undefined
        : `no reference value has measurement ${measurement} on chip ${chipId.slice(0, 16)}…`,
  ],
  [
    'MESH_ERR_ATTEST_GUEST_POLICY',
    ({ policy }, { guestPolicy }) => bitFault('its policy', policy, GUEST_POLICY, guestPolicy),
  ],
  [
    'MESH_ERR_ATTEST_TCB',
    (claims, { platformInfo }) =>
      bitFault('its host', claims.platformInfo, PLATFORM_INFO, platformInfo),
  ],
  [
    'MESH_ERR_ATTEST_TCB',
    ({ reportedTcb, launchTcb }, { minimumTcb }) =>
      isAtLeast(reportedTcb, minimumTcb) && isAtLeast(launchTcb, minimumTcb)
        ? undefined
        : `reported ${tcbText(reportedTcb)}, launched ${tcbText(launchTcb)}, ` +
          'which is below the minimum',
  ],
];

/** Describes the first bit that violates the reference value or its default. */
function bitFault<Name extends string>(
  subject: string,
  value: string,
  rules: Readonly<Record<Name, BitRule>>,
  wanted: Partial<Record<Name, boolean>> = {},
): string | undefined {
  const bits = BigInt(`0x${value}`);
  for (const [name, { bit, rule, isDefault, what }] of Object.entries<BitRule>(rules)) {
    const isWanted = wanted[name as Name] ?? isDefault;
    const isSet = (bits & (1n << bit)) !== 0n;
    if (rule === 'allowed' && isSet && !isWanted) return `${subject} allows ${what}`;
    if (rule === 'due' && !isSet && isWanted) return `${subject} does not guarantee ${what}`;
  }
  return undefined;
}

/** Describes a guest policy setting that would expose the guest to its host, if there is one. */
export function snpPolicyFault(claims: Pick<SnpClaims, 'policy' | 'vmpl'>): string | undefined {
  const policy = BigInt(`0x${claims.policy}`);
  if ((policy & POLICY_RESERVED_ONE) === 0n) return 'reserved bit 17 of its policy is not set';
  if ((policy & ~POLICY_KNOWN) !== 0n) return 'its policy has unknown bits set';
  if ((policy & POLICY_DEBUG) !== 0n) return 'its policy allows debugging';
  if ((policy & POLICY_MIGRATE) !== 0n) return 'its policy allows a migration agent';
  return claims.vmpl === 0 ? undefined : `it was requested at privilege level ${claims.vmpl}`;
}

/** Compares each component separately: newer microcode does not make up for older firmware. */
export const isAtLeast = (tcb: SnpTcb, minimum: Partial<SnpTcb>): boolean =>
  (['fmc', 'bootloader', 'tee', 'snp', 'microcode'] as const).every(
    (part) => tcb[part] >= (minimum[part] ?? 0),
  );

const tcbText = ({ fmc, bootloader, tee, snp, microcode }: SnpTcb): string =>
  `${fmc}/${bootloader}/${tee}/${snp}/${microcode}`;

function appraiseTdx(claims: TdxClaims, references: readonly TdxReference[]): readonly string[] {
  const about = `a TDX quote of platform ${claims.fmspc}`;
  if (references.length === 0) throw noReference(about);
  if (!TD_DEBUG_GROUP.test(claims.tdAttributes))
    throw refusal('MESH_ERR_ATTEST_GUEST_POLICY', `${about}: the trust domain is in debug mode`);
  if (claims.tcbStatus === 'Revoked')
    throw refusal('MESH_ERR_ATTEST_REVOKED', `${about}: its TCB is revoked`);
  if (!MR_CONFIG_ID.test(claims.mrConfigId))
    throw refusal(
      'MESH_ERR_ATTEST_MEASUREMENT',
      `${about}: MRCONFIGID is not a zero-padded digest`,
    );
  return matching(about, claims, references, TDX_CHECKS);
}

const TDX_CHECKS: readonly Check<TdxClaims, TdxReference>[] = [
  [
    'MESH_ERR_ATTEST_MEASUREMENT',
    (claims, reference) =>
      reference.mrTd === claims.mrTd &&
      reference.xfam === claims.xfam &&
      reference.rtMrs.every((rtMr, at) => rtMr === claims.rtMrs[at]) &&
      (reference.mrSeam === undefined || reference.mrSeam === claims.mrSeam)
        ? undefined
        : `no reference value matches MRTD ${claims.mrTd} with these registers, features and module`,
  ],
  [
    'MESH_ERR_ATTEST_GUEST_POLICY',
    ({ tdAttributes: found }, { tdAttributes: accepted = TD_ATTRIBUTES_DEFAULT }) =>
      found === accepted ? undefined : `its attributes are ${found}, accepted: ${accepted}`,
  ],
  [
    'MESH_ERR_ATTEST_TCB',
    ({ tcbStatus, advisories }, { tcbStatuses }) =>
      (tcbStatuses as readonly string[]).includes(tcbStatus)
        ? undefined
        : `its TCB is ${tcbStatus} (${advisories.join(', ') || 'no advisories'}), ` +
          `accepted: ${tcbStatuses.join(', ')}`,
  ],
  [
    'MESH_ERR_ATTEST_COLLATERAL',
    ({ tcbEvaluation }, { minTcbEvaluationDataNumber: least = 0 }) =>
      tcbEvaluation >= least
        ? undefined
        : `its collateral has TCB evaluation number ${tcbEvaluation}, expected at least ${least}`,
  ],
];

const noReference = (about: string): Error =>
  refusal('MESH_ERR_ATTEST_TYPE', `${about}: the manifest has no reference value of that kind`);

const refusal = (code: AttestErrorCode, found: string): Error =>
  attestError(code, `Rejected ${found}.`);
