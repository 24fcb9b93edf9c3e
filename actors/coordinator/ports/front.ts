import type {
  FrontAddress,
  FrontCertificate,
} from '../../../machines/coordinator/coordinator-front.machine.ts';
import type { GuardStatus } from '../../../machines/coordinator/stateguard.machine.ts';
import type { CoordinatorState } from '../state-cell.ts';

/** An open front: it accepts connections and hands them on. */
export interface OpenFront extends FrontAddress {
  /** Resolves when it has ended, whoever ended it. */
  readonly ended: Promise<void>;
  /** From the next connection on it shows a certificate of this state. MESH_ERR_COORDINATOR_NOT_AUTHORISED. */
  certify(state: CoordinatorState): FrontCertificate;
  /** Takes no more connections, lets calls in flight end for that long, and closes. Idempotent. */
  drain(deadlineMs: number): Promise<void>;
}

export interface Front {
  /** On the wanted address, or on the port that an earlier one was given. MESH_ERR_TRANSPORT_LISTEN. */
  open(): Promise<OpenFront>;
}

/** What a Coordinator says of itself to those that share its history. */
interface Announcement extends FrontAddress {
  readonly state: GuardStatus;
}

/** Where peers look for each other. */
export interface PeerRegister {
  /** Replaces what this Coordinator said before; it counts for `ANNOUNCEMENT_LIFETIME_MS`. */
  announce(announcement: Announcement): Promise<void>;
  /** It is not to be asked any more. Idempotent. */
  withdraw(): Promise<void>;
}

/** An announcement that is not renewed for so long is of one that is gone. */
export const ANNOUNCEMENT_LIFETIME_MS = 6_000;
/** Two may be lost, or late. */
export const ANNOUNCE_EVERY_MS = 2_000;
