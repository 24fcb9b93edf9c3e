/**
 * Issues evidence for the hardware that this process runs on. The evidence includes everything a
 * verifier needs: the chip's certificates for AMD, or the platform's collateral for Intel.
 */
import { X509Certificate } from 'node:crypto';
import type { Issuer } from '../../../actors/coordinator/ports/attestation.ts';
import { attestError } from '../../../machines/coordinator/attest-errors.ts';
import { EVIDENCE_TYPES, type SnpProduct } from '../../../machines/coordinator/evidence.ts';
import { commonNameOf } from './certificate-chain.ts';
import type { Collateral, PckAuthority } from './collateral.ts';
import { certificateTable, parseSnpReport, snpTcbOf, type SnpReport } from './sev-snp/report.ts';
import { tdxPlatformOf, parseTdxQuote } from './tdx/quote.ts';
import {
  readTsmReport,
  tsmProvider,
  type TsmOptions,
  type TsmProvider,
  type TsmReport,
} from './tsm-report.ts';

type Sources = Pick<Collateral, 'amdAuthorities' | 'amdChipKey' | 'tdx'>;

const TYPES: Readonly<Record<TsmProvider, string>> = {
  sev_guest: EVIDENCE_TYPES['sev-snp'],
  tdx_guest: EVIDENCE_TYPES.tdx,
};

/**
 * Creates an issuer for this server's hardware, or returns `undefined` if the hardware cannot
 * attest. The issuer rejects with MESH_ERR_ATTEST_HARDWARE or MESH_ERR_ATTEST_COLLATERAL.
 */
export async function createHardwareIssuer(
  collateral: Sources,
  options: TsmOptions = {},
): Promise<Issuer | undefined> {
  const provider = await tsmProvider(options);
  if (provider === undefined) return undefined;
  const type = TYPES[provider];
  return {
    type,
    issue: async (reportData, signal) => {
      const report = await readTsmReport(reportData, signal, options);
      const body =
        provider === 'sev_guest'
          ? await snpBody(report, collateral)
          : await tdxBody(report, collateral);
      return { type, bytes: new TextEncoder().encode(JSON.stringify(body)) };
    },
  };
}

const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');
const PEM = /-----BEGIN CERTIFICATE-----[\s\S]+?-----END CERTIFICATE-----/g;

async function snpBody({ report, auxiliary }: TsmReport, collateral: Sources) {
  const parsed = parseSnpReport(report);
  const product = productOf(parsed);
  const kind = parsed.signingKey === 'vlek' ? 'vlek' : 'vcek';
  // The host loads a VLEK, so only the host can supply its certificate.
  const key =
    certificateTable(auxiliary).get(kind) ??
    (await collateral.amdChipKey(product, parsed.chipId, snpTcbOf(parsed.reportedTcb, product)));
  const authorities = (await collateral.amdAuthorities(kind, product)).match(PEM) ?? [];
  const chain = [key, ...authorities.map((pem) => new X509Certificate(pem).raw)];
  return { report: base64(report), x5c: chain.map(base64) };
}

/**
 * Identifies the product by CPUID family and model (AMD 57230, "Product Name"). Reports include
 * these from version 3.
 */
function productOf({ cpu }: SnpReport): SnpProduct {
  if (cpu?.family === 0x1a) return 'Turin';
  if (cpu?.family === 0x19) return cpu.model <= 0x0f ? 'Milan' : 'Genoa';
  throw attestError(
    'MESH_ERR_ATTEST_HARDWARE',
    'The hardware report does not identify a supported CPU.',
    { hint: 'Update the host firmware. Reports identify the CPU from version 3.' },
  );
}

async function tdxBody({ report }: TsmReport, collateral: Sources) {
  const [leaf = '', intermediate = ''] = parseTdxQuote(report).pckChain;
  const { fmspc } = tdxPlatformOf(new X509Certificate(leaf));
  const isProcessor = commonNameOf(new X509Certificate(intermediate)).includes('Processor');
  const authority: PckAuthority = isProcessor ? 'processor' : 'platform';
  return { quote: base64(report), collateral: await collateral.tdx(authority, fmspc) };
}

/**
 * Issues hardware evidence if the manifest accepts it and the server supports it, and process
 * evidence otherwise. The hardware is detected once, the first time a manifest accepts hardware
 * evidence.
 */
export function chooseIssuer(
  software: Issuer,
  findHardware: () => Promise<Issuer | undefined>,
): Issuer {
  let found: Promise<Issuer | undefined> | undefined;
  return {
    type: software.type,
    issue: async (reportData, signal, accepted = []) => {
      const isWanted = accepted.some((type) => type !== software.type);
      const hardware = isWanted ? await (found ??= findHardware()) : undefined;
      const issuer = hardware && accepted.includes(hardware.type) ? hardware : software;
      return issuer.issue(reportData, signal);
    },
  };
}
