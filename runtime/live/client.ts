/**
 * Follows an exposed actor from a browser or from another program.
 *
 * @module client
 */
import { matchesState, toObserver, type Observer, type Subscribable } from 'xstate';
import type { LIVE_ERRORS } from './errors.ts';
import type { Chart, Exposed, Frame, Received } from './live.types.ts';
import { apply } from './patch.ts';

type Types<Of extends Exposed<unknown, unknown, unknown>> = NonNullable<Of['types']>;
type ChartOf<State> = State extends { value: unknown; matches: unknown; hasTag: unknown }
  ? State
  : Chart;

/** The latest committed state of an actor, as this user may see it. */
export interface RemoteSnapshot<View = unknown, State = Chart> {
  /**
   * `offline` keeps the last state while the client reconnects. `refused` (by the server) and
   * `closed` (because the actor has finished) are final.
   */
  readonly connection: 'connecting' | 'live' | 'offline' | 'refused' | 'closed';
  readonly status: 'active' | 'done';
  /** Undefined until the first state has arrived. */
  readonly value: ChartOf<State>['value'] | undefined;
  /** The result of `view`. Undefined until the first state has arrived. */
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
   * Rejects with an error that has a `code`, the HTTP `status`, and the `issues` of a schema.
   */
  send(event: Event): Promise<{ readonly isHandled: boolean }>;
}

/** The options of `connect`. */
export interface ConnectOptions {
  /** Replaces `fetch`, for example to add a token. */
  readonly fetch?: (url: string, init: RequestInit) => Promise<Response>;
  /** How long `send` retries, in milliseconds. Default: 60,000. */
  readonly timeoutMs?: number;
}

/** A request is abandoned after this much silence. The server writes at least every 20 seconds. */
const IDLE_TIMEOUT_MS = 40_000;
/** How long `send` waits for its step to appear in the snapshot. */
const SHOWN_MS = 2000;
const BACKOFF_MS_MAX = 5000;
/** The number of events that can wait in one ref. */
const QUEUE_MAX = 1000;

const isTemporary = (status: number): boolean => status >= 500 || status === 429 || status === 408;

const failure = (code: keyof typeof LIVE_ERRORS, message: string, more?: object): Error =>
  Object.assign(new Error(message), { code, status: 0 }, more);

/** Waits for a random time that grows with `failures`, for at most `limitMs`, or until the abort. */
const backOff = (failures: number, limitMs: number, signal?: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    const ms = Math.min(BACKOFF_MS_MAX, 200 * 2 ** failures) * (1 - Math.random() / 2);
    const end = (): void => (
      clearTimeout(timer),
      signal?.removeEventListener('abort', end),
      resolve()
    );
    const timer = setTimeout(end, Math.min(ms, limitMs));
    signal?.addEventListener('abort', end);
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
  { fetch: request = (...all) => fetch(...all), timeoutMs = 60_000 }: ConnectOptions = {},
): RemoteActor<unknown, unknown, Chart> {
  const observers = new Set<Observer<RemoteSnapshot>>();
  let following: AbortController | undefined;
  let queue: Promise<unknown> = Promise.resolve();
  let queued = 0;
  let snapshot = snapshotOf({ connection: 'connecting', status: 'active', rev: 0 });

  const isOver = (): boolean => ['refused', 'closed'].includes(snapshot.connection);

  function show(next: RemoteSnapshot): void {
    snapshot = next;
    for (const observer of Array.from(observers))
      try {
        if (observers.has(observer)) observer.next?.(next);
        if (isOver() && observers.has(observer)) observer.complete?.();
      } catch (error) {
        // As in XState, this is an uncaught error that does not affect the other subscribers.
        setTimeout(() => {
          throw error;
        });
      }
  }

  /** Shows the frames of one stream until it ends. */
  async function read(stopped: AbortSignal): Promise<void> {
    const attempt = new AbortController();
    const { signal } = attempt;
    const abort = (): void => attempt.abort();
    let timer = setTimeout(abort, IDLE_TIMEOUT_MS);
    stopped.addEventListener('abort', abort);
    try {
      const headers = { accept: 'text/event-stream' };
      const { ok, status, body } = await request(url, { headers, signal });
      if (!ok && !isTemporary(status) && !stopped.aborted)
        show({ ...snapshot, connection: 'refused' });
      if (!ok || !body) return;
      const reader = body.pipeThrough(new TextDecoderStream(), { signal }).getReader();
      let state: unknown;
      let rest = '';
      for (let chunk; !(chunk = await reader.read()).done && !stopped.aborted;) {
        clearTimeout(timer);
        timer = setTimeout(abort, IDLE_TIMEOUT_MS);
        const lines = chunk.value.split('\n');
        lines[0] = rest + lines[0];
        rest = lines.pop() ?? '';
        for (const line of lines.filter((one) => one.startsWith('data:'))) {
          const { rev, isLast, ...frame } = JSON.parse(line.slice(5)) as Frame;
          state = frame.state ?? frame.changes?.reduce((all, one) => apply(all, one), state);
          show(snapshotOf({ ...(state as object), rev, connection: isLast ? 'closed' : 'live' }));
        }
      }
    } catch {
      // `follow` shows a broken stream as `offline`, and reconnects.
    } finally {
      clearTimeout(timer);
      stopped.removeEventListener('abort', abort);
      abort();
    }
  }

  async function follow(stopped: AbortSignal): Promise<void> {
    for (let failures = 0; !stopped.aborted; await backOff(failures++, Infinity, stopped)) {
      await read(stopped);
      if (stopped.aborted || isOver()) return;
      if (snapshot.connection === 'live') failures = 0;
      if (snapshot.connection !== 'offline') show({ ...snapshot, connection: 'offline' });
    }
  }

  const subscribe: Subscribable<RemoteSnapshot>['subscribe'] = (...given: unknown[]) => {
    const observer = toObserver<RemoteSnapshot>(...(given as []));
    observers.add(observer);
    if (following && isOver()) observer.complete?.();
    else if (!following) {
      if (isOver()) snapshot = { ...snapshot, connection: 'connecting' };
      void follow((following = new AbortController()).signal);
    }
    // React unsubscribes and subscribes again within one turn, which should keep the stream.
    return { unsubscribe: () => void (observers.delete(observer) && setTimeout(disconnectIfIdle)) };
  };

  function disconnectIfIdle(): void {
    if (observers.size > 0) return;
    following?.abort();
    following = undefined;
    if (snapshot.connection === 'live') snapshot = { ...snapshot, connection: 'offline' };
  }

  /** Repeats the request with the same key until the server has answered it. */
  async function post(body: string, leftMs: () => number): Promise<Receipt> {
    if (leftMs() <= 0) throw failure('MESH_ERR_LIVE_NOT_SENT', 'The event was not sent in time.');
    // `randomUUID` is missing on pages that are not served over HTTPS.
    const key = crypto.getRandomValues(new Uint32Array(4)).join('-');
    const headers = { 'content-type': 'application/json', 'idempotency-key': key };
    for (let failures = 0; leftMs() > 0; await backOff(failures++, leftMs())) {
      const attempt = new AbortController();
      const timer = setTimeout(() => attempt.abort(), Math.min(IDLE_TIMEOUT_MS, leftMs()));
      let status = 0;
      let receipt: Partial<Receipt> | null = null;
      try {
        const response = await request(url, {
          method: 'POST',
          body,
          headers,
          signal: attempt.signal,
        });
        ({ status } = response);
        receipt = (await response.json()) as Partial<Receipt> | null;
      } catch {
        // The request or its answer was lost, or a proxy has answered with a page.
      }
      clearTimeout(timer);
      if (typeof receipt?.isHandled === 'boolean') return receipt as Receipt;
      if (status >= 400 && !isTemporary(status))
        throw failure('MESH_ERR_LIVE_REFUSED', `The server answered with status ${status}.`, {
          ...receipt,
          status,
        });
    }
    const message = `No answer within ${timeoutMs} ms. The event may or may not be applied.`;
    throw failure('MESH_ERR_LIVE_OUTCOME_UNKNOWN', message);
  }

  const shown = (rev: number): Promise<void> =>
    new Promise((resolve) => {
      if (snapshot.rev >= rev || !following || isOver()) return resolve();
      const end = (): void => (clearTimeout(timer), unsubscribe(), resolve());
      const timer = setTimeout(end, SHOWN_MS);
      const { unsubscribe } = subscribe((now) => void (now.rev >= rev && end()));
    });

  async function send(event: unknown): Promise<{ isHandled: boolean }> {
    const body = JSON.stringify(event);
    const endsMs = performance.now() + timeoutMs;
    if (queued === QUEUE_MAX)
      throw failure('MESH_ERR_LIVE_NOT_SENT', `${QUEUE_MAX} events are already waiting.`);
    queued++;
    const sent = queue.then(() => post(body, () => Math.max(0, endsMs - performance.now())));
    queue = Promise.allSettled([sent]).then(() => queued--);
    const { isHandled, rev } = await sent;
    await shown(rev);
    return { isHandled };
  }

  return { getSnapshot: () => snapshot, subscribe, send };
}

type AnyEvent = { readonly type: string; readonly [field: string]: unknown };
type Receipt = { readonly isHandled: boolean; readonly rev: number };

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
