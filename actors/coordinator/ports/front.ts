import type {
  FrontAddress,
  FrontCertificate,
} from '../../../machines/coordinator/coordinator-front.machine.ts';
import type { GuardStatus } from '../../../machines/coordinator/stateguard.machine.ts';
import type { CoordinatorState } from '../state-cell.ts';

/** A Coordinator's open listener. */
export interface OpenFront extends FrontAddress {
  /** Resolves when the listener has closed, for any reason. */
  readonly ended: Promise<void>;
  /**
   * Presents a certificate issued from `state` to new connections. Throws
   * MESH_ERR_COORDINATOR_NOT_AUTHORISED.
   */
  certify(state: CoordinatorState): FrontCertificate;
  /**
   * Stops accepting connections, waits up to `deadlineMs` for in-flight calls, and closes.
   * Idempotent.
   */
  drain(deadlineMs: number): Promise<void>;
}

export interface Front {
  /**
   * Listens on the configured address, or on the port assigned at an earlier open. Rejects with
   * MESH_ERR_TRANSPORT_LISTEN.
   */
  open(): Promise<OpenFront>;
}

/** The address and status that a Coordinator announces to peers that share its history. */
interface Announcement extends FrontAddress {
  readonly state: GuardStatus;
}

/** The registry through which Coordinators discover each other. */
export interface PeerRegister {
  /** Replaces this Coordinator's announcement, which is valid for `ANNOUNCEMENT_LIFETIME_MS`. */
  announce(announcement: Announcement): Promise<void>;
  /** Removes this Coordinator's announcement. Idempotent. */
  withdraw(): Promise<void>;
}

/** A Coordinator is considered gone if it does not renew its announcement within this time. */
export const ANNOUNCEMENT_LIFETIME_MS = 6_000;
/** Allows for two lost or late announcements. */
export const ANNOUNCE_EVERY_MS = 2_000;
