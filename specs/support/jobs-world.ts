/** Servers that run cron jobs: a real tree, fabric and history, with fake processes and virtual time. */
import { expect, vi } from 'vitest';
import { JobRuns } from '../../runtime/mesh/jobs/job-runs.ts';
import { Jobs } from '../../runtime/mesh/jobs/jobs.ts';
import { JobClaims } from '../../runtime/mesh/servers/job-claims.ts';
import { createTree } from '../../supervisor/index.ts';
import { etcdKey } from './etcd-key.ts';
import { inMemory, planRequest } from './fabric-world.ts';
import { FakeHost } from './fake-processes.ts';
import { scratch } from './scratch.ts';
import { child, seededRandom } from './supervised.ts';
import { until } from './until.ts';
import { playedFiles } from './workload-tree.ts';

export const JOBS = 'mesh/background/jobs';
const MINUTE_MS = 60_000;

/** The app `hello` is due every minute. Its process runs until it is ended, and behaves as `mode` says. */
export async function jobsWorld({
  manifest = {},
  names = ['a'],
  isReplicated = true,
  mode = 'no_listen',
} = {}) {
  const folder = scratch();
  const store = inMemory({ server: 'a' });
  const { fabric, clock } = store;
  const host = new FakeHost(clock);
  const ports = {
    clock,
    fabric,
    random: seededRandom(1),
    ports: host.portPicker(),
    processes: host.processes(),
    files: playedFiles({}, () => ({ SAMPLE_MODE: mode })),
    logs: { prepare: async () => '/log', limit: () => () => {} },
    variables: { of: async () => ({}) },
    warn: vi.fn((about, error) => expect.fail(`${about}: ${String(error)}`)),
  };
  const repo = { manifest: async (_digest) => ({ schedule: '* * * * *', ...manifest }) };
  const etcd = etcdKey();
  const routes = new Map();
  /** The servers that do not respond. */
  const unreachable = new Set();
  /** The servers whose disk is full. */
  const full = new Set();
  const json = (server, path) =>
    routes.get(`${server} ${path.split('/')[1]}`)({ url: new URL(path, 'https://server') });
  const servers = [];

  /** Lets virtual time pass until `work` has settled. */
  async function finish(work, stepMs = 1) {
    let isDone = false;
    void Promise.allSettled([work]).then(() => (isDone = true));
    await until(async () => isDone || void (await clock.advance(stepMs)));
    return work;
  }

  /** A second start with the same name finds the history of the first. */
  async function start(own) {
    const peers = {
      claims: new JobClaims(etcd, '/mesh', { records: isReplicated ? etcd : new Map() }),
      route: (name, handler) => routes.set(`${own} ${name}`, handler),
      others: () => names.filter((other) => other !== own && !unreachable.has(other)),
      isUnreachable: (other) => unreachable.has(other),
      store: { etcd, prefix: '/mesh' },
      controlPlane: { lacksQuorum: false },
      view: () => names.map((name) => ({ name })),
      hasFullDisk: (other) => full.has(other),
      links: { json },
    };
    const runs = new JobRuns(ports, folder.file(own));
    const parts = { fabric, clock, ports, repo, server: own, jobRuns: runs, agents: [own] };
    if (names.length > 1) parts.servers = peers;
    const jobs = new Jobs(parts);
    const background = { id: 'background', type: 'supervisor', children: [jobs.spec()] };
    const root = { id: 'mesh', type: 'supervisor', strategy: 'rest_for_one', intensity: 9 };
    const children = [child('first'), background];
    const tree = createTree({ ...root, children }, { clock, random: ports.random });
    parts.tree = tree;
    const stop = () =>
      finish(
        tree.stop().then(() => runs.close()),
        500,
      );
    const server = { jobs, runs, tree, claims: peers.claims, stop };
    servers.push(server);
    await tree.start();
    await scheduled(server);
    return server;
  }

  /** Resolves when the app's child has checked the schedule and waits for the next time. */
  const scheduled = ({ tree }, app = 'hello') =>
    until(async () => {
      await clock.advance(0);
      const snapshot = tree.snapshotOf(`${JOBS}/${app}`);
      return snapshot?.value === 'waiting' && snapshot.context.delayMs > 0;
    });

  const deploy = (request = {}) => fabric.publishPlan(planRequest({ min: 0, max: 0, ...request }));
  await deploy();
  for (const name of names) await start(name);
  const history = (app = 'hello') => names.flatMap((_, at) => servers[at].runs.history(app));
  const toNextMinute = () => clock.advance(MINUTE_MS - (clock.now() % MINUTE_MS));
  return {
    ...store,
    ...servers[0],
    servers,
    unreachable,
    full,
    host,
    ports,
    processes: ports.processes,
    repo,
    folder,
    start,
    scheduled,
    deploy,
    finish,
    history,
    toNextMinute,
    /** Advances to the next scheduled time, and returns what the servers recorded for it. */
    async nextMinute(app = 'hello') {
      await toNextMinute();
      const due = new Date(clock.now()).toISOString();
      const rows = () => servers.flatMap(({ runs }) => runs.rows());
      const recorded = () => history(app).filter((run) => run.due === due);
      await until(() => recorded().length > 0 && rows().every(({ state }) => state !== 'starting'));
      // The other servers notice the claim only after a pause.
      const hasRun = ({ runs }) => runs.history(app).some((run) => run.due === due);
      await scheduled(servers.find(hasRun), app);
      return recorded();
    },
    /** Starts a run as `mesh job run` does. */
    async runByHand({ jobs } = servers[0]) {
      const before = host.running.length;
      const steps = Array.fromAsync(jobs.run('hello'));
      // A spec that cares about the outcome awaits `steps`.
      steps.catch(() => undefined);
      await until(() => host.running.length > before);
      return { steps };
    },
    /** Ends the oldest process, and waits until that is recorded. */
    async exit(exitCode = 0) {
      const [{ identity, spec }] = host.running;
      host.end(identity.pid, { exitCode, signal: null });
      await clock.advance(1);
      const isActive = ({ runs }) => runs.rows().some((row) => row.instance === spec.instance);
      await until(() => !servers.some(isActive));
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(servers.map(({ stop }) => stop()));
      await store[Symbol.asyncDispose]();
      folder[Symbol.dispose]();
    },
  };
}
