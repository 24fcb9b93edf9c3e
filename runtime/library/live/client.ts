/**
 * Follows an exposed actor from a browser or from another program, and shows an app's own actors in the inspector.
 *
 * @module client
 */
import { matchesState, toObserver, type Observer, type Subscribable } from 'xstate';
import type { LIVE_ERRORS } from './errors.ts';
import {
  Feed,
  IDLE_TIMEOUT_MS,
  STALL_MS,
  backoffMs,
  isForeign,
  isTemporary,
  refusalFrom,
} from './feed.ts';
import type { Chart, Exposed, Frame, Received, Refusal } from './live.types.ts';
import { page, reportStall } from './stream-budget.ts';

export {
  connectInspector,
  type ConnectInspectorOptions,
} from '../inspector/apps/connect-inspector.ts';

type Types<Of extends Exposed<unknown, unknown, unknown>> = NonNullable<Of['types']>;
type ChartOf<State> = State extends { value: unknown; matches: unknown; hasTag: unknown }
  ? State
  : Chart;

/** The latest committed state of an actor, as this user may see it. */
export interface RemoteSnapshot<View = unknown, State = Chart> {
  /**
   * The client keeps trying while it is `offline` or `refused`. `closed` is final, because the actor
   * has finished.
   */
  readonly connection: 'connecting' | 'live' | 'offline' | 'refused' | 'closed';
  /** The HTTP status and the reason, while `connection` is `refused`. */
  readonly refusal?: { readonly status: number; readonly message: string } | undefined;
  /** The server's option `version`. A page whose bundle has another version should reload. */
  readonly version?: string | undefined;
  readonly status: 'active' | 'done';
  /** Set while the actor is suspended or paused. Its events wait, and the cause stays on the server. */
  readonly isSuspended?: true | undefined;
  /** Undefined until the first state has arrived. */
  readonly value: ChartOf<State>['value'] | undefined;
  /**
   * The result of `view`. Undefined until the first state has arrived, after status 401 or 403 or a login
   * page, and before the actor's first event if the view shows a random initial value.
   */
  readonly context: Received<View> | undefined;
  readonly tags: readonly string[];
  /** Grows with each commit. It is 0 before the actor's first event, and after its deletion. */
  readonly rev: number;
  readonly matches: ChartOf<State>['matches'];
  readonly hasTag: ChartOf<State>['hasTag'];
}

/** A ref to an actor on a server. It is connected while it has subscribers. */
export interface RemoteActor<Event, View, State> extends Subscribable<RemoteSnapshot<View, State>> {
  getSnapshot(): RemoteSnapshot<View, State>;
  /**
   * Applies the event exactly once, after the earlier events of this ref. Resolves when the step is
   * committed and the snapshot shows it. `isHandled` is false if no transition took the event.
   * `isBehind` is set if the ref has no subscribers, or could not show the step within five seconds.
   * Rejects with an error that has a `code`, the HTTP `status`, and the `issues` of a schema. An event
   * with a value that JSON would lose, such as a `Map` or a `Set`, is rejected before it is sent.
   */
  send(event: Event): Promise<{ readonly isHandled: boolean; readonly isBehind?: true }>;
  /** Connects again now, for example after a sign-in. Without subscribers, it only forgets the user. */
  reconnect(): void;
}

/** The options of `connect`. It throws MESH_ERR_LIVE_SETUP for any other. */
export interface ConnectOptions {
  /** Replaces `fetch`, for example to add a token. */
  readonly fetch?: (url: string, init: RequestInit) => Promise<Response>;
  /** How long `send` retries, in milliseconds. Default: 60,000. */
  readonly timeoutMs?: number;
}

/** How long `send` waits for its step to appear in the snapshot, and how often it checks the stream. */
const SHOWN_MS = 5000;
const CATCH_UP_MS = 100;
/** The number of events that can wait in one ref. */
const QUEUE_MAX = 1000;

/** Reads a value that the server has put into the one header that CORS always exposes. */
const hintIn = (response: Response | undefined, name: string): string | undefined =>
  new RegExp(`x-${name}-([\\w-]+)`).exec(response?.headers?.get('content-language') ?? '')?.[1];

const failure = (code: keyof typeof LIVE_ERRORS, message: string, more?: object): Error =>
  Object.assign(new Error(message), { code, status: 0 }, more);

/** The client shares no module with the server, so it does without `checkOptions`. */
function unknownOption(name: string): Error {
  const names = ['fetch', 'timeoutMs'];
  const near = names.find((one) => name.toLowerCase().includes(one.slice(0, 3)));
  const hint = near ? `Did you mean \`${near}\`?` : `The known names are: ${names.join(', ')}.`;
  return failure('MESH_ERR_LIVE_SETUP', `\`${name}\` is not a known option of connect. ${hint}`);
}

/** A replacer. JSON turns a `Map`, a `Set`, a `File` and most other built-in objects into `{}`. */
function refuseLoss(key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  const type = Object.prototype.toString.call(value).slice('[object '.length, -1);
  const isCollection = type === 'Map' || type === 'Set';
  if (type === 'Object' || (!isCollection && JSON.stringify(value) !== '{}')) return value;

  const message = `The ${type} in \`${key}\` would lose its content as JSON. Send an array or other plain data.`;
  throw failure('MESH_ERR_LIVE_EVENT_INVALID', message, { issues: [{ message, path: [key] }] });
}

/** Whether the user may no longer see the actor. A refusal without an error status is a login page. */
const isSignedOut = ({ status }: Refusal): boolean => status < 400 || [401, 403].includes(status);

/** Ends early when the network returns. */
const sleep = (ms: number): Promise<void> =>
  new Promise((resolve) => {
    const end = () => (clearTimeout(timer), page.removeEventListener?.('online', end), resolve());
    const timer = setTimeout(end, ms);
    page.addEventListener?.('online', end);
  });

/**
 * Returns a ref to the actor that `expose` serves at this URL. It works with `useSelector`.
 *
 * @example
 * const room = connect<typeof rooms>('/rooms/42');
 * room.subscribe(({ context }) => console.log(context?.messages));
 * const { isHandled } = await room.send({ type: 'say', text: 'hello' });
 */
export function connect<Of extends Exposed<unknown, unknown, unknown> = Exposed<AnyEvent>>(
  url: string,
  options?: ConnectOptions,
): RemoteActor<Types<Of>['event'], Types<Of>['view'], Types<Of>['state']>;
export function connect(
  url: string,
  options: ConnectOptions = {},
): RemoteActor<unknown, unknown, Chart> {
  const { fetch: request = (...all) => fetch(...all), timeoutMs = 60_000, ...unknown } = options;
  for (const [name, value] of Object.entries(unknown))
    if (value !== undefined) throw unknownOption(name);
  const observers = new Set<Observer<RemoteSnapshot>>();
  /** Those who know that the ref is closed or refused. A refusal must end a `waitFor` too. */
  const completed = new WeakSet<object>();
  /** Those whose own `complete` callback has run since the ref was last live. They wait for nothing. */
  const finished = new WeakSet<object>();
  let feed: Feed | undefined;
  let shownState: unknown;
  let shownAuthor: string | undefined;
  let queue: Promise<unknown> = Promise.resolve();
  let queued = 0;
  let failedPosts = 0;
  /** The user that the server named last. Waiting events keep the object from when they were sent. */
  let session: { author?: string | undefined } = {};
  let snapshot = snapshotOf({ connection: 'connecting', status: 'active', rev: 0 });

  const isOver = (): boolean => snapshot.connection === 'closed';

  function show(next: RemoteSnapshot): void {
    const isNew = next !== snapshot;
    snapshot = next;
    for (const observer of Array.from(observers))
      try {
        if (isNew && observers.has(observer)) observer.next?.(next);
        if (!next.refusal) completed.delete(observer);
        if (next.connection === 'live') finished.delete(observer);
        if ((isOver() || next.refusal) && observers.has(observer) && !completed.has(observer)) {
          completed.add(observer);
          if (observer.complete) finished.add(observer);
          observer.complete?.();
        }
      } catch (error) {
        // As in XState, this is an uncaught error that does not affect the other subscribers.
        setTimeout(() => {
          throw error;
        });
      }
    updateKeepAlive();
  }

  function updateKeepAlive(): void {
    feed?.keepProcessAlive(Array.from(observers).some((observer) => !finished.has(observer)));
  }

  function noteUser(author: string | undefined): void {
    session.author ??= author;
    if (session.author !== author) session = { author };
  }

  function onState(state: unknown, frame: Frame): void {
    if (frame.state || frame.digest) noteUser((shownAuthor = frame.author));

    const { rev, isLast } = frame;
    const connection = isLast ? 'closed' : 'live';
    if (isLast) feed?.stop();
    if (state === shownState && rev === snapshot.rev && connection === snapshot.connection) return;

    shownState = state;
    show(snapshotOf({ ...(state as object), rev, connection }));
  }

  function onDown(refusal?: Refusal): void {
    const connection = refusal ? 'refused' : 'offline';
    const isSameReason = JSON.stringify(refusal) === JSON.stringify(snapshot.refusal);
    const isSame = connection === snapshot.connection && isSameReason;
    const context = refusal && isSignedOut(refusal) ? undefined : snapshot.context;
    show(isSame ? snapshot : { ...snapshot, connection, refusal, context });
  }

  const subscribe: Subscribable<RemoteSnapshot>['subscribe'] = (...given: unknown[]) => {
    const observer = toObserver<RemoteSnapshot>(...(given as []));
    observers.add(observer);
    if (feed && isOver()) observer.complete?.();
    else if (!feed) {
      if (isOver() || snapshot.refusal)
        snapshot = { ...snapshot, connection: 'connecting', refusal: undefined };
      feed = new Feed(url, request, { onState, onDown });
    }
    updateKeepAlive();
    // React unsubscribes and subscribes again within one turn, which should keep the stream.
    return { unsubscribe: () => void (observers.delete(observer) && setTimeout(disconnectIfIdle)) };
  };

  function disconnectIfIdle(): void {
    if (observers.size > 0) return updateKeepAlive();
    feed?.stop();
    feed = undefined;
    if (snapshot.connection === 'live') snapshot = { ...snapshot, connection: 'offline' };
  }

  /** Returns no response if it was lost, and no answer if the body was lost or is not JSON. */
  async function postOnce(init: Post, limitMs: number) {
    const attempt = new AbortController();
    const timer = setTimeout(() => attempt.abort(), Math.min(IDLE_TIMEOUT_MS, limitMs));
    const stallTimer = setTimeout(() => reportStall(url), STALL_MS);
    let response: Response | undefined;
    let answer: Partial<Receipt & Refusal> | null = null;

    try {
      response = await request(url, { ...init, signal: attempt.signal });
      answer = (await response.json()) as Partial<Receipt> | null;
    } catch {
      // The caller decides whether to retry.
    }
    clearTimeout(timer);
    clearTimeout(stallTimer);
    return { response, answer };
  }

  /** Repeats the request with the same key until the server has answered it. */
  async function post(
    body: string,
    leftMs: () => number,
    postAsAuthor: typeof postOnce,
  ): Promise<Answered> {
    if (leftMs() <= 0) throw failure('MESH_ERR_LIVE_NOT_SENT', 'The event was not sent in time.');
    // `randomUUID` is missing on pages that are not served over HTTPS.
    const key = crypto.getRandomValues(new Uint32Array(4)).join('-');
    const headers = { 'content-type': 'application/json', 'idempotency-key': key };
    let mayBeApplied = false;

    for (let tries = 0; leftMs() > 0; await sleep(Math.min(backoffMs(tries++), leftMs()))) {
      const { response, answer } = await postAsAuthor({ method: 'POST', body, headers }, leftMs());
      const userDigest = hintIn(response, 'user');
      const isUnknown = !userDigest && (!response || isTemporary(response.status));
      const showsSender = isUnknown ? undefined : feed?.followSender(userDigest);
      if (typeof answer?.isHandled === 'boolean')
        return {
          ...(answer as Receipt),
          author: hintIn(response, 'author'),
          showsSender,
          delayMs: Number(hintIn(response, 'delay') ?? 0),
        };
      failedPosts++;

      const isCutOff = response?.ok && !answer && !isForeign(response, 'application/json');
      if (!response || isCutOff || isTemporary(response.status)) {
        mayBeApplied ||= response?.status !== 429;
        continue;
      }

      const refusal = refusalFrom(response, answer);
      const isAboutEvent = [400, 410, 422].includes(refusal.status);
      // The session behind the stream has probably ended too.
      if (!isAboutEvent) feed?.restart();
      if (isSignedOut(refusal) && (!feed || isOver())) {
        shownState = undefined;
        show({ ...snapshot, context: undefined });
      }
      if (isAboutEvent || !mayBeApplied)
        throw failure('MESH_ERR_LIVE_REFUSED', refusal.message, { ...answer, ...refusal });
      const message = `The event may or may not be applied, and its retry was refused. ${refusal.message}`;
      throw failure('MESH_ERR_LIVE_OUTCOME_UNKNOWN', message, { status: refusal.status });
    }

    const message = `No answer within ${timeoutMs} ms. The event may or may not be applied.`;
    throw failure('MESH_ERR_LIVE_OUTCOME_UNKNOWN', message);
  }

  /** Resolves with whether the snapshot has reached this revision, as the event's sender sees it. */
  const shown = ({ rev, author, showsSender, delayMs }: Answered): Promise<boolean> =>
    new Promise((resolve) => {
      const receiptMs = performance.now();
      // A finished actor's stream is not replaced, and a user's token may differ in each request.
      const isLastOfSender = (): boolean => isOver() && !!author && author === shownAuthor;
      const isShown = (): boolean =>
        snapshot.rev >= rev && (showsSender?.() !== false || isLastOfSender());
      if (snapshot.connection !== 'live') feed?.catchUp(rev, receiptMs);
      if (isShown() || !feed || isOver()) return resolve(isShown());

      const end = (): void => (clearInterval(timer), unsubscribe(), resolve(isShown()));
      const check = (): void =>
        isShown() || performance.now() - receiptMs >= SHOWN_MS
          ? end()
          : feed?.catchUp(rev, receiptMs, delayMs);
      const timer = setInterval(check, CATCH_UP_MS);
      const { unsubscribe } = subscribe((now) => void ((isShown() || now.refusal) && end()));
      check();
    });

  /**
   * Someone else may sign in while an event is delayed, so such an event names its author. Other
   * events do not, because the ref may have missed a sign-in. `Accept` needs no CORS setting.
   */
  function bindToAuthor(): typeof postOnce {
    const sentIn = session;
    const failedBefore = failedPosts;
    const lateMs = performance.now() + STALL_MS;

    return async (init, limitMs) => {
      const isDelayed = failedPosts > failedBefore || performance.now() > lateMs;
      const named = isDelayed && sentIn.author;
      const accept = named ? { accept: `*/*, application/json;author=${named}` } : undefined;
      const result = await postOnce({ ...init, headers: { ...init.headers, ...accept } }, limitMs);

      const author = hintIn(result.response, 'author');
      // The events behind an event that was sent at once are from the same user.
      if (author && !named) sentIn.author = author;
      else if (author && sentIn === session) noteUser(author);
      return result;
    };
  }

  function reconnect(): void {
    if (feed) feed.start();
    else session = {};
  }

  async function send(event: unknown): Promise<{ isHandled: boolean; isBehind?: true }> {
    const body = JSON.stringify(event, refuseLoss);
    const endsMs = performance.now() + timeoutMs;
    if (queued === QUEUE_MAX)
      throw failure('MESH_ERR_LIVE_NOT_SENT', `${QUEUE_MAX} events are already waiting.`);

    const leftMs = (): number => Math.max(0, endsMs - performance.now());
    const postAsAuthor = bindToAuthor();
    queued++;
    const sent = queue.then(() => post(body, leftMs, postAsAuthor));
    queue = Promise.allSettled([sent]).then(() => queued--);
    const answered = await sent;
    const { isHandled } = answered;
    return (await shown(answered)) ? { isHandled } : { isHandled, isBehind: true };
  }

  return { getSnapshot: () => snapshot, subscribe, send, reconnect };
}

type AnyEvent = { readonly type: string; readonly [field: string]: unknown };
type Post = { method: string; body: string; headers: Record<string, string> };
type Receipt = { readonly isHandled: boolean; readonly rev: number };
type Answered = Receipt & {
  readonly author: string | undefined;
  readonly showsSender: (() => boolean) | undefined;
  readonly delayMs: number;
};

function snapshotOf(state: Partial<RemoteSnapshot>): RemoteSnapshot {
  const { value, context, tags = [] } = state;
  return {
    ...(state as RemoteSnapshot),
    value,
    context,
    tags,
    matches: (wanted) => value !== undefined && matchesState(wanted, value),
    hasTag: (tag) => tags.includes(tag),
  };
}
