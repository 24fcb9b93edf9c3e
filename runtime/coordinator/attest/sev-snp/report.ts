/**
 * The attestation report of SEV-SNP, 1184 bytes (SEV-SNP Firmware ABI 1.55+, table "ATTESTATION_REPORT"):
 *
 *     0x000 version (2, 3 or 5)    0x0C0 host data, 32          0x1A0 chip id, 64
 *     0x004 guest SVN              0x0E0 id key digest, 48      0x1E0 committed TCB
 *     0x008 guest policy           0x110 author key digest, 48  0x1E8 current, committed build
 *     0x010 family, image id       0x140 report id, 32          0x1F0 launch TCB
 *     0x030 VMPL                   0x160 migration report id    0x1F8 mitigations (from version 5)
 *     0x034 signature algorithm    0x180 reported TCB           0x2A0 signature: R, S (72 each,
 *     0x038 current TCB            0x188 family, model,               little-endian), zeros
 *     0x040 platform info                stepping (from version 3)
 *     0x048 flags                  0x050 report data, 64        0x090 measurement, 48
 *
 * The signature covers 0x000 to 0x29F: ECDSA P-384 with SHA-384. Reserved bytes of the signature
 * field are not covered by it, and must be zero, so that each report has exactly one encoding.
 */
import type { SnpProduct, SnpTcb } from '../../../../machines/coordinator/evidence.ts';
import { ByteReader } from '../byte-reader.ts';

/** The size of a report, which is the same in every version. */
const SNP_REPORT_BYTES = 1184;
/** The number of bytes that the signature covers. */
const SNP_SIGNED_BYTES = 0x2a0;

const VERSIONS: ReadonlySet<number> = new Set([2, 3, 4, 5]);
const ECDSA_P384_SHA384 = 1;
const SCALAR_FIELD_BYTES = 72;
const SCALAR_BYTES = 48;

/** The key that signed the report, from bits 2 to 4 of the flags. */
type SnpSigningKey = 'vcek' | 'vlek' | 'none';
const SIGNING_KEYS: Readonly<Record<number, SnpSigningKey>> = { 0: 'vcek', 1: 'vlek', 7: 'none' };

/** A report's fields. Do not trust them until the signature is verified. */
export interface SnpReport {
  readonly version: number;
  readonly policy: string;
  readonly platformInfo: string;
  readonly vmpl: number;
  readonly signingKey: SnpSigningKey;
  readonly isChipIdMasked: boolean;
  readonly reportData: Buffer;
  readonly measurement: string;
  readonly hostData: string;
  readonly chipId: string;
  /** The CPUID family and model. Present from report version 3. */
  readonly cpu: { readonly family: number; readonly model: number } | undefined;
  readonly reportedTcb: Buffer;
  readonly committedTcb: Buffer;
  readonly launchTcb: Buffer;
  readonly signed: Buffer;
  /** R ‖ S, 48 bytes each, big-endian (IEEE P1363). */
  readonly signature: Buffer;
}

/** Parses a report. Throws MESH_ERR_ATTEST_MALFORMED with the offset of the first error. */
export function parseSnpReport(bytes: Uint8Array): SnpReport {
  const reader: ByteReader = new ByteReader(bytes, 'an SEV-SNP report');
  if (bytes.length !== SNP_REPORT_BYTES)
    reader.fail(`expected ${SNP_REPORT_BYTES} bytes, got ${bytes.length}`);
  const version = reader.u32();
  if (!VERSIONS.has(version)) reader.fail(`unknown version ${version}`);
  reader.take(4); // guest SVN, set by the guest owner
  const policy = reader.u64Hex();
  reader.take(32); // family and image id, set by the guest owner
  const vmpl = reader.u32();
  const algorithm = reader.u32();
  if (algorithm !== ECDSA_P384_SHA384) reader.fail(`unknown signature algorithm ${algorithm}`);
  reader.take(8); // current TCB; the key certifies the reported TCB instead
  const platformInfo = reader.u64Hex();
  const flags = reader.u32();
  const signingKey = SIGNING_KEYS[(flags >>> 2) & 7];
  if (signingKey === undefined) reader.fail(`flags ${flags} specify an unknown signing key`);
  reader.zeros(4);
  const reportData = reader.take(64);
  const measurement = reader.hex(48);
  const hostData = reader.hex(32);
  reader.take(160); // id and author key digests and report ids, which are not checked
  const reportedTcb = reader.take(8);
  const [family, model] = reader.take(24);
  const chipId = reader.hex(64);
  const committedTcb = reader.take(8);
  reader.take(8);
  const launchTcb = reader.take(8);
  reader.take(SNP_SIGNED_BYTES - reader.offset);
  const signature = Buffer.concat([scalar(reader), scalar(reader)]);
  reader.zeros(reader.left);
  return {
    version,
    policy,
    platformInfo,
    vmpl,
    signingKey,
    isChipIdMasked: (flags & 2) !== 0,
    reportData,
    measurement,
    hostData,
    chipId,
    cpu: version < 3 ? undefined : { family: family ?? 0, model: model ?? 0 },
    reportedTcb,
    committedTcb,
    launchTcb,
    signed: Buffer.from(bytes.buffer, bytes.byteOffset, SNP_SIGNED_BYTES),
    signature,
  };
}

function scalar(reader: ByteReader): Buffer {
  const little = reader.take(SCALAR_BYTES);
  reader.zeros(SCALAR_FIELD_BYTES - SCALAR_BYTES);
  return Buffer.from(little.toReversed());
}

/**
 * Splits a TCB version into its components. Turin stores the FMC version in byte 0 and shifts the
 * others (SEV-SNP Firmware ABI, table "TCB_VERSION").
 */
export function snpTcbOf(bytes: Uint8Array, product: SnpProduct): SnpTcb {
  const [b0 = 0, b1 = 0, b2 = 0, b3 = 0, , , b6 = 0, b7 = 0] = bytes;
  return product === 'Turin'
    ? { fmc: b0, bootloader: b1, tee: b2, snp: b3, microcode: b7 }
    : { fmc: 0, bootloader: b0, tee: b1, snp: b6, microcode: b7 };
}

/**
 * The certificate table that the host supplies with a report (AMD 56421, GHCB standardization, §4.1.8.1):
 * 24-byte entries, terminated by an all-zero entry and followed by the certificates.
 *
 *     offset 0    16 bytes   GUID, in the order of its text
 *     offset 16   4 bytes    offset in the table, little-endian
 *     offset 20   4 bytes    length, little-endian
 */
const ENTRY_BYTES = 24;
const KINDS: Readonly<Record<string, 'vcek' | 'vlek'>> = {
  '63da758de6644564adc5f4b93be8accd': 'vcek',
  a8074bc2a25a483eaae639c045a0b8a1: 'vlek',
};

/**
 * Returns the DER certificates of the signing keys. The host is untrusted, so out-of-bounds entries
 * are skipped.
 */
export function certificateTable(table: Uint8Array): ReadonlyMap<'vcek' | 'vlek', Uint8Array> {
  const bytes = Buffer.from(table);
  const found = new Map<'vcek' | 'vlek', Uint8Array>();
  for (let at = 0; at + ENTRY_BYTES <= bytes.length; at += ENTRY_BYTES) {
    const entry = bytes.subarray(at, at + ENTRY_BYTES);
    if (entry.every((byte) => byte === 0)) break;
    const kind = KINDS[entry.toString('hex', 0, 16)];
    const from = entry.readUInt32LE(16);
    const to = from + entry.readUInt32LE(20);
    if (kind !== undefined && to <= bytes.length) found.set(kind, bytes.subarray(from, to));
  }
  return found;
}
