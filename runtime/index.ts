/**
 * What a script imports from `mycelium-mesh`: all of `mycelium-actors`, and the mesh. Each part is loaded when it is
 * first called, so that a tree of actors does not pay for certificates and gRPC.
 */
import type { KeyObject } from 'node:crypto';
import { resolve } from 'node:path';
import type { Issuer, Validator } from '../actors/coordinator/ports/attestation.ts';
import type { ReferenceValues } from '../machines/coordinator/mesh-manifest.schema.ts';
import type { ProcessFacts } from './coordinator/attest/process-evidence.ts';
import type {
  AttestedConnectOptions,
  AttestedConnection,
} from './coordinator/attested-tls/connect.ts';
import type { TlsIdentity } from './coordinator/attested-tls/tls-identity.ts';
import type { CoordinatorOptions } from './coordinator/compose-coordinator.ts';
import type {
  MeshApiClient,
  UserApiClient,
  UserApiConnectOptions,
} from './coordinator/rpc/client.ts';
import type { Coordinator } from './coordinator/start-coordinator.ts';
import type { ApplyProjectOptions, ApplyProjectResult } from './deploy/apply.ts';
import type { DeployTarget } from './deploy/deploy-context.ts';
import type { DeployFolderOptions } from './deploy/deploy-folder.ts';
import type { Peer, PeerOptions } from './gossip/peer/start-peer.ts';
import type { Relay, RelayOptions } from './gossip/relay/relay.ts';
import type { MeshOptions } from './mesh/compose.ts';
import type { DeploymentProgress } from './mesh/control/mesh-control.ts';
import type { Mesh } from './mesh/mesh.ts';
import { systemClock } from './system/clock.system.ts';

export * from './actors.ts';
/** @deprecated Called `InstanceView`. */
export type { InstanceView as InstanceRow } from './workload/mesh-status.ts';
/** @deprecated Called `MessageView` and `PeerView`. */
export type { MessageView as MessageRow, PeerView as PeerRow } from './gossip/message-view.ts';
export type { Mesh } from './mesh/mesh.ts';
export type { MeshOptions } from './mesh/compose.ts';
export type { CoordinatorLink } from './coordinator/client/coordinator-link.ts';
export type {
  DeploymentProgress,
  MeshControl,
  RunRequest,
  ScaleRequest,
} from './mesh/control/mesh-control.ts';
export type { ApplyProjectOptions, ApplyProjectResult } from './deploy/apply.ts';
export type { DeployEvent, DeployTarget } from './deploy/deploy-context.ts';
export type { DeployFolderOptions } from './deploy/deploy-folder.ts';
export type { MeshInfo } from './workload/mesh-status.ts';
export type {
  AppState,
  AppStatus,
  CertificateState,
  CertificateView,
  InstanceView,
} from './workload/mesh-status.ts';
export { workloadTls, type WorkloadTlsOptions } from './coordinator/client/workload-tls.ts';
export { COORDINATOR_IDENTITY, EDGE_IDENTITY } from '../machines/coordinator/identities.ts';
export type { Coordinator } from './coordinator/start-coordinator.ts';
export type { CoordinatorOptions } from './coordinator/compose-coordinator.ts';
export type { CoordinatorView } from './coordinator/coordinator-view.ts';
export type { MeshApiClient, UserApiClient } from './coordinator/rpc/client.ts';
export type { Peer, PeerOptions } from './gossip/peer/start-peer.ts';
export type { RunningPeer, SyncStep } from './gossip/peer/peer-control.ts';
export type { MessageView, PeerInfo, PeerView } from './gossip/message-view.ts';
export type { MeshPeerOptions } from './mesh/mesh-peer.ts';
export type { Relay, RelayOptions } from './gossip/relay/relay.ts';

/**
 * Starts a mesh in this process: agents, edge, control plane. Resolves when the edge listens and
 * every agent has joined; instances that survived an earlier runtime are adopted. Rejects with
 * MESH_ERR_CONTROL_ALREADY_RUNNING where another one has the state folder, and with
 * MESH_ERR_SUPERVISOR_START_FAILED (its cause says which port or file) where a part cannot start.
 *
 * @example
 * const mesh = await startMesh({ home: '.mesh', port: 0 });
 * const { digest } = await mesh.publish('hello.spore');
 * await mesh.run({ app: 'hello', digest });
 * await mesh.stop();
 */
export const startMesh = async (options: MeshOptions): Promise<Mesh> =>
  (await import('./mesh/mesh.ts')).startMesh(options);

/**
 * Connects to the mesh that runs in the state directory `home` on this server. Each call opens its own connection, so
 * there is nothing to close. Rejects with MESH_ERR_CONTROL_UNREACHABLE if no mesh runs there.
 *
 * @example
 * const mesh = await connectMesh({ home: '.mesh' });
 * for (const { app, state } of await mesh.apps()) console.log(app, state);
 */
export async function connectMesh(options: { readonly home: string }): Promise<DeployTarget> {
  const { connectControl } = await import('./mesh/control/client.ts');
  const mesh = connectControl(resolve(options.home));
  await mesh.info();
  return mesh;
}

/**
 * Packs and signs a folder, deploys it, and resolves when the deployment has succeeded, like `mesh run APP FOLDER`.
 *
 * Rejects with MESH_ERR_CLI_DEPLOYMENT_REVERTED, _FAILED or _OVERTAKEN if the deployment does not succeed, and with the
 * code of whatever prevented it from starting. If `signal` is aborted before the deployment has started, the code is
 * MESH_ERR_DEPLOY_CANCELLED and no app was changed. After MESH_ERR_CLI_DETACHED (a later abort) or
 * MESH_ERR_CLI_TIMED_OUT, the deployment continues in the mesh.
 *
 * @example
 * const mesh = await connectMesh({ home: '.mesh' });
 * const { deployment } = await deployFolder(mesh, { app: 'shop', folder: './shop', min: 2 });
 */
export const deployFolder = async (
  mesh: DeployTarget,
  options: DeployFolderOptions,
): Promise<DeploymentProgress> =>
  (await import('./deploy/deploy-folder.ts')).deployFolder(mesh, options);

/**
 * Deploys the apps of a project file that differ from what the mesh runs, like `mesh apply`.
 *
 * Rejects with MESH_ERR_CLI_PROJECT_INVALID or MESH_ERR_DEPLOY_CANCELLED before any app is changed. If a deployment fails
 * or times out, or `signal` is aborted during one, all changed apps are rolled back and the code is
 * MESH_ERR_CLI_PROJECT_FAILED. Its `details.left` lists what could not be rolled back.
 *
 * @example
 * const mesh = await connectMesh({ home: '.mesh' });
 * const { apps } = await applyProject(mesh, { file: 'apps.toml', dryRun: true });
 */
export const applyProject = async (
  mesh: DeployTarget,
  options?: ApplyProjectOptions,
): Promise<ApplyProjectResult> => (await import('./deploy/apply.ts')).applyProject(mesh, options);

/**
 * Starts a peer: it asks the peers that were added for what it has missed, answers theirs, and sends
 * what waits. See `runtime/gossip/peer/start-peer.ts` for what it rejects with.
 *
 * @example
 * const peer = await startPeer({ home: '.mesh', relay: 'http://127.0.0.1:7070' });
 * await peer.post({ text: 'hello, everybody' });
 * for await (const message of peer.tail(0)) console.log(message.text);
 */
export async function startPeer(options: PeerOptions): Promise<Peer> {
  const [peer, { createFeed }] = await Promise.all([
    import('./gossip/peer/start-peer.ts'),
    import('./inspector/feed/feed.ts'),
  ]);
  return peer.startPeer({ createFeed, ...options });
}

/**
 * Starts a relay: inboxes for peers that cannot reach each other, or not now. Rejects with
 * MESH_ERR_RELAY_LISTEN, and with what its store rejects with.
 *
 * @example
 * const relay = await startRelay({ path: 'relay.sqlite', port: 7070 });
 * await relay.stop();
 */
export async function startRelay(options: RelayOptions): Promise<Relay> {
  const module = await import('./gossip/relay/relay.ts');
  return module.startRelay(options);
}

type WithoutClock<Options extends { readonly clock: unknown }> = Omit<Options, 'clock'> &
  Partial<Pick<Options, 'clock'>>;

/** Starts a Coordinator in this process; see `start-coordinator.ts` for what it rejects with. */
export const startCoordinator = async (options: CoordinatorOptions): Promise<Coordinator> =>
  (await import('./coordinator/start-coordinator.ts')).startCoordinator(options);

/** An attested connection to whatever speaks the protocol; see `attested-tls/connect.ts`. */
export const attestedConnect = async (
  options: WithoutClock<AttestedConnectOptions>,
): Promise<AttestedConnection> =>
  (await import('./coordinator/attested-tls/connect.ts')).attestedConnect({
    clock: systemClock,
    ...options,
  });

/** MeshAPI and UserAPI over an attested connection; see `rpc/client.ts`. */
export const connectMeshApi = async (
  options: WithoutClock<AttestedConnectOptions>,
): Promise<MeshApiClient> =>
  (await import('./coordinator/rpc/client.ts')).connectMeshApi({ clock: systemClock, ...options });

/** UserAPI, for owners and for whoever checks a mesh; see `rpc/client.ts`. */
export const connectUserApi = async (
  options: WithoutClock<UserApiConnectOptions>,
): Promise<UserApiClient> =>
  (await import('./coordinator/rpc/client.ts')).connectUserApi({ clock: systemClock, ...options });

/** Evidence of a process, signed with the node key in that file: MESH_ERR_KEY_*. */
export const createProcessIssuer = async (
  keyFile: string,
  facts: ProcessFacts,
): Promise<Issuer> => {
  const { readKey } = await import('./workload/spore/keys.fs.ts');
  const { createProcessIssuer: create } = await import('./coordinator/attest/process-evidence.ts');
  return create(readKey(keyFile), facts, systemClock);
};

/** Appraises the evidence of others by the reference values of a manifest. */
export const createValidator = async (references: ReferenceValues): Promise<Validator> =>
  (await import('./coordinator/attest/validator.ts')).createValidator(references, {
    clock: systemClock,
  });

/** A TLS key with a certificate that says nothing; by default a new key of P-256. */
export const createTlsIdentity = async (privateKey?: KeyObject): Promise<TlsIdentity> =>
  (await import('./coordinator/attested-tls/tls-identity.ts')).createTlsIdentity(
    systemClock.now(),
    privateKey,
  );
