/** The UI's state, as signals that the components render from. */
import { batch, computed, signal } from '@preact/signals';
import type { Chart } from '../../charts/chart.ts';
import { filterOf } from './filter.ts';
import {
  isInternal,
  childrenOf,
  treeRows,
  withEnded,
  withSaved,
  isEndedGroup,
  nearestAbove,
} from './tree-rows.ts';
import { leavesOf } from './names.ts';
import { rewound, type TreeAndLog } from './rewind.ts';
import { ACTOR_PAGES, SERVER_PAGES, hashOf, routeOf, type Route, PINS_MAX } from './route.ts';
import type { ClusterView, CoverageView, RecordingInfo, ClusterPage } from './views.types.ts';
import type { ActorDetails, ActorRow, MachineRow } from './wire.types.ts';
import type { UiDefinition } from './ui.types.ts';

export interface DrawnChart {
  readonly chart: Chart;
}

/** The live data that pausing freezes. */
export interface Scene extends TreeAndLog {
  readonly details: ActorDetails | null;
  readonly savedRows: readonly ActorRow[] | undefined;
  readonly atMs: number;
  /** Absent until the server has confirmed the pause. */
  readonly machines?: readonly MachineRow[];
  /** The path for which the server has last answered, with or without details. */
  readonly answered?: string;
}

/** The event in the Send dialog, and what became of it. */
export interface Sending {
  readonly path: string;
  readonly event: string;
  /** The guard that rejects this event if it has no payload. */
  readonly guard: string | undefined;
  readonly outcome?: 'pending' | 'undelivered' | 'unknown';
}

export interface ToastMessage {
  readonly text: string;
  readonly isBad: boolean;
}

export const isLive = signal(false);
/** The time of the last message from the server. */
export const lastSeenMs = signal(Date.now());
export const title = signal('mesh');
export const canSend = signal(false);
/** The names of the trees that accept events, or undefined if `canSend` applies to all. */
export const sendsTo = signal<readonly string[] | undefined>(undefined);
export const editorUrl = signal<string | undefined>(undefined);
/** Whether the user may change apps. */
export const canChange = signal(false);
/** Whether the user may see everything, rather than only apps. */
export const seesAll = signal(true);
/** Whether the tree is a mesh with apps. */
export const hasMesh = signal(false);
/** Whether the tree has keyed actors. */
export const hasCluster = signal(false);
/** The address to which apps can connect. */
export const appsUrl = signal<string | undefined>(undefined);
/** Whether the tree records flows. */
export const hasFlows = signal(false);
export const cluster = signal<ClusterView | undefined>(undefined);
/** The state that is selected on the Cluster page. */
export const clusterPage = signal<ClusterPage | undefined>(undefined);
/** The reason why the selected actor could not be read. */
export const whyAbsent = signal<string | undefined>(undefined);
export const toast = signal<ToastMessage | null>(null);
export const recording = signal<RecordingInfo | null>(null);
export const liveActors = signal<Scene['actors']>(new Map());
export const liveEnded = signal<Scene['ended']>([]);
/** The end of the log from before the script was restarted, with sequence numbers below 1. */
export const earlierLog = signal<Scene['log']>([]);
export const liveLog = signal<Scene['log']>([]);
export const liveDetails = signal<Scene['details']>(null);
/** From the latest details. They outlast `liveDetails`, so that a click on one does not hide them. */
export const savedRows = signal<readonly ActorRow[] | undefined>(undefined);
/** The data shown while the view is paused. */
export const frozen = signal<Scene | null>(null);
/** Whether the user has asked for a pause. Stepping back pauses the view too. */
export const isPauseWanted = signal(false);
export const sending = signal<Sending | null>(null);
export const charts = signal<ReadonlyMap<string, DrawnChart>>(new Map());
export const machines = signal<readonly MachineRow[] | null>(null);
export const coverages = signal<ReadonlyMap<string, CoverageView>>(new Map());
/** Whether the mesh's internal actors are shown. */
export const hasInternals = signal(false);
/** Whether the log shows successful health checks. */
export const hasChecks = signal(false);
/** Whether the log shows timers and the routine runs of periodic tasks. */
export const hasTimers = signal(false);
/** The rows that the user has collapsed, and the groups of ended actors that the user has expanded. */
export const closed = signal<ReadonlySet<string>>(new Set());
/** The statechart's scale, or null to choose one automatically. */
export const zoom = signal<number | null>(null);
export const isHelpOpen = signal(false);
export const route = signal<Route>(routeOf(location.hash));
export const lowerTab = signal<'log' | 'sequence'>(route.peek().pins[0] ? 'sequence' : 'log');
/** The current time, updated every second. */
export const now = signal(Date.now());

/** Whether to show action buttons rather than the equivalent commands. */
export const mayChangeApps = computed(() => canChange.value && recording.value === null);

/** Set once by `startUi`. */
export const ui = signal<UiDefinition>({ pages: [], linkCommand: '' });
/** The pages available to this user. */
export const pages = computed(() =>
  ui.value.pages.filter(({ isListed }, index) => (seesAll.value ? isListed() : index === 0)),
);
export const currentPage = computed(() =>
  ui.value.pages.find(({ name }) => name === route.value.page),
);
export const homePage = computed(() => (hasMesh.value && ui.value.pages[0]?.name) || 'actors');

/** Takes the route from the URL. */
export function readRoute(): void {
  route.value = routeOf(location.hash, ui.peek().pages);
}

/** The other pages cannot be paused, and stay live. */
export const paused = computed(() =>
  ACTOR_PAGES.includes(route.value.page) ? frozen.value : null,
);
export const isPaused = computed(() => paused.value !== null);
/** The earlier step of a live tree that is displayed. The server of a recording seeks by itself. */
export const pastSeq = computed(() =>
  recording.value || route.value.page !== 'actors' ? null : route.value.at,
);
const scene = computed((): TreeAndLog | null => {
  if (paused.value === null || pastSeq.value === null) return paused.value;
  const past = rewound(paused.value, pastSeq.value);
  const row = past.actors.get(details.value?.path ?? '');
  if (!row?.machine || !step.value) return past;
  const state = leavesOf(step.value.active).join(', ');
  return { ...past, actors: new Map(past.actors).set(row.path, { ...row, state }) };
});
export const actors = computed(() => scene.value?.actors ?? liveActors.value);
export const log = computed(() => scene.value?.log ?? liveLog.value);
export const details = computed(() => {
  const shown = paused.value ? paused.value.details : liveDetails.value;
  return shown?.path === route.value.subject ? shown : null;
});

/** The log row of the newest root that has exited, unless another tree has taken its name. */
export const endedTree = computed(() =>
  liveLog.value.findLast(
    ({ kind, path, seq }) =>
      kind === 'stop' &&
      seq > 0 &&
      !path.includes('/') &&
      liveActors.value.get(path)?.status !== 'running',
  ),
);
/** Whether the inspector has closed because its last tree ended. */
export const isOver = computed(
  () => !isLive.value && liveActors.value.has(endedTree.value?.path ?? ''),
);

/** Whether the inspector has no tree, as with `inspect listen`. */
export const hasOnlyApps = computed(
  () =>
    appsUrl.value !== undefined &&
    liveActors.value.values().every(({ parent, kind }) => parent !== null || kind === 'app'),
);

const loggedLabels = computed(
  () => new Map(log.value.filter(({ label }) => label).map(({ path, label }) => [path, label])),
);
/** Returns an actor's label, even after it has left the tree. */
export const labelAt = (path: string): string | undefined =>
  actors.peek().get(path)?.label ?? loggedLabels.peek().get(path);

export const filterTest = computed(() =>
  route.value.filter === '' ? undefined : filterOf(route.value.filter),
);
/**
 * Internal actors are also shown if a filter is active, one of them is selected, or the tree is not
 * a mesh.
 */
export const showsInternals = computed(
  () =>
    !hasMesh.value ||
    hasInternals.value ||
    route.value.filter !== '' ||
    isInternal(route.value.subject ?? ''),
);
export const shownActors = computed(() =>
  showsInternals.value
    ? actors.value
    : new Map([...actors.value].filter(([path]) => !isInternal(path))),
);
export const endedActors = computed(() => scene.value?.ended ?? liveEnded.value);
export const treeActors = computed(() =>
  withEnded(
    withSaved(shownActors.value, (paused.value ? paused.value.savedRows : savedRows.value) ?? []),
    endedActors.value.filter(({ path }) => showsInternals.value || !isInternal(path)),
  ),
);
export const children = computed(() => childrenOf(treeActors.value));
/** The path of the selected row. An actor that ends while it is selected moves to a row of its own. */
export const selectedPath = computed(() => {
  const { ended } = details.value ?? {};
  const endsLater = pastSeq.value !== null && !treeActors.value.has(ended?.path ?? '');
  return (endsLater ? ended?.endedFrom : ended?.path) ?? route.value.subject;
});
export const rows = computed(() => {
  const group = treeActors.value.get(selectedPath.value ?? '')?.parent ?? '';
  const toggled = isEndedGroup(group) ? new Set([...closed.value, group]) : closed.value;
  return treeRows(children.value, toggled, filterTest.value);
});
/** The restarts of each row's hidden descendants, such as the agent under a node. */
export const hiddenRestarts = computed(() => {
  const [counts, shown] = [new Map<string, number>(), shownActors.value];
  for (const { path, restarts } of actors.value.values()) {
    if (restarts === 0 || shown.has(path)) continue;
    const above = nearestAbove(path, shown) ?? '';
    counts.set(above, (counts.get(above) ?? 0) + restarts);
  }
  return counts;
});
/** Whether the URL selects a past step. */
const isPast = computed(() => route.value.at !== null);
/** The selected past step, or undefined for the live view. */
export const step = computed(() => (isPast.value ? shownStep.value : undefined));
/** The selected actor's steps, starting with the oldest state that is known. */
export const steps = computed(() => {
  const { firstSeen, steps: recorded = [] } = details.value ?? {};
  return firstSeen ? [firstSeen, ...recorded] : recorded;
});
/** The step being displayed: the selected one, or else the newest. */
export const shownStep = computed(() => {
  const { at } = route.value;
  // The selected step may belong to another actor.
  const index = steps.value.findLastIndex(({ seq }) => seq <= (at ?? Infinity));
  const isInGap = steps.value[index + 1]?.event === '(steps skipped)';
  return isInGap && steps.value[index]?.seq !== at ? undefined : steps.value[index];
});
/** The sequence numbers of the log rows that can be selected as a step. */
export const moments = computed(() => new Set(steps.value.map(({ seq }) => seq)));
/** The displayed point in time, which ages are relative to. */
export const shownAtMs = computed(() => {
  const { at } = route.value;
  const endMs = recording.value?.endedAtMs ?? paused.value?.atMs ?? now.value;
  if (at === null) return endMs;
  return log.value.find(({ seq }) => seq >= at)?.atMs ?? step.value?.atMs ?? endMs;
});

/** Only a recording can show every page at an earlier step. */
const momentOn = (page: Route['page']): number | null =>
  recording.value || (page === 'actors' && pastSeq.value !== null) ? route.value.at : null;

/** Sorted by name, with machines that have no actors last. */
export const machineRows = computed(() => {
  const counted = paused.value?.machines;
  const unused = machines.value?.map((row) => ({ ...row, actors: 0, standing: {} })) ?? [];
  const rows = counted
    ? [...new Map([...unused, ...counted].map((row) => [row.key, row])).values()]
    : machines.value;
  return rows?.toSorted(
    (a, b) => Number(b.actors > 0) - Number(a.actors > 0) || (a.key < b.key ? -1 : 1),
  );
});
/** The selected machine, or else the first. */
export const chosenMachine = computed(
  () => machineRows.value?.find(({ key }) => key === route.value.subject) ?? machineRows.value?.[0],
);

/** Navigates by updating the route and the URL. */
export function go(change: Partial<Route>): void {
  const next = { ...route.value, ...change };
  const isElse = next.subject !== route.value.subject || next.page !== route.value.page;
  if (isElse && !('at' in change)) Object.assign(next, { at: momentOn(next.page) });
  // A new page or subject adds a history entry. A step or filter change does not.
  history[isElse ? 'pushState' : 'replaceState'](null, '', hashOf(next));
  route.value = SERVER_PAGES.includes(next.page) ? next : { ...next, server: undefined };
}

/** Returns a link to a page, keeping the parts of the current route that apply there. */
export const linkTo = (page: Route['page'], subject: string | null = null, filter = ''): string =>
  hashOf({ ...route.value, page, subject, at: momentOn(page), filter });

export function select(path: string): void {
  if (route.value.subject === path && route.value.page === 'actors') return;
  batch(() => {
    liveDetails.value = null;
    zoom.value = null;
    go({ page: 'actors', subject: path });
  });
}

export function toggle(path: string): void {
  const next = new Set(closed.value);
  if (!next.delete(path)) next.add(path);
  closed.value = next;
}

/** Pauses or resumes the view. */
export function togglePause(): void {
  if (recording.value || !(frozen.value || ACTOR_PAGES.includes(route.value.page))) return;
  batch(() => {
    isPauseWanted.value = frozen.value === null;
    if (pastSeq.value !== null) go({ at: null });
  });
}

/** Returns the live data, to be kept as the paused moment. */
export const liveScene = (atMs: number): Scene => ({
  actors: liveActors.peek(),
  ended: liveEnded.peek(),
  log: liveLog.peek(),
  details: liveDetails.peek(),
  savedRows: savedRows.peek(),
  atMs,
});

/** Pins or unpins an actor in the sequence diagram. A fourth pin replaces the oldest. */
export function pin(path: string): void {
  const { pins } = route.value;
  const next = pins.includes(path)
    ? pins.filter((one) => one !== path)
    : [...pins, path].slice(-PINS_MAX);
  batch(() => {
    go({ pins: next });
    if (next.length > pins.length) lowerTab.value = 'sequence';
  });
}

/** How long a notification is shown. Errors stay until they are dismissed. */
const TOAST_MS = 8_000;

export function showToast(text: string, isBad = false): void {
  const message: ToastMessage = { text, isBad };
  toast.value = message;
  if (isBad) return;
  setTimeout(() => {
    if (toast.value === message) toast.value = null;
  }, TOAST_MS);
}
