/**
 * The trust and policy checks of a spore. Reading, hashing and signature verification are in
 * `runtime/workload/spore/`.
 */
import type { SporeManifest } from './manifest.schema.ts';

/** The checks of a spore in the order in which they are made. */
export const SPORE_CHECKS = ['format', 'digest', 'signature', 'trust', 'policy'] as const;

export type SporeCheckName = (typeof SPORE_CHECKS)[number];

/** A key that may sign spores. */
export interface TrustEntry {
  /** SHA-256 of the raw public key, lower-case hex. */
  readonly id: string;
  /** Lower-case hex of the 32 bytes. */
  readonly publicKey: string;
  readonly name: string;
  /** The only app that the key may sign for. Default: any app. */
  readonly app?: string;
}

/** Whether some entry trusts `publicKey` (lower-case hex) for `app`. */
export function isTrustedBy(
  entries: readonly TrustEntry[],
  publicKey: string,
  app: string,
): boolean {
  return entries.some(
    (entry) => entry.publicKey === publicKey && (entry.app === undefined || entry.app === app),
  );
}

/**
 * The limits that a server sets and the security features it can enforce. An absent limit means no
 * limit.
 */
export interface SporePolicy {
  readonly cpuMilliMax?: number;
  readonly memoryMbMax?: number;
  /** Maximum uncompressed size of the binary. */
  readonly binaryBytesMax?: number;
  /** Programs besides `{binary}` that `runtime.command` may name; absent: any on PATH. */
  readonly commands?: readonly string[];
  /**
   * LSM profiles that the launcher enforces. Default: none. A repo that runs nothing uses `any`.
   */
  readonly lsmProfiles?: readonly string[] | 'any';
  /** The launcher enforces a read-only file system. Default: false. */
  readonly readOnlyFs?: boolean;
  /** The app may run as root. Default: false. */
  readonly root?: boolean;
}

/** Lists the manifest's policy violations. An empty list means that it is allowed. */
export function policyViolations(manifest: SporeManifest, policy: SporePolicy): string[] {
  const { nutrients: resources, security, integrity } = manifest;
  const { command } = manifest.runtime;
  const violations = [
    overLimit('nutrients.cpu_milli', resources.cpu_milli, policy.cpuMilliMax),
    overLimit('nutrients.memory_mb', resources.memory_mb, policy.memoryMbMax),
    overLimit('integrity.binary_size', integrity.binary_size, policy.binaryBytesMax),
    command === '{binary}' || (policy.commands?.includes(command) ?? true)
      ? undefined
      : `runtime.command "${command}" is not among the allowed programs`,
    hasProfile(policy, security.lsm_profile)
      ? undefined
      : `security.lsm_profile "${security.lsm_profile}" is not enforced here`,
    security.read_only_fs && policy.readOnlyFs !== true
      ? 'security.read_only_fs is not enforced here'
      : undefined,
    security.root === true && policy.root !== true
      ? 'security.root is not allowed here: the app is not listed in allow_root'
      : undefined,
  ];
  return violations.filter((violation) => violation !== undefined);
}

function hasProfile({ lsmProfiles = [] }: SporePolicy, profile: string): boolean {
  return profile === '' || lsmProfiles === 'any' || lsmProfiles.includes(profile);
}

function overLimit(field: string, value: number, limit: number | undefined): string | undefined {
  return limit === undefined || value <= limit
    ? undefined
    : `${field} is ${value}, above the limit of ${limit}`;
}
