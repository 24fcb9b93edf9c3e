/**
 * Decides which refs may keep a stream open; the others poll. A browser's tabs share its connections to
 * an origin, so they tell each other how many streams they want, and all compute the same shares.
 * Unlike Web Locks, `BroadcastChannel` also exists on plain HTTP.
 */

/** Browsers open six HTTP/1.1 connections to an origin, and servers usually allow 100 HTTP/2 streams. */
const CONNECTIONS_MAX = 6;
const HTTP1_STREAMS = 3;
const HTTP2_STREAMS = 50;
/** Pages on other origins may use the same server, and cannot be asked. */
const CROSS_ORIGIN_STREAMS = 2;
const ANNOUNCE_MS = 20_000;
/** A tab that has crashed loses its share after this time. A hidden tab's timers may run once a minute. */
const FORGET_MS = 90_000;

export const page = globalThis as Partial<EventTarget> & {
  readonly document?: Partial<EventTarget> & { readonly visibilityState?: string };
  readonly location?: { readonly origin: string };
};

export const isHidden = (): boolean => page.document?.visibilityState === 'hidden';

export interface Follower {
  mayStream: boolean;
  isStreaming: boolean;
  /** Replaces the current request with a new one. */
  restart(): void;
  /** Closes the stream, and starts to poll. */
  downgrade(): void;
}

/** Tabs are served in the order of `rank`. */
type Demand = { readonly id: number; readonly rank: number; readonly count: number };

const budgets = new Map<string, StreamBudget>();

const originIn = (url: string): string =>
  /^(https?:)?\/\/[^/?#]+/i.exec(url)?.[0] ?? page.location?.origin ?? '';

export const reportStall = (url: string): void => budgets.get(originIn(url))?.stalled();

export function budgetFor(url: string): StreamBudget {
  const origin = originIn(url);
  const budget = budgets.get(origin) ?? new StreamBudget(origin);
  budgets.set(origin, budget);
  return budget;
}

class StreamBudget {
  readonly #origin: string;
  readonly #id = Math.random();
  readonly #followers = new Set<Follower>();
  readonly #tabs = new Map<number, Demand & { readonly atMs: number }>();
  /** The polls that wait for their turn, oldest first. */
  readonly #waiting = new Map<AbortSignal, () => void>();
  readonly #polling = new Set<AbortSignal>();
  readonly #closed = new AbortController();
  #channel: InstanceType<typeof BroadcastChannel> | undefined;
  #timer: ReturnType<typeof setInterval> | undefined;
  #limit = Infinity;
  #isFrozen = false;

  constructor(origin: string) {
    this.#origin = origin;
    const on = (target: typeof page.document, types: string[], listener: () => void): void => {
      for (const type of types) target?.addEventListener?.(type, listener);
      this.#closed.signal.addEventListener('abort', () => {
        for (const type of types) target?.removeEventListener?.(type, listener);
      });
    };
    const restartAll = (): void => this.#followers.forEach((follower) => follower.restart());

    // A stream can die without an error while the computer sleeps or changes networks.
    on(page, ['online', 'offline'], restartAll);
    on(page.document, ['visibilitychange'], () => {
      this.#announce();
      if (!isHidden()) restartAll();
    });
    // A frozen page could not give up its streams later.
    for (const target of [page, page.document]) {
      on(target, ['pagehide', 'freeze'], () => this.#freeze());
      on(target, ['pageshow', 'resume'], () => this.#open());
    }
    this.#open();
  }

  add(follower: Follower): void {
    this.#followers.add(follower);
    this.#announce();
  }

  remove(follower: Follower): void {
    if (!this.#followers.delete(follower)) return;
    if (this.#followers.size > 0) return this.#announce();

    this.#freeze();
    this.#closed.abort();
    budgets.delete(this.#origin);
  }

  /** Outside browsers the limit is unknown, until a request hangs beside about six streams. */
  stalled(): void {
    if (this.#limit < Infinity) return;
    const { length } = [...this.#followers].filter(({ isStreaming }) => isStreaming);
    if (length <= HTTP1_STREAMS || length > CONNECTIONS_MAX) return;
    this.#limit = HTTP1_STREAMS;
    this.#share();
  }

  /**
   * Resolves when a poll may start. The signal ends its turn, or its wait. Browsers prefer `fetch` to
   * images, so a page would load no image while more polls are open than connections are free.
   */
  turn(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      signal.addEventListener('abort', () => {
        this.#waiting.delete(signal);
        this.#polling.delete(signal);
        this.#startPolls();
        resolve();
      });
      this.#waiting.set(signal, resolve);
      this.#startPolls();
    });
  }

  #startPolls(): void {
    // Streams take at most half of the connections, and the visible tabs divide the other half.
    const visible = [...this.#tabs.values()].filter(({ rank, count }) => rank < 1 && count > 0);
    const parts = isHidden() ? HTTP1_STREAMS : visible.length + 1;
    const pollsMax = Math.floor(Math.max(this.#limit, HTTP1_STREAMS) / parts) || 1;

    for (const [signal, start] of this.#waiting) {
      if (this.#polling.size >= pollsMax) return;
      this.#waiting.delete(signal);
      this.#polling.add(signal);
      start();
    }
  }

  #open(): void {
    this.#isFrozen = false;
    if (page.location && !this.#channel && typeof BroadcastChannel === 'function') {
      this.#channel = new BroadcastChannel(`mesh-streams ${this.#origin}`);
      this.#channel.addEventListener('message', (event) => this.#receive(event as never));
      this.#timer = setInterval(() => this.#announce(), ANNOUNCE_MS);
    }
    this.#announce();
  }

  #freeze(): void {
    this.#isFrozen = true;
    this.#announce();
    this.#channel?.close();
    this.#channel = undefined;
    this.#tabs.clear();
    clearInterval(this.#timer);
  }

  #receive({ data }: { data: Demand }): void {
    const isNew = !this.#tabs.get(data.id)?.count && data.count > 0;
    this.#tabs.set(data.id, { ...data, atMs: performance.now() });
    if (isNew) this.#announce();
    else this.#share();
  }

  #demand(): Demand {
    const count = this.#isFrozen ? 0 : this.#followers.size;
    return { id: this.#id, rank: this.#id + Number(isHidden()), count };
  }

  #announce(): void {
    if (page.location) this.#limit = limitFor(this.#origin);
    // oxlint-disable-next-line unicorn/require-post-message-target-origin -- A channel has no target.
    this.#channel?.postMessage(this.#demand());
    this.#share();
  }

  #share(): void {
    const { rank } = this.#demand();
    let left = this.#isFrozen ? 0 : this.#limit;
    for (const tab of this.#tabs.values())
      if (performance.now() - tab.atMs > FORGET_MS) this.#tabs.delete(tab.id);
      else if (tab.rank < rank) left -= tab.count;

    for (const follower of this.#followers) {
      const mayStream = left-- > 0;
      if (mayStream === follower.mayStream) continue;
      follower.mayStream = mayStream;
      if (follower.isStreaming) follower.downgrade();
      else follower.restart();
    }
  }
}

function limitFor(origin: string): number {
  const loaded = (performance.getEntries?.() ?? []) as { name: string; nextHopProtocol?: string }[];
  const last = loaded.findLast(
    (entry) => entry.nextHopProtocol && entry.name.startsWith(`${origin}/`),
  );
  if (/^h[23]/.test(last?.nextHopProtocol ?? '')) return HTTP2_STREAMS;
  return origin === page.location?.origin ? HTTP1_STREAMS : CROSS_ORIGIN_STREAMS;
}
