import type { Registry } from 'prom-client';
import type { WorkerPoolStats } from '../../../actors/pool/ports.ts';
import type { Deployment } from '../../../machines/workload/plan.ts';
import type { SupervisorReport, TreeNode } from '../../../supervisor/index.ts';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type { AppCountersSnapshot } from '../../edge/telemetry.ts';
import type { PeerInfo } from '../../gossip/message-view.ts';
import { VERSION } from '../../system/version.ts';
import type { CertificateView, InstanceView } from '../../workload/mesh-status.ts';
import { certificateRows } from '../certificates/certificate-view.ts';
import type { MeshParts } from '../compose.ts';
import { instanceRows, isHeard } from '../apps/mesh-view.ts';
import type { NoticesView } from '../notices/notice-control.ts';

/** What the metrics are read from, each time that they are asked for. */
export interface MetricsSource {
  readonly version: string;
  describe(): TreeNode;
  instances(): Promise<readonly InstanceView[]>;
  /** Of each app that is to run all the time, how many instances serve. */
  serving?(): Promise<ReadonlyMap<string, number>>;
  /** All that are known, in any order. */
  deployments(): Promise<readonly Deployment[]>;
  /** When this mesh started, on the wall clock: what ended before is not observed again. */
  readonly startedAtMs: number;
  /** Counters of the edge by app, or undefined while it has none. */
  edge(): Readonly<Record<string, AppCountersSnapshot>> | undefined;
  pool?(): WorkerPoolStats;
  /** What the node's peer counts, where it has one. */
  peer?(): Promise<PeerCounts | undefined>;
  /** Where the mesh has a Coordinator. */
  certificates?(): Promise<readonly CertificateView[]>;
  /** Where one runs in the mesh itself. */
  coordinator?(): Promise<CoordinatorView>;
  /** What fails, and who cannot be told; undefined while that is not looked at. */
  notices?(): NoticesView | undefined;
}

/** The metrics of one mesh. Labels are bounded: machines, roles, apps, outcomes, never paths. */
export interface MeshMetrics {
  /** To be told of each report of the tree. */
  report(report: SupervisorReport): void;
  /** Prometheus text exposition format 0.0.4. */
  text(): Promise<string>;
}

/** The metrics of a composed mesh: told of its reports, and reading the rest when they are asked. */
export function meshMetrics(
  parts: MeshParts,
  peer?: () => Promise<PeerCounts | undefined>,
  notices?: () => NoticesView | undefined,
): MeshMetrics {
  const { tree, fabric, clock, edge } = parts;
  const metrics = createMetrics({
    version: VERSION,
    startedAtMs: clock.now(),
    describe: () => tree.describe(),
    instances: () => instanceRows(parts),
    serving: () => servingOf(parts),
    deployments: async () => {
      const apps = await fabric.apps();
      return (await Promise.all(apps.map((app) => fabric.history(app)))).flat();
    },
    edge: () => edge()?.counters().apps,
    pool: () => parts.pool.stats(),
    ...(peer && { peer }),
    ...(notices && { notices }),
    ...(parts.coordinator && { coordinator: parts.coordinator.view }),
    ...(parts.ports.certificates && { certificates: () => certificateRows(parts) }),
  });
  tree.onReport(metrics.report);
  return metrics;
}

/** Most meshes are never asked for them, so the registry is loaded by the first question. */
export function createMetrics(source: MetricsSource): MeshMetrics {
  const restarts = new Map<string, number>();
  let registry: Registry | undefined;
  return {
    report: ({ type, path }) => {
      if (type !== 'restart') return;
      const machine = machineOf(path, 'worker');
      restarts.set(machine, (restarts.get(machine) ?? 0) + 1);
    },
    text: async () => {
      const { registryOf } = await import('./registry.ts');
      return (registry ??= registryOf(source, restarts, machineOf)).metrics();
    },
  };
}

async function servingOf(parts: MeshParts): Promise<ReadonlyMap<string, number>> {
  const { fabric } = parts;
  const serving = new Map<string, number>();
  for (const app of await fabric.apps()) {
    const plan = await fabric.plan(app);
    if (plan?.intent !== 'run' || plan.max === 0) continue;
    serving.set(app, (await fabric.endpoints(app)).filter((one) => isHeard(parts, one)).length);
  }
  return serving;
}

/** What is read of a peer, where there is one. */
export type PeerCounts = Pick<PeerInfo, 'counts' | 'tallies' | 'refusals'>;

/** Which machine runs at a path of the mesh's tree: paths name apps and instances, so no label has them. */
const ROWS: readonly (readonly [RegExp, string])[] = [
  [/^mesh\/worker-pool$/, 'worker-pool'],
  [/^mesh\/edge\/listener$/, 'edge'],
  [/^mesh\/edge\/certificate$/, 'certificate'],
  [/^mesh\/agents\/[^/]+\/@agent$/, 'agent'],
  [/^mesh\/agents\/[^/]+\/@certificates\/[^/]+$/, 'certificate'],
  [/^mesh\/agents\/[^/]+\/@instances\/[^/]+$/, 'instance'],
  [/^mesh\/agents\/[^/]+\/[^@/][^/]*$/, 'agent-app'],
  [/^mesh\/background\//, 'background'],
  [/^mesh\/rollouts\/[^/]+$/, 'rollout'],
  [/^mesh\/deployment-controller$/, 'deployment-controller'],
  [/^mesh\/gossip\/requesters\/[^/]+$/, 'requester'],
  [/^mesh\/gossip\/responders\/[^/]+$/, 'responder'],
  [/^mesh\/gossip\/outbox$/, 'outbox'],
  [/^mesh\/gossip\/expiry$/, 'expiry'],
  [/^mesh\/gossip\/inbox(?:\.\d+)?$/, 'inbox'],
  [/^mesh\/gossip\/sync$/, 'sync'],
];

/** The machine of a worker at that path; `other` for what a script added, `supervisor` for those. */
export function machineOf(path: string, kind: 'supervisor' | 'worker'): string {
  if (kind === 'supervisor') return 'supervisor';
  return ROWS.find(([pattern]) => pattern.test(path))?.[1] ?? 'other';
}
