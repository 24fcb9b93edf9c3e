/** Hosts a peer's actors, either in their own tree or in an existing one. */
import { workerPoolSpec } from '../../../actors/pool/worker-pool.actor.ts';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import type { Supervision } from '../../../actors/gossip/ports/services.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import {
  createTree,
  type Logger,
  type SupervisorSpec,
  type Tree,
} from '../../../supervisor/index.ts';
import { nodeAttribution } from '../../system/attribution.node.ts';
import { systemClock } from '../../system/clock.system.ts';
import { openJournal } from '../../library/storage/journal/journal.sqlite.ts';
import { systemRandom } from '../../system/random.system.ts';
import { createSupervisedWorkerPool } from '../../system/pool/worker-pool.piscina.ts';
import { createTreeReference } from '../../system/tree-reference.ts';
import type { PeerPaths } from './peer-home.ts';

/** The root ID of a peer's own tree. */
const PEER_ROOT = 'peer';

/** An existing tree and worker pool in which to run a peer. */
export interface HostTree {
  readonly tree: Tree;
  /** The path of the parent supervisor. */
  readonly path: string;
  readonly pool: WorkerPool;
  /**
   * With `permanent`, that supervisor restarts the peer's actors like any other child. Default `temporary`: the host
   * continues without the peer once its actors have ended.
   */
  readonly restart?: 'permanent' | 'temporary';
}

export interface PeerHost {
  /** The path of the peer's parent supervisor. */
  readonly path: string;
  readonly supervision: Supervision;
  readonly pool: WorkerPool;
  /** Starts the peer's actors. */
  start(spec: SupervisorSpec): Promise<Tree>;
  /** Stops the actors and anything started for them. Idempotent. */
  stop(): Promise<void>;
  /** Resolves with the exit reason when the actors have stopped. Never rejects. */
  readonly ended: Promise<unknown>;
}

/** Hosts a peer in an existing tree. */
export function hostIn({ tree, path, pool, restart = 'temporary' }: HostTree): PeerHost {
  const ended = Promise.withResolvers<unknown>();
  let startedId: string | undefined;
  return {
    path,
    pool,
    supervision: tree,
    ended: ended.promise,
    start: async (spec) => {
      const started = await tree.startChild(path, { ...spec, restart });
      if (!started.ok)
        throw (
          started.cause ??
          new Error(`Could not add the peer to the supervision tree: ${started.reason}.`)
        );
      startedId = spec.id;
      if (restart === 'permanent') void tree.ended.then(ended.resolve);
      else tree.monitor(`${path}/${spec.id}`, ({ reason }) => ended.resolve(reason));
      return tree;
    },
    stop: async () => {
      if (startedId === undefined) return;
      await tree.terminateChild(path, startedId);
      await tree.deleteChild(path, startedId);
      ended.resolve({ type: 'shutdown' });
    },
  };
}

/** Hosts a peer in its own tree, with a worker pool and a journal. */
export function ownHost(
  paths: PeerPaths,
  options: { readonly clock?: Clock; readonly random?: Random; readonly logger?: Logger },
): PeerHost {
  const { clock = systemClock, random = systemRandom, logger } = options;
  const { fill, supervision } = createTreeReference();
  const { pool, threads } = createSupervisedWorkerPool({ clock });
  const journal = openJournal({
    path: paths.journal,
    clock,
    onCorrupt: (error) => logger?.({ level: 'error', message: error.message, details: error }),
  });
  const ended = Promise.withResolvers<unknown>();
  let tree: Tree | undefined;
  const free = async (): Promise<void> => {
    await pool.close();
    journal.close();
  };
  return {
    path: PEER_ROOT,
    pool,
    supervision,
    ended: ended.promise,
    start: async (spec) => {
      tree = createTree(
        {
          id: PEER_ROOT,
          type: 'supervisor',
          strategy: 'rest_for_one',
          children: [workerPoolSpec(threads), spec],
        },
        {
          journal,
          clock,
          random,
          attribute: nodeAttribution,
          defer: (slice) => {
            setImmediate(slice);
          },
          ...(logger === undefined ? {} : { logger }),
        },
      );
      fill(tree);
      try {
        await tree.start();
      } catch (error) {
        await free();
        throw error;
      }
      void tree.ended.then(ended.resolve);
      return tree;
    },
    stop: async () => {
      await tree?.stop();
      await free();
    },
  };
}
