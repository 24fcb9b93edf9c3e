import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import type { StateCell } from '../state-cell.ts';
import type { ProvenIdentity, Validator, ValidatorSource } from './attestation.ts';
import type { Authorities } from './authority.ts';
import type { MinimumGenerationStore, History } from './history.ts';
import type { Keyring } from './keys.ts';
import type { PeerDirectory, RecoveryTransport } from './peers.ts';

/**
 * The steps of the Recover flow in order, first for the requesting side and then for the serving
 * side: ResetState, read the unverified state, mutual attestation, check the peer's role,
 * RecoverRequest, RecoverResponse, build the seed engine, reread the history, verify it with the
 * seed, swap.
 */
export type RecoverStep =
  | 'reset'
  | 'unverified'
  | 'connecting'
  | 'attested'
  | 'authorised'
  | 'requested'
  | 'answered'
  | 'engine'
  | 'keyed'
  | 'reread'
  | 'verified'
  | 'swapped'
  | 'serving.requested'
  | 'serving.authorised'
  | 'serving.answered';

/** Receives the steps of one recovery, for the inspector's Flows view. Its methods must not throw. */
export interface RecoveryReport {
  step(step: RecoverStep): void;
  end(failure?: { readonly error: unknown }): void;
}

/** The dependencies of a Coordinator's services. */
export interface CoordinatorPorts {
  readonly cell: StateCell;
  readonly history: History;
  readonly minimum: MinimumGenerationStore;
  readonly keys: Keyring;
  readonly authorities: Authorities;
  readonly validators: ValidatorSource;
  /** Validates this Coordinator's own evidence, as a peer would. */
  readonly attestSelf: (validator: Validator, signal: AbortSignal) => Promise<ProvenIdentity>;
  readonly directory: PeerDirectory;
  readonly transport: RecoveryTransport;
  readonly clock: Clock;
  readonly random: Random;
  /** A fixed delay before each round of peer recovery. */
  readonly recoveryWaitMs?: number;
  /** Called for each recovery step, for logging. Must not throw. */
  readonly trace?: (step: RecoverStep, transition: string) => void;
  /** Called when a recovery starts. `peer` is null for a recovery from a seed share. */
  readonly reportRecovery?: (peer: string | null) => RecoveryReport;
  /** Reports a non-fatal error to the operator. Must not throw. */
  readonly warn: (what: string, error: unknown) => void;
}
