/**
 * Verifies an SEV-SNP report and its certificates, and extracts the claims. These checks do not
 * depend on the manifest.
 */
import { verify, type X509Certificate } from 'node:crypto';
import { isAtLeast } from '../../../../machines/coordinator/appraisal.ts';
import {
  attestError,
  type AttestErrorCode,
} from '../../../../machines/coordinator/attest-errors.ts';
import type { SnpClaims, SnpProduct, SnpTcb } from '../../../../machines/coordinator/evidence.ts';
import { evidenceReader, type DerReader } from '../../x509/der.ts';
import {
  fingerprintOf,
  parseChain,
  verifyChain,
  type CertificateChain,
} from '../certificate-chain.ts';
import { checkNotRevoked } from '../revocation-list.ts';
import { parseSnpReport, snpTcbOf, type SnpReport } from './report.ts';

const WHAT = 'an SEV-SNP signing key';

/** The inputs for verifying a report. */
export interface SnpVerification {
  /** DER: the VCEK or VLEK, AMD's intermediate, AMD's root. */
  readonly chain: readonly Uint8Array[];
  /** The time at which validity is checked, in milliseconds since the epoch. */
  readonly nowMs: number;
  /** The roots' revocation lists, as DER. Without a list, revocation is not checked. */
  readonly revocationLists?: Partial<Readonly<Record<SnpProduct, Uint8Array>>>;
  /**
   * Fetches a list that is missing from `revocationLists`. If it rejects, so does the verification.
   */
  readonly revocationListOf?: (product: SnpProduct) => Promise<Uint8Array>;
  /** The pinned roots. Default: AMD's roots. */
  readonly roots?: ReadonlyMap<string, SnpProduct>;
}

/** The claims of a verified report and the report data that it is bound to. */
export interface VerifiedSnpReport {
  readonly claims: SnpClaims;
  readonly reportData: Buffer;
}

/**
 * Verifies the chain and the report's signature, and checks that both describe the same chip and
 * firmware. Throws MESH_ERR_ATTEST_MALFORMED, _CHAIN, _EXPIRED, _REVOKED, _SIGNATURE or _TCB.
 */
export async function verifySnpReport(
  bytes: Uint8Array,
  options: SnpVerification,
): Promise<VerifiedSnpReport> {
  const report = parseSnpReport(bytes);
  const chain = parseChain(options.chain, WHAT);
  const product = await verifySnpChain(chain, options);
  const facts = snpKeyFactsOf(chain[0]);
  const key = { key: chain[0].publicKey, dsaEncoding: 'ieee-p1363' as const };
  if (chain[0].publicKey.asymmetricKeyDetails?.namedCurve !== 'secp384r1')
    throw reportError('MESH_ERR_ATTEST_CHAIN', 'the signing key is not a P-384 key');
  if (!verify('sha384', report.signed, key, report.signature))
    throw reportError('MESH_ERR_ATTEST_SIGNATURE', "the signature does not match the chip's key");
  const fault = mismatch(report, facts, product);
  if (fault !== undefined) throw reportError('MESH_ERR_ATTEST_CHAIN', fault);
  const reportedTcb = snpTcbOf(report.reportedTcb, product);
  if (!isAtLeast(snpTcbOf(report.committedTcb, product), reportedTcb))
    throw reportError(
      'MESH_ERR_ATTEST_TCB',
      'the reported firmware is newer than the committed firmware',
    );
  return {
    reportData: report.reportData,
    claims: {
      product,
      policy: report.policy,
      platformInfo: report.platformInfo,
      vmpl: report.vmpl,
      measurement: report.measurement,
      hostData: report.hostData,
      chipId: report.chipId,
      reportedTcb,
      launchTcb: snpTcbOf(report.launchTcb, product),
    },
  };
}

async function verifySnpChain(
  chain: CertificateChain,
  options: SnpVerification,
): Promise<SnpProduct> {
  const { nowMs, roots = AMD_ROOTS } = options;
  verifyChain(chain, { roots: new Set(roots.keys()), nowMs, what: WHAT });
  const [, intermediate, root] = chain;
  const product = roots.get(fingerprintOf(root));
  if (product === undefined)
    throw reportError('MESH_ERR_ATTEST_CHAIN', 'the root belongs to no known product');
  const list = options.revocationLists?.[product] ?? (await options.revocationListOf?.(product));
  if (list !== undefined) checkNotRevoked(intermediate, root, list, nowMs);
  return product;
}

/** Describes a mismatch between the report, key and root, or returns `undefined` if they agree. */
function mismatch(report: SnpReport, facts: SnpKeyFacts, product: SnpProduct): string | undefined {
  if (facts.product !== product)
    return `the key is for ${facts.product}, but the root is for ${product}`;
  if (report.signingKey !== facts.kind)
    return `the report specifies a ${report.signingKey} key, but the certificate is for a ${facts.kind} key`;
  if (!isCpuOf(report, product)) return `the CPU is not a ${product} CPU`;
  if (!isSameTcb(snpTcbOf(report.reportedTcb, product), facts.tcb))
    return "the reported firmware does not match the key's certificate";
  // A VLEK is shared by a fleet, so the chip id comes only from the report and may be masked.
  if (facts.kind === 'vlek') return undefined;
  if (report.isChipIdMasked) return 'the chip id is masked';
  return report.chipId === facts.chipId
    ? undefined
    : "the chip id does not match the key's certificate";
}

const isSameTcb = (one: SnpTcb, other: SnpTcb): boolean =>
  isAtLeast(one, other) && isAtLeast(other, one);

/** CPUID families and models of each product (AMD 57230, "Product Name"). */
function isCpuOf({ cpu }: SnpReport, product: SnpProduct): boolean {
  if (cpu === undefined) return true;
  if (product === 'Turin') return cpu.family === 0x1a && cpu.model <= 0x1f;
  if (cpu.family !== 0x19) return false;
  return product === 'Milan' ? cpu.model <= 0x0f : cpu.model >= 0x10;
}

const reportError = (code: AttestErrorCode, found: string): Error =>
  attestError(code, `Invalid SEV-SNP report: ${found}.`);

/**
 * AMD's root keys: SHA-256 of the DER of each ARK certificate, as AMD's key distribution service
 * (kdsintf.amd.com/vcek/v1/PRODUCT/cert_chain) serves them. VCEK and VLEK chains share them.
 */
export const AMD_ROOTS: ReadonlyMap<string, SnpProduct> = new Map([
  ['69d063b45344d26a2e94e1f4210de49ef555308287d4c174445c95639a540bcd', 'Milan'],
  ['4c6598d19c18719c5dfd4a7d335f674e5bfe1d8f800cea2cf270c10d103db2f1', 'Genoa'],
  ['1f084161a44bb6d93778a904877d4819cafa5d05ef4193b2ded9dd9c73dd3f6a', 'Turin'],
]);

/*
 * The extensions in which a VCEK or VLEK certificate describes the chip and its firmware (AMD,
 * "Versioned Chip Endorsement Key (VCEK) Certificate and KDS Interface Specification", 57230, table
 * "Extensions").
 */

const AMD = '1.3.6.1.4.1.3704.1';
const PRODUCT_NAME = `${AMD}.2`;
const HARDWARE_ID = `${AMD}.4`;
const SVN: Readonly<Record<keyof SnpTcb, string>> = {
  bootloader: `${AMD}.3.1`,
  tee: `${AMD}.3.2`,
  snp: `${AMD}.3.3`,
  microcode: `${AMD}.3.8`,
  fmc: `${AMD}.3.9`,
};
const PRODUCTS: readonly SnpProduct[] = ['Milan', 'Genoa', 'Turin'];
/** The valid sizes of a hardware id. Turin's id is short and zero-padded in the report. */
const HARDWARE_ID_BYTES: ReadonlySet<number> = new Set([8, 64]);

/** The key that signs reports, as its certificate describes it. */
export interface SnpKeyFacts {
  readonly kind: 'vcek' | 'vlek';
  readonly product: SnpProduct;
  readonly tcb: SnpTcb;
  /** 128 hex digits, zero-padded. `undefined` for a VLEK, which is not tied to a chip. */
  readonly chipId: string | undefined;
}

/** Extracts the key's properties from its certificate. Throws MESH_ERR_ATTEST_MALFORMED. */
export function snpKeyFactsOf(certificate: X509Certificate): SnpKeyFacts {
  const der: DerReader = evidenceReader('the certificate of an SEV-SNP signing key');
  const extensions = der.extensions(certificate.raw);
  const valueOf = (oid: string): Buffer => extensions.get(oid) ?? der.fail(`${oid} is missing`);
  const svn = (part: keyof SnpTcb): number => {
    const value = der.integer(der.parse(valueOf(SVN[part])));
    return value <= 255 ? value : der.fail(`${part} version ${value} does not fit in a byte`);
  };
  const name = der.bytes(der.parse(valueOf(PRODUCT_NAME))).toString('latin1');
  const product = PRODUCTS.find((one) => name === one || name.startsWith(`${one}-`));
  if (product === undefined) der.fail('unknown product');
  const kind = kindOf(certificate) ?? der.fail('the subject is neither SEV-VCEK nor SEV-VLEK');
  return {
    kind,
    product,
    tcb: {
      fmc: product === 'Turin' ? svn('fmc') : 0,
      bootloader: svn('bootloader'),
      tee: svn('tee'),
      snp: svn('snp'),
      microcode: svn('microcode'),
    },
    chipId: kind === 'vlek' ? undefined : chipIdOf(der, valueOf(HARDWARE_ID)),
  };
}

function kindOf({ subject }: X509Certificate): SnpKeyFacts['kind'] | undefined {
  const lines = subject.split('\n');
  if (lines.includes('CN=SEV-VCEK')) return 'vcek';
  return lines.includes('CN=SEV-VLEK') ? 'vlek' : undefined;
}

/** KDS writes the raw id, whereas DER would wrap it in an OCTET STRING. Both forms are accepted. */
function chipIdOf(der: DerReader, value: Buffer): string {
  const id = HARDWARE_ID_BYTES.has(value.length) ? value : der.octets(der.parse(value));
  if (!HARDWARE_ID_BYTES.has(id.length))
    der.fail(`expected a hardware id of 8 or 64 bytes, got ${id.length}`);
  return id.toString('hex').padEnd(128, '0');
}
