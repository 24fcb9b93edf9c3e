/** Current and historical resource usage of apps, instances and servers. */
import { statfs } from 'node:fs/promises';
import { freemem, hostname, totalmem, uptime } from 'node:os';
import type { Plan } from '../../../machines/workload/plan.ts';
import type { AppDisk, ServerLoad, Trend, UsageLine } from '../../dashboard/ui/views.types.ts';
import { AppUsage, type AppSample } from '../../dashboard/views/app-usage.ts';
import type { ServerState, MeshUsage } from '../../dashboard/views/mesh-source.types.ts';
import {
  SAMPLE_MS,
  SampleRing,
  UsageHistory,
  usageOfAll,
} from '../../dashboard/views/usage-history.ts';
import { CpuLoad } from '../../system/cpu-load.ts';
import type { InstanceEvent } from '../../workload/instance-events.ts';
import { usageOf } from '../../workload/process/usage.ts';
import type { MeshParts } from '../compose.ts';
import type { ServerRoute } from '../servers/server-listener.ts';
import type { MachineView } from '../servers/servers.ts';
import type { NoticesView } from '../alerts/alert-control.ts';
import { Disk } from './disk.ts';
import { TrafficHistory } from './traffic-history.ts';
import type { TrafficRequest, UsageControl } from './usage-control.ts';

type UsageByName = Readonly<Record<string, UsageLine>>;

/** One server's measurements, as plain JSON. */
export interface Measured {
  readonly load: ServerLoad;
  readonly apps: UsageByName;
  readonly instances: UsageByName;
  /** Recent instance events. */
  readonly events: readonly InstanceEvent[];
  /** The server's incidents and alert channels. Absent while the server starts. */
  readonly notices?: NoticesView;
}

/** Calls within this interval share the previous result. */
const SPACING_MS = 500;
/** How long a busy server's last response is used in place of a new one. */
const BUSY_MS = 15_000;
/** Rates are computed over this window, which holds two samples. */
const WINDOW_MS = 1.3 * SAMPLE_MS;

/** How often disk usage is measured while a dashboard is open. */
const DISK_MS = 30_000;

/** Shares the result of one query among callers that arrive within `SPACING_MS`. */
class SharedQuery<Value> {
  readonly #query: () => Promise<Value>;
  #last: Promise<Value> | undefined;
  #atMs = -Infinity;

  constructor(query: () => Promise<Value>) {
    this.#query = query;
  }

  get(): Promise<Value> {
    const nowMs = performance.now();
    if (this.#last !== undefined && nowMs - this.#atMs < SPACING_MS) return this.#last;
    this.#atMs = nowMs;
    return (this.#last = this.#query());
  }
}

export class Measurements {
  readonly #parts: MeshParts;
  readonly #usage = new AppUsage(WINDOW_MS);
  readonly #history = new UsageHistory();
  readonly #cpu = new CpuLoad();
  readonly #cpuHistory = new SampleRing();
  /** The instance events of the other servers. */
  #events: readonly InstanceEvent[] = [];
  readonly #responses = new Map<string, { readonly measured: Measured; readonly atMs: number }>();
  readonly #lostSinceMs = new Map<string, number>();
  readonly #own = new SharedQuery(() => this.#measureOwn());
  readonly #all = new SharedQuery(() => this.#measureAll());
  readonly #disk: Disk;
  readonly #traffic: TrafficHistory;
  #disks: ReadonlyMap<string, AppDisk> = new Map();
  #diskRequest = { atMs: -Infinity, changes: -1 };
  /** The current generation of each app. */
  #generations: ReadonlyMap<string, number> = new Map();
  readonly #unwatch: () => void;

  readonly control: UsageControl = {
    diskUsage: () => this.#disk.all(),
    traffic: (request) => this.#traffic.traffic(request),
  };

  /** The routes that other servers can call. */
  readonly routes: Readonly<Record<string, ServerRoute>> = {
    measured: () => this.own(),
    disk: () => this.#disk.own(),
    tallies: ({ body }) => this.#traffic.own(body as TrafficRequest),
  };

  /** Returns this server's alert state. */
  alerts: (() => NoticesView) | undefined;

  constructor(parts: MeshParts) {
    this.#parts = parts;
    this.#disk = new Disk(parts);
    this.#traffic = new TrafficHistory(parts, (app) => this.#generations.has(app));
    this.#unwatch = parts.fabric.watchPlans((plans) => this.#forgetRemoved(plans));
  }

  /** The latest alert state reported by each other server. */
  readonly alertsElsewhere = (): ReadonlyMap<string, NoticesView> =>
    new Map(
      [...this.#responses].flatMap(([name, { measured }]) =>
        measured.notices ? [[name, measured.notices] as const] : [],
      ),
    );

  async close(): Promise<void> {
    this.#unwatch();
    this.#disk.stop();
    await this.#traffic.close();
  }

  /** This server's measurements. */
  own(): Promise<Measured> {
    return this.#own.get();
  }

  /** The measurements of all servers that respond within a second. */
  all(): Promise<MeshUsage> {
    return this.#all.get();
  }

  /** Null for an app that did not exist at the last sample. */
  trendOf(app: string): Trend | null {
    return this.#history.of(app);
  }

  /**
   * Returns the cached disk usage and refreshes it in the background, so that the dashboard never
   * waits.
   */
  diskOf(app: string): AppDisk | undefined {
    const { packages, ports } = this.#parts;
    const [nowMs, { atMs, changes }] = [performance.now(), this.#diskRequest];
    if (nowMs - atMs > (changes === packages.changes ? DISK_MS : DISK_MS / 10)) {
      const request = (this.#diskRequest = { atMs: nowMs, changes: packages.changes });
      this.#disk.all().then(
        ({ apps, missing }) => {
          this.#disks = new Map(apps.map((one) => [one.app, one]));
          if (missing.length > 0) request.changes = -1;
        },
        (error: unknown) => ports.warn('measuring disk usage', error),
      );
    }
    return this.#disks.get(app);
  }

  /** An app's instance events on all servers, oldest first. */
  eventsOf(app: string): readonly InstanceEvent[] {
    const others = this.#events.filter((one) => one.app === app);
    return [...this.#parts.instanceEvents.of(app), ...others].toSorted((a, b) => a.atMs - b.atMs);
  }

  /**
   * Drops the history of removed and recreated apps. A server that was cut off sees only that the
   * generation went down.
   */
  #forgetRemoved(plans: readonly Plan[]): void {
    const before = this.#generations;
    this.#generations = new Map(plans.map(({ app, generation }) => [app, generation]));
    for (const [app, generation] of before) {
      if ((this.#generations.get(app) ?? 0) >= generation) continue;
      this.#parts.instanceEvents.forget(app);
      this.#events = this.#events.filter((one) => one.app !== app);
      this.#history.forget(app);
      this.#traffic.forget(app);
      this.#parts.jobRuns
        .forget(app)
        .catch((error: unknown) =>
          this.#parts.ports.warn(`removing the job history of ${app}`, error),
        );
    }
  }

  /** Adds one sample to the histories. Call it every `SAMPLE_MS`. */
  async sample(): Promise<void> {
    const atMs = performance.now();
    const own = await this.own();
    const { apps, machines: servers } = await this.all();
    this.#history.add(atMs, apps);
    this.#cpuHistory.add(atMs, servers[0]?.load?.cpuPercent ?? null);
    await this.#traffic.sample(own.apps);
  }

  async #measureAll(): Promise<MeshUsage> {
    const { servers, server, agents, fabric } = this.#parts;
    const own = await this.own();
    const name = servers === undefined ? hostname() : server;
    const views = servers?.view() ?? [];
    const addressOf = (of: string) => views.find((one) => one.name === of)?.address ?? null;
    const others = views.filter((one) => one.name !== name);
    const known = others.length === 0 ? [] : await fabric.agents();
    const measured: Measured[] = [own];
    const states = await Promise.all(
      others.map(async (other): Promise<ServerState> => {
        const found = await this.#measureOther(other);
        if (found) measured.push(found);
        return {
          name: other.name,
          address: other.address,
          nodes: known.flatMap((one) => (one.machine === other.name ? [one.node] : [])),
          load: found?.load ?? null,
          lostSinceMs: this.#lostSince(other.name, found !== undefined),
        };
      }),
    );
    this.#events = measured.slice(1).flatMap(({ events }) => events);
    const address = addressOf(name);
    return {
      machines: [{ name, address, nodes: agents, load: own.load, lostSinceMs: null }, ...states],
      apps: sumAcrossServers(measured.map(({ apps }) => apps)),
      instances: sumAcrossServers(measured.map(({ instances }) => instances)),
    };
  }

  /** If a live server is too busy to respond, its recent measurements are reused. */
  async #measureOther({
    name,
    state,
  }: Pick<MachineView, 'name' | 'state'>): Promise<Measured | undefined> {
    const { servers, ports } = this.#parts;
    try {
      const measured = await servers?.links.json<Measured>(name, '/measured', {
        isRepeated: true,
      });
      if (measured) this.#responses.set(name, { measured, atMs: performance.now() });
      return measured;
    } catch (error) {
      const last = this.#responses.get(name);
      if (state === 'alive' && last && performance.now() - last.atMs < BUSY_MS)
        return last.measured;
      this.#responses.delete(name);
      if (state === 'alive') ports.warn(`measurements of ${name}`, error);
      return undefined;
    }
  }

  #lostSince(server: string, isReachable: boolean): number | null {
    if (isReachable) this.#lostSinceMs.delete(server);
    else if (!this.#lostSinceMs.has(server)) this.#lostSinceMs.set(server, Date.now());
    return this.#lostSinceMs.get(server) ?? null;
  }

  async #measureOwn(): Promise<Measured> {
    const atMs = performance.now();
    const { apps, instances } = await this.#poll();
    // The `#` prefix cannot collide with an app name.
    const keyed = [...instances].map(([name, sample]) => [`#${name}`, sample] as const);
    const usage = this.#usage.since(atMs, new Map([...apps, ...keyed]));
    const of = (names: Iterable<string>, sign = ''): UsageByName =>
      Object.fromEntries(
        [...names].flatMap((name) => {
          const line = usage.get(sign + name);
          return line ? [[name, line] as const] : [];
        }),
      );
    const load = await this.#load(atMs);
    const events = this.#parts.instanceEvents.newest();
    const alerts = this.alerts?.();
    return {
      load,
      apps: of(apps.keys()),
      instances: of(instances.keys(), '#'),
      events,
      ...(alerts && { notices: alerts }),
    };
  }

  /** Samples only local instances, because a pid is meaningless on another server. */
  async #poll() {
    const { fabric, agents, edge } = this.#parts;
    const records = (await fabric.instances()).filter(({ node: agent }) => agents.includes(agent));
    const groups = usageOf(new Set(records.flatMap((one) => one.process?.pid ?? [])));
    const counted = edge()?.counters().apps ?? {};
    const sampleOf = (own: typeof records, counters: AppSample['counters']): AppSample => ({
      counters,
      processes: new Map(
        own.flatMap(({ process }) => {
          const used = process === null ? undefined : groups.get(process.pid);
          return process === null || used === undefined ? [] : [[process.pid, used] as const];
        }),
      ),
    });
    const byApp = Map.groupBy(records, ({ app }) => app);
    const apps = await fabric.apps();
    return {
      apps: new Map(apps.map((app) => [app, sampleOf(byApp.get(app) ?? [], counted[app])])),
      instances: new Map(records.map((one) => [one.instance, sampleOf([one], undefined)])),
    };
  }

  async #load(atMs: number): Promise<ServerLoad> {
    // If the file system cannot report its usage, still report everything else.
    const disk = await statfs(this.#parts.paths.home).catch(() => undefined);
    const totalBytes = totalmem();
    return {
      cores: this.#cpu.cores,
      cpuPercent: this.#cpu.percent(atMs),
      memory: { usedBytes: totalBytes - freemem(), totalBytes },
      disk: disk
        ? {
            usedBytes: (disk.blocks - disk.bfree) * disk.bsize,
            totalBytes: (disk.blocks - disk.bfree + disk.bavail) * disk.bsize,
          }
        : null,
      upSinceMs: Math.round(Date.now() / 1_000 - uptime()) * 1_000,
      trend: this.#cpuHistory.series,
    };
  }
}

function sumAcrossServers(all: readonly UsageByName[]): ReadonlyMap<string, UsageLine> {
  const names = new Set(all.flatMap((one) => Object.keys(one)));
  return new Map(
    [...names].map((name) => [name, usageOfAll(all.flatMap((one) => one[name] ?? []))]),
  );
}
