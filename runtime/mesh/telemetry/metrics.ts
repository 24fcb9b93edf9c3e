import type { Registry } from 'prom-client';
import type { SupervisorReport } from '../../../supervisor/index.ts';
import { VERSION } from '../../system/version.ts';
import { certificateRows } from '../certificates/certificate-view.ts';
import type { MeshParts } from '../compose.ts';
import { instanceRows, isReachable } from '../apps/mesh-view.ts';
import type { NoticesView } from '../alerts/alert-control.ts';
import type { MetricsSource, PeerCounts } from './registry.ts';

/**
 * The metrics of one mesh. Label cardinality is bounded: state machines, roles, apps and outcomes,
 * but never actor paths.
 */
export interface MeshMetrics {
  /** Call this with every supervisor report. */
  report(report: SupervisorReport): void;
  /** Prometheus text exposition format 0.0.4. */
  text(): Promise<string>;
}

/**
 * Creates the metrics of a composed mesh. They subscribe to its reports, and read everything else
 * on each scrape.
 */
export function meshMetrics(
  parts: MeshParts,
  peer?: () => Promise<PeerCounts | undefined>,
  alerts?: () => NoticesView | undefined,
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
    ...(alerts && { notices: alerts }),
    ...(parts.coordinator && { coordinator: parts.coordinator.view }),
    ...(parts.ports.certificates && { certificates: () => certificateRows(parts) }),
  });
  tree.onReport(metrics.report);
  return metrics;
}

/** Most meshes are never scraped, so the registry is imported on the first scrape. */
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
    serving.set(app, (await fabric.endpoints(app)).filter((one) => isReachable(parts, one)).length);
  }
  return serving;
}

/**
 * Maps actor paths to state machine names. Paths contain app and instance names, so they are not
 * used as labels.
 */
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

/**
 * The state machine label for a path: `supervisor` for supervisors, and `other` for children added
 * by a script.
 */
export function machineOf(path: string, kind: 'supervisor' | 'worker'): string {
  if (kind === 'supervisor') return 'supervisor';
  return ROWS.find(([pattern]) => pattern.test(path))?.[1] ?? 'other';
}
