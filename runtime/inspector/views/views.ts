/** The pages beside the tree, asked of the mesh when somebody opens one, and again while it is open. */
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import type { AppLogLine } from '../../workload/logs/app-log.ts';
import type { Chart } from '../../charts/chart.ts';
import { chartHash, countsOf, coverageIn, coverageOf } from '../../charts/coverage.ts';
import type {
  Offer,
  ViewName,
  Views,
  CoverageView,
  WorkloadLine,
  WorkloadsView,
} from '../ui/views.types.ts';
import { appView } from './app-view.ts';
import { meshPage, messagesView } from './mesh-page.ts';
import type { MeshSource } from './mesh-source.types.ts';
import { workloadsView } from './workloads-view.ts';

/** Between two looks at what somebody follows, who sees each change within a second. */
const VIEW_PERIOD_MS = 800;

const NO_MESH: Offer<never> = {
  available: false,
  why: 'This is a tree of actors, and no mesh.',
  hint: 'Run `mesh dev` for a mesh with a sample service.',
};

const MAKERS: Readonly<Record<string, (source: MeshSource) => Promise<Views[ViewName]>>> = {
  workloads: workloadsView,
  mesh: meshPage,
  messages: messagesView,
};

const appOf = (name: ViewName): string | undefined => /^app\/(.+)$/.exec(name)?.[1];

/** The page of that name as it is now. Rejects with what the mesh rejects with. */
export async function viewOf(
  name: ViewName,
  source: MeshSource | undefined,
  logs?: OpenLogs,
): Promise<Views[ViewName]> {
  if (source === undefined) return NO_MESH;
  const app = appOf(name);
  if (app === undefined) return (MAKERS[name] ?? workloadsView)(source);
  if (logs) return appView(source, app, () => logs.linesSoon(app));
  using once = new OpenLogs(source);
  return await appView(source, app, () => once.lines(app));
}

/** Each look changes some figure of a long list, and the browser draws it again. So its figures stay for a look more with so many apps. */
const APPS_A_LOOK = 50;
const LOOKS_KEPT_MAX = 5;

/** All else of the list is as it is now, and so are the figures of an app that has another state or other instances. */
class SlowFigures {
  #lines = new Map<string, WorkloadLine>();
  #looksLeft = 0;

  of(view: WorkloadsView): WorkloadsView {
    if (!view.available) return view;
    const isDue = this.#looksLeft-- === 0;
    if (isDue)
      this.#looksLeft = Math.min(LOOKS_KEPT_MAX, Math.floor(view.apps.length / APPS_A_LOOK));
    const apps = isDue ? view.apps : view.apps.map((line) => this.#withOldFigures(line));
    this.#lines = new Map(apps.map((line) => [line.app, line]));
    return { ...view, apps };
  }

  #withOldFigures(line: WorkloadLine): WorkloadLine {
    const old = this.#lines.get(line.app);
    if (old?.state !== line.state || old.instances.length !== line.instances.length) return line;
    return { ...line, usage: old.usage, trend: old.trend, diskBytes: old.diskBytes };
  }
}

/** Looks at what is followed, one look at a time, and tells what changed. */
export class FollowedViews {
  readonly #source: MeshSource | undefined;
  readonly #logs: OpenLogs | undefined;
  readonly #notify: (view: ViewName, body: Views[ViewName]) => void;
  /** Text of what was told last. */
  readonly #told = new Map<ViewName, string>();
  #figures = new SlowFigures();
  #followed: readonly ViewName[] = [];
  #timer: NodeJS.Timeout | undefined;
  #isLooking = false;
  #isAgain = false;

  constructor(
    source: MeshSource | undefined,
    notify: (view: ViewName, body: Views[ViewName]) => void,
  ) {
    this.#source = source;
    this.#logs = source && new OpenLogs(source);
    this.#notify = notify;
  }

  /** All of them are told at once, also those that were followed already: somebody is new. */
  follow(views: readonly ViewName[]): void {
    this.#followed = views;
    this.#logs?.keep(views.flatMap((view) => appOf(view) ?? []));
    this.#told.clear();
    this.#figures = new SlowFigures();
    clearInterval(this.#timer);
    this.#timer = undefined;
    if (views.length === 0) return;
    this.#timer = setInterval(() => void this.#poll(), VIEW_PERIOD_MS).unref();
    void this.#poll();
  }

  /** Something was changed from the page: it is shown without waiting. */
  refresh(): void {
    if (this.#followed.length > 0) void this.#poll();
  }

  async #poll(): Promise<void> {
    this.#isAgain = this.#isLooking;
    if (this.#isLooking) return;
    this.#isLooking = true;
    do {
      this.#isAgain = false;
      for (const view of this.#followed)
        if (this.#followed.includes(view)) this.#compare(view, await this.#bodyOf(view));
    } while (this.#isAgain);
    this.#isLooking = false;
  }

  async #bodyOf(view: ViewName): Promise<Views[ViewName]> {
    try {
      const body = await viewOf(view, this.#source, this.#logs);
      return view === 'workloads' ? this.#figures.of(body as WorkloadsView) : body;
    } catch (error) {
      const why = errorMessage(error);
      return { available: false, why, hint: 'It is asked again every second.' };
    }
  }

  #compare(view: ViewName, body: Views[ViewName]): void {
    if (!this.#followed.includes(view)) return;
    const text = JSON.stringify(body);
    if (this.#told.get(view) === text) return;
    this.#told.set(view, text);
    this.#notify(view, body);
  }
}

/** A page is shown without its log rather than later. */
const PATIENCE_MS = 150;

interface OpenLog {
  readonly log: ReturnType<NonNullable<MeshSource['openLog']>>;
  /** As it was read last; null before the first time. */
  lines: readonly AppLogLine[] | null;
}

/** The logs of the apps that somebody looks at. */
class OpenLogs {
  readonly #source: MeshSource;
  readonly #open = new Map<string, OpenLog>();

  constructor(source: MeshSource) {
    this.#source = source;
  }

  /** Opened at the first question; none where there are no logs. */
  async lines(app: string): Promise<readonly AppLogLine[] | null> {
    const log = this.#open.get(app)?.log ?? this.#source.openLog?.(app);
    if (log === undefined) return [];
    const open = this.#open.get(app) ?? { log, lines: null };
    this.#open.set(app, open);
    open.lines = await log.lines();
    return open.lines;
  }

  /** The same, or what was read before, for whoever asks again anyway. */
  async linesSoon(app: string): Promise<readonly AppLogLine[] | null> {
    const lines = await withTimeout(systemClock, PATIENCE_MS, this.lines(app));
    return lines ?? this.#open.get(app)?.lines ?? null;
  }

  /** Closes all others. */
  keep(apps: readonly string[]): void {
    for (const [app, { log }] of this.#open)
      if (!apps.includes(app)) {
        log.close();
        this.#open.delete(app);
      }
  }

  [Symbol.dispose](): void {
    this.keep([]);
  }
}

/** What the coverage files of a folder say of a chart. MESH_ERR_CHART_COVERAGE. */
export async function coverageView(
  chart: Chart,
  folder: string | undefined,
): Promise<CoverageView> {
  const files = folder === undefined ? [] : await coverageIn(folder, chart.name);
  const hash = chartHash(chart);
  const isCurrent = files.some((file) => file.hash === hash);
  if (files.length === 0) {
    const hint = `Run \`mesh machine test ${chart.name} --coverage\`, or give \`modelTests\` a coverage file.`;
    return { available: false, why: `No run has said what it covers of ${chart.name}.`, hint };
  }
  const { transitions } = isCurrent
    ? coverageOf(chart, countsOf(chart, files))
    : (files[0] ?? coverageOf(chart, new Map()));
  return {
    available: true,
    machine: chart.name,
    isCurrent,
    covered: transitions.filter(({ count }) => count > 0).length,
    total: transitions.length,
    transitions: transitions.map(({ source, event, index, count }) => ({
      id: `${source}|${event}|${index}`,
      count,
    })),
  };
}
