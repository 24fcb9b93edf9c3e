/**
 * The exported functions for a Coordinator's owners and workloads. Each loads its implementation on first use, which the
 * CLI shares. A function that takes a `signal` rejects with MESH_ERR_CALL_ABORTED if the signal stops it.
 */
import type { CoordinatorOptions } from './coordinator/compose-coordinator.ts';
import type { CoordinatorView } from './coordinator/coordinator-view.ts';
import type { Coordinator } from './coordinator/start-coordinator.ts';
import type { AllowedSpore, AllowSporeOptions } from './deploy/coordinator/amend.ts';
import type { CoordinatorTarget } from './deploy/coordinator/connection.ts';
import type {
  CoordinatorFolder,
  CoordinatorFolderOptions,
  InitCoordinatorOptions,
} from './deploy/coordinator/init.ts';
import type { MeshCert, NewMeshCertOptions } from './deploy/coordinator/new-mesh-cert.ts';
import type {
  RecoverCoordinatorOptions,
  RecoveredCoordinator,
  WaitForCoordinatorOptions,
} from './deploy/coordinator/recover.ts';
import type {
  ActiveManifest,
  SetManifestOptions,
  SetManifestResult,
} from './deploy/coordinator/set-manifest.ts';
import type { CoordinatorReport, VerifyCoordinatorOptions } from './deploy/coordinator/verify.ts';
import { forScript } from './script-hints.ts';
import { fromScript } from './script-options.ts';

export type { MeshManifest } from '../machines/coordinator/mesh-manifest.schema.ts';
export type { AllowedSpore, AllowSporeOptions } from './deploy/coordinator/amend.ts';
export type { CoordinatorTarget } from './deploy/coordinator/connection.ts';
export type {
  CoordinatorFolder,
  CoordinatorFolderOptions,
  InitCoordinatorOptions,
} from './deploy/coordinator/init.ts';
export type { MeshCert, NewMeshCertOptions } from './deploy/coordinator/new-mesh-cert.ts';
export type {
  RecoverCoordinatorOptions,
  RecoveredCoordinator,
  WaitForCoordinatorOptions,
} from './deploy/coordinator/recover.ts';
export type {
  ActiveManifest,
  SetManifestOptions,
  SetManifestResult,
} from './deploy/coordinator/set-manifest.ts';
export type { CoordinatorReport, VerifyCoordinatorOptions } from './deploy/coordinator/verify.ts';

/**
 * Creates a Coordinator's folder, like `mesh coordinator init`: its node key, its configuration, the owner keys
 * and a first manifest. The manifest accepts evidence from the agents of the state directory `home`.
 *
 * Rejects with MESH_ERR_COORDINATOR_INITIALISED if the folder already holds a Coordinator, and with
 * MESH_ERR_CLI_INPUT if `join` has no history.
 *
 * @example
 * const { folder, options } = await initCoordinator({ home: '.mesh' });
 * await using coordinator = await startCoordinator(options);
 * await setManifest({ folder });
 */
export const initCoordinator = async (
  options: InitCoordinatorOptions,
): Promise<CoordinatorFolder> =>
  (await import('./deploy/coordinator/init.ts'))
    .initCoordinator(fromScript('initCoordinator', options))
    .catch(forScript);

/**
 * Reads the options for `startCoordinator` from a folder that `initCoordinator` or `mesh coordinator init`
 * created.
 *
 * Rejects with MESH_ERR_COORDINATOR_CONFIG if the folder has no valid configuration.
 */
export const readCoordinatorOptions = async (
  options: CoordinatorFolderOptions,
): Promise<CoordinatorOptions> =>
  (await import('./deploy/coordinator/init.ts'))
    .readCoordinatorOptions(fromScript('readCoordinatorOptions', options))
    .catch(forScript);

/**
 * Attests a Coordinator and sets its manifest, like `mesh coordinator set-manifest`. Saves the seed shares, the CA
 * certificates and a copy of the history. It is safe to repeat a call that was interrupted.
 *
 * Rejects with MESH_ERR_COORDINATOR_MANIFEST_INVALID, with MESH_ERR_COORDINATOR_MANIFEST_CONFLICT if `previous` is
 * not the active transition, with MESH_ERR_COORDINATOR_NOT_OWNER, or with a MESH_ERR_ATTEST_* or
 * MESH_ERR_TRANSPORT_* code.
 *
 * @example
 * const { manifest, transition } = await getManifest({ folder });
 * await setManifest({ folder, manifest: { ...manifest, trustDomain: 'shop.example' }, previous: transition });
 */
export const setManifest = async (options: SetManifestOptions): Promise<SetManifestResult> =>
  (await import('./deploy/coordinator/set-manifest.ts'))
    .setManifest(fromScript('setManifest', options))
    .catch(forScript);

/**
 * Returns a Coordinator's active manifest, like `mesh coordinator manifest`. The Coordinator is not attested;
 * `verifyCoordinator` does that.
 *
 * Rejects with MESH_ERR_COORDINATOR_NO_MANIFEST or a MESH_ERR_TRANSPORT_* code.
 */
export const getManifest = async (options: CoordinatorTarget): Promise<ActiveManifest> =>
  (await import('./deploy/coordinator/set-manifest.ts'))
    .getManifest(fromScript('getManifest', options))
    .catch(forScript);

/**
 * Verifies a spore and adds a policy for it to the active manifest and the owner's file, like `mesh coordinator
 * allow --set`. Instances of the spore then get certificates. Idempotent.
 *
 * Rejects with the code of the spore's first failed check, or like `setManifest`.
 */
export const allowSpore = async (options: AllowSporeOptions): Promise<AllowedSpore> =>
  (await import('./deploy/coordinator/amend.ts'))
    .allowSpore(fromScript('allowSpore', options))
    .catch(forScript);

/**
 * Checks a Coordinator's evidence, history, manifest and CA certificates, like `mesh coordinator verify`, and
 * saves a copy of its history. A failed check resolves to a report with `ok: false`, and nothing is saved.
 *
 * Rejects with MESH_ERR_COORDINATOR_NO_MANIFEST or a MESH_ERR_TRANSPORT_* code.
 */
export const verifyCoordinator = async (
  options: VerifyCoordinatorOptions,
): Promise<CoordinatorReport> =>
  (await import('./deploy/coordinator/verify.ts'))
    .verifyCoordinator(fromScript('verifyCoordinator', options))
    .catch(forScript);

/**
 * Calls NewMeshCert as an initializer does. Verifies the spore, attests it with the node key of `home`, attests
 * the Coordinator, and resolves to a certificate for a new key.
 *
 * Rejects with MESH_ERR_CERTIFICATE_REFUSED if the manifest does not allow the spore or the node key
 * (`details.code` has the Coordinator's reason), with MESH_ERR_CERTIFICATE_UNTRUSTED if the server is not one of
 * these Coordinators, and with MESH_ERR_CERTIFICATE_UNAVAILABLE if a retry may succeed.
 *
 * @example
 * const { cert, key, ca } = await newMeshCert({ home: '.mesh', coordinator, spore: digest });
 */
export const newMeshCert = async (options: NewMeshCertOptions): Promise<MeshCert> =>
  (await import('./deploy/coordinator/new-mesh-cert.ts'))
    .newMeshCert(fromScript('newMeshCert', options))
    .catch(forScript);

/**
 * Resolves when a Coordinator is ready. A Coordinator that has joined or restarted calls Recover on a ready peer
 * by itself, so this is how a script waits for that recovery. Each change of state is reported as a `note`.
 *
 * After the timeout, rejects with MESH_ERR_COORDINATOR_NO_MANIFEST or MESH_ERR_COORDINATOR_NEEDS_RECOVERY.
 */
export const waitForCoordinator = async (
  coordinator: Pick<Coordinator, 'view'>,
  options?: WaitForCoordinatorOptions,
): Promise<CoordinatorView> =>
  (await import('./deploy/coordinator/recover.ts'))
    .waitForCoordinator(coordinator, fromScript('waitForCoordinator', options))
    .catch(forScript);

/**
 * Attests a Coordinator and recovers it with an owner's seed share, like `mesh coordinator recover`. Use it if no
 * other Coordinator is ready. A lost history is restored from the owner's copy first.
 *
 * Rejects with MESH_ERR_COORDINATOR_RECOVERY_NEEDLESS, MESH_ERR_COORDINATOR_PEER_AVAILABLE,
 * MESH_ERR_COORDINATOR_WRONG_SEED, or a MESH_ERR_KEY_*, MESH_ERR_ATTEST_* or MESH_ERR_TRANSPORT_* code.
 */
export const recoverCoordinator = async (
  options: RecoverCoordinatorOptions,
): Promise<RecoveredCoordinator> =>
  (await import('./deploy/coordinator/recover.ts'))
    .recoverCoordinator(fromScript('recoverCoordinator', options))
    .catch(forScript);
