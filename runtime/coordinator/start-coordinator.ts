import type { PublishedStatus } from '../../actors/coordinator/state-cell.ts';
import { withTimeout } from '../../machines/kernel/clock.ts';
import { guarded, listenerFailed } from '../../supervisor/callbacks.ts';
import { createTree, type ExitReason, type Tree } from '../../supervisor/index.ts';
import { nodeAttribution } from '../system/attribution.node.ts';
import { systemClock } from '../system/clock.system.ts';
import { openJournal } from '../library/storage/journal/journal.sqlite.ts';
import { createTreeReference } from '../system/tree-reference.ts';
import { systemRandom } from '../system/random.system.ts';
import { composeCoordinator, type CoordinatorOptions } from './compose-coordinator.ts';
import { coordinatorPaths } from './coordinator-identity.ts';
import type { CoordinatorView } from './coordinator-view.ts';

/** The local announcement takes milliseconds. An unreachable etcd must not delay the start for long. */
const ANNOUNCE_TIMEOUT_MS = 2_000;

/** A running Coordinator. */
export interface Coordinator extends AsyncDisposable {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  /**
   * The Ed25519 public key that signs the Coordinator's evidence, as 64 hex digits. List it in a
   * manifest's `nodeKeys`.
   */
  readonly nodeKey: string;
  readonly tree: Tree;
  /**
   * Resolves when the supervision tree has stopped, even if it gave up restarting. Never rejects.
   */
  readonly ended: Promise<ExitReason>;
  view(): Promise<CoordinatorView>;
  /**
   * Subscribes to status changes and returns an unsubscribe function. The listener must not throw.
   */
  onStatus(listener: (published: PublishedStatus) => void): () => void;
  /** Stops the Coordinator after in-flight calls finish. Idempotent. */
  stop(): Promise<void>;
}

/**
 * Starts a Coordinator in this process and resolves once it is listening. It may still need a manifest
 * or recovery, which `view()` reports. Rejects with MESH_ERR_CONTROL_ALREADY_RUNNING if its directory
 * is in use, MESH_ERR_KEY_* for an unusable node key, MESH_ERR_HISTORY_UNAVAILABLE, or
 * MESH_ERR_SUPERVISOR_START_FAILED if the port is in use.
 *
 * @example
 * const coordinator = await startCoordinator({ folder: '.mesh/coordinator', port: 7443 });
 * const { state, reason } = await coordinator.view();
 * await coordinator.stop();
 */
export async function startCoordinator(options: CoordinatorOptions): Promise<Coordinator> {
  const { fill, supervision } = createTreeReference();
  const parts = await composeCoordinator(options, { supervision });
  const { clock = systemClock, random = systemRandom, logger } = options;
  const journal = openJournal({
    path: coordinatorPaths(options.folder).journal,
    clock,
    onCorrupt: (error) => parts.ports.warn('the actor journal', error),
  });
  const tree = createTree(parts.spec, {
    journal,
    clock,
    random,
    defer: (slice) => {
      setImmediate(slice);
    },
    attribute: nodeAttribution,
    ...(logger && { logger }),
  });
  fill(tree);
  try {
    await tree.start();
  } catch (error) {
    journal.close();
    await parts.close();
    throw error;
  }
  await withTimeout(systemClock, ANNOUNCE_TIMEOUT_MS, parts.announced);
  const { address } = await parts.view();
  if (address === null) throw new Error('The Coordinator started without an address.');
  let stopping: Promise<void> | undefined;
  const stop = async (): Promise<void> => {
    await tree.stop();
    journal.close();
    await parts.close();
  };
  const { name, nodeKey, view } = parts;
  return {
    ...address,
    name,
    nodeKey,
    tree,
    ended: tree.ended,
    view,
    onStatus: (listener) => parts.ports.cell.onStatus(guarded(listener, listenerFailed(logger))),
    stop: () => (stopping ??= stop()),
    [Symbol.asyncDispose]: () => (stopping ??= stop()),
  };
}
