/**
 * Several weeks of traffic and usage history per app. Each server stores what it has observed and
 * queries the others for theirs.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import type { AppCountersSnapshot } from '../../edge/telemetry.ts';
import type { Traffic, UsageLine } from '../../dashboard/ui/views.types.ts';
import { SAMPLE_MS } from '../../dashboard/views/usage-history.ts';
import type { MeshParts } from '../compose.ts';
import { unknownApp } from '../apps/mesh-view.ts';
import { broadcast } from '../servers/broadcast.ts';
import { FINE_MS, HOUR_MS, Tallies, tallyStartOf } from './tallies.sqlite.ts';
import { EMPTY, trafficSince, combine, periodOf, sumOf, visitsIn, type Tally } from './tally.ts';
import type { TrafficRequest } from './usage-control.ts';

/** A longer gap between samples means that the server was suspended. */
const GAP_MS_MAX = 6 * SAMPLE_MS;

export class TrafficHistory {
  readonly #parts: MeshParts;
  readonly #path: string;
  readonly #isApp: (app: string) => boolean;
  /** Unsaved tallies by app, all for the five-minute period that contains `#sampledAtMs`. */
  readonly #unsaved = new Map<string, Tally>();
  #counted: Readonly<Record<string, AppCountersSnapshot>> = {};
  #sampledAtMs: number;
  #compactedAtMs = -Infinity;
  #tallies: Tallies | undefined;
  #hasFailed = false;
  #isClosed = false;

  constructor(parts: MeshParts, isApp: (app: string) => boolean) {
    this.#parts = parts;
    this.#isApp = isApp;
    this.#path = join(parts.paths.home, 'usage.sqlite');
    this.#sampledAtMs = parts.clock.now();
    if (parts.accessLog) parts.accessLog.onLines = (app, lines) => this.#add(app, visitsIn(lines));
    parts.instanceEvents.onFailure = (app) => this.#add(app, { restarts: 1 });
  }

  /** Records the local resource usage of apps since the last sample. */
  async sample(apps: Readonly<Record<string, UsageLine>>): Promise<void> {
    const nowMs = this.#parts.clock.now();
    const measuredMs = Math.max(0, Math.min(nowMs - this.#sampledAtMs, GAP_MS_MAX));
    for (const [app, { cpuPercent, memoryBytes }] of Object.entries(apps))
      this.#add(app, {
        measuredMs,
        cpuMs: Math.round(((cpuPercent ?? 0) * measuredMs) / 100),
        memoryByteSeconds: Math.round(((memoryBytes ?? 0) * measuredMs) / 1_000),
      });
    // Idle apps are saved only every five minutes. A crash may lose that period, but it avoids
    // constant writes with hundreds of apps.
    const isOver = Math.floor(nowMs / FINE_MS) !== Math.floor(this.#sampledAtMs / FINE_MS);
    this.#save((_, { requests, restarts }) => isOver || requests + restarts > 0);
    this.#sampledAtMs = nowMs;
    if (Math.abs(nowMs - this.#compactedAtMs) < HOUR_MS) return;
    this.#compactedAtMs = nowMs;
    await this.#compact(nowMs);
  }

  /** This server's tallies, one per period. */
  async own({ app, startsMs }: TrafficRequest): Promise<readonly Tally[]> {
    await this.#parts.accessLog?.flush();
    this.#save((one) => one === app);
    return this.#open().read(app, startsMs, this.#parts.clock.now());
  }

  async traffic(request: TrafficRequest): Promise<Traffic> {
    const { fabric, clock, accessLog } = this.#parts;
    const { app, startsMs } = request;
    if ((await fabric.plan(app)) === null) throw unknownApp(app);
    const [own, { responses, unreachable }] = await Promise.all([
      this.own(request),
      broadcast<readonly Tally[]>(this.#parts, '/tallies', { method: 'POST', body: request }),
    ]);
    const tallies = own.map((tally, at) =>
      [...responses.values()].reduce((sum, other) => combine(sum, other[at] ?? EMPTY), tally),
    );
    const toMs = clock.now();
    const fromMs = tallyStartOf(startsMs[0] ?? toMs, toMs);
    return {
      app,
      toMs,
      total: periodOf(fromMs, sumOf(tallies)),
      periods: tallies.map((one, at) => periodOf(at === 0 ? fromMs : (startsMs[at] ?? 0), one)),
      countsVisits: accessLog !== undefined,
      silent: unreachable,
    };
  }

  /** Deletes the history of a removed app. */
  forget(app: string): void {
    this.#unsaved.delete(app);
    if (existsSync(this.#path)) this.#write((tallies) => tallies.forget(app));
  }

  async close(): Promise<void> {
    await this.#parts.accessLog?.flush();
    this.#save(() => true);
    this.#isClosed = true;
    this.#tallies?.close();
  }

  #add(app: string, more: Partial<Tally>): void {
    if (this.#isApp(app)) this.#unsaved.set(app, sumOf([this.#unsaved.get(app) ?? {}, more]));
  }

  #save(isDue: (app: string, tally: Tally) => boolean): void {
    const counted = this.#parts.edge()?.counters().apps ?? {};
    for (const [app, now] of Object.entries(counted)) {
      // Use `hasOwn`, because an app can be named `constructor`.
      const before = Object.hasOwn(this.#counted, app) ? this.#counted[app] : undefined;
      if (now.requests !== (before?.requests ?? 0)) this.#add(app, trafficSince(before, now));
    }
    this.#counted = counted;
    const due = [...this.#unsaved].filter(([app, tally]) => isDue(app, tally));
    if (due.length === 0) return;
    // If the write fails, the data is added to the next tally.
    this.#write((tallies) => {
      tallies.add(this.#sampledAtMs, due);
      for (const [app] of due) this.#unsaved.delete(app);
    });
  }

  /**
   * Compacts the database, and drops the history of apps that were removed or recreated while this
   * server was offline.
   */
  async #compact(nowMs: number): Promise<void> {
    if (this.#isClosed || !existsSync(this.#path)) return;
    const tallies = this.#open();
    for (const app of tallies.apps()) {
      const first = (await this.#parts.fabric.history(app)).at(-1);
      if (this.#isClosed) return;
      if (first === undefined && !this.#isApp(app)) tallies.forget(app);
      else if (first?.generation === 1) tallies.forget(app, first.startedAtMs);
      await turn();
    }
    while (!this.#isClosed && tallies.joinHour(nowMs)) await turn();
    if (!this.#isClosed) tallies.prune(nowMs);
  }

  /** A failed write is not fatal. Consecutive failures are logged once. */
  #write(work: (tallies: Tallies) => void): void {
    if (this.#isClosed) return;
    try {
      work(this.#open());
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed) this.#parts.ports.warn('saving app usage', error);
      this.#hasFailed = true;
    }
  }

  #open(): Tallies {
    const { clock, ports } = this.#parts;
    const onCorrupt = (error: Error): void => ports.warn('the app usage database', error);
    return (this.#tallies ??= new Tallies({ path: this.#path, clock, onCorrupt }));
  }
}
