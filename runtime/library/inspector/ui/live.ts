/** The WebSocket stream from the inspector server. It reconnects automatically. */
import { batch, effect, signal } from '@preact/signals';
import { loadChart, loadCluster, loadCoverage, loadMachines, ofSource } from './api.ts';
import {
  canChange,
  frozen,
  canSend,
  charts,
  chosenMachine,
  coverages,
  details as shownDetails,
  earlierLog,
  editorUrl,
  go,
  appsUrl,
  hasCluster,
  hasMesh,
  hasOnlyApps,
  lastSeenMs,
  isLive,
  isPauseWanted,
  liveScene,
  pastSeq,
  sending,
  togglePause,
  liveActors,
  liveDetails,
  savedRows,
  liveEnded,
  liveLog,
  machines,
  toast,
  now,
  recording,
  route,
  showToast,
  seesAll,
  sendsTo,
  title,
  whyAbsent,
  ui,
  currentPage,
  homePage,
  readRoute,
  type ToastMessage,
} from './store.ts';
import { followsRestarts, isAccepted, openSocket, run, session, login } from './session.ts';
import type { ClientMessage, Json, ServerMessage, ViewMessage } from './wire.types.ts';

/** The most log rows kept in the browser. The server has the same limit. */
const LOG_ROWS_MAX = 20_000;
const RECONNECT_MS = 1_000;
/** How often a page that follows restarts looks for the next run. */
const FOLLOW_MS = 200;
/** The most log rows kept from earlier runs. */
const EARLIER_ROWS_MAX = 1_000;
/** The close code used when switching to another source, such as a recording. */
const REPLACED = 4_000;
/** The close code that the server sends when the user's permissions have changed. */
const PERMISSIONS_CHANGED = 4_403;
/** The polling interval for data that the server does not push. */
const ASK_PERIOD_MS = 2_000;
/**
 * A network failure or a frozen runtime does not close the socket, so the connection is considered
 * lost after this many unanswered pings.
 */
const PINGS_MAX = 5;

let socket: WebSocket | undefined;
let restartToast: ToastMessage | null = null;
let pings = 0;
let cursor = 0;
/** Whether `cursor` belongs to a stream of all actors rather than a subset. */
let hasAllActors = false;
const isGreeted = signal(false);
let followed: string | null = null;
/**
 * The comma-separated groups whose actors are subscribed to. Undefined means all actors, and null
 * means no subscription yet.
 */
let resumed: string | null | undefined = null;

/** Opens the stream and starts all subscriptions and polling. */
export function connect(): void {
  addEventListener('hashchange', readRoute);
  addEventListener('popstate', readRoute);
  setInterval(() => (now.value = Date.now()), 1_000);
  setInterval(pollAndPing, ASK_PERIOD_MS);
  let known: string | undefined;
  effect(() => {
    const wanted = ofSource(route.value);
    if (wanted === known) return;
    known = wanted;
    forgetActors();
    if (socket === undefined) open();
    // The close handler opens the new stream.
    else socket.close(REPLACED);
  });
  effect(() => {
    if (session.value === null) forget();
  });
  let shownRun = run.peek();
  run.subscribe((next) => {
    if (next !== shownRun) batch(startOver);
    shownRun = next;
  });
  effect(sendResume);
  effect(sendWatch);
  effect(sendFollow);
  effect(sendSeek);
  effect(sendPause);
  effect(() => {
    document.title = `${title.value} · ${route.value.subject ?? route.value.page}`;
  });
  effect(() => {
    if (route.value.page === 'machines' && isLive.value) void loadMachines();
  });
}

function pollAndPing(): void {
  if (pings++ >= PINGS_MAX) isLive.value = false;
  notify({ type: 'ping' });
  ui.value.onPoll?.();
  if (!isLive.value) return;
  const { page } = route.value;
  if (page === 'machines') void loadMachines();
  if (page === 'cluster') void loadCluster();
  const chart = page === 'machines' ? chosenMachine.value?.key : shownDetails.value?.machine;
  if (chart && (page === 'machines' || page === 'actors')) void loadChart(chart);
  // Tests may have run since.
  if (chart && page === 'machines') void loadCoverage(chart);
}

function open(): void {
  // The user is logged out, and the login screen is showing.
  if (session.value === null) {
    setTimeout(open, RECONNECT_MS);
    return;
  }
  const opened = openSocket(`/live${ofSource()}`);
  const { recording: id } = route.peek();
  let isOpened = false;
  socket = opened;
  opened.addEventListener('open', () => {
    isOpened = true;
    pings = 0;
    // Another server only counts as connected after its first message.
    isLive.value = route.peek().server === undefined;
    if (toast.value === restartToast) toast.value = null;
    resumed = null;
    sendResume();
    sendWatch();
    sendFollow();
    // The answer to an event that was sent on the old connection will not come.
    if (sending.peek()?.outcome === 'pending')
      sending.value &&= { ...sending.value, outcome: 'unknown' };
    if (frozen.peek() === null) return;
    togglePause();
    showToast('The pause has ended, because the connection was lost.');
  });
  opened.addEventListener('message', ({ data }) => {
    pings = 0;
    lastSeenMs.value = Date.now();
    isLive.value = true;
    onMessage(JSON.parse(data as string) as ServerMessage);
  });
  opened.addEventListener('close', ({ code }) => {
    isLive.value = false;
    if (followsRestarts() && isOpened && code !== REPLACED) return void awaitServer();
    if (!isOpened) void explainRefusal(id !== null);
    else if (login.peek()) void isAccepted();
    if (code === PERMISSIONS_CHANGED) forget();
    setTimeout(open, code === REPLACED || code === PERMISSIONS_CHANGED ? 0 : RECONNECT_MS);
  });
}

/** A restarted program usually listens on another port, so the page cannot tell that it is back. */
export function reconnectAdvice(): string {
  if (hasOnlyApps.peek()) return 'Run `inspect listen` again, and open the new link.';
  const { linkCommand, isLinkFromScript } = ui.peek();
  const advice = `After a restart, open the new link that your script or \`${linkCommand}\` prints.`;
  if (!isLinkFromScript || followsRestarts()) return advice;
  return `${advice} To reconnect automatically, use \`node --watch\`, or set \`inspect: { follow: true }\` with another file watcher.`;
}

function reportRestart(): void {
  showToast(`The inspector was restarted. ${reconnectAdvice()}`, true);
  restartToast = toast.peek();
}

/** Polls over HTTP, because browsers delay a WebSocket by seconds after a few have failed. */
async function awaitServer(): Promise<void> {
  const accepted = await isAccepted();
  if (accepted === true) return open();
  if (accepted === false) reportRestart();
  setTimeout(() => void awaitServer(), accepted === false ? RECONNECT_MS : FOLLOW_MS);
}

/** Shows the script's next run with the same route, zoom and pins. Its machines may have changed. */
function startOver(): void {
  const line = { atMs: Date.now(), kind: 'restart', path: '', text: 'restarted' } as const;
  const rows = [...liveLog.value.slice(-EARLIER_ROWS_MAX), line];
  forgetActors();
  earlierLog.value = rows.map((row, at) => ({ ...row, seq: at - rows.length }));
  charts.value = new Map();
  coverages.value = new Map();
  const { page, subject } = route.value;
  // Each run numbers its steps and ended actors from 1.
  go({ at: null, subject: page === 'actors' ? (subject?.replace(/#\d+$/, '') ?? null) : subject });
}

/** Clears all data, so that the next user does not see the previous user's. */
function forget(): void {
  batch(() => {
    forgetActors();
    sending.value = null;
    ui.peek().onForget?.();
  });
}

function forgetActors(): void {
  cursor = 0;
  batch(() => {
    frozen.value = null;
    isPauseWanted.value = false;
    liveActors.value = new Map();
    liveEnded.value = [];
    liveLog.value = earlierLog.value = [];
    savedRows.value = undefined;
    liveDetails.value = null;
    machines.value = null;
  });
}

/** Browsers do not expose why a WebSocket handshake was refused, so this asks over HTTP. */
async function explainRefusal(isRecording: boolean): Promise<void> {
  const accepted = await isAccepted();
  if (accepted === false && login.peek()) return;
  if (accepted === false) reportRestart();
  else if (accepted === true && isRecording) {
    showToast('The server no longer has that recording. Open the file again.', true);
    go({ recording: null, at: null });
  }
}

function notify(message: ClientMessage): void {
  if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(message));
}

/**
 * Subscribes only to the actors on screen, because hundreds of apps have thousands of constantly
 * changing actors.
 */
function sendResume(): void {
  const { subject } = route.value;
  // If the URL has no route, the server's first message determines the page.
  const isUndecided = !isGreeted.value && location.hash === '';
  const only = isUndecided ? [] : currentPage.value?.actorGroups?.(subject);
  if (socket?.readyState !== WebSocket.OPEN || resumed === only?.join()) return;
  notify({ type: 'resume', cursor: resumed === null && hasAllActors ? cursor : 0, only });
  resumed = only?.join();
  hasAllActors = only === undefined;
}

function sendWatch(): void {
  const { page, subject } = route.value;
  notify({ type: 'watch', path: page === 'actors' ? subject : null });
}

/** The view stops at once, and moves to the server's moment when the server has kept one. */
function sendPause(): void {
  const isOn = isPauseWanted.value || pastSeq.value !== null;
  if (isOn === (frozen.value !== null) || (isOn && liveActors.value.size === 0)) return;
  frozen.value = isOn ? liveScene(lastSeenMs.peek()) : null;
  notify({ type: 'pause', isOn });
}

function applyHeld({ path, details }: Extract<ServerMessage, { type: 'held' }>): void {
  if (frozen.value === null) return;
  // The server keeps no actor that is read from its journal, but the page may have it.
  const saved = frozen.value.details?.saved ? frozen.value.details : null;
  frozen.value = { ...frozen.value, details: details ?? saved, answered: path };
  if (details?.machine) void loadChart(details.machine);
}

function sendFollow(): void {
  const view = currentPage.value?.view?.(route.value.subject) ?? null;
  if (view !== null || followed !== null) notify({ type: 'follow', view, takesChanges: true });
  followed = view;
}

/** Sends an event to an actor. The result is shown as a notification. */
export function send(path: string, event: { type: string; [key: string]: Json }): void {
  notify({ type: 'send', path, event });
}

/** In a recording, the step in the URL selects a point in time for the whole tree. */
function sendSeek(): void {
  if (recording.value) notify({ type: 'at', seq: route.value.at });
}

function onMessage(message: ServerMessage): void {
  switch (message.type) {
    case 'all':
      applyAll(message);
      return;
    case 'delta':
      batch(() => applyDelta(message));
      return;
    case 'details':
      if (message.details.path !== route.value.subject) return;
      liveDetails.value = message.details;
      savedRows.value = message.details.savedRows;
      whyAbsent.value = undefined;
      if (message.details.machine !== null && !charts.value.has(message.details.machine))
        void loadChart(message.details.machine);
      return;
    case 'absent':
      if (message.path !== route.value.subject) return;
      liveDetails.value = null;
      savedRows.value = undefined;
      whyAbsent.value = message.why;
      return;
    case 'paused':
      frozen.value &&= { ...liveScene(message.atMs), machines: message.machines };
      return;
    case 'held':
      applyHeld(message);
      return;
    case 'pong':
      return;
    case 'sent':
      if (message.ok) showToast(`${message.event} was sent to ${message.path}`);
      else if (!sending.value)
        showToast(`${message.event} could not be delivered to ${message.path}`, true);
      if (sending.value?.outcome === 'pending')
        sending.value = message.ok ? null : { ...sending.value, outcome: 'undelivered' };
      return;
    case 'refused':
      sending.value &&= { ...sending.value, outcome: 'undelivered' };
      showToast(`${message.message} (${message.code})`, true);
      return;
    default:
      ui.peek().onMessage?.(message satisfies ViewMessage);
  }
}

function applyAll(message: Extract<ServerMessage, { type: 'all' }>): void {
  batch(() => {
    title.value = message.title;
    canSend.value = message.canSend;
    sendsTo.value = message.sendsTo;
    editorUrl.value = message.editorUrl;
    canChange.value = message.canChange ?? message.canSend;
    seesAll.value = message.seesAll ?? true;
    recording.value = message.recording ?? null;
    hasMesh.value = message.hasMesh === true;
    hasCluster.value = message.hasCluster === true;
    appsUrl.value = message.appsUrl;
    const isForbiddenPage = !seesAll.value && route.value.page !== homePage.value;
    if ((hasMesh.value && location.hash === '') || isForbiddenPage) {
      history.replaceState(null, '', `#/${homePage.value}`);
      readRoute();
    }
    liveActors.value = new Map(message.actors.map((row) => [row.path, row]));
    liveEnded.value = message.ended ?? [];
    liveLog.value = [...earlierLog.value, ...message.log];
    cursor = message.cursor;
    isGreeted.value = true;
  });
}

function applyDelta(delta: Extract<ServerMessage, { type: 'delta' }>): void {
  cursor = delta.cursor;
  if (delta.ended) liveEnded.value = delta.ended;
  if (delta.actors.length > 0 || delta.gone.length > 0) {
    const next = new Map(liveActors.value);
    for (const row of delta.actors) next.set(row.path, row);
    for (const path of delta.gone) next.delete(path);
    liveActors.value = next;
  }
  if (delta.log.length > 0) liveLog.value = [...liveLog.value, ...delta.log].slice(-LOG_ROWS_MAX);
}
