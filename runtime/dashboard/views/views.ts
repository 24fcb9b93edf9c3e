/** Builds the dashboard's views on request, and polls them while a browser has them open. */
import { withTimeout } from '../../../machines/kernel/clock.ts';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../system/clock.system.ts';
import type { AppLogLine } from '../../workload/logs/app-log.ts';
import type { Availability } from '../../library/inspector/ui/views.types.ts';
import type { ViewName, Views } from '../ui/views.types.ts';
import { AppList } from './app-list.ts';
import { appView } from './app-view.ts';
import { meshView, messagesView } from './mesh-view.ts';
import type { MeshSource } from './mesh-source.types.ts';
import { workloadsView } from './workloads-view.ts';

/** The polling interval, chosen so that a change appears within a second. */
const VIEW_PERIOD_MS = 800;

const NO_MESH: Availability<never> = {
  available: false,
  why: 'This actor tree is not a mesh.',
  hint: 'Run `mesh dev` to start a mesh with a sample app.',
};

const MAKERS: Readonly<Record<string, (source: MeshSource) => Promise<Views[ViewName]>>> = {
  workloads: workloadsView,
  mesh: meshView,
  messages: messagesView,
};

const appOf = (name: ViewName): string | undefined => /^app\/(.+)$/.exec(name)?.[1];

/** Builds a view. Errors from the mesh are passed on. */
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

/** Polls the followed views, one poll at a time, and reports those that changed. */
export class FollowedViews {
  #source: MeshSource | undefined;
  #logs: OpenLogs | undefined;
  readonly #notify: (view: ViewName, body: Views[ViewName]) => void;
  /** The JSON last sent for each view. */
  readonly #lastSent = new Map<ViewName, string>();
  #appList: AppList | undefined;
  #followed: readonly ViewName[] = [];
  #timer: NodeJS.Timeout | undefined;
  #isPolling = false;
  #pollAgain = false;

  constructor(
    source: MeshSource | undefined,
    notify: (view: ViewName, body: Views[ViewName]) => void,
  ) {
    this.#notify = notify;
    this.use(source);
  }

  /** Replaces the source, when a mesh joins or leaves the page. */
  use(source: MeshSource | undefined): void {
    if (source === this.#source) return;
    this.#logs?.retainOnly([]);
    this.#source = source;
    this.#logs = source && new OpenLogs(source);
    this.follow(this.#followed);
  }

  /**
   * Sets the followed views and resends all of them immediately, because a new browser may have
   * subscribed.
   */
  follow(views: readonly ViewName[]): void {
    this.#followed = views;
    this.#logs?.retainOnly(views.flatMap((view) => appOf(view) ?? []));
    this.#lastSent.clear();
    this.#appList?.close();
    this.#appList = views.includes('workloads')
      ? this.#source && new AppList(this.#source)
      : undefined;
    clearInterval(this.#timer);
    this.#timer = undefined;
    if (views.length === 0) return;
    this.#timer = setInterval(() => void this.#poll(), VIEW_PERIOD_MS).unref();
    void this.#poll();
  }

  /** Polls immediately, so that a user's action shows without delay. */
  refresh(): void {
    if (this.#followed.length > 0) void this.#poll();
  }

  async #poll(): Promise<void> {
    this.#pollAgain = this.#isPolling;
    if (this.#isPolling) return;
    this.#isPolling = true;
    do {
      this.#pollAgain = false;
      for (const view of this.#followed)
        if (this.#followed.includes(view)) this.#compare(view, await this.#bodyOf(view));
    } while (this.#pollAgain);
    this.#isPolling = false;
  }

  async #bodyOf(view: ViewName): Promise<Views[ViewName]> {
    try {
      const list = view === 'workloads' ? this.#appList : undefined;
      return await (list?.view() ?? viewOf(view, this.#source, this.#logs));
    } catch (error) {
      const why = errorMessage(error);
      return { available: false, why, hint: 'Retrying every second.' };
    }
  }

  #compare(view: ViewName, body: Views[ViewName]): void {
    if (!this.#followed.includes(view)) return;
    const text = JSON.stringify(body);
    if (this.#lastSent.get(view) === text) return;
    this.#lastSent.set(view, text);
    this.#notify(view, body);
  }
}

/** How long a view waits for the log before it is sent without new lines. */
const LOG_WAIT_MS = 150;

interface OpenLog {
  readonly log: ReturnType<NonNullable<MeshSource['openLog']>>;
  /** The result of the last read, or null before the first. */
  lines: readonly AppLogLine[] | null;
}

/** The open logs of the apps that are being viewed. */
class OpenLogs {
  readonly #source: MeshSource;
  readonly #open = new Map<string, OpenLog>();

  constructor(source: MeshSource) {
    this.#source = source;
  }

  /** Opens the log on first use. Returns no lines if the source has no logs. */
  async lines(app: string): Promise<readonly AppLogLine[] | null> {
    const log = this.#open.get(app)?.log ?? this.#source.openLog?.(app);
    if (log === undefined) return [];
    const open = this.#open.get(app) ?? { log, lines: null };
    this.#open.set(app, open);
    open.lines = await log.lines();
    return open.lines;
  }

  /** Like `lines`, but returns the previous result if reading is slow. For callers that poll. */
  async linesSoon(app: string): Promise<readonly AppLogLine[] | null> {
    const lines = await withTimeout(systemClock, LOG_WAIT_MS, this.lines(app));
    return lines ?? this.#open.get(app)?.lines ?? null;
  }

  /** Closes the logs of all other apps. */
  retainOnly(apps: readonly string[]): void {
    for (const [app, { log }] of this.#open)
      if (!apps.includes(app)) {
        log.close();
        this.#open.delete(app);
      }
  }

  [Symbol.dispose](): void {
    this.retainOnly([]);
  }
}
