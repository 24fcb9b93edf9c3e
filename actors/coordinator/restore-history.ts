/**
 * RestoreHistory: restores a lost, damaged or replaced history from the owner's copy. Storing
 * content is harmless, because it is addressed by digest. The history takes effect only when its
 * seed-signed latest transition is set.
 */
import {
  hexOf,
  decodeLatest,
  encodeTransition,
  type LatestRecord,
} from '../../machines/coordinator/transition.ts';
import { coordinatorError, historyError } from '../../machines/coordinator/errors.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { DAMAGED } from './ports/history.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import {
  checkMinimum,
  knownSigningKey,
  checkHistory,
  readChain,
  readManifest,
} from './read-history.ts';
import type { Secret } from './secret.ts';

/** A consecutive run of manifests from a history. */
export interface HistoryPart {
  /** Exact bytes. */
  readonly manifests: readonly Uint8Array[];
  /** The transition before the first of them; `null` for the first manifest of the mesh. */
  readonly previous: Digest | null;
  /** The encoded latest record of the whole history. */
  readonly latest: Uint8Array;
  /** The seed and salt that signed `latest`. */
  readonly seed: Secret;
  readonly salt: Secret;
}

/** The progress of a restore. */
export interface RestoredPart {
  /** The transition of the part's last manifest. */
  readonly transition: Digest;
  /** The whole history is restored and in effect. */
  readonly isComplete: boolean;
}

/**
 * Stores one part. The part that contains the latest transition completes the history. Rejects with
 * MESH_ERR_COORDINATOR_WRONG_SEED, _SEED_MALFORMED or _MANIFEST_INVALID; with _RECOVERY_NEEDLESS if
 * the existing history must be kept; with _MANIFEST_CONFLICT if it changed in the meantime; or with
 * MESH_ERR_HISTORY_ROLLED_BACK if this Coordinator has seen a newer one.
 */
export async function restoreHistory(
  ports: CoordinatorPorts,
  { manifests, previous, latest, seed, salt }: HistoryPart,
): Promise<RestoredPart> {
  const record = decodeLatest(latest);
  const { signingKey } = ports.keys.engineOf(seed, salt);
  const minimum = await ports.minimum.read();
  const known = knownSigningKey(ports, minimum);
  const isKnown = known !== undefined && hexOf(known) === hexOf(signingKey);
  if ((known !== undefined && !isKnown) || !ports.keys.isSignedBy(signingKey, record))
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_WRONG_SEED',
      `Cannot restore the history: transition ${record.transition} does not belong to this seed.`,
    );
  const found = await latestOrDamage(ports);
  const isOwn = found !== null && found !== DAMAGED && ports.keys.isSignedBy(signingKey, found);
  // Without a known signing key, a Coordinator cannot tell corruption from another mesh's history.
  if (found !== null && !isOwn && !isKnown)
    throw notNeededError('the existing history belongs to a different seed');
  const transition = await storePart(ports, manifests, previous);
  if (transition !== record.transition) return { transition, isComplete: false };
  const { chain } = await readChain(ports, record);
  checkMinimum(minimum, chain);
  if (isOwn && !chain.includes(found.transition))
    throw notNeededError('the existing history is newer');
  const expected = found === null || found === DAMAGED ? found : found.transition;
  await complete(ports, expected, record);
  return { transition, isComplete: true };
}

async function latestOrDamage({
  history,
}: CoordinatorPorts): Promise<LatestRecord | typeof DAMAGED | null> {
  try {
    return await history.latest();
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_HISTORY_CORRUPT') return DAMAGED;
    throw error;
  }
}

/** Resolves to the transition of the last manifest. */
async function storePart(
  { history }: CoordinatorPorts,
  manifests: readonly Uint8Array[],
  previous: Digest | null,
): Promise<Digest> {
  let transition = previous;
  for (const bytes of manifests) {
    readManifest(bytes);
    const manifest = await history.put('manifests', bytes);
    const step = encodeTransition({ manifest, previous: transition });
    transition = await history.put('transitions', step);
  }
  if (transition !== null) return transition;
  throw historyError(
    'MESH_ERR_HISTORY_MISSING',
    'Cannot restore the history: no manifest was given.',
  );
}

async function complete(
  ports: CoordinatorPorts,
  expected: Digest | typeof DAMAGED | null,
  record: LatestRecord,
): Promise<void> {
  const result = await ports.history.compareAndSwap(expected, record);
  if (result.type === 'unavailable') throw result.cause;
  if (result.type === 'mismatch')
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT',
      `Cannot restore the history to transition ${record.transition}: the latest transition changed in the meantime.`,
    );
  await checkHistory(ports);
}

const notNeededError = (found: string): Error =>
  coordinatorError(
    'MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS',
    `Cannot restore the history: ${found}.`,
    {
      hint: 'Recover without --history, or give the newest history that you have.',
    },
  );
