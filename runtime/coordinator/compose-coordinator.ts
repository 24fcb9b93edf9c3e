/**
 * Assembles one Coordinator: it creates the adapters, binds the machines to them and builds the
 * supervision subtree.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import {
  coordinatorFrontChildSpec,
  createCoordinatorFrontLogic,
} from '../../actors/coordinator/coordinator-front.actor.ts';
import {
  createHistoryWatchLogic,
  historyWatchChildSpec,
} from '../../actors/coordinator/history-watch.actor.ts';
import { COORDINATOR_ID } from '../../actors/coordinator/paths.ts';
import type { ProvenIdentity } from '../../actors/coordinator/ports/attestation.ts';
import type { PeerRegister } from '../../actors/coordinator/ports/front.ts';
import type { History, MinimumGenerationStore } from '../../actors/coordinator/ports/history.ts';
import type { CoordinatorPorts } from '../../actors/coordinator/ports/services.ts';
import { createRecoveryLogic, recoveryChildSpec } from '../../actors/coordinator/recovery.actor.ts';
import { StateCell } from '../../actors/coordinator/state-cell.ts';
import {
  createStateguardLogic,
  stateguardChildSpec,
} from '../../actors/coordinator/stateguard.actor.ts';
import type { Supervision } from '../../actors/workload/ports/supervision.ts';
import { COORDINATOR_IDENTITY } from '../../machines/coordinator/identities.ts';
import type { Clock } from '../../machines/kernel/clock.ts';
import type { Random } from '../../machines/kernel/random.ts';
import type { Logger, SupervisorSpec, ChildSpec } from '../../supervisor/index.ts';
import { systemClock } from '../system/clock.system.ts';
import { lockHome } from '../system/home-lock.ts';
import { systemRandom } from '../system/random.system.ts';
import type { KeyFile } from '../workload/spore/signing.ts';
import { chooseIssuer, createHardwareIssuer } from './attest/hardware-issuer.ts';
import { createCollateral } from './attest/collateral.ts';
import { createProcessIssuer } from './attest/process-evidence.ts';
import { createValidatorSource } from './attest/validator.ts';
import type { ListenerLimits } from './attested-tls/limits.ts';
import { createTlsIdentity } from './attested-tls/tls-identity.ts';
import { CoordinatorFlows } from './coordinator-flows.ts';
import {
  coordinatorFacts,
  coordinatorPaths,
  ensureNodeKey,
  PEERS_FOLDER,
  coordinatorName,
} from './coordinator-identity.ts';
import type { CoordinatorView } from './coordinator-view.ts';
import { createFront, type CoordinatorFront, type issueMeshCert } from './front.ts';
import { createEtcdHistory, type EtcdHistoryOptions } from './history/history.etcd.ts';
import { createSqliteHistory } from './history/history.sqlite.ts';
import { createMinimumGenerationFile } from './history/minimum-generation.fs.ts';
import { createEtcdPeers } from './history/peers.etcd.ts';
import { createPeerFolder, type PeerAddress, type PeerFolder } from './history/peers.fs.ts';
import { nodeKeyring } from './keyring.ts';
import { createViewReader } from './read-view.ts';
import type { RpcLimits } from './rpc/limits.ts';
import { createRecoveryTransport } from './rpc/client.ts';
import { createUserApi } from './user-api.ts';
import { createAuthorities, type AuthorityOptions } from './x509/certificate-authority.ts';

/** The location of the history. Several Coordinators on one server can share it. */
interface HistoryPlace {
  /**
   * The directory, which is created if it is missing. Peers on the same server discover each other
   * through it.
   */
  readonly folder: string;
  /**
   * Stores the history in etcd, for Coordinators on several servers. Default: SQLite in `folder`.
   */
  readonly etcd?: EtcdHistoryOptions;
}

/** The options of a Coordinator. Only `folder` is required. */
export interface CoordinatorOptions {
  /**
   * The Coordinator's private directory, for its node key and minimum generation. The directory and
   * key are created if they are missing.
   */
  readonly folder: string;
  /**
   * A DNS label that is unique among the peers. Default: `c-` followed by the start of the key's
   * id.
   */
  readonly name?: string;
  /** The address to listen on. Default: 127.0.0.1. */
  readonly host?: string;
  /** The port to listen on. Default: 0, which selects a free port. */
  readonly port?: number;
  /** Where the history is stored. Default: SQLite in `history` inside `folder`. */
  readonly history?: HistoryPlace;
  /** Peers on other servers. Peers that share the history are discovered automatically. */
  readonly peers?: readonly PeerAddress[];
  /**
   * Whether AMD's and Intel's collateral is downloaded, or only read from files. Default: `fetch`.
   */
  readonly collateral?: 'fetch' | 'files';
  /**
   * The lifetime of a leaf certificate, which should be renewed halfway through. Default: 24 hours.
   */
  readonly leafLifetimeMs?: number;
  /**
   * A fixed delay before each round of recovery requests to peers, with 20% jitter. Default: the first round starts at
   * once, and the delay then grows from 0.25 s to 15 s.
   */
  readonly recoveryWaitMs?: number;
  readonly limits?: Partial<ListenerLimits>;
  readonly rpcLimits?: Partial<RpcLimits>;
  /** Receives log lines. Default: nothing is logged. */
  readonly logger?: Logger;
  readonly clock?: Clock;
  readonly random?: Random;
}

/** An assembled Coordinator that has not been started yet. */
export interface CoordinatorParts {
  readonly name: string;
  /** The Coordinator's supervision subtree. */
  readonly spec: SupervisorSpec;
  readonly ports: CoordinatorPorts;
  /**
   * The Ed25519 public key that signs the Coordinator's evidence, as 64 hex digits. List it in a
   * manifest's `nodeKeys`.
   */
  readonly nodeKey: string;
  /** Resolves after the first attempt to announce the address, by which owners and peers find the Coordinator. */
  readonly announced: Promise<void>;
  view(): Promise<CoordinatorView>;
  /**
   * Closes the history and unlocks the directory. Call this after the tree has stopped. Idempotent.
   */
  close(): Promise<void>;
}

/** The supervision tree that the Coordinator runs in, and its position there. */
export interface CoordinatorHost extends Pick<AuthorityOptions, 'engineOfRoot'> {
  readonly supervision: Pick<Supervision, 'startChild' | 'snapshotOf'>;
  /** The path of the Coordinator's supervisor. Default: `coordinator`, the root. */
  readonly path?: string;
  /** Awaited before the port opens. A rejection is logged, and the port opens anyway. */
  readonly beforeOpening?: (ports: CoordinatorPorts) => Promise<void>;
}

const HISTORY_FILE = 'history.sqlite';

function openHistory({ folder, etcd }: HistoryPlace, clock: Clock): History {
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  return etcd === undefined
    ? createSqliteHistory({ path: join(folder, HISTORY_FILE), clock })
    : createEtcdHistory(etcd);
}

/**
 * Opens a Coordinator's resources without starting it. Rejects with
 * MESH_ERR_CONTROL_ALREADY_RUNNING if the directory is in use, MESH_ERR_KEY_* for an unusable node
 * key, MESH_ERR_HISTORY_UNAVAILABLE, or a file system error.
 */
export async function composeCoordinator(
  options: CoordinatorOptions,
  host: CoordinatorHost,
): Promise<CoordinatorParts> {
  // Two Coordinators that shared a key and a minimum generation could impersonate each other.
  const lock = lockHome(options.folder, 'Coordinator');
  try {
    const parts = composeWith(await openStores(options), options, host);
    const close = async (): Promise<void> => {
      await parts.close();
      lock.release();
    };
    return { ...parts, close };
  } catch (error) {
    lock.release();
    throw error;
  }
}

/** A Coordinator's persistent state and peer discovery. */
export interface CoordinatorStores {
  readonly key: KeyFile;
  readonly name: string;
  readonly history: History;
  readonly minimum: MinimumGenerationStore;
  readonly peers: PeerFolder;
}

async function openStores(options: CoordinatorOptions): Promise<CoordinatorStores> {
  const { clock = systemClock } = options;
  const paths = coordinatorPaths(options.folder);
  const key = await ensureNodeKey(paths.keys);
  const name = options.name ?? coordinatorName(key);
  const historyLocation = options.history ?? { folder: paths.history };
  const history = openHistory(historyLocation, clock);
  const local = createPeerFolder({
    folder: join(historyLocation.folder, PEERS_FOLDER),
    name,
    clock,
    ...(options.peers && { configured: options.peers }),
  });
  const peers = historyLocation.etcd ? createEtcdPeers(historyLocation.etcd, name, local) : local;
  return { key, name, history, peers, minimum: createMinimumGenerationFile(paths.minimum) };
}

/** Formats the log line for an issued certificate. */
function issuedText(
  { serialNumber, spiffeId, notAfterMs }: ReturnType<typeof issueMeshCert>,
  { identity, attested }: ProvenIdentity,
): string {
  const holder =
    attested?.kind === 'process'
      ? `instance ${attested.claims.instance}, node key ${attested.claims.nodeKey}`
      : `guest ${identity}`;
  const until = new Date(notAfterMs).toISOString();
  return `issued certificate ${serialNumber} to ${spiffeId}, ${holder}, until ${until}`;
}

/** Like `composeCoordinator`, but with stores that are already open. */
export function composeWith(
  { key, name, history, minimum, peers }: CoordinatorStores,
  options: CoordinatorOptions,
  host: CoordinatorHost,
): CoordinatorParts & Pick<CoordinatorFront, 'issue'> & { readonly flows: CoordinatorFlows } {
  const { clock = systemClock, random = systemRandom, logger } = options;
  const paths = coordinatorPaths(options.folder);

  const collateral = createCollateral({
    folder: paths.collateral,
    clock,
    isOnline: options.collateral !== 'files',
  });
  const issuer = chooseIssuer(createProcessIssuer(key, coordinatorFacts(name), clock), () =>
    createHardwareIssuer(collateral),
  );

  const { supervision, path = COORDINATOR_ID } = host;
  const flows = new CoordinatorFlows(name, supervision, path);
  const identity = createTlsIdentity(clock.now());
  const ports: CoordinatorPorts = {
    cell: new StateCell(),
    history,
    minimum,
    keys: nodeKeyring,
    authorities: createAuthorities(clock, { ...options, engineOfRoot: host.engineOfRoot }),
    validators: createValidatorSource({ clock, collateral }),
    attestSelf: async (validator, signal) => {
      const reportData = randomBytes(64);
      const evidence = await issuer.issue(reportData, signal, validator.accepts);
      return validator.validate(evidence, reportData, signal);
    },
    directory: peers,
    transport: createRecoveryTransport({
      identity,
      issuer,
      clock,
      addressOf: peers.addressOf,
    }),
    clock,
    random,
    ...(options.recoveryWaitMs !== undefined && { recoveryWaitMs: options.recoveryWaitMs }),
    reportRecovery: (peer) => flows.recovery(peer, identity.publicKey),
    trace: (step, transition) =>
      logger?.({ level: 'debug', message: `${name}: recover: ${step} ${transition}`.trim() }),
    warn: (about, error) =>
      logger?.({ level: 'warn', message: `${name}: ${about}: ${String(error)}`, details: error }),
  };

  const view = createViewReader({
    name,
    ports,
    supervision,
    path,
    peers: peers.list,
    connections: () => front.counts(),
    collateral: () => collateral.states(),
    startedAtMs: clock.now(),
  });

  const nodeKey = Buffer.from(key.publicKey).toString('hex');
  // The claims that the Coordinator's own evidence would prove.
  const claims = { ...coordinatorFacts(name), nodeKey, issuedAtMs: clock.now() };
  const front = createFront({
    ...options,
    host: options.host ?? '127.0.0.1',
    port: options.port ?? 0,
    ports,
    issuer,
    proven: {
      identity: COORDINATOR_IDENTITY,
      isHardware: false,
      attested: { kind: 'process', claims },
    },
    userApi: createUserApi(ports, view),
    flows,
    onIssued: (...issued) =>
      logger?.({ level: 'info', message: `${name}: ${issuedText(...issued)}` }),
    onRefused: (what, error) =>
      logger?.({ level: 'debug', message: `${name}: refused ${what}: ${String(error)}` }),
  });

  const open: typeof front.open = async () => {
    await host.beforeOpening?.(ports).catch((error: unknown) => {
      ports.warn('preparing the Coordinator', error);
    });
    return front.open();
  };
  const { promise: announced, resolve } = Promise.withResolvers<void>();
  const register: PeerRegister = {
    announce: (announcement) => peers.announce(announcement).finally(resolve),
    withdraw: () => peers.withdraw(),
  };
  const logic = createCoordinatorFrontLogic({ ...ports, front: { open }, register });
  const spec = coordinatorTree(ports, path.split('/').at(-1), [coordinatorFrontChildSpec(logic)]);

  const close = async (): Promise<void> => {
    await front.close();
    await history.close();
  };
  return { name, ports, view, spec, nodeKey, announced, issue: front.issue, flows, close };
}

/**
 * The allowed restarts per minute. Each child has its own backoff, so only a child that cannot
 * start at all reaches this limit.
 */
const INTENSITY = 30;
const PERIOD_MS = 60_000;

/**
 * Returns the supervisor spec of one Coordinator. `more` adds the front and any other children.
 *
 *     coordinator            one_for_one: the state lives outside the children
 *     ├─ stateguard          decides which state requests may use
 *     ├─ history-watch       tracks the history's latest transition
 *     ├─ recovery            recovers from peers while the state is behind the history
 *     └─ front               runs the listener, renews its certificate and announces it to peers
 */
export const coordinatorTree = (
  ports: CoordinatorPorts,
  id: string = COORDINATOR_ID,
  more: readonly ChildSpec[] = [],
): SupervisorSpec => ({
  id,
  type: 'supervisor',
  strategy: 'one_for_one',
  intensity: INTENSITY,
  periodMs: PERIOD_MS,
  children: [
    stateguardChildSpec(createStateguardLogic(ports)),
    historyWatchChildSpec(createHistoryWatchLogic(ports)),
    recoveryChildSpec(createRecoveryLogic(ports), ports),
    ...more,
  ],
});
