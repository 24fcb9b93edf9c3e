/** Recovers a Coordinator with a seed share, or waits for it to recover from a peer. Documented in `runtime/coordinator-calls.ts`. */
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { MeshManifest } from '../../../machines/coordinator/mesh-manifest.schema.ts';
import { coordinatorError } from '../../../machines/coordinator/errors.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { shortDigest } from '../../../machines/kernel/ids.ts';
import { coordinatorPaths } from '../../coordinator/coordinator-identity.ts';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import { openShare } from '../../coordinator/keyring.ts';
import { ownerKeyPath, publicBytesOf, readOwnerKey } from '../../coordinator/owner-keys.ts';
import { note, type ProgressOptions } from '../deploy-context.ts';
import { deployError } from '../errors.ts';
import { deadlineOf, scriptCall } from '../script-call.ts';
import { connectTo, manifestFor, attest, readBytes, type CoordinatorTarget } from './connection.ts';
import {
  savedTransitions,
  readSavedHistory,
  restoreHistory,
  shareFor,
  sharesIn,
} from './owner-files.ts';

export interface RecoverCoordinatorOptions extends CoordinatorTarget {
  /** The path of a seed share owner's key. Default: the key in `folder`. */
  readonly key?: string | undefined;
  /** The path of that owner's seed share. Default: the share in `seed-shares` in `folder`. */
  readonly share?: string | undefined;
  /** The manifest to attest the Coordinator against, or its path. Default: `manifest.json` in `folder`. */
  readonly manifest?: string | MeshManifest | undefined;
  /** A folder written by `verifyCoordinator`, to restore the history from. Default: `verified` in `folder`, if the history is lost. */
  readonly history?: string | undefined;
  /** Recovers even if a peer is ready or the history is older than the saved copy. Default: false. */
  readonly force?: boolean | undefined;
}

export interface RecoveredCoordinator {
  readonly transition: string;
  readonly generation: number;
}

const lastOf = (transitions: readonly string[]): RecoveredCoordinator => ({
  transition: transitions.at(-1) ?? '',
  generation: transitions.length,
});

export const recoverCoordinator = (options: RecoverCoordinatorOptions) =>
  scriptCall('recoverCoordinator', options, ['folder'], () => recover(options));

async function recover(options: RecoverCoordinatorOptions): Promise<RecoveredCoordinator> {
  const { folder, history, force = false } = options;
  const keyPath = options.key ?? ownerKeyPath(coordinatorPaths(folder).keys, 'seed-share-owner');
  const key = readOwnerKey(keyPath, 'seed-share-owner');
  const share = options.share ?? shareOf(folder, publicBytesOf(key));
  const { seed, salt } = openShare(readBytes(share), key);
  // Each request needs its own copy, because the buffers are zeroed after sending.
  const secrets = () => ({ seed: seed.reveal().slice(), salt: salt.reveal().slice() });
  const { manifest } = manifestFor(folder, options.manifest);
  await using client = await connectTo(options, key);
  // The seed gives full control of the mesh, so attest the Coordinator before sending it.
  await attest(client, manifest);
  const historyFolder = join(folder, 'verified');
  const { state } = await client.userApi.getStatus({});
  const isLost = state === 'empty' || state === 'storeUnavailable';
  const from = history === undefined ? historyFolder : resolve(history);
  const isRestored =
    history !== undefined || (isLost && savedTransitions(historyFolder).length > 0);
  const known = savedTransitions(from);
  if (isRestored) {
    await restoreHistory(client, readSavedHistory(from), secrets);
    note(options, `Restored the history from ${from}.`);
    if (state === 'ready') return lastOf(known);
  }
  try {
    const response = await client.userApi.recover({
      ...secrets(),
      force,
      knownTransitionHash: Buffer.from(force ? '' : (known.at(-1) ?? ''), 'hex'),
    });
    const transition = Buffer.from(response.transitionHash).toString('hex');
    const generation = Number(response.generation);
    note(
      options,
      `Recovered generation ${String(generation)}, transition ${shortDigest(transition)}. The mesh CA ` +
        'has a new key, so certificates issued earlier verify only against the root.',
    );
    return { transition, generation };
  } catch (error) {
    if (!isRestored || codeOf(error) !== 'MESH_ERR_COORDINATOR_PEER_AVAILABLE') throw error;
    note(
      options,
      'Another Coordinator is ready. This one will fetch its state from it within a few seconds.',
    );
    return lastOf(known);
  }
}

/** Returns the share in the folder that is encrypted for this key. */
function shareOf(folder: string, owner: Uint8Array): string {
  const at = join(folder, 'seed-shares');
  const found = sharesIn(at);
  const only = shareFor(at, owner) ?? (found.length === 1 ? found[0] : undefined);
  if (only !== undefined) return only;
  throw deployError(
    'MESH_ERR_CLI_USAGE',
    `Cannot recover: ${at} contains ${String(found.length)} seed shares, but none for this key.`,
    { hint: 'Specify one with --share.' },
  );
}

export interface WaitForCoordinatorOptions extends ProgressOptions {
  /** How long to wait. Default: 60 s. */
  readonly timeoutMs?: number | undefined;
}

export const READY_TIMEOUT_MS = 60_000;
const POLL_MS = 50;

export const waitForCoordinator = (
  coordinator: { view(): Promise<CoordinatorView> },
  options: WaitForCoordinatorOptions = {},
): Promise<CoordinatorView> =>
  scriptCall('waitForCoordinator', options, [], async () => {
    const { timeoutMs = READY_TIMEOUT_MS } = options;
    const deadline = deadlineOf(timeoutMs, options.signal);
    for (let reported = ''; ; await pause(POLL_MS)) {
      const view = await coordinator.view();
      if (view.state === 'ready') return view;
      if (statusOf(view) !== reported) note(options, (reported = statusOf(view)));
      if (deadline.aborted) throw notReady(view, timeoutMs);
    }
  });

const statusOf = ({ state, reason, lastRecoveryFailure }: CoordinatorView): string =>
  [`${state}:`, reason, lastRecoveryFailure?.message].join(' ').trim();

export const notReady = (view: CoordinatorView, timeoutMs: number): Error =>
  coordinatorError(
    view.state === 'empty'
      ? 'MESH_ERR_COORDINATOR_NO_MANIFEST'
      : 'MESH_ERR_COORDINATOR_NEEDS_RECOVERY',
    `The Coordinator ${view.name} was not ready after ${timeoutMs} ms. Its state is ${statusOf(view)}`,
    { details: { state: view.state } },
  );
