/** A Coordinator's status as plain data. It contains no secrets. */
import type { RecoveryFailure } from '../../machines/coordinator/errors.ts';
import type { MeshPolicy } from '../../machines/coordinator/mesh-manifest.schema.ts';
import type { GuardStatus } from '../../machines/coordinator/stateguard.machine.ts';

/** The state of one AMD or Intel document that is used to verify hardware. */
export interface CollateralState {
  /** The file name. */
  readonly name: string;
  /**
   * When the file was downloaded or copied in, in milliseconds since the epoch. Null if it is
   * missing.
   */
  readonly fetchedAtMs: number | null;
  /** Why the last refresh failed, or null if it succeeded. */
  readonly failure: string | null;
}

/** One manifest in the history. Digests are 64 lower-case hex digits. */
export interface ManifestEntry {
  readonly generation: number;
  readonly transition: string;
  readonly manifest: string;
  /**
   * When this process first saw the manifest, in RFC 3339. Null if the manifest predates the
   * process.
   */
  readonly seenAt: string | null;
}

export interface AuthorityCertificate {
  readonly subject: string;
  /**
   * The SHA-256 of the SubjectPublicKeyInfo, in lower-case hex. The root's is the same on all
   * Coordinators.
   */
  readonly fingerprint: string;
  /** RFC 3339. */
  readonly notBefore: string;
  /** RFC 3339. */
  readonly notAfter: string;
}

/** Another Coordinator that shares the history or is listed in the configuration. */
interface PeerEntry {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  /** The state that the peer last announced, or null if it is only configured. */
  readonly state: GuardStatus | null;
  /** False if the peer has not renewed its announcement in time. */
  readonly isLive: boolean;
}

/**
 * One policy of the current manifest: who may get a mesh certificate, and what the certificate
 * contains.
 */
export interface PolicyEntry {
  /** The identity that the evidence must prove, such as a spore's digest or a guest's host data. */
  readonly identity: string;
  readonly name: string;
  readonly role: MeshPolicy['role'];
  readonly spiffeId: string;
  /** The certificate's host names and IP addresses. */
  readonly san: readonly string[];
  /**
   * The number of node keys whose software evidence is accepted. Null means all keys in the
   * manifest.
   */
  readonly nodeKeys: number | null;
}

/** The number of owner keys in the current manifest. */
export interface OwnerKeys {
  /** Keys that may set the next manifest. */
  readonly workload: number;
  /** Keys that may recover the state with a seed share. */
  readonly seedShare: number;
}

/** A currently trusted root. */
export interface RootEntry {
  /** Lower-case hex. */
  readonly serialNumber: string;
  /** When the root starts issuing, in RFC 3339. Null if it has issued from the start. */
  readonly issuesFrom: string | null;
  /** When the root stops being trusted, in RFC 3339. Null if it has no replacement. */
  readonly trustedUntil: string | null;
}

/** The name of the Coordinator that is built into `mesh up`. */
export const BUILT_IN_NAME = 'built-in';

/** A snapshot of one Coordinator's status. */
export interface CoordinatorView {
  readonly name: string;
  /** The listening address, or null while the Coordinator is not listening. */
  readonly address: { readonly host: string; readonly port: number } | null;
  readonly state: GuardStatus;
  /** Why the Coordinator is not `ready`, or null if it is. */
  readonly reason: string | null;
  /** Problems that need attention even if requests are still served, such as a damaged history. */
  readonly warnings: readonly string[];
  /** The trust domain of the issued SPIFFE IDs. Null if no state is loaded. */
  readonly trustDomain: string | null;
  /** The manifest's generation, starting at 1. Null if no state is loaded. */
  readonly generation: number | null;
  /** The transition of the loaded state. */
  readonly transition: string | null;
  /** Newest first, at most `MANIFESTS_SHOWN_MAX`. Empty if no state is loaded. */
  readonly manifests: readonly ManifestEntry[];
  /** Sorted by role and name, at most `POLICIES_SHOWN_MAX`. Empty if no state is loaded. */
  readonly policies: readonly PolicyEntry[];
  /** The total number of policies, including those omitted from `policies`. */
  readonly policyCount: number;
  /** Null if no state is loaded. */
  readonly owners: OwnerKeys | null;
  readonly authority: {
    readonly root: AuthorityCertificate;
    readonly mesh: AuthorityCertificate;
  } | null;
  /** The trusted roots, starting with the one that issues. Empty if no state is loaded. */
  readonly roots?: readonly RootEntry[];
  /** The certificate presented to unattested clients. Null while it is self-signed. */
  readonly certificate: { readonly spiffeId: string; readonly notAfter: string } | null;
  readonly peers: readonly PeerEntry[];
  readonly connections: {
    /** Connections that are not attested yet. */
    readonly pending: number;
    readonly open: number;
    /** Connections and calls refused since startup. */
    readonly refused: number;
    /** Certificates issued since startup. */
    readonly issued: number;
    /** Connections that received no certificate, by error code or timeout. */
    readonly refusals: Readonly<Record<string, number>>;
  };
  /** The AMD and Intel collateral that has been needed so far. */
  readonly collateral: readonly CollateralState[];
  readonly lastRecoveryFailure: {
    readonly reason: RecoveryFailure;
    readonly message: string;
  } | null;
  /** When the Coordinator started, in RFC 3339. */
  readonly startedAt: string;
}

export const MANIFESTS_SHOWN_MAX = 64;

/** Limits the size of a view, which is polled every second while the dashboard is open. */
export const POLICIES_SHOWN_MAX = 256;
