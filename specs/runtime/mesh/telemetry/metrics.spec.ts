import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { AppCountersSnapshot } from '../../../../runtime/edge/telemetry.ts';
import { startMesh } from '../../../../runtime/mesh/mesh.ts';
import { createMetrics, machineOf } from '../../../../runtime/mesh/telemetry/metrics.ts';
import { createFakeMesh } from '../../../support/control/fake-mesh.ts';
import { EPOCH_MS } from '../../../support/control/records.ts';
import { scratch } from '../../../support/scratch.ts';

const COUNTERS: AppCountersSnapshot = {
  requests: 6,
  byClass: { '1xx': 0, '2xx': 5, '3xx': 0, '4xx': 1, '5xx': 0 },
  inFlight: 0,
  aborted: 0,
  retries: 0,
  ejections: 0,
  bytesIn: 0,
  bytesOut: 0,
  latency: { boundsMs: [1, 10], counts: [3, 2, 1], sumMs: 250 },
};

async function metricsOf(startedAtMs: number) {
  const mesh = createFakeMesh();
  const tree = await mesh.describe();
  return createMetrics({
    version: '0.1.0',
    startedAtMs,
    describe: () => tree,
    instances: () => mesh.ps(),
    deployments: () => mesh.history('hello'),
    edge: () => ({ hello: COUNTERS }),
    certificates: () => mesh.certificates(),
  });
}

const linesOf = (text: string, name: string): string[] =>
  text.split('\n').filter((line) => line.startsWith(name));

describe('createMetrics', () => {
  it('exposes exactly the metrics that the manual lists, including those in its alert rules', async () => {
    const mesh = createFakeMesh();
    const tree = await mesh.describe();
    const nothing = async () => [];
    const text = await createMetrics({
      version: '0.1.0',
      startedAtMs: 0,
      describe: () => tree,
      instances: nothing,
      deployments: nothing,
      certificates: nothing,
      serving: async () => new Map([['shop', 0]]),
      edge: () => undefined,
      notices: () => undefined,
      pool: () => ({ tasks: {}, waitingTasks: 0, running: 0, refusals: 0 }),
      peer: async () => undefined,
      coordinator: async () => ({
        state: 'ready',
        warnings: [],
        collateral: [],
        connections: { issued: 0, refusals: {} },
      }),
    }).text();
    expect(text).toContain('mesh_app_serving{app="shop"} 0');
    const manual = readFileSync(new URL('../../../../docs/monitoring.md', import.meta.url), 'utf8');
    const page = manual.split('\n## Prometheus metrics')[1];
    const found = (where, pattern) =>
      [...where.matchAll(pattern)].map((one) => one.slice(1).join(' '));
    expect(found(page, /^\| `(\w+)` \| (\w+)/gm).toSorted()).toEqual(
      found(text, /^# TYPE (\w+) (\w+)/gm).toSorted(),
    );
    for (const name of found(page, /\b(mesh_\w+?)(?:_bucket)?\b/g))
      expect(text).toContain(`# TYPE ${name} `);
  });

  it('reports the build, the actors and the running instances', async () => {
    const text = await (await metricsOf(0)).text();
    expect(linesOf(text, 'mesh_build_info')).toEqual([
      `mesh_build_info{version="0.1.0",node="${process.version}"} 1`,
    ]);
    expect(linesOf(text, 'mesh_actors')).toEqual([
      'mesh_actors{machine="supervisor",status="running"} 1',
      'mesh_actors{machine="other",status="running"} 2',
    ]);
    expect(linesOf(text, 'mesh_workload_up')).toEqual([
      'mesh_workload_up{app="hello",role="active"} 2',
    ]);
  });

  it('reports certificates by state, and the earliest expiry for each app', async () => {
    const text = await (await metricsOf(0)).text();
    expect(linesOf(text, 'mesh_certificate')).toEqual([
      'mesh_certificates{app="@edge",state="valid"} 1',
      'mesh_certificates{app="hello",state="refused"} 1',
      `mesh_certificate_expiry_timestamp_seconds{app="@edge"} ${EPOCH_MS / 1_000 + 86_400}`,
    ]);
  });

  it("reports the edge's counters, with cumulative buckets in seconds", async () => {
    const metrics = await metricsOf(0);
    await metrics.text();
    const text = await metrics.text();
    expect(linesOf(text, 'mesh_edge_requests_total{')).toContain(
      'mesh_edge_requests_total{app="hello",code="2xx"} 5',
    );
    expect(linesOf(text, 'mesh_edge_request_duration_seconds')).toEqual([
      'mesh_edge_request_duration_seconds_bucket{le="0.001",app="hello"} 3',
      'mesh_edge_request_duration_seconds_bucket{le="0.01",app="hello"} 5',
      'mesh_edge_request_duration_seconds_bucket{le="+Inf",app="hello"} 6',
      'mesh_edge_request_duration_seconds_sum{app="hello"} 0.25',
      'mesh_edge_request_duration_seconds_count{app="hello"} 6',
    ]);
  });

  it('counts restarts by state machine, never by actor path', async () => {
    const metrics = await metricsOf(0);
    const at = { atMs: 0, incarnation: 2, restarts: 1 };
    metrics.report({ ...at, type: 'restart', path: 'mesh/agents/node-1/hello' });
    metrics.report({ ...at, type: 'restart', path: 'mesh/agents/node-2/hello.1' });
    metrics.report({ ...at, type: 'start', path: 'mesh/agents/node-2/hello' });
    expect(linesOf(await metrics.text(), 'mesh_actor_restarts_total{')).toEqual([
      'mesh_actor_restarts_total{machine="agent-app"} 2',
    ]);
  });

  it('observes each deployment once, and ignores deployments from before the mesh started', async () => {
    const count = async (startedAtMs: number) => {
      const metrics = await metricsOf(startedAtMs);
      await metrics.text();
      return linesOf(await metrics.text(), 'mesh_deploy_seconds_count');
    };
    expect(await count(0)).toEqual(['mesh_deploy_seconds_count{outcome="succeeded"} 1']);
    expect(await count(Date.parse('2030-01-01T00:00:00Z'))).toEqual([]);
  });
});

describe('machineOf', () => {
  it.each([
    ['mesh', 'supervisor', 'supervisor'],
    ['mesh/worker-pool', 'worker', 'worker-pool'],
    ['mesh/edge/listener', 'worker', 'edge'],
    ['mesh/edge/certificate', 'worker', 'certificate'],
    ['mesh/agents/node-1/@agent', 'worker', 'agent'],
    ['mesh/agents/node-1/@certificates/hello-1', 'worker', 'certificate'],
    ['mesh/agents/node-1/@instances/hello-1', 'worker', 'instance'],
    ['mesh/agents/node-1/hello', 'worker', 'agent-app'],
    ['mesh/rollouts/hello@2', 'worker', 'rollout'],
    ['mesh/deployment-controller', 'worker', 'deployment-controller'],
    ['mesh/gossip/requesters/0f0f', 'worker', 'requester'],
    ['mesh/gossip/responders/0f0f.a1', 'worker', 'responder'],
    ['mesh/gossip/outbox', 'worker', 'outbox'],
    ['mesh/gossip/expiry', 'worker', 'expiry'],
    ['mesh/gossip/inbox', 'worker', 'inbox'],
    ['mesh/gossip/sync', 'worker', 'sync'],
    ['mesh/mine', 'worker', 'other'],
  ] as const)('maps %s to its state machine', (path, kind, machine) => {
    expect(machineOf(path, kind)).toBe(machine);
  });
});

describe('the metrics of a mesh', () => {
  it('label every actor of a real mesh with its state machine', async () => {
    using dir = scratch();
    const mesh = await startMesh({ home: dir.path, port: 0, nodes: 2 });
    const text = await mesh.metrics().finally(() => mesh.stop());
    const actors = text.split('\n').filter((line) => line.startsWith('mesh_actors{'));
    expect(actors.toSorted()).toEqual([
      'mesh_actors{machine="agent",status="running"} 2',
      'mesh_actors{machine="background",status="running"} 7',
      'mesh_actors{machine="deployment-controller",status="running"} 1',
      'mesh_actors{machine="edge",status="running"} 1',
      'mesh_actors{machine="supervisor",status="running"} 10',
      'mesh_actors{machine="worker-pool",status="running"} 1',
    ]);
  });
});
