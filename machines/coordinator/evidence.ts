/**
 * Evidence and claims, in RATS terminology (RFC 9334). An attester produces evidence, a verifier
 * turns it into claims, and appraisal compares the claims with the manifest's reference values. The
 * result is the identity used to look up a policy.
 */

/** The kinds of evidence this program reads. */
export const EVIDENCE_KINDS = ['process', 'sev-snp', 'tdx'] as const;

export type EvidenceKind = (typeof EVIDENCE_KINDS)[number];

/**
 * OIDs of the evidence formats. They are under a UUID (ITU-T X.667, arc 2.25), which needs neither
 * registration nor a vendor's arc.
 */
export const EVIDENCE_TYPES: Readonly<Record<EvidenceKind, string>> = {
  process: '2.25.97386115462468114486524627899418469231.1',
  'sev-snp': '2.25.97386115462468114486524627899418469231.2',
  tdx: '2.25.97386115462468114486524627899418469231.3',
};

/** Evidence on the wire: the OID of its format, and bytes that only a verifier interprets. */
export interface Evidence {
  readonly type: string;
  readonly bytes: Uint8Array;
}

/** Size limit for evidence. A 5 KiB quote with all its collateral is about 40 KiB in base64. */
export const EVIDENCE_BYTES_MAX = 128 * 1024;

/**
 * Claims about a process, signed by a node key. Software only: the key holder can claim anything.
 */
export interface ProcessClaims {
  /** The signer's Ed25519 public key, 64 lower-case hex digits. */
  readonly nodeKey: string;
  /** Digest of the spore, 64 lower-case hex digits. */
  readonly spore: string;
  /** SHA-256 of the spore's binary, 64 lower-case hex digits. */
  readonly binary: string;
  /** Id of the instance on its node. */
  readonly instance: string;
  /** Identity of the app that runs the spore, if the node reports it: 64 lower-case hex digits. */
  readonly appIdentity?: string;
  /** ID of the key that signed the spore, if the node reports it. */
  readonly signer?: string;
  readonly issuedAtMs: number;
}

/** Security version of each AMD firmware component. Only Turin has `fmc`. */
export interface SnpTcb {
  readonly fmc: number;
  readonly bootloader: number;
  readonly tee: number;
  readonly snp: number;
  readonly microcode: number;
}

export type SnpProduct = 'Milan' | 'Genoa' | 'Turin';

/** The AMD secure processor's claims about a guest. Hex values are lower case. */
export interface SnpClaims {
  readonly product: SnpProduct;
  /** The 64 bits of the guest policy (SEV-SNP ABI, "Guest Policy"), 16 digits. */
  readonly policy: string;
  /** The 64 bits in which the firmware describes the host ("PLATFORM_INFO"), 16 digits. */
  readonly platformInfo: string;
  /** Privilege level that asked for the report; 0 is the most privileged. */
  readonly vmpl: number;
  /** SHA-384 launch measurement, 96 digits. */
  readonly measurement: string;
  /**
   * Data that the host bound to the launch, 64 digits. Here it is the digest of the guest's policy.
   */
  readonly hostData: string;
  /** 128 digits; all zeros if the signing key is a VLEK. */
  readonly chipId: string;
  /** The version that the signing key vouches for. */
  readonly reportedTcb: SnpTcb;
  /** The version that the guest was launched with. */
  readonly launchTcb: SnpTcb;
}

/** Intel's TCB status values. */
export type TdxTcbStatus =
  | 'UpToDate'
  | 'SWHardeningNeeded'
  | 'ConfigurationNeeded'
  | 'ConfigurationAndSWHardeningNeeded'
  | 'OutOfDate'
  | 'OutOfDateConfigurationNeeded'
  | 'Revoked';

/**
 * Claims about a trust domain by Intel's TDX module and quoting enclave. Hex values are lower case.
 */
export interface TdxClaims {
  readonly mrTd: string;
  readonly rtMrs: readonly [string, string, string, string];
  readonly mrSeam: string;
  readonly mrConfigId: string;
  readonly xfam: string;
  readonly tdAttributes: string;
  readonly fmspc: string;
  readonly tcbStatus: TdxTcbStatus;
  /** The number of the Intel TCB evaluation that produced `tcbStatus`. Higher is newer. */
  readonly tcbEvaluation: number;
  /** Intel's security advisories that apply to this platform. */
  readonly advisories: readonly string[];
}

/** Claims that matched the reference values. */
export type AttestedClaims =
  | { readonly kind: 'process'; readonly claims: ProcessClaims }
  | { readonly kind: 'sev-snp'; readonly claims: SnpClaims }
  | { readonly kind: 'tdx'; readonly claims: TdxClaims };

/** The identity that the peer has proved. */
export interface AttestedIdentity {
  /** The key into a manifest's `policies`, 64 lower-case hex digits. */
  readonly identity: string;
  /** False if only a software key vouches for the identity. Always display it with the identity. */
  readonly isHardware: boolean;
  /** Names of the matching reference values; empty for software evidence. */
  readonly measurements: readonly string[];
  readonly attested: AttestedClaims;
}
