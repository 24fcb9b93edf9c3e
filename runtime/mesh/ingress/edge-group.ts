/** A multi-process edge. All processes accept from the same sockets and have the same routes. */
import { fork, type ChildProcess } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { pause, type Clock, type TimerId } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import type { Backoff } from '../../../supervisor/index.ts';
import { backoffDelayMs } from '../../../supervisor/supervisor.ts';
import {
  sumOf,
  type AccessLog,
  type EdgeCounters,
  type EdgeFailureListener,
} from '../../edge/telemetry.ts';
import type { Edge } from '../../edge/edge.ts';
import type { EdgeErrorCode } from '../../edge/errors.ts';
import type { ListenAddress } from '../../edge/listen-address.ts';
import type { RoutingTable } from '../../edge/routing-table.ts';
import type { Certificates } from '../../edge/tls/certificates.ts';
import { callsOver, type Remote } from '../../system/process-calls.ts';
import { ownListenersAt } from '../../workload/process/tcp-listeners.ts';
import type { EdgeProcess, EdgeProcessOptions, EdgeRuntime } from './edge-process.ts';
import type { ServerLinks } from '../servers/server-links.ts';

export interface EdgeGroupOptions {
  /** The edge in this process, which is the first of the group. */
  readonly edge: Edge;
  /** The number of additional processes. */
  readonly others: number;
  /** The settings for each additional process. */
  readonly settings: () => Promise<Omit<EdgeProcessOptions, 'port' | 'sockets'>>;
  readonly routes: RoutingTable;
  readonly certificates: Certificates | undefined;
  /** The links to other servers, if there are any. */
  readonly links: Pick<ServerLinks, 'unreachable' | 'onReachability'> | undefined;
  readonly accessLog: AccessLog | undefined;
  readonly onFailure: EdgeFailureListener;
  readonly processOf: EdgeRuntime['processOf'];
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: (about: string, error: unknown) => void;
}

interface Member {
  readonly child: ChildProcess;
  readonly calls: Remote<EdgeProcess>;
  counters: EdgeCounters | null;
  isListening: boolean;
}

/** Evaluated lazily, because a bundled program has no module URL. */
const program = (): string => fileURLToPath(new URL('./edge-process.ts', import.meta.url));
/** The first descriptor after stdin, stdout, stderr and the IPC channel. */
const SOCKETS_FD = 4;
/**
 * A process that is unresponsive for this long is killed, because it may be routing to instances
 * that no longer exist.
 */
const RESPONSE_MS = 10_000;
/** The start timeout, allowing for a busy server. */
const START_MS = 60_000;
const BACKOFF: Backoff = {
  minMs: 1_000,
  maxMs: 30_000,
  factor: 2,
  jitter: 0.2,
  resetAfterMs: 60_000,
};
const COUNT_MS = 1_000;

const NO_COUNTERS: EdgeCounters = { apps: {}, connections: 0, accepted: 0, refusals: {} };

class EdgeGroup implements Edge {
  readonly #options: EdgeGroupOptions;
  readonly #members = new Set<Member>();
  /** The accumulated counters of processes that have exited. */
  #exited = NO_COUNTERS;
  #timer: TimerId = undefined;
  #isStarted = false;
  readonly #closing = new AbortController();

  constructor(options: EdgeGroupOptions) {
    this.#options = options;
    const { routes, certificates, links } = options;
    routes.follower = {
      publish: (...change) => this.#notify((calls) => calls.publish(...change)),
      setAvailable: (...change) => this.#notify((calls) => calls.setAvailable(...change)),
      setDrained: (isDrained) => this.#notify((calls) => calls.setDrained(isDrained)),
      spent: (...client) => this.#notify((calls) => calls.spent(...client)),
      drain: async (instance, deadlineMs) => {
        const drained = await this.#callAll((one) => one.drain(instance, deadlineMs), deadlineMs);
        return { cancelled: cancelledOf(drained) };
      },
    };
    if (certificates)
      certificates.onChange = (change) => this.#notify((calls) => calls.certificateChanged(change));
    if (links)
      links.onReachability = (...change) => this.#notify((calls) => calls.setSilent(...change));
  }

  async listen(): ReturnType<Edge['listen']> {
    const listening = await this.#options.edge.listen();
    if (!this.#isStarted) {
      this.#isStarted = true;
      for (let count = 0; count < this.#options.others; count++) void this.#keepRunning();
      this.#count();
    }
    return listening;
  }

  get addresses(): readonly ListenAddress[] {
    return this.#options.edge.addresses;
  }

  keepSockets(): Promise<readonly ListenAddress[]> {
    return this.#options.edge.keepSockets();
  }

  async close(deadlineMs: number, idleMs = 0): Promise<{ readonly cancelled: number }> {
    this.#closing.abort();
    this.#options.clock.clearTimeout(this.#timer);
    const [own, others] = await Promise.all([
      this.#options.edge.close(deadlineMs, idleMs),
      this.#callAll((calls) => calls.close(deadlineMs, idleMs), deadlineMs),
    ]);
    for (const { child } of this.#members) if (child.connected) child.disconnect();
    return { cancelled: own.cancelled + cancelledOf(others) };
  }

  async leave(idleMs: number): Promise<void> {
    await Promise.all([
      this.#options.edge.leave(idleMs),
      this.#callAll((calls) => calls.leave(idleMs), idleMs),
    ]);
  }

  closeWebSockets(): void {
    this.#options.edge.closeWebSockets();
    this.#notify((calls) => calls.closeWebSockets());
  }

  /** The counters of the other processes are up to a second old. */
  counters(): EdgeCounters {
    const others = [...this.#members].map(({ counters }) => counters ?? NO_COUNTERS);
    return sumCounters(this.#apps(), [this.#options.edge.counters(), this.#exited, ...others]);
  }

  readonly #apps = (): string[] => [...this.#options.routes.routes()].map(({ app }) => app);

  /** Keeps one additional process running. Each has its own backoff, like a supervised child. */
  async #keepRunning(): Promise<void> {
    const { clock, random, warn } = this.#options;
    const { signal } = this.#closing;
    for (let failures = 0; !signal.aborted; failures++) {
      const startedMs = clock.monotonicNow();
      await this.#run().catch((error: unknown) => warn('starting an edge process', error));
      if (signal.aborted) return;
      if (clock.monotonicNow() - startedMs >= BACKOFF.resetAfterMs) failures = 0;
      warn('the edge', 'An edge process exited and is being restarted.');
      await pause(clock, backoffDelayMs(BACKOFF, failures, random), signal);
    }
  }

  /** Starts a process, and resolves when it has exited. */
  async #run(): Promise<void> {
    const { edge, routes, certificates, links, settings } = this.#options;
    const given = await settings();
    if (this.#closing.signal.aborted) return;
    const listeners = ownListenersAt(edge.addresses);
    const sockets = listeners.map(({ host, port }, at) => ({ host, port, fd: SOCKETS_FD + at }));
    const child = fork(program(), {
      execArgv: [],
      serialization: 'advanced',
      stdio: ['ignore', 'inherit', 'inherit', 'ipc', ...listeners.map(({ fd }) => fd)],
    });
    const calls = callsOver<EdgeProcess, EdgeRuntime>(child, this.#runtimeFor(child));
    const member: Member = { child, calls, counters: null, isListening: false };
    this.#members.add(member);
    // After `error`, either `exit` follows or the process never started.
    const exited = new Promise((resolve) => child.on('error', resolve).once('exit', resolve)).then(
      () => this.#forget(member),
    );
    const port = edge.addresses[0]?.port ?? 0;
    this.#notifyOne(member, (own) => own.open({ ...given, port, sockets }));
    for (const change of certificates?.all() ?? [])
      this.#notifyOne(member, (own) => own.certificateChanged(change));
    if (routes.isDrained) this.#notifyOne(member, (own) => own.setDrained(true));
    for (const server of links?.unreachable() ?? [])
      this.#notifyOne(member, (own) => own.setSilent(server, true));
    for (const { app, targets, settings: ofApp } of routes.routes()) {
      const published = targets.filter(({ isDraining }) => !isDraining);
      this.#notifyOne(member, (own) =>
        own.publish(
          app,
          published.map(({ target }) => target),
          ofApp,
        ),
      );
      for (const { isAvailable, target } of published)
        if (!isAvailable)
          this.#notifyOne(member, (own) => own.setAvailable(target.instance, false));
    }
    void this.#callOne(member, (own) => own.listen()).then(() => (member.isListening = true));
    await exited;
  }

  #runtimeFor(child: ChildProcess): EdgeRuntime {
    const { routes, accessLog, onFailure, processOf, clock } = this.#options;
    return {
      log: (app, lines) => accessLog?.write(app, lines),
      failed: (failure) => routes.routeOf(failure.app)?.failures.add(failure, onFailure),
      processOf,
      warn: (message) => this.#options.warn('the edge', message),
      spent: (app, client) => {
        routes.routeOf(app)?.rates.spend(client, clock.monotonicNow());
        for (const member of this.#members)
          if (member.child !== child) this.#notifyOne(member, (own) => own.spent(app, client));
      },
    };
  }

  #forget(member: Member): void {
    this.#members.delete(member);
    const apps = Object.entries(member.counters?.apps ?? {});
    const last = {
      ...(member.counters ?? NO_COUNTERS),
      connections: 0,
      apps: Object.fromEntries(apps.map(([app, counted]) => [app, { ...counted, inFlight: 0 }])),
    };
    this.#exited = sumCounters(this.#apps(), [this.#exited, last]);
  }

  #notify(call: (calls: Remote<EdgeProcess>) => Promise<unknown>): void {
    for (const member of this.#members) this.#notifyOne(member, call);
  }

  #notifyOne(member: Member, call: (calls: Remote<EdgeProcess>) => Promise<unknown>): void {
    void this.#callOne(member, call);
  }

  #callAll<Result>(
    call: (calls: Remote<EdgeProcess>) => Promise<Result>,
    extraMs: number,
  ): Promise<readonly (Result | undefined)[]> {
    return Promise.all([...this.#members].map((one) => this.#callOne(one, call, extraMs)));
  }

  /** Resolves to undefined if the process exits, or is killed, before it responds. */
  async #callOne<Result>(
    { child, calls, isListening }: Member,
    call: (calls: Remote<EdgeProcess>) => Promise<Result>,
    extraMs = 0,
  ): Promise<Result | undefined> {
    const { clock, warn } = this.#options;
    const deadlineMs = extraMs + (isListening ? RESPONSE_MS : START_MS);
    const timer = clock.setTimeout(() => void child.kill('SIGKILL'), deadlineMs);
    try {
      return await call(calls);
    } catch (error) {
      if (child.connected) warn('an edge process', error);
      return undefined;
    } finally {
      clock.clearTimeout(timer);
    }
  }

  #count(): void {
    this.#timer = this.#options.clock.setTimeout(() => {
      const requests = [...this.#members].map(async (member) => {
        member.counters =
          (await this.#callOne(member, (calls) => calls.counters())) ?? member.counters;
      });
      void Promise.all(requests).then(() => this.#closing.signal.aborted || this.#count());
    }, COUNT_MS);
  }
}

/** Creates an edge that starts its additional processes as soon as it listens. */
export const createEdgeGroup = (options: EdgeGroupOptions): Edge => new EdgeGroup(options);

const cancelledOf = (ended: readonly ({ readonly cancelled: number } | undefined)[]): number =>
  ended.reduce((sum, one) => sum + (one?.cancelled ?? 0), 0);

function sumCounters(apps: readonly string[], all: readonly EdgeCounters[]): EdgeCounters {
  const total = (pick: (one: EdgeCounters) => number | undefined): number =>
    all.reduce((sum, one) => sum + (pick(one) ?? 0), 0);
  const codes = new Set(all.flatMap(({ refusals }) => Object.keys(refusals) as EdgeErrorCode[]));
  const [lastOverload] = all
    .flatMap((one) => one.lastOverload ?? [])
    .toSorted((a, b) => b.atMs - a.atMs);
  return {
    ...(lastOverload && { lastOverload }),
    apps: Object.fromEntries(
      apps.map((app) => [app, sumOf(all.flatMap((one) => one.apps[app] ?? []))]),
    ),
    connections: total(({ connections }) => connections),
    accepted: total(({ accepted }) => accepted),
    refusals: Object.fromEntries(
      [...codes].map((code) => [code, total(({ refusals }) => refusals[code])]),
    ),
  };
}
