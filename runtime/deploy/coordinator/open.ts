/** Creates, starts and recovers a Coordinator as needed. Documented in `runtime/index.ts`. */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { coordinatorError } from '../../../machines/coordinator/errors.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { CoordinatorOptions } from '../../coordinator/compose-coordinator.ts';
import { recoverySources } from '../../coordinator/history/peers.fs.ts';
import { startCoordinator, type Coordinator } from '../../coordinator/start-coordinator.ts';
import { assertTimeout, deadlineOf, scriptCall } from '../script-call.ts';
import { readManifestFile } from './connection.ts';
import { ensureFolder, readCoordinatorOptions, type InitCoordinatorOptions } from './init.ts';
import { sharesIn } from './owner-files.ts';
import {
  READY_TIMEOUT_MS,
  recoverCoordinator,
  notReady,
  type WaitForCoordinatorOptions,
} from './recover.ts';
import { isFirstManifestPending, setManifest } from './set-manifest.ts';

export interface OpenCoordinatorOptions
  extends
    Pick<InitCoordinatorOptions, 'home' | 'folder' | 'join' | 'host' | 'port' | 'trustDomain'>,
    Pick<CoordinatorOptions, 'logger'>,
    WaitForCoordinatorOptions {}

/** A Coordinator that is ready. */
export interface OpenedCoordinator extends Coordinator {
  /** The Coordinator's folder, for `allowSpore`, `setManifest` and `join`. */
  readonly folder: string;
}

/** The script waits for the recovery, so peers are asked sooner than a server asks them. */
const RECOVERY_WAIT_MS = 500;
/** If Coordinators start together, one recovers with the share, and the others give it this long. */
const PRECEDENCE_MS = 3_000;
const POLL_MS = 200;

export const openCoordinator = (options: OpenCoordinatorOptions): Promise<OpenedCoordinator> =>
  scriptCall('openCoordinator', options, ['home'], async () => {
    const { host, port, logger, timeoutMs = READY_TIMEOUT_MS } = options;
    assertTimeout(timeoutMs);
    const folder = await ensureFolder(options);
    const owner = options.join ?? folder;
    assertTrustDomain(owner, options.trustDomain);
    const coordinator = await startCoordinator({
      ...(await readCoordinatorOptions(options)),
      ...(host !== undefined && { host }),
      ...(port !== undefined && { port }),
      ...(logger && { logger }),
      recoveryWaitMs: RECOVERY_WAIT_MS,
    });
    try {
      await makeReady(coordinator, owner, options);
      return Object.assign(coordinator, { folder });
    } catch (error) {
      await coordinator.stop();
      throw error;
    }
  });

function assertTrustDomain(owner: string, wanted: string | undefined): void {
  if (wanted === undefined) return;
  const { trustDomain } = readManifestFile(join(owner, 'manifest.json')).manifest;
  if (trustDomain === wanted) return;
  throw coordinatorError(
    'MESH_ERR_COORDINATOR_CONFIG',
    `The Coordinator in ${owner} has the trust domain ${trustDomain}, not ${wanted}.`,
    { hint: 'Change the trust domain with `setManifest`, or choose another `folder`.' },
  );
}

/** These errors of a recovery with the share mean that the Coordinator recovers from a peer, or has done so. */
const PEER_RECOVERY_CODES = new Set<string | undefined>([
  'MESH_ERR_COORDINATOR_PEER_AVAILABLE',
  'MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS',
  'MESH_ERR_COORDINATOR_STATE_CHANGED',
]);

/** Does what the owner would do in each state. It never restores a lost history, because the owner's copy may be outdated. */
async function makeReady(
  coordinator: Coordinator,
  owner: string,
  { onProgress, signal, timeoutMs = READY_TIMEOUT_MS }: OpenCoordinatorOptions,
): Promise<void> {
  const target = { folder: owner, address: coordinator, onProgress, signal };
  const deadline = deadlineOf(timeoutMs, signal);
  for (const startMs = performance.now(); ; await pause(POLL_MS)) {
    const view = await coordinator.view();
    const { name, state, peers } = view;
    if (state === 'ready') break;
    if (deadline.aborted) throw notReady(view, timeoutMs);
    if (state === 'storeUnavailable') continue;
    // The Coordinator recovers from a ready peer by itself, and would refuse the share.
    const hasReadyPeer = recoverySources(peers).length > 0;
    const hasShare = sharesIn(join(owner, 'seed-shares')).length > 0;
    const isPreceded = peers.some((peer) => peer.isLive && peer.name < name);
    // If the response to the first manifest was lost, the same request returns its seed shares again.
    if (state === 'empty' || (!hasShare && isFirstManifestPending(owner)))
      await setManifest(target);
    else if (
      hasShare &&
      !hasReadyPeer &&
      (!isPreceded || performance.now() - startMs > PRECEDENCE_MS)
    )
      await recoverCoordinator(target).catch((error: unknown) => {
        if (!PEER_RECOVERY_CODES.has(codeOf(error))) throw error;
      });
  }
  // An earlier run was killed before it had saved the CA certificates.
  if (isFirstManifestPending(owner)) await setManifest(target);
}
