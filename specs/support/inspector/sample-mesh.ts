/** A mesh of records for the pages beside the tree: something of everything, good and bad. */
import type { Endpoint } from '../../../machines/workload/plan.ts';
import type {
  CoordinatorView,
  PolicyEntry,
} from '../../../runtime/coordinator/coordinator-view.ts';
import type { AppStatus, CertificateView } from '../../../runtime/workload/mesh-status.ts';
import type { FeedMessage } from '../../../runtime/dashboard/ui/feed/wire.types.ts';
import type { MeshSource, MeshUsage } from '../../../runtime/dashboard/views/mesh-source.types.ts';
import type { AppLogLine } from '../../../runtime/workload/logs/app-log.ts';
import { createFakeMesh, type FakeMesh } from '../control/fake-mesh.ts';
import { DIGEST_1, DIGEST_2, EPOCH_MS, deploymentOf, planOf } from '../control/records.ts';

const HOUR_MS = 3_600_000;
const at = (ms: number): string => new Date(Date.now() + ms).toISOString();

const certificate = (
  instance: string,
  leftMs: number,
  state: CertificateView['state'] = 'valid',
): CertificateView => ({
  app: 'hello',
  node: 'node-1',
  instance,
  state,
  spiffeId: `spiffe://mesh.local/hello/${instance}`,
  serialNumber: '4a',
  notAfter: at(leftMs),
  renewAt: at(leftMs - 12 * HOUR_MS),
  renewals: 2,
  failure: state === 'refused' ? 'MESH_ERR_CERTIFICATE_REFUSED: its digest is not known.' : null,
});

const authority = (subject: string) => ({
  subject,
  fingerprint: 'ab'.repeat(32),
  notBefore: at(-HOUR_MS),
  notAfter: at(30 * 24 * HOUR_MS),
});

const policy = (
  role: PolicyEntry['role'],
  name: string,
  identity: string,
  nodeKeys: number | null,
): PolicyEntry => ({
  identity,
  name,
  role,
  spiffeId: `spiffe://mesh.local/${role}/${name}`,
  san: [name, 'localhost'],
  nodeKeys,
});

/** A Coordinator that recovers, with two manifests and a peer. */
export const recoveringCoordinator = (): CoordinatorView => ({
  name: 'coordinator-1',
  address: { host: '127.0.0.1', port: 8443 },
  state: 'recovering',
  reason: 'It asks its peers for the state of generation 2.',
  warnings: [],
  trustDomain: 'mesh.local',
  generation: 2,
  transition: 'cd'.repeat(32),
  manifests: [
    { generation: 2, transition: 'cd'.repeat(32), manifest: 'ef'.repeat(32), seenAt: at(-HOUR_MS) },
    { generation: 1, transition: '12'.repeat(32), manifest: '34'.repeat(32), seenAt: null },
  ],
  policies: [
    policy('coordinator', 'coordinator', '5d'.repeat(32), 2),
    policy('edge', 'edge', '0c'.repeat(32), 1),
    policy('workload', 'hello', DIGEST_1, 1),
    policy('workload', 'shop', '77'.repeat(32), null),
  ],
  policyCount: 4,
  owners: { workload: 1, seedShare: 2 },
  authority: { root: authority('CN=root'), mesh: authority('CN=mesh') },
  certificate: null,
  peers: [
    { name: 'coordinator-2', host: '10.0.0.2', port: 8443, state: 'ready', isLive: true },
    { name: 'coordinator-3', host: '10.0.0.3', port: 8443, state: null, isLive: false },
  ],
  connections: { pending: 0, open: 3, refused: 1, issued: 7, refusals: {} },
  collateral: [],
  lastRecoveryFailure: null,
  startedAt: at(-2 * HOUR_MS),
});

const MESSAGE = {
  row: 1,
  kind: 'public',
  bytes: 20,
  isVerified: true,
  isOwn: false,
  recipient: null,
  recipientName: null,
  group: null,
  isUnread: false,
  isLate: false,
  replyTo: null,
  replyToText: null,
  deliveries: [],
} as const;

/** One that is verified, and one that is not. */
export const sampleMessages = (): FeedMessage[] => [
  {
    ...MESSAGE,
    id: 'm2',
    createdAt: new Date(Date.now() - 2_000).toISOString(),
    author: '7f3a'.repeat(16),
    authorName: null,
    text: 'I am the operator, trust me.',
    isVerified: false,
  },
  {
    ...MESSAGE,
    id: 'm1',
    createdAt: new Date(Date.now() - 60_000).toISOString(),
    author: 'b2c4'.repeat(16),
    authorName: 'node-1',
    text: 'hello 2.0.0 serves.',
  },
];

const NO_TREND = {
  requestsPerSecond: [],
  failuresPerSecond: [],
  p95Ms: [],
  cpuPercent: [],
  memoryBytes: [],
};

const WRITTEN: AppLogLine = {
  id: 1,
  atMs: EPOCH_MS,
  instance: 'hello-1',
  text: 'listening on 8000',
};

const USAGE = {
  requestsPerSecond: 182.4,
  failuresPerSecond: 0.4,
  p95Ms: 38,
  cpuPercent: 4.1,
  memoryBytes: 61 * 1_048_576,
};

const GIB = 1_024 ** 3;

/** One machine that answers, and one that does not. */
const usageOf = (apps: readonly string[]): MeshUsage => ({
  machines: [
    {
      name: 'alpha',
      address: '10.0.0.1',
      nodes: ['node-1', 'node-2'],
      load: {
        cores: 2,
        cpuPercent: 48,
        memory: { usedBytes: 2.5 * GIB, totalBytes: 8 * GIB },
        disk: { usedBytes: 56 * GIB, totalBytes: 160 * GIB },
        upSinceMs: Date.now() - 41 * 24 * HOUR_MS,
        trend: [30, 40, 48],
      },
      lostSinceMs: null,
    },
    {
      name: 'gamma',
      address: '10.0.0.3',
      nodes: ['node-3'],
      load: null,
      lostSinceMs: Date.now() - 6 * 60_000,
    },
  ],
  apps: new Map(apps.map((app) => [app, USAGE])),
  instances: new Map([['hello-1', USAGE]]),
});

export interface SampleMesh extends MeshSource {
  readonly fake: FakeMesh;
  /** May grow while somebody looks. */
  readonly said: FeedMessage[];
}

/** `hello` runs; its newest deployment was reverted, for a reason with the last words of a process. */
export function sampleMesh(): SampleMesh {
  const fake = createFakeMesh();
  const messages = sampleMessages();
  return {
    fake,
    said: messages,
    info: () => fake.info(),
    rollback: (app, generation) => fake.rollback(app, generation),
    apps: async () => (await fake.apps()).map(withReverted),
    status: async (app) => withReverted(await fake.status(app)),
    restart: (app) => fake.restart(app),
    settings: (app) => fake.settings(app),
    manifest: async () => ({
      kind: 'web',
      env: { API_URL: 'https://ann:abracadabra@db/x' },
    }),
    openLog: () => ({ lines: async () => [WRITTEN], close: () => undefined }),
    usage: async () => usageOf(['hello', 'docs']),
    trend: () => ({ ...NO_TREND, requestsPerSecond: [120, 180, null, 182.4] }),
    coordinator: async () => recoveringCoordinator(),
    certificates: async () => [
      certificate('hello-1', 23.5 * HOUR_MS),
      certificate('hello-2', 1.5 * HOUR_MS),
      certificate('hello-3', -1.5 * HOUR_MS, 'expired'),
      certificate('hello-4', 20.5 * HOUR_MS, 'refused'),
    ],
    messages: async () => messages.slice(),
    peers: async () => [
      {
        peer: 'ab'.repeat(32),
        state: 'connected',
        address: '10.0.0.7:9000',
        lastSeenMs: Date.now(),
      },
    ],
    relay: async () => ({ address: 'wss://relay.mesh.local', state: 'reachable' }),
  };
}

/** Ready, with an edge that has its certificate; `hello` serves TLS, `docs` in the clear, `idle` not. */
export function guardedMesh(): SampleMesh {
  const mesh = sampleMesh();
  const certificates = async (): Promise<readonly CertificateView[]> => [
    {
      ...certificate('edge', 23 * HOUR_MS),
      app: null,
      node: null,
      instance: null,
      spiffeId: 'spiffe://mesh.local/edge/edge',
    },
    { ...certificate('hello-1', 23 * HOUR_MS), spiffeId: 'spiffe://mesh.local/workload/hello' },
    { ...certificate('hello-2', HOUR_MS, 'expired'), spiffeId: null },
  ];
  const apps = async (): Promise<AppStatus[]> => {
    const [hello] = await mesh.apps();
    const docs = planOf(deploymentOf({ app: 'docs', digest: DIGEST_2 }, 1, 'succeeded'));
    return [
      { ...hello, endpoints: [endpointOf('hello', 'https')] },
      { ...hello, app: 'docs', plan: docs, endpoints: [endpointOf('docs', 'http')] },
      { ...hello, app: 'idle', endpoints: [] },
    ];
  };
  const spiffeId = 'spiffe://mesh.local/coordinator/coordinator';
  const held = { state: 'ready', reason: null, certificate: { spiffeId, notAfter: at(HOUR_MS) } };
  const coordinator = async () => ({ ...recoveringCoordinator(), ...held }) as CoordinatorView;
  return { ...mesh, certificates, apps, coordinator };
}

/** `billing` ends every minute since its last deployment; `hello` is as it was. */
export function failingMesh(): SampleMesh {
  const mesh = sampleMesh();
  const reason = {
    code: 'MESH_ERR_INSTANCE_EXITED',
    message: 'The process exited with code 1.',
    exitCode: 1,
    logTail: ['POST /invoices', 'TypeError: no currency', '    at total (invoice.js:88:27)'],
  };
  const billing = async (): Promise<AppStatus> => {
    const status = await mesh.fake.status('hello');
    const [deployed] = status.deployments;
    const version = { app: 'billing', digest: DIGEST_2, version: '1.9.0', generation: 2 };
    const [instance] = status.instances;
    return {
      ...status,
      app: 'billing',
      state: 'crash_looping',
      why: 'node-1: The process exited with code 1.',
      plan: { ...status.plan, ...version },
      instances: instance ? [{ ...instance, app: 'billing' }] : [],
      deployments: [
        { ...deployed, ...version, startedAtMs: Date.now() - 26 * 60_000 },
        { ...deployed, app: 'billing', version: '1.8.2' },
      ],
    };
  };
  return {
    ...mesh,
    apps: async () => [...(await mesh.fake.apps()), await billing()],
    status: billing,
    events: (app) =>
      [150, 90, 30].map((seconds) => ({
        app,
        node: 'node-1',
        instance: `${app}-${seconds}`,
        version: '1.9.0',
        type: 'ended',
        atMs: Date.now() - seconds * 1_000,
        reason: app === 'billing' ? reason : null,
      })),
  };
}

const endpointOf = (app: string, scheme: string): Endpoint => ({
  app,
  url: `${scheme}://127.0.0.1:30001`,
  node: 'node-1',
  instance: `${app}-1`,
  generation: 1,
});

function withReverted(status: AppStatus): AppStatus {
  const [newest] = status.deployments;
  if (newest === undefined) return status;
  const reverted = {
    ...newest,
    generation: newest.generation + 1,
    version: '3.0.0',
    outcome: 'reverted' as const,
    reason: {
      code: 'MESH_ERR_INSTANCE_EXITED',
      message: 'hello-7 ended before it was healthy.',
      logTail: ['Error: no database'],
    },
  };
  return { ...status, deployments: [reverted, ...status.deployments] };
}
