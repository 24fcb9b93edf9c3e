/** Request handlers. Each one works from a single snapshot of the state. */
import { summaryOf, type CoordinatorState } from './state-cell.ts';
import type { ProvenIdentity } from './ports/attestation.ts';
import type { RecoverResponse } from './ports/peers.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import { authoriseCoordinator } from './recover-state.ts';

/**
 * The serving side of Recover. Authorises the peer against the current manifest, and serves nothing
 * unless this Coordinator is ready. Throws MESH_ERR_COORDINATOR_NO_MANIFEST, _NEEDS_RECOVERY,
 * _STORE_UNAVAILABLE or _NOT_AUTHORISED.
 */
export function serveRecover(
  { cell, trace }: Pick<CoordinatorPorts, 'cell' | 'trace'>,
  proven: ProvenIdentity,
): RecoverResponse {
  const state = cell.take();
  const { transition } = state.record;
  trace?.('serving.requested', transition);
  authoriseCoordinator(state.manifest, proven);
  trace?.('serving.authorised', transition);
  const { engine, meshKey } = state;
  trace?.('serving.answered', transition);
  return { seed: engine.seed, salt: engine.salt, meshKey, ...summaryOf(state) };
}

/** One page of the mesh's history, for auditing or backup. */
export interface ManifestHistory {
  /** Exact bytes, in the order in which they were set. */
  readonly manifests: readonly Uint8Array[];
  /** Transition ids in the same order. */
  readonly transitions: CoordinatorState['chain'];
  /** The generation of the first manifest on this page. Generations start at 1. */
  readonly firstGeneration: number;
  /** The generation of the current manifest. */
  readonly generation: number;
  readonly latest: CoordinatorState['record'];
  readonly rootCertificate: Uint8Array;
  readonly meshCertificate: Uint8Array;
}

/** Count and size limits for one response. At least one manifest is always returned. */
const RESPONSE_MANIFESTS_MAX = 256;
const RESPONSE_BYTES_MAX = 2 * 1024 * 1024;

/**
 * GetManifests: returns manifests starting at generation `from`, or the newest ones for 0. Rejects
 * with the errors of `StateCell.take` and of the history.
 */
export async function getManifests(
  { cell, history }: Pick<CoordinatorPorts, 'cell' | 'history'>,
  from = 0,
): Promise<ManifestHistory> {
  const { manifests, chain, authority, generation, record } = cell.take();
  const isNewest = from === 0;
  const digests = isNewest ? manifests.toReversed() : manifests.slice(from - 1);
  const read: Uint8Array[] = [];
  let bytes = 0;
  for (const digest of digests.slice(0, RESPONSE_MANIFESTS_MAX)) {
    const manifest = await history.get('manifests', digest);
    bytes += manifest.length;
    if (read.length > 0 && bytes > RESPONSE_BYTES_MAX) break;
    read.push(manifest);
  }
  const firstGeneration = isNewest ? generation - read.length + 1 : from;
  return {
    manifests: isNewest ? read.toReversed() : read,
    transitions: chain.slice(firstGeneration - 1, firstGeneration - 1 + read.length),
    firstGeneration,
    generation,
    latest: record,
    rootCertificate: authority.rootCertificate,
    meshCertificate: authority.meshCertificate,
  };
}
