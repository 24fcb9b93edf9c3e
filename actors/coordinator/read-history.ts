/** Builds a state from the history's latest record: first unverified, then verified with a seed. */
import {
  bytesOfHex,
  hexOf,
  GENERATIONS_MAX,
  decodeTransition,
  isSameRecord,
  type LatestRecord,
} from '../../machines/coordinator/transition.ts';
import { coordinatorError, messageOf, historyError } from '../../machines/coordinator/errors.ts';
import {
  MESH_MANIFEST_BYTES_MAX,
  parseMeshManifest,
  type MeshManifest,
} from '../../machines/coordinator/mesh-manifest.schema.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { parseStrictJsonBytes } from '../../machines/workload/strict-json.ts';
import type { MinimumGeneration } from './ports/history.ts';
import type { SeedEngine } from './ports/keys.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import type { Secret } from './secret.ts';
import type { CoordinatorState, UnverifiedState } from './state-cell.ts';

type ReadPorts = Pick<CoordinatorPorts, 'history' | 'minimum' | 'cell' | 'keys'>;

interface Chain {
  readonly chain: readonly Digest[];
  readonly manifests: readonly Digest[];
}

/**
 * Reads the current state from the history; `null` if there is no latest transition. Rejects with
 * MESH_ERR_HISTORY_ROLLED_BACK if it is older than the minimum, MESH_ERR_HISTORY_CORRUPT if another
 * seed signed it, or the history's own errors.
 */
export async function readUnverified(ports: ReadPorts): Promise<UnverifiedState | null> {
  const record = await ports.history.latest();
  const minimum = await ports.minimum.read();
  if (record === null) {
    if (minimum !== null) throw rollbackError(minimum);
    return null;
  }
  checkSigner(ports, minimum, record);
  const { chain, manifests } = await readChain(ports, record);
  checkMinimum(minimum, chain);
  const newest = manifests.at(-1);
  if (newest === undefined) throw chainTooLong(record);
  const manifestBytes = await ports.history.get('manifests', newest);
  const manifest = readManifest(manifestBytes);
  return { record, generation: chain.length, manifest, manifestBytes, manifests, chain };
}

/** Throws MESH_ERR_HISTORY_ROLLED_BACK if the chain does not contain the minimum generation. */
export function checkMinimum(minimum: MinimumGeneration | null, chain: readonly Digest[]): void {
  if (minimum !== null && chain[minimum.generation - 1] !== minimum.transition)
    throw rollbackError(minimum);
}

/** Follows the chain from the latest transition back to the first, verifying each digest. */
export async function readChain(
  { history }: Pick<ReadPorts, 'history'>,
  record: LatestRecord,
): Promise<Chain> {
  const chain: Digest[] = [];
  const manifests: Digest[] = [];
  for (let next: Digest | null = record.transition; next !== null;) {
    if (chain.length >= GENERATIONS_MAX) throw chainTooLong(record);
    const { manifest, previous } = decodeTransition(await history.get('transitions', next));
    chain.push(next);
    manifests.push(manifest);
    next = previous;
  }
  return { chain: chain.toReversed(), manifests: manifests.toReversed() };
}

/** The key that signs the transitions of this mesh, as far as this Coordinator knows it. */
export const knownSigningKey = (
  { cell }: Pick<CoordinatorPorts, 'cell'>,
  minimum: MinimumGeneration | null,
): Uint8Array | undefined =>
  cell.current?.engine.signingKey ??
  (minimum?.signingKey === undefined ? undefined : bytesOfHex(minimum.signingKey));

/** The seed never changes, so a record signed by another seed is corruption or an attack. */
function checkSigner(
  ports: Pick<CoordinatorPorts, 'cell' | 'keys'>,
  minimum: MinimumGeneration | null,
  record: LatestRecord,
): void {
  const key = knownSigningKey(ports, minimum);
  if (key === undefined || ports.keys.isSignedBy(key, record)) return;
  throw historyError(
    'MESH_ERR_HISTORY_CORRUPT',
    `The history's latest transition ${record.transition} is not signed by the seed of this mesh.`,
  );
}

/**
 * Verifies a state's signature with the seed. Throws MESH_ERR_COORDINATOR_WRONG_SEED on a mismatch.
 */
export function verifyState(
  { keys, authorities }: Pick<CoordinatorPorts, 'keys' | 'authorities'>,
  unverified: UnverifiedState,
  { engine, meshKey }: { readonly engine: SeedEngine; readonly meshKey: Secret },
): CoordinatorState {
  if (!keys.isSignedBy(engine.signingKey, unverified.record))
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_WRONG_SEED',
      `Transition ${unverified.record.transition} was not signed with this seed.`,
    );
  return stateOf({ authorities }, unverified, { engine, meshKey });
}

/** Adds the keys and the CA to a state that is known to be valid. */
export function stateOf(
  { authorities }: Pick<CoordinatorPorts, 'authorities'>,
  unverified: UnverifiedState,
  { engine, meshKey }: { readonly engine: SeedEngine; readonly meshKey: Secret },
): CoordinatorState {
  const authority = authorities.create(engine, meshKey);
  return { ...unverified, engine, meshKey, authority, ancestors: new Set(unverified.chain) };
}

/** The minimum generation record for a state. */
export const minimumOf = ({ record, generation, engine }: CoordinatorState): MinimumGeneration => ({
  generation,
  transition: record.transition,
  signingKey: hexOf(engine.signingKey),
});

/**
 * Reads the history and updates the cell. On a history error, notifies the cell and rejects. The
 * chain of a record that was already checked is not read again.
 */
export async function checkHistory(ports: ReadPorts): Promise<void> {
  try {
    ports.cell.observe(await checkedLatest(ports));
  } catch (error) {
    ports.cell.fail(messageOf(error));
    throw error;
  }
}

async function checkedLatest(ports: ReadPorts): Promise<LatestRecord | null> {
  const { current, observed } = ports.cell;
  // With no state in memory to compare with, check against the minimum generation.
  if (current === null && !observed) return (await readUnverified(ports))?.record ?? null;
  const record = await ports.history.latest();
  const minimum = await ports.minimum.read();
  if (record === null && minimum !== null) throw rollbackError(minimum);
  if (current === null && record?.transition !== observed?.transition)
    return (await readUnverified(ports))?.record ?? null;
  if (record && !isSameRecord(record, observed ?? null)) checkSigner(ports, minimum, record);
  if (record && current && minimum && isBelow(current, record, minimum))
    throw rollbackError(minimum);
  return record;
}

/** Whether the record is an ancestor of the held state and older than the minimum. */
const isBelow = (
  current: CoordinatorState,
  record: LatestRecord,
  minimum: MinimumGeneration,
): boolean =>
  current.ancestors.has(record.transition) &&
  current.chain.indexOf(record.transition) + 1 < minimum.generation;

const rollbackError = ({ generation, transition }: MinimumGeneration): Error =>
  historyError(
    'MESH_ERR_HISTORY_ROLLED_BACK',
    `The history was rolled back: it does not contain generation ${generation} (transition ${transition}).`,
    { details: { generation, transition } },
  );

const chainTooLong = ({ transition }: LatestRecord): Error =>
  historyError(
    'MESH_ERR_HISTORY_CORRUPT',
    `The history of transition ${transition} has more than ${GENERATIONS_MAX} generations.`,
  );

/** Parses a manifest. Throws MESH_ERR_COORDINATOR_MANIFEST_INVALID, listing the violations. */
export function readManifest(bytes: Uint8Array): MeshManifest {
  if (bytes.length > MESH_MANIFEST_BYTES_MAX)
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
      `The mesh manifest is ${bytes.length} bytes; the limit is ${MESH_MANIFEST_BYTES_MAX}.`,
    );
  return parseMeshManifest(jsonOf(bytes));
}

function jsonOf(bytes: Uint8Array): unknown {
  try {
    return parseStrictJsonBytes(bytes);
  } catch (cause) {
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_MANIFEST_INVALID',
      'The mesh manifest is not strict JSON.',
      { cause },
    );
  }
}
