/** A mesh of records: every question has an answer, and nothing runs. */
import { TerminalError } from '../../../machines/kernel/coded-error.ts';
import type { Deployment, Outcome, Plan, Reason } from '../../../machines/workload/plan.ts';
import type {
  ConfigureRequest,
  MeshControl,
  RunRequest,
  ScaleRequest,
} from '../../../runtime/mesh/control/mesh-control.ts';
import { MESH_API } from '../../../runtime/mesh/control/operations.ts';
import {
  CERTIFICATES,
  DIGEST_1,
  DIGEST_2,
  EPOCH_MS,
  deploymentOf,
  planOf,
  progressOf,
  rowsOf,
  statusOf,
  treeOf,
} from './records.ts';

export interface FakeMesh extends MeshControl {
  /** How the next deployments end. Default: succeeded. */
  next: { outcome: Outcome; reason: Reason | null };
  /** Each call as it arrived, in order. */
  readonly calls: readonly { readonly method: string; readonly argument: unknown }[];
  /** Followers wait for this before the last step. Default: at once. */
  beforeEnd: () => Promise<void>;
}

interface Call {
  readonly method: string;
  readonly argument: unknown;
}

/** Knows `hello` (succeeded, two instances) unless it is made `empty`. */
export function createFakeMesh(options: { readonly empty?: boolean } = {}): FakeMesh {
  const store = new Store(options.empty === true);
  const calls: Call[] = [];
  const mesh = {
    next: { outcome: 'succeeded', reason: null } as FakeMesh['next'],
    calls,
    beforeEnd: () => Promise.resolve(),
    ...questions(store),
    ...changes(store, (method, argument) => calls.push({ method, argument })),
    async *logs() {
      yield { lines: [], silent: [] };
    },
    async *follow(app: string, generation: number) {
      calls.push({ method: 'follow', argument: { app, generation } });
      const pending = store.deployment(app, generation);
      yield progressOf(pending, 0);
      yield progressOf(pending, 1);
      await mesh.beforeEnd();
      yield progressOf(store.end(app, generation, mesh.next), 2);
    },
  };
  // Whatever else the table has is noted, and has no answer.
  const others = Object.keys(MESH_API.operations)
    .filter((method) => !(method in mesh))
    .map((method) => [method, async (argument: unknown) => void calls.push({ method, argument })]);
  return Object.assign(mesh, Object.fromEntries(others)) as unknown as FakeMesh;
}

/** Deployments by app, newest first. */
class Store {
  readonly apps = new Map<string, Deployment[]>();

  constructor(isEmpty: boolean) {
    const request = { app: 'hello', digest: DIGEST_1, min: 2, max: 2 };
    if (!isEmpty) this.apps.set('hello', [deploymentOf(request, 1, 'succeeded')]);
  }

  history(app: string): Deployment[] {
    const found = this.apps.get(app);
    if (found !== undefined) return found;
    throw new TerminalError('MESH_ERR_FABRIC_UNKNOWN_APP', `No app ${app} is known.`, {
      hint: 'List the apps with `mesh ps`.',
    });
  }

  deployment(app: string, generation: number): Deployment {
    return this.history(app).find((row) => row.generation === generation) as Deployment;
  }

  publish(run: RunRequest): Plan {
    const history = this.apps.get(run.app) ?? [];
    const deployment = deploymentOf(run, (history[0]?.generation ?? 0) + 1, 'pending');
    this.apps.set(run.app, [deployment, ...history]);
    return planOf(deployment);
  }

  again(app: string, change: Partial<RunRequest>): Plan {
    return this.publish({ ...(this.history(app)[0] as Deployment), ...change, app });
  }

  end(app: string, generation: number, how: FakeMesh['next']): Deployment {
    const history = this.history(app);
    const pending = this.deployment(app, generation);
    const ended = { ...pending, ...how, endedAtMs: EPOCH_MS + 1_500 };
    history[history.indexOf(pending)] = ended;
    return ended;
  }
}

const TREE = treeOf('mesh', [treeOf('mesh/edge'), treeOf('mesh/agents', [], 2)]);

const questions = (store: Store) => ({
  info: async () => ({
    version: '1.0.0',
    pid: process.pid,
    home: '/somewhere/.mesh',
    edgeUrl: 'http://127.0.0.1:8080',
    nodes: ['node-1', 'node-2', 'node-3'],
    startedAt: new Date(EPOCH_MS).toISOString(),
    limits: ['cpu', 'memory', 'pids'],
  }),
  ps: async () => [...store.apps.keys()].flatMap(rowsOf),
  machines: async () => [],
  silentMachines: async () => [],
  certificates: async () => CERTIFICATES,
  notices: async () => ({ receivers: [], troubles: [] }),
  apps: async () => [...store.apps].map(([app, history]) => statusOf(app, history)),
  status: async (app: string) => statusOf(app, store.history(app)),
  history: async (app: string) => store.history(app),
  endpoints: async (app: string) => statusOf(app, store.history(app)).endpoints,
  setBudget: async (budget: { app: string }) => ({
    maxInstances: 0,
    cpuMilli: 0,
    memoryMb: 0,
    ...budget,
  }),
  inspect: async () => ({ url: 'http://127.0.0.1:9091/?token=once', port: 9091 }),
  describe: async () => TREE,
  trees: async () => ({ answers: [{ machine: 'local', answer: TREE }], silent: [] }),
  instanceUsage: async () => ({ answers: [], silent: [] }),
  actorProblems: async () => [],
  diskUsage: async () => ({ apps: [], missing: [] }),
  async *record() {
    yield '{"format":"mesh-recording","version":1,"writer":"0","title":"mesh","startedAtMs":0}';
    yield '{"type":"end","why":"asked","atMs":1}';
  },
  metrics: async () => '# TYPE mesh_build_info gauge\nmesh_build_info{version="0.1.0"} 1\n',
});

const changes = (store: Store, note: (method: string, argument: unknown) => void) => ({
  run: async (run: RunRequest) => {
    note('run', run);
    return store.publish(run);
  },
  configure: async (request: ConfigureRequest) => {
    note('configure', request);
    return store.again(request.app, {});
  },
  settings: async () => ({ env: { LOG: 'debug' }, secrets: ['DATABASE_PASSWORD'] }),
  scale: async ({ app, ...range }: ScaleRequest) => {
    note('scale', { app, ...range });
    return store.again(app, range);
  },
  rollback: async (app: string, generation?: number) => {
    note('rollback', { app, generation });
    return store.again(app, { digest: DIGEST_2 });
  },
  restart: async (app: string) => {
    note('restart', app);
    return store.again(app, {});
  },
  stopApp: async (app: string): Promise<Plan> => {
    note('stop', app);
    return { ...store.again(app, { min: 0, max: 0 }), intent: 'stop' };
  },
  remove: async (app: string) => {
    note('remove', app);
    store.history(app);
    store.apps.delete(app);
  },
});
