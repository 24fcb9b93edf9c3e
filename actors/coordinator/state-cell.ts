/**
 * Holds a Coordinator's in-memory state outside any actor, so that it survives actor restarts.
 * Reads and swaps are synchronous, so a partial state is never visible.
 *
 * The stateguard publishes the status that requests see. The cell does not wait for it before
 * refusing: a state known to be superseded is never handed out, whatever was last published.
 */
import { coordinatorError } from '../../machines/coordinator/errors.ts';
import type { MeshManifest } from '../../machines/coordinator/mesh-manifest.schema.ts';
import type {
  GuardStatus,
  GuardView,
  StateguardFact,
  StateSummary,
} from '../../machines/coordinator/stateguard.machine.ts';
import { isSameRecord, type LatestRecord } from '../../machines/coordinator/transition.ts';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import type { CertificateAuthority } from './ports/authority.ts';
import type { SeedEngine } from './ports/keys.ts';
import type { Secret } from './secret.ts';

/** A state read from the history and not yet verified with a seed. */
export interface UnverifiedState {
  readonly record: LatestRecord;
  readonly generation: number;
  readonly manifest: MeshManifest;
  /** The exact bytes, whose hash is in the transition. */
  readonly manifestBytes: Uint8Array;
  /** Manifest digests, oldest first. */
  readonly manifests: readonly Digest[];
  /** Transition IDs, oldest first. The last one is the record's. */
  readonly chain: readonly Digest[];
}

/** A state verified with its seed, with everything that a request needs. */
export interface CoordinatorState extends UnverifiedState {
  readonly engine: SeedEngine;
  readonly meshKey: Secret;
  readonly authority: CertificateAuthority;
  /** `chain` as a set. */
  readonly ancestors: ReadonlySet<Digest>;
}

/** The part of a state that may be shown. */
export const summaryOf = ({
  record: { transition },
  generation,
}: Pick<UnverifiedState, 'record' | 'generation'>): StateSummary => ({ transition, generation });

/** The status that the stateguard last published. */
export interface PublishedStatus {
  readonly status: GuardStatus;
  readonly held: StateSummary | null;
}

const REFUSALS: Readonly<Record<Exclude<GuardStatus, 'ready'>, () => CodedError>> = {
  empty: () =>
    coordinatorError(
      'MESH_ERR_COORDINATOR_NO_MANIFEST',
      'Cannot serve the request: no manifest is set.',
    ),
  recovering: () => needsRecovery('the Coordinator was restarted and has no state in memory'),
  stale: () => needsRecovery("the Coordinator's state is older than the history"),
  storeUnavailable: () =>
    coordinatorError(
      'MESH_ERR_COORDINATOR_STORE_UNAVAILABLE',
      'Cannot serve the request: the history cannot be read.',
    ),
};

const needsRecovery = (found: string): CodedError =>
  coordinatorError('MESH_ERR_COORDINATOR_NEEDS_RECOVERY', `Cannot serve the request: ${found}.`);

interface Pending {
  readonly base: CoordinatorState | null;
  readonly next: CoordinatorState;
}

/** The number of unconfirmed commits to remember. Each retry reads the history first. */
const PENDING_MAX = 8;

export class StateCell {
  /** The last error from reading the history; empty while it is readable. */
  historyFailure = '';
  #state: CoordinatorState | null = null;
  /**
   * States whose commit is unconfirmed. One is adopted as soon as the history shows it as the
   * latest.
   */
  #pending: readonly Pending[] = [];
  /** `undefined` until the history was read once. */
  #observed: LatestRecord | null | undefined;
  #published: PublishedStatus = { status: 'storeUnavailable', held: null };
  readonly #factListeners = new Set<(fact: StateguardFact) => void>();
  readonly #statusListeners = new Set<(published: PublishedStatus) => void>();

  /** The in-memory state, regardless of the published status. */
  get current(): CoordinatorState | null {
    return this.#state;
  }

  get published(): PublishedStatus {
    return this.#published;
  }

  /** The current in-memory state, compared with the history. */
  view(): GuardView {
    return {
      held: this.#state && summaryOf(this.#state),
      isStored: (this.#observed ?? null) !== null,
      isSuperseded: this.#isSuperseded(),
    };
  }

  /** The history's latest record when it was last read; `undefined` before the first time. */
  get observed(): LatestRecord | null | undefined {
    return this.#observed;
  }

  /**
   * The state for one request. Throws MESH_ERR_COORDINATOR_NO_MANIFEST, _NEEDS_RECOVERY or
   * _STORE_UNAVAILABLE.
   */
  take(): CoordinatorState {
    const { status, held: summary } = this.#published;
    if (status !== 'ready') throw REFUSALS[status]();
    const state = this.#state;
    if (state === null || this.#isSuperseded()) throw REFUSALS.stale();
    if (summary?.transition !== state.record.transition) throw REFUSALS.recovering();
    return state;
  }

  /**
   * Records the history's latest record, which the caller has checked against the seed in memory.
   */
  observe(record: LatestRecord | null): void {
    this.#observed = record;
    const pending = this.#pending.find(({ next }) => isSameRecord(record, next.record));
    if (pending && this.swap(pending.base, pending.next)) return;
    this.#notify({ type: 'history.observed', view: this.view() });
  }

  /** The history could not be read. */
  fail(message: string): void {
    this.#notify({ type: 'history.failed', message });
  }

  /**
   * Registers a state just before its compare-and-swap. If the response is lost, the state is
   * adopted when the history shows it.
   */
  prepare(base: CoordinatorState | null, next: CoordinatorState): void {
    this.#pending = [...this.#pending, { base, next }].slice(-PENDING_MAX);
  }

  /** Whether a prepared state may still turn out to be the latest. */
  get isPending(): boolean {
    return this.#pending.length > 0;
  }

  /** Discards a prepared state whose commit failed. */
  forget(next: CoordinatorState): void {
    this.#pending = this.#pending.filter((one) => one.next !== next);
  }

  /** Replaces the state if it is still `expected`. Returns false otherwise. */
  swap(expected: CoordinatorState | null, next: CoordinatorState): boolean {
    if (this.#state === next) return true;
    if (this.#state !== expected) return false;
    this.#state = next;
    this.#pending = [];
    // Keep an existing observation: if the new state does not contain it, it is newer and
    // supersedes the state.
    this.#observed ??= next.record;
    this.#notify({ type: 'state.swapped', view: this.view() });
    return true;
  }

  /** Called only by the stateguard. */
  publish(published: PublishedStatus): void {
    this.#published = published;
    for (const listener of this.#statusListeners) listener(published);
  }

  /** Subscribes to events for the stateguard. The listener must not throw. */
  onFact(listener: (fact: StateguardFact) => void): () => void {
    this.#factListeners.add(listener);
    return () => this.#factListeners.delete(listener);
  }

  /** Subscribes to changes of the published status. The listener must not throw. */
  onStatus(listener: (published: PublishedStatus) => void): () => void {
    this.#statusListeners.add(listener);
    return () => this.#statusListeners.delete(listener);
  }

  toJSON(): PublishedStatus {
    return this.#published;
  }

  #isSuperseded(): boolean {
    const latest = this.#observed ?? null;
    if (this.#state === null || latest === null) return latest !== null;
    return !this.#state.ancestors.has(latest.transition);
  }

  #notify(fact: StateguardFact): void {
    for (const listener of this.#factListeners) listener(fact);
  }
}
