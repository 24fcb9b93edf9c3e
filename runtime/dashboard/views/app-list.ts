/** Keeps the app list of an open dashboard current, at a cost that depends on what changes. */
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import type { AppStatus, MeshInfo } from '../../workload/mesh-status.ts';
import type { WorkloadLine, WorkloadsView } from '../ui/views.types.ts';
import type { AppChanges, MeshSource } from './mesh-source.types.ts';
import { APPS_MAX, workloadLine, workloadsView } from './workloads-view.ts';

/** If at least this share of the apps must be read, one query for all of them is cheaper. */
const READ_ALL_SHARE = 0.25;
/**
 * Each poll also rereads this many unchanged apps in turn. That catches what no watch reports, such
 * as a renewed certificate or a job run that was started on another server.
 */
const REREAD_PER_POLL = 3;
/**
 * In a long list, every poll changes some metric and makes the browser render again. So metrics are
 * reused for one extra poll per this many apps.
 */
const APPS_PER_EXTRA_POLL = 50;
const EXTRA_POLLS_MAX = 5;

interface Entry {
  readonly status: AppStatus;
  readonly line: WorkloadLine;
}

export class AppList {
  readonly #source: MeshSource;
  readonly #changes: AppChanges | undefined;
  #entries = new Map<string, Entry>();
  #pollsLeft = 0;
  #turn = 0;
  /** The incidents and unreachable servers at the last poll. Either can change any app's state. */
  #conditions = '';

  constructor(source: MeshSource) {
    let info: MeshInfo | undefined;
    // The list needs only the mesh's addresses and agents, which are fixed while it runs.
    this.#source = { ...source, info: async () => (info ??= await source.info()) };
    this.#changes = source.watchApps?.();
  }

  async view(): Promise<WorkloadsView> {
    const before = this.#entries;
    // If this poll fails, the changes that it consumed are not lost: the next one reads everything.
    this.#entries = new Map();
    const entries = new Map<string, Entry>();
    const isMetricsDue = this.#pollsLeft-- <= 0;
    const view = await workloadsView(
      this.#source,
      (conditions) => this.#statuses(before, conditions),
      async (status, info, usage) => {
        const old = before.get(status.app);
        const isSame = old?.status === status && !isMetricsDue;
        const built = isSame ? old.line : await workloadLine(this.#source, status, info, usage);
        const line = isSame || isMetricsDue ? built : withMetricsOf(old?.line, built);
        entries.set(status.app, { status, line });
        return line;
      },
    );
    this.#entries = entries;
    if (isMetricsDue)
      this.#pollsLeft = Math.min(EXTRA_POLLS_MAX, Math.floor(entries.size / APPS_PER_EXTRA_POLL));
    return view;
  }

  async #statuses(known: ReadonlyMap<string, Entry>, conditions: string) {
    const source = this.#source;
    const hasNewConditions = conditions !== this.#conditions;
    this.#conditions = conditions;
    const changes = await this.#changes?.take();
    if (!changes || hasNewConditions) return source.apps();
    const { changed } = changes;
    const apps = changes.apps.toSorted().slice(0, APPS_MAX);
    const stale = new Set(apps.filter((app) => changed.has(app) || !isSettled(known.get(app))));
    for (let left = REREAD_PER_POLL; left > 0; left--)
      stale.add(apps[this.#turn++ % apps.length] ?? '');
    if (stale.size >= READ_ALL_SHARE * apps.length) return source.apps();
    const statuses = apps.map(async (app) => {
      const status = stale.has(app) ? undefined : known.get(app)?.status;
      return status ?? source.status(app).catch(unlessRemoved);
    });
    return (await Promise.all(statuses)).flat();
  }

  close(): void {
    this.#changes?.close();
  }
}

function unlessRemoved(error: unknown): [] {
  if (codeOf(error) === 'MESH_ERR_FABRIC_UNKNOWN_APP') return [];
  throw error;
}

/** Whether an app is expected to stay as it is until a watch reports a change. */
function isSettled(entry: Entry | undefined): boolean {
  if (!entry) return false;
  const { state, instances, job, requests } = entry.line;
  if (requests) return false;
  if (job?.runs.at(-1)?.tookMs === null || (job?.nextMs ?? Infinity) <= Date.now()) return false;
  return state !== 'deploying' && instances.every((one) => one.state === 'healthy');
}

/** An app whose state or instance count has changed gets current metrics. */
function withMetricsOf(old: WorkloadLine | undefined, line: WorkloadLine): WorkloadLine {
  if (old?.state !== line.state || old.instances.length !== line.instances.length) return line;
  return { ...line, usage: old.usage, trend: old.trend, diskBytes: old.diskBytes };
}
