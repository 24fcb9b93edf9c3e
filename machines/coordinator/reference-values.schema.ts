/**
 * Reference values (RFC 9334 §8.3): what a manifest requires of evidence. Omitted fields have
 * strict defaults, except for features that no cloud enables by default. Each field states its
 * default.
 */
import { z } from 'zod';

const REFERENCES_MAX = 64;
const NODE_KEYS_MAX = 1024;
const LABEL = /^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/;

/** Schema for exactly `bytes` bytes in lower-case hex. */
export const hexBytes = (bytes: number) =>
  z
    .string()
    .regex(new RegExp(`^[0-9a-f]{${2 * bytes}}$`), `must be ${bytes} bytes in lower-case hex`);

export const isUnique = (list: readonly string[]): boolean => new Set(list).size === list.length;
export const UNIQUE = { message: 'contains a duplicate' };

/** Node keys (Ed25519), 64 hex digits each. */
export const nodeKeyList = z.array(hexBytes(32)).min(1).max(NODE_KEYS_MAX).refine(isUnique, UNIQUE);

/**
 * The name by which policies refer to a measurement. One image may have a measurement for each kind
 * of hardware.
 */
export const measurementName = z.string().regex(LABEL, 'must be a lower-case DNS label');

const flag = z.boolean().exactOptional();

/**
 * The policy that a guest was launched with (SEV-SNP ABI 1.58, table 10). Debugging and migration
 * agents are always rejected.
 */
const guestPolicy = z.strictObject({
  /** Whether it may run with simultaneous multithreading. Default true. */
  smt: flag,
  /** Whether it may have CXL memory. Default false. */
  cxl: flag,
  /** Protections that the policy must require. Each defaults to false. */
  singleSocket: flag,
  memAes256Xts: flag,
  raplDisabled: flag,
  ciphertextHiding: flag,
  pageSwapDisabled: flag,
});

/** The firmware's description of the host (SEV-SNP ABI 1.58, table 24). */
const platformInfo = z.strictObject({
  /** Whether simultaneous multithreading may be enabled. Default true. */
  smt: flag,
  /** Features that must be enabled. Each defaults to false. */
  tsme: flag,
  ecc: flag,
  raplDisabled: flag,
  ciphertextHiding: flag,
  /** The firmware has verified that no two addresses alias the same memory. */
  aliasCheck: flag,
});

const svn = z.int().min(0).max(255);
const sevSnp = z
  .strictObject({
    name: measurementName.exactOptional(),
    product: z.enum(['Milan', 'Genoa', 'Turin']),
    measurement: hexBytes(48),
    /**
     * Minimum firmware versions, both at launch and now. Only Turin has `fmc`, which defaults to 0.
     */
    minimumTcb: z.strictObject({
      fmc: svn.exactOptional(),
      bootloader: svn,
      tee: svn,
      snp: svn,
      microcode: svn,
    }),
    guestPolicy: guestPolicy.exactOptional(),
    platformInfo: platformInfo.exactOptional(),
    /** Default: any chip of the product. */
    chipIds: z.array(hexBytes(64)).max(REFERENCES_MAX).exactOptional(),
  })
  .refine(({ product, minimumTcb }) => product === 'Turin' || !minimumTcb.fmc, {
    message: 'sets an FMC version, which only Turin has',
  });

const tdx = z.strictObject({
  name: measurementName.exactOptional(),
  mrTd: hexBytes(48),
  rtMrs: z.tuple([hexBytes(48), hexBytes(48), hexBytes(48), hexBytes(48)]),
  /** The TDX module. Default: any that Intel has signed. */
  mrSeam: hexBytes(48).exactOptional(),
  xfam: hexBytes(8),
  /**
   * The exact attributes of the trust domain. The default, `0000001000000000`, sets only
   * SEPT_VE_DISABLE and allows neither inspection nor migration. Debug mode is always rejected.
   */
  tdAttributes: hexBytes(8).exactOptional(),
  tcbStatuses: z
    .array(
      z.enum([
        'UpToDate',
        'SWHardeningNeeded',
        'ConfigurationNeeded',
        'ConfigurationAndSWHardeningNeeded',
        'OutOfDate',
        'OutOfDateConfigurationNeeded',
      ]),
    )
    .min(1)
    .refine(isUnique, UNIQUE),
  /** Minimum Intel TCB evaluation number of the collateral. Default: any valid collateral. */
  minTcbEvaluationDataNumber: z.int().min(0).max(1_000_000).exactOptional(),
});

/** Requirements for each kind of evidence. */
export const referenceValuesSchema = z
  .strictObject({
    /**
     * Node keys (Ed25519) whose `process` evidence is accepted. This is software attestation only.
     */
    process: z.strictObject({ nodeKeys: nodeKeyList }).exactOptional(),
    sevSnp: z.array(sevSnp).min(1).max(REFERENCES_MAX).exactOptional(),
    tdx: z.array(tdx).min(1).max(REFERENCES_MAX).exactOptional(),
    /** `required` rejects software evidence. */
    hardware: z.enum(['required', 'optional']),
  })
  .refine(({ process, sevSnp, tdx }) => Boolean(process ?? sevSnp ?? tdx), {
    message: 'accepts no evidence at all',
  })
  .refine(({ process, hardware }) => hardware === 'optional' || process === undefined, {
    message: 'requires hardware but also accepts process evidence',
  });

/** The requirements that a mesh manifest places on attestation evidence. */
export type ReferenceValues = z.output<typeof referenceValuesSchema>;
export type SnpReference = NonNullable<ReferenceValues['sevSnp']>[number];
export type TdxReference = NonNullable<ReferenceValues['tdx']>[number];
