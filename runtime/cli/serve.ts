/** A mesh in this process, from its start to the last of its instances. */
import { AGENTS, instancesPath } from '../../actors/workload/paths.ts';
import { codeOf } from '../../machines/kernel/coded-error.ts';
import { systemClock } from '../system/clock.system.ts';
import { createProcesses } from '../workload/process/processes.execa.ts';
import { serveControl } from '../mesh/control/server.ts';
import type { Edge } from '../edge/edge.ts';
import { tryAddress, type ListenAddress } from '../edge/listen-address.ts';
import type { UpgradeRequest } from '../mesh/control/mesh-control.ts';
import type { MeshInfo } from '../workload/mesh-status.ts';
import { homeIdOf, homePaths } from '../system/home.ts';
import { giveBackMemoryWhenIdle } from '../system/idle-memory.ts';
import { isLiving } from '../system/socket/living.ts';
import { startMesh, type Mesh } from '../mesh/mesh.ts';
import { EDGE_PORT_DEFAULT, type MeshOptions } from '../mesh/compose.ts';
import { serveAdmin, type AdminSource } from '../mesh/telemetry/admin-server.ts';
import type { MeshLogger } from '../mesh/telemetry/logger.ts';
import { cliError } from './errors.ts';
import { EXIT, type ExitCode } from './exit-code.ts';
import { throwWithPort } from './output/port-error.ts';
import { activatedSockets, areSocketsHeld, notifyManager } from './service/systemd.ts';
import { onSignals, serviceExitCode, type Signals } from './signals.ts';
import { startSuccessor, type Predecessor, type Successor } from './service/successor.ts';

export interface ServeOptions {
  readonly mesh: MeshOptions;
  /** Of /metrics, /livez and /readyz; null for none. */
  readonly adminPort: number | null;
  readonly logger: MeshLogger;
  /** Called once the control socket answers; a signal meanwhile aborts `signal`. */
  readonly onServing: (mesh: Mesh, signal: AbortSignal, adminUrl: string | null) => Promise<void>;
  /** Called when this machine does not belong to its mesh any more. */
  readonly onLeft?: () => void;
  /** The runtime that this one replaces, null where there is none. Undefined: this one cannot be replaced. */
  readonly predecessor?: Predecessor | null;
  /** Called when a signal asked for the end, by which name. */
  readonly onStopping: (name: NodeJS.Signals) => void;
}

/** States of an app in which the mesh is not what its plans say. */
const NOT_READY = new Set(['deploying', 'degraded', 'crash_looping', 'failed']);

/** How long requests under way get once another runtime accepts new ones. */
const DRAIN_MS = 300_000;
/** The same where new ones wait for the end of this process, as `systemctl restart` has it. */
const RESTART_DRAIN_MS = 10_000;
/** For the first request of a connection that was accepted last. */
const FIRST_REQUEST_MS = 1_000;
/** Most clients send another request within this; a connection that is closed under one costs them an error. */
const IDLE_MS = 5_000;

/** For a runtime that did not serve to end, and its edge processes, where the sockets could not be kept for the next. */
const FREE_MS = 10_000;
const FREE_PAUSE_MS = 20;

/**
 * Serves until a signal or until the mesh ends by itself, then ends every instance in order; a second
 * signal does that without patience. Resolves to the exit code: 0 after SIGTERM, 130 after Ctrl-C,
 * 129 when its terminal was closed.
 * Instances go on where another runtime takes over: after `mesh upgrade`, and after SIGTERM where a service manager
 * holds the listening sockets.
 * Rejects with what `startMesh` and `serveControl` reject with, with MESH_ERR_EDGE_LISTEN, and MESH_ERR_CLI_MESH_ENDED.
 */
export async function serve(options: ServeOptions): Promise<ExitCode> {
  // Apps are other users where this one is root, and have to read their files. What is private has a mode that says so.
  process.umask(process.umask() & 0o022);
  const signals = onSignals();
  try {
    await options.predecessor?.takeTurn();
    let before: Before = {
      sockets: options.predecessor?.sockets ?? activatedSockets(),
      drained: options.predecessor?.drained,
      freeByMs: 0,
    };
    for (;;) {
      const ended = await serveOnce(options, before, signals);
      if (typeof ended === 'number') return ended;
      try {
        return await replaceBy(ended, signals);
      } catch (error) {
        if (areSocketsHeld()) {
          // Who has them starts another one once this process has ended.
          await drain(ended.edge, RESTART_DRAIN_MS, FIRST_REQUEST_MS);
          throw error;
        }
        // Nobody else looks after the instances.
        options.logger.defect(error);
        const sockets = (await ended.edge?.keepSockets()) ?? [];
        // Requests under way end while the next edge accepts new ones.
        const both = Promise.all([before.drained, drain(ended.edge, DRAIN_MS, IDLE_MS)]);
        const drained = both.then(() => undefined);
        before = { sockets, drained, freeByMs: performance.now() + FREE_MS };
      }
    }
  } finally {
    signals.release();
  }
}

/** What an edge leaves to the next one. */
interface Before {
  readonly sockets: readonly ListenAddress[];
  /** Resolves when it has answered its last request. */
  readonly drained: Promise<void> | undefined;
  /** Until when its addresses may be taken. */
  readonly freeByMs: number;
}

/** A runtime that is to take over, and the edge that goes on until then. */
interface Replaced {
  readonly successor: Successor;
  readonly edge: Edge | undefined;
}

/** Before anything starts, and would log that it has to end. */
async function tryAddresses(
  { home, port = EDGE_PORT_DEFAULT, edge }: MeshOptions,
  freeByMs: number,
): Promise<void> {
  // The one that has the ports may be the mesh of this folder, which is the better thing to say.
  if (await isLiving(homePaths(home).socket)) return;
  for (const address of [{ host: '127.0.0.1', port }, ...(edge?.listen ?? [])])
    for (let isFree = false; !isFree;)
      try {
        await tryAddress(address);
        isFree = true;
      } catch (error) {
        if (performance.now() >= freeByMs) throw error;
        await new Promise((resolve) => void setTimeout(resolve, FREE_PAUSE_MS));
      }
}

async function serveOnce(
  options: ServeOptions,
  { sockets, drained, freeByMs }: Before,
  signals: Signals,
): Promise<ExitCode | Replaced> {
  const edge = { ...options.mesh.edge, ...(sockets.length > 0 && { sockets }) };
  if (sockets.length === 0) await tryAddresses(options.mesh, freeByMs).catch(throwWithPort);
  const mesh = await startMesh({
    ...options.mesh,
    edge,
    ...(drained && { predecessorDrained: drained }),
  }).catch(throwWithPort);
  using _memory = giveBackMemoryWhenIdle(() => UPKEEP_SHARE * instancesIn(mesh.tree));
  try {
    const ended = await serveMesh(mesh, options, signals);
    if (typeof ended !== 'number') return { successor: ended, edge: await mesh.handOver() };
    const isRestart =
      areSocketsHeld() && sockets.length > 0 && signals.signal.aborted && ended === EXIT.ok;
    if (isRestart && options.mesh.onRuntimeDeath !== 'kill') {
      await drain(await mesh.handOver(IDLE_MS), RESTART_DRAIN_MS, FIRST_REQUEST_MS);
    }
    return ended;
  } catch (error) {
    // What the mesh has given up on may be healthy all the same: the next start adopts it. Who holds the sockets will
    // start it again, whatever went wrong.
    if (areSocketsHeld() || codeOf(error) === 'MESH_ERR_CLI_MESH_ENDED') await mesh.detach();
    throw error;
  } finally {
    // Also after an error in between: nothing that was started here stays.
    await stop(mesh, options.mesh.home, signals);
  }
}

/** Of a core, to check and measure one instance. */
const UPKEEP_SHARE = 0.001;

const instancesIn = (tree: Mesh['tree']): number =>
  (tree.supervisor(AGENTS)?.whichChildren() ?? []).reduce(
    (sum, { id }) => sum + (tree.supervisor(instancesPath(id))?.countChildren().active ?? 0),
    0,
  );

/** Closes an edge whose clients connect again, to another one. */
async function drain(edge: Edge | undefined, deadlineMs: number, idleMs: number): Promise<void> {
  const closed = edge?.close(deadlineMs, idleMs);
  edge?.closeWebSockets();
  await closed;
}

/** Rejects where the successor does not serve; then the edge still goes on. */
async function replaceBy({ successor, edge }: Replaced, signals: Signals): Promise<ExitCode> {
  using _memory = giveBackMemoryWhenIdle();
  await successor.go();
  const drained = drain(edge, DRAIN_MS, IDLE_MS).then(() => successor.drained());
  signals.passOn((name) => successor.signal(name));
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
      throw cliError('MESH_ERR_CLI_UPGRADE', 'Another upgrade is under way.', {
        hint: 'Try again when it has ended.',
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
      return await Promise.race([untilEnded(mesh, options, signals), replaced.promise]);
    } finally {
      await admin?.close();
    }
  } finally {
    unsubscribe();
    await control.close();
  }
}

async function untilEnded(mesh: Mesh, options: ServeOptions, signals: Signals): Promise<ExitCode> {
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
    `The mesh in ${options.mesh.home} ended unexpectedly: ${JSON.stringify(ended.reason)}.`,
  );
}

const adminOf = (mesh: Mesh): AdminSource => ({
  metrics: () => mesh.metrics(),
  notReady: async () => {
    const troubled = (await mesh.apps()).filter(({ state }) => NOT_READY.has(state));
    return troubled.length === 0
      ? null
      : troubled.map(({ app, state }) => `${app} is ${state}`).join(', ');
  },
});

async function stop(mesh: Mesh, home: string, signals: Signals): Promise<void> {
  const stopped = mesh.stop();
  const isImpatient = await Promise.race([
    stopped.then(() => false),
    signals.second.then(() => true),
  ]);
  if (isImpatient) await killInstances(home);
  await stopped;
}

/** Ends what still runs in that state folder, whole process groups at once. */
async function killInstances(home: string): Promise<void> {
  const processes = createProcesses({ clock: systemClock });
  for (const identity of await processes.strays(homeIdOf(home), new Set()))
    await processes.signal(identity, 'SIGKILL');
}
