import { EDGE, agentPath } from '../../actors/workload/paths.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import { CLOSE_DEADLINE_MS } from '../../machines/workload/edge.machine.ts';
import type { ExitReason, Tree } from '../../supervisor/index.ts';
import type { Edge } from '../edge/edge.ts';
import { httpPortOf, httpsPortOf, type ListenAddress } from '../edge/listen-address.ts';
import type { RunningPeer } from '../gossip/peer/peer-control.ts';
import { inspectError } from '../inspector/errors.ts';
import { Inspectors, type Invitation, type SendRequest } from '../inspector/inspectors.ts';
import { recordTree } from '../inspector/recording/record-tree.ts';
import type { MeshSource } from '../inspector/views/mesh-source.types.ts';
import { lockHome } from '../system/home-lock.ts';
import { homePaths } from '../system/home.ts';
import { initAdvice } from '../system/init-process.ts';
import { controlError } from '../system/socket/errors.ts';
import { keepReserve } from '../system/space-reserve.ts';
import { VERSION } from '../system/version.ts';
import type { MeshAddresses, MeshInfo } from '../workload/mesh-status.ts';
import { findControlGroups } from '../workload/process/control-groups.ts';
import { certificateControl } from './certificates/certificate-control.ts';
import { CertificateReloader } from './certificates/certificate-reloader.ts';
import { composeMesh, type MeshOptions, type MeshParts } from './compose.ts';
import type { MeshControl } from './control/mesh-control.ts';
import type { DataMoves } from './data/data-moves.ts';
import { finishRestore } from './data/backup-format.ts';
import { meshData, type MeshData } from './data/mesh-data.ts';
import { inspectorSource } from './inspector-source.ts';
import { Jobs } from './jobs/jobs.ts';
import type { LastEdge } from './ingress/last-edge.ts';
import {
  forgetMesh,
  leaveFabric,
  machineControl,
  sendElsewhere,
  serveMachines,
} from './server-api/machine-control.ts';
import { MachineInspectors } from './server-api/machine-inspectors.ts';
import { Measurements } from './usage/measurements.ts';
import { appCommands, removeApp } from './apps/mesh-commands.ts';
import { appStatus, appStatuses, instanceRows, withLastRun } from './apps/mesh-view.ts';
import { MeshPeer } from './mesh-peer.ts';
import { Notices } from './notices/notices.ts';
import { execInApp } from './jobs/one-offs.ts';
import { endStrays, pruneVersions, removeOrphans } from './apps/orphans.ts';
import type { PageControl } from './team-page/page-control.ts';
import { openTeamPage } from './team-page/team-page.ts';
import { meshMetrics, type MeshMetrics } from './telemetry/metrics.ts';

/** A running mesh. */
export interface Mesh extends MeshControl {
  /** `http://127.0.0.1:PORT`; an app answers at `/{app}/`. */
  readonly edgeUrl: string;
  /** Where the edge listens. */
  addresses(): readonly ListenAddress[];
  /** The supervision tree, for whoever wants to look or to add children of their own. */
  readonly tree: Tree;
  /** Resolves when the tree has ended, also when its root gave up. Never rejects. */
  readonly ended: Promise<ExitReason>;
  /** Resolves when this machine has left its mesh, or was removed by the others; then `stop` it. */
  readonly left: Promise<void>;
  /** The node's voice and ear, where it was started with one. */
  readonly peer: RunningPeer | undefined;
  /** Verifies a spore against the trust store, and stores it under its digest. */
  publish(sporePath: string): Promise<{ readonly digest: Digest }>;
  /** Ends every instance in order (drain, SIGTERM, SIGKILL), then the mesh. Idempotent. */
  stop(): Promise<void>;
  /** Ends the mesh and leaves its instances running; the next start adopts them. Idempotent. */
  detach(): Promise<void>;
  /**
   * As `detach`, but the edge goes on, and follows the instances, while another runtime takes over. The
   * caller closes it. `leaveMs`: how long clients may take to leave before, see `Edge`. Default 0.
   */
  handOver(leaveMs?: number): Promise<Edge | undefined>;
}

/** Instances, pairs and agents each have deadlines of their own; this is for a defect in them. */
const RETIRE_TIMEOUT_MS = 7_560_000;

/** Every agent ends what runs on its node; resolves when all are done. */
async function retireAgents({ nodes, tree, clock }: MeshParts): Promise<void> {
  await Promise.all(
    nodes.map(
      (node) =>
        new Promise<void>((resolve) => {
          const path = agentPath(node);
          const timer = clock.setTimeout(finish, RETIRE_TIMEOUT_MS);
          const unwatch = tree.watch(path, ({ type, reason }) => {
            // A crashed one is restarted, and told again.
            if (type === 'up') tree.send(path, { type: 'retire' });
            else if (reason?.type !== 'error') finish();
          });
          function finish(): void {
            clock.clearTimeout(timer);
            unwatch();
            resolve();
          }
          if (!tree.send(path, { type: 'retire' })) finish();
        }),
    ),
  );
}

/** See `runtime/index.ts`. */
export async function startMesh(options: MeshOptions): Promise<Mesh> {
  const lock = lockHome(options.home);
  const advice = initAdvice(process.pid);
  if (advice !== null)
    options.logger?.({
      level: 'warn',
      message: `The mesh is process 1 of its container. ${advice}`,
    });
  try {
    keepReserve(homePaths(options.home).reserve);
    await finishRestore(homePaths(options.home));
    const parts = await composeMesh(options);
    const data = meshData(parts);
    const beganAtMs = parts.clock.now();
    const peer = options.peer && new MeshPeer(parts, options.peer);
    let moves: DataMoves | undefined;
    const counts = peer && (async () => peer.peer?.info());
    const measurements = new Measurements(parts);
    const metrics = meshMetrics(parts, counts, () => measurements.notices?.());
    const running = Promise.withResolvers<Mesh>();
    const inspect = async (): Promise<Invitation> => (await running.promise).inspect();
    try {
      await removeOrphans(parts);
      await data.start();
      moves = await serveMachines(parts, measurements, inspect, data.routes);
      await parts.tree.start();
      const troubles = async () => (await (await running.promise).notices()).troubles;
      await peer?.start(beganAtMs, troubles).catch(async (error: unknown) => {
        // A node that cannot take part in messages as it was asked to does not start.
        await parts.tree.stop();
        throw error;
      });
    } catch (error) {
      await moves?.stop();
      await data.stop();
      await parts.edge()?.close(0);
      await parts.fabric.close();
      parts.journal.close();
      await parts.coordinator?.close();
      await parts.identities?.builtIn?.close();
      await parts.pool.close();
      await parts.machines?.close(true);
      throw error;
    }
    const release = (): void => lock.release();
    const mesh = createMesh(parts, options, metrics, { peer, moves, data, measurements, release });
    running.resolve(mesh);
    return mesh;
  } catch (error) {
    lock.release();
    throw error;
  }
}

const portOf = ({ tree }: MeshParts): number => {
  const snapshot = tree.snapshotOf(`${EDGE}/listener`) as
    | { context?: { port: number } }
    | undefined;
  return snapshot?.context?.port ?? 0;
};

function addressesOf(parts: MeshParts, { edge }: MeshOptions): MeshAddresses {
  const edgeUrl = `http://127.0.0.1:${portOf(parts)}`;
  const { listen = [] } = edge ?? {};
  const httpPort = httpPortOf(listen);
  const httpsPort = parts.https ? httpsPortOf(listen) : null;
  return {
    edgeUrl,
    ...(httpPort !== null && { httpPort }),
    ...(httpsPort !== null && { httpsPort }),
  };
}

interface StartedParts {
  readonly peer: MeshPeer | undefined;
  readonly moves: DataMoves | undefined;
  readonly data: MeshData;
  readonly measurements: Measurements;
  release(): void;
}

const infoOf = ({ paths, nodes, clock }: MeshParts, addresses: MeshAddresses): MeshInfo => ({
  version: VERSION,
  pid: process.pid,
  home: paths.home,
  ...addresses,
  nodes,
  startedAt: new Date(clock.now()).toISOString(),
  limits: [...(findControlGroups()?.controllers ?? [])],
});

/** Only who started the process can start another one. */
const upgrade = (): Promise<never> =>
  Promise.reject(
    controlError('MESH_ERR_CONTROL_INVALID_REQUEST', 'Only a mesh of `mesh up` can be replaced.', {
      hint: 'Start the program again in which the mesh runs.',
    }),
  );

const withoutPeer = (): Promise<never> =>
  Promise.reject(
    controlError('MESH_ERR_CONTROL_INVALID_REQUEST', 'This mesh has no peer.', {
      hint: 'Give `startMesh` the option `peer`.',
    }),
  );

interface Ending extends StartedParts {
  /** Ends inspectors. */
  close(): Promise<void>;
  readonly jobs: Jobs;
  readonly notices: Notices;
}

/** The ways in which a mesh ends; the first one that is asked for counts. */
function endingsOf(
  parts: MeshParts,
  { close, jobs, notices, peer, moves, data, measurements, release }: Ending,
): Pick<Mesh, 'stop' | 'detach' | 'handOver'> {
  const { tree, fabric, pool } = parts;
  const uptake = new CertificateReloader(parts);
  let ending: Promise<void> | undefined;
  const end = async (isRetiring: boolean, keepEdge?: () => Promise<unknown>): Promise<void> => {
    try {
      await keepEdge?.();
      await close();
      // First, as what ends from here on does not fail.
      await notices.stop();
      await measurements.stop();
      await parts.packages.stop();
      parts.https?.stop();
      await uptake.stop();
      await jobs.stop();
      await data.stop();
      await moves?.stop();
      await peer?.stop();
      if (isRetiring) await retireAgents(parts);
      await tree.stop();
      if (!keepEdge) await parts.edge()?.close(CLOSE_DEADLINE_MS);
      await parts.accessLog?.flush();
      // Agents that cannot write their records, as on a full disk, cannot end what they started.
      if (isRetiring) await endStrays(parts.ports, new Set());
      await leaveFabric(parts);
      await pool.close();
      await fabric.close();
      parts.journal.close();
      await parts.coordinator?.close();
      await parts.identities?.builtIn?.close();
      await parts.machines?.close(isRetiring);
      await forgetMesh(parts);
    } finally {
      release();
    }
  };
  return {
    stop: () => (ending ??= end(true)),
    detach: () => (ending ??= end(false)),
    handOver: async (leaveMs = 0) => {
      if (leaveMs > 0) await parts.edge()?.leave(leaveMs);
      const own = parts.edge();
      const edge = own && ((await parts.machines?.linger(own, leaveMs > 0)) ?? own);
      let last: LastEdge | undefined;
      await (ending ??= end(false, async () => (last = await parts.detachEdge())));
      return edge && (last?.follow(edge) ?? edge);
    },
  };
}

function createMesh(
  parts: MeshParts,
  options: MeshOptions,
  metrics: MeshMetrics,
  started: StartedParts,
): Mesh {
  const { tree, repo } = parts;
  const info = infoOf(parts, addressesOf(parts, options));
  const source = inspectorSource(parts, started.measurements, () => mesh);
  const { close, ...inspection } = inspectionOf(parts, options, source);
  const jobs = new Jobs(parts);
  jobs.start();
  const notices = new Notices(parts, started.measurements.noticesElsewhere);
  started.measurements.notices = () => notices.own();
  notices.start();
  started.measurements.start();
  // The machine that was asked for a deployment removes unpacked files itself.
  parts.packages.start(parts.machines && ((app) => pruneVersions(parts, app)));
  const mesh: Mesh = {
    edgeUrl: info.edgeUrl,
    tree,
    ended: tree.ended,
    left: parts.machines?.removed ?? new Promise(() => {}),
    get peer() {
      return started.peer?.peer;
    },
    openRelay: started.peer?.openRelay ?? withoutPeer,
    publish: async (sporePath) => ({ digest: await repo.put(sporePath) }),
    ...endingsOf(parts, { ...started, close, jobs, notices }),
    info: async () => {
      const lastOverload = parts.edge()?.counters().lastOverload;
      return { ...info, ...(lastOverload && { lastOverload }) };
    },
    addresses: () => parts.edge()?.addresses ?? [],
    upgrade,
    ...appCommands(parts),
    job: (app) => jobs.viewOfAll(app),
    runJob: (app, signal) => jobs.run(app, signal),
    exec: (request, signal) => execInApp(parts, request, signal),
    remove: async (app, withData, keepsSettings) => {
      await removeApp(parts, app, withData, keepsSettings);
      jobs.forget(app);
    },
    ps: () => instanceRows(parts),
    ...machineControl(parts),
    ...started.data.control,
    ...certificateControl(parts),
    ...started.measurements.control,
    apps: async () =>
      Promise.all((await appStatuses(parts)).map((one) => withLastRun(one, mesh.job))),
    status: async (app) => withLastRun(await appStatus(parts, app), mesh.job),
    history: async (app) => (await appStatus(parts, app)).deployments,
    describe: () => Promise.resolve(tree.describe()),
    metrics: () => metrics.text(),
    coordinator: async () => (parts.coordinator ?? parts.identities?.builtIn)?.view(),
    notices: notices.notices,
    addReceiver: notices.addReceiver,
    removeReceiver: notices.removeReceiver,
    testReceiver: notices.testReceiver,
    ...inspection,
  };
  return mesh;
}

// Looking at a running mesh, writing down what happens in it, and touching it where that is allowed.

/** What a mesh offers of it. */
interface MeshInspection extends Pick<MeshControl, 'inspect' | 'record' | 'send'>, PageControl {
  close(): Promise<void>;
}

/** `source` answers for the pages beside the tree; it is asked when somebody opens one. */
function inspectionOf(
  parts: MeshParts,
  { allowSend = false, allowedHosts = [], logger }: MeshOptions,
  source: MeshSource,
): MeshInspection {
  const { tree, paths } = parts;
  const others = new MachineInspectors(parts);
  const title = parts.machines && { title: `mesh on ${parts.machine}` };
  const onAudit = (path: string, text: string): void =>
    logger?.({ level: 'warn', message: `audit: ${path}: ${text}` });
  const mesh = { ...source, inspectorOf: others.urlOf };
  const sources = { mesh, coverageDir: paths.coverage, onAudit };
  const inspectors = new Inspectors(tree, sources);
  const page = openTeamPage(parts, sources, () => source.info());
  return {
    pageLink: (request) => page.pageLink(request),
    pageLogOut: (request) => page.pageLogOut(request),
    inspect: async ({ machines = false, ...options } = {}) => {
      const own = await inspectors.invite({ allowedHosts, ...title, ...options });
      return machines ? others.invite(own) : own;
    },
    record: ({ forMs } = {}, signal) => {
      const signals = [signal, forMs === undefined ? undefined : AbortSignal.timeout(forMs)];
      const over = signals.filter((one) => one !== undefined);
      return recordTree(tree, { signal: AbortSignal.any(over) });
    },
    send: async (request) => {
      if (await sendElsewhere(parts, request)) return;
      if (!allowSend && !inspectors.isSending) throw readOnly(request);
      onAudit(request.path, `${request.event.type} is sent from the command line`);
      await inspectors.send(request);
    },
    close: async () => {
      await page.close();
      await others.close();
      await inspectors.close();
    },
  };
}

const readOnly = ({ path, event }: SendRequest) =>
  inspectError(
    'MESH_ERR_INSPECT_READ_ONLY',
    `Sending ${event.type} to ${path} was refused: this mesh may be looked at, and not touched.`,
  );
