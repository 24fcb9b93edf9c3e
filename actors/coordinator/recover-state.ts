/**
 * ResetState: replaces a missing or stale state with the newest verified one, following the Recover
 * flow. A failure at any step leaves the in-memory state unchanged.
 */
import { coordinatorError, historyError } from '../../machines/coordinator/errors.ts';
import { policyFor, type MeshManifest } from '../../machines/coordinator/mesh-manifest.schema.ts';
import type { StateSummary } from '../../machines/coordinator/stateguard.machine.ts';
import { isSameRecord } from '../../machines/coordinator/transition.ts';
import { CodedError, codeOf } from '../../machines/kernel/coded-error.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { summaryOf, type UnverifiedState } from './state-cell.ts';
import type { ProvenIdentity } from './ports/attestation.ts';
import type { SeedEngine } from './ports/keys.ts';
import type { RecoverResponse } from './ports/peers.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import { minimumOf, readUnverified, verifyState } from './read-history.ts';
import type { Secret } from './secret.ts';

/** Whether the in-memory state is behind the history. */
export const isRecoveryNeeded = ({ cell }: Pick<CoordinatorPorts, 'cell'>): boolean =>
  cell.published.status === 'recovering' || cell.published.status === 'stale';

/**
 * Recovers from one peer. Rejects with MESH_ERR_COORDINATOR_PEER_REFUSED, _WRONG_SEED,
 * _STATE_CHANGED, or the history's errors.
 */
export async function recoverFromPeer(
  ports: CoordinatorPorts,
  peer: string,
  signal: AbortSignal,
): Promise<StateSummary> {
  return reportedReset(ports, peer, signal, async (unverified, traced) => {
    const response = await askPeer(traced, peer, unverified, signal);
    const found = response.transition;
    traced.trace?.('answered', found);
    if (found !== unverified.record.transition || response.generation !== unverified.generation)
      throw stateChangedError(`the peer ${peer} serves transition ${found}`, unverified);
    const engine = ports.keys.engineOf(response.seed, response.salt);
    traced.trace?.('engine', found);
    return { engine, meshKey: response.meshKey };
  });
}

/**
 * Moves a stale state to the newest manifest without a peer, because the Coordinator that set it has lost its mesh key. The
 * new key is derived from the previous one, so all Coordinators that continue from the same state get the same key.
 * Rejects with MESH_ERR_COORDINATOR_PEER_REFUSED if the new manifest would not let this Coordinator recover from a peer.
 */
export async function recoverWithOwnSeed(
  ports: CoordinatorPorts,
  signal: AbortSignal,
): Promise<StateSummary> {
  const summary = await resetState(ports, signal, async ({ manifest, record }) => {
    const { current } = ports.cell;
    if (current === null || current.ancestors.has(record.transition))
      throw coordinatorError(
        'MESH_ERR_COORDINATOR_STATE_CHANGED',
        'Another recovery finished first.',
      );
    try {
      const validator = ports.validators.validatorFor(manifest.referenceValues);
      authoriseCoordinator(manifest, await ports.attestSelf(validator, signal));
    } catch (cause) {
      if (!(cause instanceof CodedError)) throw cause;
      const message = `No peer is ready, and the new manifest does not accept this Coordinator: ${cause.message}`;
      throw coordinatorError('MESH_ERR_COORDINATOR_PEER_REFUSED', message, { cause });
    }
    return {
      engine: current.engine,
      meshKey: ports.keys.nextMeshKey(current.meshKey, record.transition),
    };
  });
  ports.warn(
    `generation ${summary.generation} has a new mesh CA key`,
    'No peer was ready to provide the key.',
  );
  return summary;
}

/** A recovery request from the owner of a seed share. */
export interface UserRecovery {
  readonly seed: Secret;
  readonly salt: Secret;
  /** SubjectPublicKeyInfo of the key that the caller proved to hold. */
  readonly callerKey: Uint8Array | null;
  /** A transition that the owner knows of. A history without it is outdated and is rejected. */
  readonly known?: Digest;
  /** Recover even if a peer is ready. */
  readonly isForced: boolean;
}

/**
 * Recovers from a seed share. This creates a new mesh key, so earlier certificates verify only
 * against the root. Rejects with MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS, _NOT_SEED_OWNER,
 * _PEER_AVAILABLE, _SEED_MALFORMED, _WRONG_SEED, _STATE_CHANGED, or the history's errors.
 */
export async function recoverByUser(
  ports: CoordinatorPorts,
  { seed, salt, callerKey, known, isForced }: UserRecovery,
  signal: AbortSignal,
): Promise<StateSummary> {
  const { status } = ports.cell.published;
  if (!isRecoveryNeeded(ports))
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS',
      `Cannot recover from a seed share: the Coordinator is ${status}.`,
      status === 'ready' ? {} : { hint: RESTORE_HINT },
    );
  // Check this before any expensive work, because anyone can connect.
  if (callerKey === null) throw notSeedOwner();
  const engine = ports.keys.engineOf(seed, salt);
  return reportedReset(ports, null, signal, async ({ manifest, chain }) => {
    authoriseSeedOwner(manifest, callerKey);
    if (known !== undefined && !chain.includes(known)) throw olderStateError(known);
    if (!isForced) await refuseWithPeers(ports, signal);
    return { engine, meshKey: ports.keys.createMeshKey() };
  });
}

type Source = (
  unverified: UnverifiedState,
  traced: CoordinatorPorts,
) => Promise<{ readonly engine: SeedEngine; readonly meshKey: Secret }>;

/** Each recovery reports its steps separately, because an owner's recovery may overlap with one from a peer. */
async function reportedReset(
  ports: CoordinatorPorts,
  peer: string | null,
  signal: AbortSignal,
  source: Source,
): Promise<StateSummary> {
  const report = ports.reportRecovery?.(peer);
  const trace: CoordinatorPorts['trace'] = (step, transition) => {
    ports.trace?.(step, transition);
    report?.step(step);
  };
  try {
    const state = await resetState({ ...ports, trace }, signal, source);
    report?.end();
    return state;
  } catch (error) {
    report?.end({ error });
    throw error;
  }
}

async function resetState(
  ports: CoordinatorPorts,
  signal: AbortSignal,
  source: Source,
): Promise<StateSummary> {
  const { cell } = ports;
  const current = cell.current;
  ports.trace?.('reset', current?.record.transition ?? '');
  const unverified = await readUnverified(ports);
  if (unverified === null)
    throw historyError(
      'MESH_ERR_HISTORY_MISSING',
      'Cannot recover: the history has no latest transition.',
    );
  const { transition } = unverified.record;
  ports.trace?.('unverified', transition);
  const keys = await source(unverified, ports);
  ports.trace?.('keyed', transition);
  const again = await readUnverified(ports);
  ports.trace?.('reread', again?.record.transition ?? '');
  if (again === null || !isSameRecord(again.record, unverified.record))
    throw stateChangedError(`the latest transition became ${again?.record.transition}`, unverified);
  const verified = verifyState(ports, again, keys);
  ports.trace?.('verified', transition);
  signal.throwIfAborted();
  await ports.minimum.raise(minimumOf(verified));
  signal.throwIfAborted();
  if (!cell.swap(current, verified))
    throw stateChangedError('another recovery finished first', unverified);
  ports.trace?.('swapped', transition);
  return summaryOf(verified);
}

async function askPeer(
  ports: CoordinatorPorts,
  peer: string,
  { manifest, record: { transition } }: UnverifiedState,
  signal: AbortSignal,
): Promise<RecoverResponse> {
  const appraisal = {
    validator: ports.validators.validatorFor(manifest.referenceValues),
    authorise: (proven: ProvenIdentity) => {
      ports.trace?.('attested', transition);
      authoriseCoordinator(manifest, proven);
      ports.trace?.('authorised', transition);
      // The transport sends the request immediately after this callback.
      ports.trace?.('requested', transition);
    },
  };
  ports.trace?.('connecting', transition);
  try {
    return await ports.transport.recover(peer, appraisal, signal);
  } catch (cause) {
    if (signal.aborted) throw cause;
    if (!(cause instanceof CodedError)) throw cause;
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_PEER_REFUSED',
      `Recovery from ${peer} failed with ${codeOf(cause)}.`,
      { cause },
    );
  }
}

/**
 * Throws MESH_ERR_COORDINATOR_NOT_AUTHORISED unless the manifest gives the identity the coordinator
 * role.
 */
export function authoriseCoordinator(manifest: MeshManifest, proven: ProvenIdentity): void {
  const { identity, isHardware } = proven;
  const role = policyFor(manifest, proven)?.role;
  const isSufficient = isHardware || manifest.referenceValues.hardware === 'optional';
  if (role === 'coordinator' && isSufficient) return;
  throw coordinatorError(
    'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
    isSufficient
      ? `${identity} is not authorised as a Coordinator: the manifest gives it ${role ?? 'no policy'}.`
      : `${identity} is not authorised: it has software evidence, but the manifest requires hardware.`,
  );
}

function authoriseSeedOwner(manifest: MeshManifest, callerKey: Uint8Array | null): void {
  const owners = manifest.seedShareOwnerKeys;
  if (callerKey === null || !owners.includes(base64Of(callerKey))) throw notSeedOwner();
}

const RESTORE_HINT =
  'If its history was lost or damaged, restore it: `mesh coordinator recover --history FOLDER`.';

const notSeedOwner = (): Error =>
  coordinatorError(
    'MESH_ERR_COORDINATOR_NOT_SEED_OWNER',
    "Cannot recover from a seed share: the manifest does not list the caller's key.",
  );

const olderStateError = (known: Digest): Error =>
  historyError(
    'MESH_ERR_HISTORY_ROLLED_BACK',
    `Cannot recover from a seed share: the history does not contain transition ${known}, which the share's owner has seen.`,
    { details: { transition: known } },
  );

const base64Of = (bytes: Uint8Array): string => btoa(String.fromCharCode(...bytes));

async function refuseWithPeers({ directory }: CoordinatorPorts, signal: AbortSignal) {
  const [peer] = await directory.peers(signal);
  if (peer === undefined) return;
  throw coordinatorError(
    'MESH_ERR_COORDINATOR_PEER_AVAILABLE',
    `Cannot recover from a seed share: the peer ${peer} is ready.`,
    { details: { peer } },
  );
}

const stateChangedError = (found: string, { record: { transition } }: UnverifiedState): Error =>
  coordinatorError(
    'MESH_ERR_COORDINATOR_STATE_CHANGED',
    `Could not recover transition ${transition}: ${found}.`,
  );
