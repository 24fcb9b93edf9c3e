/** Runs a mesh in this process, from start-up until its last instance has stopped. */
import { AGENTS, instancesPath } from '../../actors/workload/paths.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { systemClock } from '../system/clock.system.ts';
import type { AppState } from '../workload/instance-view.types.ts';
import { createProcesses } from '../workload/process/processes.execa.ts';
import { serveControl } from '../mesh/control/server.ts';
import type { Edge } from '../edge/edge.ts';
import { tryAddress, type ListenAddress } from '../edge/listen-address.ts';
import type { UpgradeRequest } from '../mesh/control/mesh-control.ts';
import type { MeshInfo } from '../workload/mesh-status.ts';
import { homeIdOf, homePaths } from '../system/home.ts';
import { releaseMemoryWhenIdle } from '../system/idle-memory.ts';
import { isListening } from '../system/socket/is-listening.ts';
import { startMesh, type Mesh } from '../mesh/mesh.ts';
import { EDGE_PORT_DEFAULT, type MeshOptions } from '../mesh/compose.ts';
import { serveAdmin, type AdminSource } from '../mesh/telemetry/admin-server.ts';
import type { MeshLogger } from '../mesh/telemetry/logger.ts';
import { cliError } from './errors.ts';
import { EXIT, type ExitCode } from './exit-code.ts';
import { throwWithPort } from './output/port-error.ts';
import {
  activatedSockets,
  isSocketActivated,
  isServerStopping,
  notifyManager,
} from './service/systemd.ts';
import { onSignals, serviceExitCode, type Signals } from '../library/commands/signals.ts';
import { startSuccessor, type Predecessor, type Successor } from './service/successor.ts';

export interface ServeOptions {
  readonly mesh: MeshOptions;
  /** Port for /metrics, /livez and /readyz; null disables them. */
  readonly adminPort: number | null;
  readonly logger: MeshLogger;
  /** Called once the control socket is ready. A process signal during the call aborts `signal`. */
  readonly onServing: (mesh: Mesh, signal: AbortSignal, adminUrl: string | null) => Promise<void>;
  /** Called when this server has left its mesh. */
  readonly onLeft?: () => void;
  /**
   * The runtime that this one replaces, or null if there is none. Undefined means that this runtime
   * does not support upgrades.
   */
  readonly predecessor?: Predecessor | null;
  /** Called with the name of the signal that requested the shutdown. */
  readonly onStopping: (name: NodeJS.Signals) => void;
}

/** App states that make /readyz fail, because the app does not match its plan. */
const IS_READY: Readonly<Record<AppState, boolean>> = {
  running: true,
  scheduled: true,
  stopped: true,
  deploying: false,
  degraded: false,
  crash_looping: false,
  failed: false,
};

/** Time allowed for in-flight requests once another runtime accepts new ones. */
const DRAIN_MS = 300_000;
/**
 * The same, when new requests have to wait for this process to exit, as with `systemctl restart`.
 */
const RESTART_DRAIN_MS = 10_000;
/** Time allowed for a just-accepted connection to send its first request. */
const FIRST_REQUEST_MS = 1_000;
/**
 * Most clients send their next request within this time. Closing a connection just as they do so
 * would fail that request.
 */
const IDLE_MS = 5_000;

/**
 * Time allowed for a failed successor and its edge processes to release the ports, if the sockets
 * could not be kept open.
 */
const PORT_RELEASE_MS = 10_000;
const PORT_POLL_MS = 20;

/**
 * Serves until a signal arrives or the mesh stops by itself, then stops every instance gracefully.
 * A second signal kills the instances. Resolves to the exit code: 0 after SIGTERM, 130 after
 * Ctrl-C, and 129 if the terminal was closed.
 *
 * Instances keep running if another runtime takes over: after `mesh upgrade`, and after SIGTERM if
 * a service manager holds the listening sockets and the server is not shutting down.
 *
 * Rejects with the errors of `startMesh` and `serveControl`, MESH_ERR_EDGE_LISTEN or
 * MESH_ERR_CLI_MESH_ENDED.
 */
export async function serve(options: ServeOptions): Promise<ExitCode> {
  // If the mesh runs as root, apps run as other users and must be able to read their files. Private
  // files set their mode explicitly.
  process.umask(process.umask() & 0o022);
  const signals = onSignals();
  try {
    await options.predecessor?.takeOver();
    let before: HandoverState = {
      sockets: options.predecessor?.sockets ?? activatedSockets(),
      drained: options.predecessor?.drained,
      freeByMs: 0,
    };
    for (;;) {
      const ended = await serveOnce(options, before, signals);
      if (typeof ended === 'number') return ended;
      try {
        return await handOver(ended, signals);
      } catch (error) {
        if (isSocketActivated()) {
          // The service manager holds the sockets, and starts another runtime once this process
          // exits.
          await drain(ended.edge, RESTART_DRAIN_MS, FIRST_REQUEST_MS);
          throw error;
        }
        // Nothing else would supervise the instances, so log the error and serve again.
        options.logger.defect(error);
        const sockets = (await ended.edge?.keepSockets()) ?? [];
        // In-flight requests finish while the next edge accepts new ones.
        const both = Promise.all([before.drained, drain(ended.edge, DRAIN_MS, IDLE_MS)]);
        const drained = both.then(() => undefined);
        before = { sockets, drained, freeByMs: performance.now() + PORT_RELEASE_MS };
      }
    }
  } finally {
    signals.release();
  }
}

/** The state that an edge hands over to the next one. */
interface HandoverState {
  readonly sockets: readonly ListenAddress[];
  /** Resolves when the previous edge has answered its last request. */
  readonly drained: Promise<void> | undefined;
  /** The time until which the previous edge's addresses may still be in use. */
  readonly freeByMs: number;
}

/** The runtime that is taking over, and the edge that keeps serving until it does. */
interface Replacement {
  readonly successor: Successor;
  readonly edge: Edge | undefined;
}

/**
 * Checks the listen addresses up front, so that a conflict is reported before anything starts and
 * logs its own failure.
 */
async function checkAddresses(
  { home, port = EDGE_PORT_DEFAULT, edge }: MeshOptions,
  freeByMs: number,
): Promise<void> {
  // If this directory's own mesh is running, it probably holds the ports, and "already running" is
  // the better error.
  if (await isListening(homePaths(home).socket)) return;
  for (const address of [{ host: '127.0.0.1', port }, ...(edge?.listen ?? [])])
    for (let isFree = false; !isFree;)
      try {
        await tryAddress(address);
        isFree = true;
      } catch (error) {
        if (performance.now() >= freeByMs) throw error;
        await new Promise((resolve) => void setTimeout(resolve, PORT_POLL_MS));
      }
}

async function serveOnce(
  options: ServeOptions,
  { sockets, drained, freeByMs }: HandoverState,
  signals: Signals,
): Promise<ExitCode | Replacement> {
  const edge = { ...options.mesh.edge, ...(sockets.length > 0 && { sockets }) };
  if (sockets.length === 0) await checkAddresses(options.mesh, freeByMs).catch(throwWithPort);
  const settings = { ...options.mesh, edge, ...(drained && { predecessorDrained: drained }) };
  const mesh = await startMesh(settings, undefined, options.predecessor?.replaced).catch(
    throwWithPort,
  );
  using _memory = releaseMemoryWhenIdle(() => CPU_PER_INSTANCE * instancesIn(mesh.tree));
  try {
    const ended = await serveMesh(mesh, options, signals);
    if (typeof ended !== 'number') return { successor: ended, edge: await mesh.handOver() };
    const isRestart =
      isSocketActivated() && sockets.length > 0 && signals.signal.aborted && ended === EXIT.ok;
    // At a reboot, systemd would signal all remaining apps at once, so stop them in order first.
    const isReboot = isRestart && (await isServerStopping());
    if (isRestart && !isReboot && options.mesh.onRuntimeDeath !== 'kill') {
      await drain(await mesh.handOver(IDLE_MS), RESTART_DRAIN_MS, FIRST_REQUEST_MS);
    }
    return ended;
  } catch (error) {
    // Leave the instances running: they may be healthy, and the next start adopts them. A service
    // manager that holds the sockets restarts the mesh after any error.
    if (isSocketActivated() || codeOf(error) === 'MESH_ERR_CLI_MESH_ENDED') await mesh.detach();
    throw error;
  } finally {
    // Stop everything that was started here, even after an error.
    await stop(mesh, options.mesh.home, signals);
  }
}

/** The fraction of a core needed to health-check and measure one instance. */
const CPU_PER_INSTANCE = 0.001;

const instancesIn = (tree: Mesh['tree']): number =>
  (tree.supervisor(AGENTS)?.whichChildren() ?? []).reduce(
    (sum, { id }) => sum + (tree.supervisor(instancesPath(id))?.countChildren().active ?? 0),
    0,
  );

/** Closes an edge gracefully. Its clients reconnect to the next edge. */
async function drain(edge: Edge | undefined, deadlineMs: number, idleMs: number): Promise<void> {
  const closed = edge?.close(deadlineMs, idleMs);
  edge?.closeWebSockets();
  await closed;
}

/**
 * Hands over to the successor. Rejects if the successor fails to serve, in which case the edge
 * keeps running.
 */
async function handOver({ successor, edge }: Replacement, signals: Signals): Promise<ExitCode> {
  using _memory = releaseMemoryWhenIdle();
  await successor.handOver();
  const drained = drain(edge, DRAIN_MS, IDLE_MS).then(() => successor.drained());
  signals.forward((name) => successor.signal(name));
  if (successor.ended === null) {
    await drained;
    return EXIT.ok;
  }
  const exitCode = await successor.ended;
  await edge?.close(0);
  return exitCode as ExitCode;
}

async function serveMesh(
  mesh: Mesh,
  options: ServeOptions,
  signals: Signals,
): Promise<ExitCode | Successor> {
  const { home, allowedHosts } = options.mesh;
  const { logger, adminPort } = options;
  const unsubscribe = mesh.tree.onReport(logger.report);
  const info = async (): Promise<MeshInfo> => {
    const logFailure = logger.failure();
    return { ...(await mesh.info()), ...(logFailure && { logFailure }) };
  };
  const replaced = Promise.withResolvers<Successor>();
  let isUpgrading = false;
  const upgrade = async ({ program }: UpgradeRequest): Promise<{ readonly pid: number }> => {
    if (options.predecessor === undefined) return mesh.upgrade({ program });
    if (isUpgrading)
      throw cliError('MESH_ERR_CLI_UPGRADE', 'Another upgrade is in progress.', {
        hint: 'Try again when it has finished.',
      });
    isUpgrading = true;
    try {
      const successor = await startSuccessor(program, mesh.addresses());
      replaced.resolve(successor);
      return { pid: successor.pid };
    } catch (error) {
      isUpgrading = false;
      throw error;
    }
  };
  const control = await serveControl({ ...mesh, info, upgrade }, { home, onDefect: logger.defect });
  try {
    const admin =
      adminPort === null ? null : await serveAdmin(adminOf(mesh), adminPort, allowedHosts);
    try {
      void notifyManager('READY=1');
      options.predecessor?.serving();
      await options.onServing(mesh, signals.signal, admin?.url ?? null).catch((thrown: unknown) => {
        if (!signals.signal.aborted) throw thrown;
      });
      return await Promise.race([waitForExit(mesh, options, signals), replaced.promise]);
    } finally {
      await admin?.close();
    }
  } finally {
    unsubscribe();
    await control.close();
  }
}

async function waitForExit(mesh: Mesh, options: ServeOptions, signals: Signals): Promise<ExitCode> {
  const ended = await Promise.race([
    signals.first.then((name) => ({ name })),
    mesh.left.then(() => ({ hasLeft: true })),
    mesh.ended.then((reason) => ({ reason })),
  ]);
  if ('hasLeft' in ended) {
    options.onLeft?.();
    return EXIT.ok;
  }
  if ('name' in ended) {
    options.onStopping(ended.name);
    return serviceExitCode(ended.name);
  }
  throw cliError(
    'MESH_ERR_CLI_MESH_ENDED',
    `The mesh in ${options.mesh.home} stopped unexpectedly: ${JSON.stringify(ended.reason)}.`,
  );
}

const adminOf = (mesh: Mesh): AdminSource => ({
  metrics: () => mesh.metrics(),
  notReady: async () => {
    const notReady = (await mesh.apps()).filter(({ state }) => !IS_READY[state]);
    return notReady.length === 0
      ? null
      : notReady.map(({ app, state }) => `${app} is ${state}`).join(', ');
  },
});

async function stop(mesh: Mesh, home: string, signals: Signals): Promise<void> {
  const stopped = mesh.stop();
  const isForced = await Promise.race([stopped.then(() => false), signals.second.then(() => true)]);
  if (isForced) await killInstances(home);
  await stopped;
}

/** Kills the process groups of all remaining instances of this state directory. */
async function killInstances(home: string): Promise<void> {
  const processes = createProcesses({ clock: systemClock });
  for (const identity of await processes.strays(homeIdOf(home), new Set()))
    await processes.signal(identity, 'SIGKILL');
}
