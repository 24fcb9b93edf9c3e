/**
 * Tells a sender how many messages wait for an actor, without an index by recipient, which would slow
 * down every message. The queue is counted in ranges of `seq`. New messages enter only the last
 * range, so the counts of the others can only fall, and are checked when a mailbox seems full.
 */
import type { ClusterScope, Loop } from './loop.ts';
import { COUNTED_MAX, type QueueCount } from './store.ts';

/** The maximum age of the last range's counts. Other senders can overfill a mailbox in the meantime. */
const FRESH_MS = 1000;
/** A closed range remembers only this many recipients, those with the most messages. */
const PATHS_MAX = 500;
/**
 * A closed range also omits recipients with at most this share of a mailbox's capacity. They could
 * fill their mailboxes only in a queue of 20 million messages.
 */
const NEGLIGIBLE_SHARE = 1 / 10_000;

interface Bounded {
  readonly path: string;
  readonly capacity: number;
}

interface Range {
  readonly after: number;
  readonly until: number;
  counts: ReadonlyMap<string, number>;
}

export class Backlog {
  readonly #scope: ClusterScope;
  readonly #loop: Loop;
  readonly #few: number;
  /** Oldest first. */
  readonly #closed: Range[] = [];
  /** The sum of the closed ranges. */
  readonly #older = new Map<string, number>();
  /** The counts of the last range, plus the messages admitted since. */
  #newer = new Map<string, number>();
  /** The counts of the last range, without the messages admitted since. */
  #counted: ReadonlyMap<string, number> = new Map();
  /** What `admitWith` has admitted since the last count began. That count may have missed it. */
  readonly #unseen = new Map<string, number>();
  /** The highest count in `#newer`. */
  #most = 0;
  #after = 0;
  #countedMs = -Infinity;
  #turn = 0;
  /** Calls run one after the other. */
  #busy: Promise<unknown> = Promise.resolve();
  #isRefreshing = false;
  /** Whether the last count did not reach the end of the queue. Each call then counts one more range. */
  isBehind = false;

  constructor(scope: ClusterScope, loop: Loop) {
    this.#scope = scope;
    this.#loop = loop;
    const capacities = scope.kinds.map(({ capacity }) => capacity);
    this.#few = Math.floor(Math.min(COUNTED_MAX, Math.min(...capacities) * NEGLIGIBLE_SHARE));
  }

  /** Returns the messages that do not fit into their mailboxes, and counts the others as queued. */
  overflowOf<Message extends Bounded>(batch: readonly Message[]): Promise<Message[]> {
    return this.#inTurn(batch, () => batch.filter((message) => !this.#admit(message)));
  }

  /**
   * Decides on one message without waiting for this process's connections, because the caller may hold
   * the last connection of a pooler. `countWith` counts the mailbox on the caller's connection. If it
   * cannot, the last count decides, and a new one is ready for a later message.
   */
  async admitWith(
    message: Bounded,
    countWith: (scannedMax?: number) => Promise<number | undefined>,
  ): Promise<boolean> {
    const { path, capacity } = message;
    const isOld = this.#isOld;
    const seemsFull = this.#waiting(path) + (this.#unseen.get(path) ?? 0) >= capacity;
    if (isOld || seemsFull) this.#refresh(message);

    // Only a mailbox that seems full is worth a scan of more than one range.
    if (seemsFull || (isOld && capacity <= COUNTED_MAX)) {
      const waiting = await countWith(seemsFull ? undefined : COUNTED_MAX);
      if ((waiting ?? (this.#counted.get(path) ?? 0) + this.#inOlder(path)) >= capacity)
        return false;
    }
    this.#addNewer(path);
    add(this.#unseen, path, 1);
    return true;
  }

  #refresh(message: Bounded): void {
    if (this.#isRefreshing) return;
    this.#isRefreshing = true;
    void this.#inTurn([message], () => {});
    void this.#busy.then(() => (this.#isRefreshing = false));
  }

  get #isOld(): boolean {
    return this.isBehind || this.#scope.clock.monotonicNow() - this.#countedMs >= FRESH_MS;
  }

  #inTurn<Result>(batch: readonly Bounded[], decide: () => Result): Promise<Result> {
    const result = this.#busy.then(() => this.#countFor(batch, decide));
    this.#busy = Promise.allSettled([result]);
    return result;
  }

  /** Calls `decide` once the counts are good enough for this batch. */
  async #countFor<Result>(batch: readonly Bounded[], decide: () => Result): Promise<Result> {
    const isOld = this.#isOld;
    if (isOld) await this.#advance();
    // Most batches fit without a look at each mailbox.
    const near = batch.filter(
      ({ path, capacity }) =>
        (this.#older.size > 0 || this.#most + batch.length > capacity) &&
        this.#waiting(path) + batch.length > capacity,
    );
    let isFresh = isOld;
    for (const [path, messages] of Map.groupBy(near, (message) => message.path)) {
      const isFull = () =>
        this.#waiting(path) + messages.length > (messages[0] as Bounded).capacity;
      if (isFull()) for (; !isFresh || this.isBehind; isFresh = true) await this.#advance();
      while (isFull() && (await this.#hasLeftOldestRange(path)));
    }
    return decide();
  }

  #admit({ path, capacity }: Bounded): boolean {
    const fits = this.#waiting(path) < capacity;
    if (fits) this.#addNewer(path);
    return fits;
  }

  #addNewer(path: string): void {
    const newer = (this.#newer.get(path) ?? 0) + 1;
    this.#newer.set(path, newer);
    if (newer > this.#most) this.#most = newer;
  }

  /** Counts the last range, and closes it if it is full. Checks one closed range, to drop empty ones. */
  async #advance(): Promise<void> {
    const closed = this.#closed[this.#turn++ % this.#closed.length];
    if (closed) await this.#recount(closed);
    this.#unseen.clear();
    const rows = await this.#count(this.#after);
    this.isBehind = rows.reduce((sum, { waiting }) => sum + waiting, 0) === COUNTED_MAX;
    this.#countedMs = this.#scope.clock.monotonicNow();
    this.#counted = countsOf(this.isBehind ? [] : rows);
    if (this.isBehind) {
      const until = Math.max(...rows.map(({ last }) => last));
      const range = { after: this.#after, until, counts: new Map() };
      this.#after = until;
      this.#replace(range, rows);
      if (range.counts.size > 0) this.#closed.push(range);
    } else {
      this.#newer = countsOf(rows);
      this.#most = rows.reduce((most, { waiting }) => Math.max(most, waiting), 0);
    }
  }

  #waiting(path: string): number {
    return (this.#newer.get(path) ?? 0) + this.#inOlder(path);
  }

  #inOlder(path: string): number {
    return (this.#older.size && this.#older.get(path)) ?? 0;
  }

  /** An actor consumes its messages in order. While one is left in a range, the later ranges are exact. */
  async #hasLeftOldestRange(path: string): Promise<boolean> {
    const oldest = this.#closed.find(({ counts }) => counts.has(path));
    if (oldest) await this.#recount(oldest);
    return oldest?.counts.has(path) === false;
  }

  async #recount(range: Range): Promise<void> {
    const rows = await this.#count(range.after, range.until);
    this.#replace(range, rows);
    if (range.counts.size === 0) this.#closed.splice(this.#closed.indexOf(range), 1);
  }

  #replace(range: Range, rows: readonly QueueCount[]): void {
    for (const [path, waiting] of range.counts) add(this.#older, path, -waiting);
    const named = rows.filter(({ path }) => path !== '');
    range.counts = countsOf(named.toSorted((a, b) => b.waiting - a.waiting).slice(0, PATHS_MAX));
    for (const [path, waiting] of range.counts) add(this.#older, path, waiting);
  }

  #count(after: number, until?: number): Promise<readonly QueueCount[]> {
    return this.#loop.retry('Storing messages', () =>
      this.#scope.store.backlog(after, until, this.#few),
    );
  }
}

const countsOf = (rows: readonly QueueCount[]) =>
  new Map(rows.map((row) => [row.path, row.waiting]));

function add(counts: Map<string, number>, path: string, count: number): void {
  const sum = (counts.get(path) ?? 0) + count;
  if (sum === 0) counts.delete(path);
  else counts.set(path, sum);
}
