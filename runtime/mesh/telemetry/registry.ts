/** The Prometheus metric definitions of a mesh. */
import { Counter, Gauge, Histogram, Registry, type Metric } from 'prom-client';
import type { TaskStats, WorkerPoolStats } from '../../../actors/pool/ports.ts';
import type { Deployment } from '../../../machines/workload/plan.ts';
import type { TreeNode } from '../../../supervisor/index.ts';
import { coordinatorMetrics } from '../../coordinator/coordinator-metrics.ts';
import type { CoordinatorView } from '../../coordinator/coordinator-view.ts';
import type { AppCountersSnapshot } from '../../edge/telemetry.ts';
import type { PeerInfo } from '../../gossip/message-view.ts';
import type { CertificateView, InstanceView } from '../../workload/mesh-status.ts';
import type { NoticesView } from '../alerts/alert-control.ts';
import { ALERT_KINDS } from '../alerts/incidents.ts';

/** The data that metrics are read from on every scrape. */
export interface MetricsSource {
  readonly version: string;
  describe(): TreeNode;
  instances(): Promise<readonly InstanceView[]>;
  /** The number of healthy instances of each long-running app. */
  serving?(): Promise<ReadonlyMap<string, number>>;
  /** All known deployments, in any order. */
  deployments(): Promise<readonly Deployment[]>;
  /**
   * When this mesh started (wall clock). Deployments that finished earlier are not counted again.
   */
  readonly startedAtMs: number;
  /** The edge's counters by app, or undefined until it is listening. */
  edge(): Readonly<Record<string, AppCountersSnapshot>> | undefined;
  pool?(): WorkerPoolStats;
  /** The gossip peer's counters, if there is a peer. */
  peer?(): Promise<PeerCounts | undefined>;
  /** Present if the mesh has a Coordinator. */
  certificates?(): Promise<readonly CertificateView[]>;
  /** Present if the Coordinator runs inside the mesh. */
  coordinator?(): Promise<CoordinatorView>;
  /** The open incidents and alert channels, or undefined while they are not monitored. */
  notices?(): NoticesView | undefined;
}

/** The gossip peer's data used for metrics. */
export type PeerCounts = Pick<PeerInfo, 'counts' | 'tallies' | 'refusals'>;

type MachineOf = (path: string, kind: TreeNode['kind']) => string;

/** In seconds, from a small service to a large one that starts slowly. */
const DEPLOY_BUCKETS_S = [0.5, 1, 2.5, 5, 10, 30, 60, 120, 300];

/** The instance states in which it handles requests. */
const UP_STATES = new Set(['healthy', 'serving', 'ready']);

/** `restarts` holds the restart counts by state machine. */
export function registryOf(
  source: MetricsSource,
  restarts: ReadonlyMap<string, number>,
  machineOf: MachineOf,
): Registry {
  const registry = new Registry();
  const registers = [registry];
  new Gauge({
    name: 'mesh_build_info',
    help: 'Always 1; the labels give the mesh and Node versions.',
    labelNames: ['version', 'node'],
    registers,
  }).set({ version: source.version, node: process.version }, 1);
  for (const metric of [
    restartsCounter(restarts),
    actorsGauge(source, machineOf),
    workloadGauge(source),
    ...(source.serving === undefined ? [] : [servingGauge(source.serving)]),
    deploySeconds(source),
    requestsCounter(source),
    ...(source.pool === undefined ? [] : poolMetrics(source.pool)),
    ...(source.peer === undefined ? [] : peerMetrics(source.peer)),
    ...(source.certificates === undefined ? [] : certificateMetrics(source.certificates)),
    ...(source.coordinator === undefined ? [] : coordinatorMetrics(source.coordinator)),
    ...(source.notices === undefined ? [] : alertMetrics(source.notices)),
    latencyHistogram(source),
  ])
    registry.registerMetric(metric);
  return registry;
}

const restartsCounter = (restarts: ReadonlyMap<string, number>): Metric =>
  new Counter({
    name: 'mesh_actor_restarts_total',
    help: 'Restarts of actors by their supervisors.',
    labelNames: ['machine'],
    registers: [],
    collect() {
      this.reset();
      for (const [machine, count] of restarts) this.inc({ machine }, count);
    },
  });

const actorsGauge = (source: MetricsSource, machineOf: MachineOf): Metric =>
  new Gauge({
    name: 'mesh_actors',
    help: 'Actors in the supervision tree.',
    labelNames: ['machine', 'status'],
    registers: [],
    collect() {
      this.reset();
      const visit = (node: TreeNode): void => {
        this.inc({ machine: machineOf(node.path, node.kind), status: node.status });
        node.children.forEach(visit);
      };
      visit(source.describe());
    },
  });

const workloadGauge = (source: MetricsSource): Metric =>
  new Gauge({
    name: 'mesh_workload_up',
    help: 'Instances that are up, by app and role.',
    labelNames: ['app', 'role'],
    registers: [],
    async collect() {
      this.reset();
      for (const { app, role, state } of await source.instances())
        this.inc({ app, role }, UP_STATES.has(state) ? 1 : 0);
    },
  });

/** An app without a process is absent from `mesh_workload_up`, but is reported here as 0. */
const servingGauge = (serving: () => Promise<ReadonlyMap<string, number>>): Metric =>
  new Gauge({
    name: 'mesh_app_serving',
    help: 'Healthy instances of each app that is neither stopped nor a job.',
    labelNames: ['app'],
    registers: [],
    async collect() {
      this.reset();
      for (const [app, count] of await serving()) this.set({ app }, count);
    },
  });

const requestsCounter = (source: MetricsSource): Metric =>
  new Counter({
    name: 'mesh_edge_requests_total',
    help: 'Requests handled by the edge, by app and status class.',
    labelNames: ['app', 'code'],
    registers: [],
    collect() {
      this.reset();
      for (const [app, { byClass }] of Object.entries(source.edge() ?? {}))
        for (const [code, value] of Object.entries(byClass)) this.inc({ app, code }, value);
    },
  });

const latencyHistogram = (source: MetricsSource): Metric =>
  countedHistogram(
    'mesh_edge_request_duration_seconds',
    'Time from the end of the request headers to the end of the response, by app.',
    () => Object.entries(source.edge() ?? {}).map(([app, { latency }]) => [{ app }, latency]),
  );

/**
 * A histogram for data that is already bucketed, which the library's own histogram cannot accept.
 * The registry only calls `get`.
 */
function countedHistogram(
  name: string,
  help: string,
  read: () => readonly (readonly [labels: object, TaskStats['queueTime']])[],
): Metric {
  const values = () =>
    read().flatMap(([labels, { boundsMs, counts, sumMs }]) => {
      let total = 0;
      const buckets = counts.map((count, index) => {
        total += count;
        const boundMs = boundsMs[index];
        const le = boundMs === undefined ? '+Inf' : boundMs / 1_000;
        return { metricName: `${name}_bucket`, labels: { le, ...labels }, value: total };
      });
      return [
        ...buckets,
        { metricName: `${name}_sum`, labels, value: sumMs / 1_000 },
        { metricName: `${name}_count`, labels, value: total },
      ];
    });
  const get = async () => ({ name, help, type: 'histogram', aggregator: 'sum', values: values() });
  return { name, get } as unknown as Metric;
}

const poolMetrics = (pool: () => WorkerPoolStats): Metric[] => [
  new Counter({
    name: 'mesh_pool_tasks_total',
    help: 'Finished worker pool tasks, by kind and outcome.',
    labelNames: ['kind', 'outcome'],
    registers: [],
    collect() {
      this.reset();
      for (const [kind, { outcomes }] of Object.entries(pool().tasks))
        for (const [outcome, count] of Object.entries(outcomes)) this.inc({ kind, outcome }, count);
    },
  }),
  countedHistogram('mesh_pool_queue_seconds', 'Time that tasks spent in the queue, by kind.', () =>
    Object.entries(pool().tasks).map(([kind, { queueTime }]) => [{ kind }, queueTime]),
  ),
  new Gauge({
    name: 'mesh_pool_tasks_pending',
    help: 'Tasks of the worker pool that are waiting or running.',
    labelNames: ['state'],
    registers: [],
    collect() {
      const { waitingTasks, running } = pool();
      this.set({ state: 'waiting' }, waitingTasks);
      this.set({ state: 'running' }, running);
    },
  }),
  new Counter({
    name: 'mesh_pool_refusals_total',
    help: 'Tasks that the worker pool refused because its queue was full.',
    registers: [],
    collect() {
      this.reset();
      this.inc(pool().refusals);
    },
  }),
];

/** Observes each deployment once, at the first scrape after it finished. */
function deploySeconds(source: MetricsSource): Metric {
  let observedToMs = source.startedAtMs;
  return new Histogram({
    name: 'mesh_deploy_seconds',
    help: 'Time from publishing a plan to the end of its deployment.',
    labelNames: ['outcome'],
    buckets: DEPLOY_BUCKETS_S,
    registers: [],
    async collect() {
      const since = observedToMs;
      for (const { outcome, startedAtMs, endedAtMs } of await source.deployments()) {
        if (endedAtMs === null || endedAtMs <= since) continue;
        this.observe({ outcome }, (endedAtMs - startedAtMs) / 1_000);
        observedToMs = Math.max(observedToMs, endedAtMs);
      }
    },
  });
}

/** The gossip peer's metrics. No label identifies a peer or a message. */
const peerMetrics = (peer: () => Promise<PeerCounts | undefined>): Metric[] => [
  new Gauge({
    name: 'mesh_peer_rows',
    help: 'Rows stored by the gossip peer, by table.',
    labelNames: ['table'],
    registers: [],
    async collect() {
      this.reset();
      for (const [table, value] of entriesOf((await peer())?.counts)) this.set({ table }, value);
    },
  }),
  new Counter({
    name: 'mesh_peer_events_total',
    help: 'Gossip peer events, such as sessions, messages and duplicates.',
    labelNames: ['event'],
    registers: [],
    async collect() {
      this.reset();
      for (const [event, value] of entriesOf((await peer())?.tallies)) this.inc({ event }, value);
    },
  }),
  new Counter({
    name: 'mesh_peer_refusals_total',
    help: 'Rejections by the gossip peer, by code.',
    labelNames: ['code'],
    registers: [],
    async collect() {
      this.reset();
      for (const [code, value] of entriesOf((await peer())?.refusals)) this.inc({ code }, value);
    },
  }),
];

const entriesOf = (counts: Readonly<Record<string, number>> = {}): [string, number][] =>
  Object.entries(counts);

const alertMetrics = (alerts: () => NoticesView | undefined): Metric[] => [
  new Gauge({
    name: 'mesh_troubles',
    help: 'Open incidents, by kind; `mesh alerts ls` describes them.',
    labelNames: ['kind'],
    registers: [],
    collect() {
      const { troubles: incidents = [] } = alerts() ?? {};
      for (const kind of ALERT_KINDS)
        this.set({ kind }, incidents.filter((one) => one.kind === kind).length);
    },
  }),
  new Gauge({
    name: 'mesh_notice_receivers_unreached',
    help: 'Alert channels whose last delivery failed.',
    registers: [],
    collect() {
      const { receivers: channels = [] } = alerts() ?? {};
      this.set(channels.filter(({ problem }) => problem !== null).length);
    },
  }),
];

/** The edge's value for the `app` label. It cannot collide with an app name. */
const EDGE = '@edge';

/** The metrics of mesh certificates. No label identifies an instance. */
const certificateMetrics = (certificates: () => Promise<readonly CertificateView[]>): Metric[] => [
  new Gauge({
    name: 'mesh_certificates',
    help: 'Mesh certificates of instances and of the edge, by app and state.',
    labelNames: ['app', 'state'],
    registers: [],
    async collect() {
      this.reset();
      for (const { app, state } of await certificates()) this.inc({ app: app ?? EDGE, state });
    },
  }),
  new Gauge({
    name: 'mesh_certificate_expiry_timestamp_seconds',
    help: 'The earliest expiry time among the certificates of an app.',
    labelNames: ['app'],
    registers: [],
    async collect() {
      this.reset();
      for (const [app, seconds] of firstExpiries(await certificates())) this.set({ app }, seconds);
    },
  }),
];

function firstExpiries(views: readonly CertificateView[]): ReadonlyMap<string, number> {
  const first = new Map<string, number>();
  for (const { app, notAfter } of views) {
    if (notAfter === null) continue;
    const name = app ?? EDGE;
    first.set(name, Math.min(first.get(name) ?? Infinity, Date.parse(notAfter) / 1_000));
  }
  return first;
}
