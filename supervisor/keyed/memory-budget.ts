/**
 * One budget for the keyed actors of all trees in a process: the awake actors, the snapshot caches and
 * the send queues. Each charges an estimate of its size to an account. An estimate can miss what a
 * record does not show, and the program needs memory too, so the real heap is checked as well.
 */

/** What the runtime knows about its heap, in bytes. */
export interface Heap {
  /** The size at which the process runs out of memory. */
  readonly limit: number;
  /** Whether more than this is in use, including garbage that has not been collected yet. */
  exceeds(bytes: number): boolean;
  /** All that has been allocated so far. It never falls. */
  allocated(): number;
}

/** The shares of the heap's limit. The rest is for the program, the collector and the batches in flight. */
const SHARES = {
  /** Above this total, idle actors sleep and caches shrink. */
  idle: 1 / 4,
  /** Above this total, no more actors wake. Only busy actors and queued events can reach it. */
  awake: 2 / 5,
  /** The same, while the heap is nearly full. */
  awakeIfShort: 1 / 32,
  /** Each keyed supervisor may have this much awake, so that the others cannot starve it. */
  reserved: 1 / 64,
  /** Above this total of the send queues, events are refused. */
  queued: 1 / 4,
  /** What the steps of one batch may allocate before idle actors get a chance to sleep. */
  batch: 1 / 8,
  /** The heap is nearly full. V8 collects before garbage takes it here, unless a third is alive. */
  short: 2 / 3,
  /** The budget is reviewed at least after this much growth. */
  review: 1 / 256,
} as const;

/** A review frees a little more than it must, so that actors sleep in groups. */
const KEPT_SHARE = 7 / 8;
/** An estimate is wrong by an unknown factor if the heap is nearly full, so each review halves it. */
const KEPT_SHARE_IF_SHORT = 1 / 2;
/** A batch is checked often enough for each of its actors to grow by this much. */
const GROWTH_BYTES = 1024 * 1024;

/** Holds one part's share of the budget. */
export interface Account {
  readonly bytes: number;
  /** A negative number frees memory. */
  charge(bytes: number): void;
  /** Frees everything. Later charges are ignored. */
  close(): void;
}

/** Asks a part to shrink to this many bytes, as far as it can. */
type Shrink = (bytes: number) => void;

export class MemoryBudget {
  /** The total of the send queues, which maintain it. */
  queuedBytes = 0;
  /** How many actors may start or step between two checks of a batch's `allowance`. */
  readonly sliceSize: number;
  readonly #heap: Heap;
  readonly #accounts = new Map<Account, Shrink | undefined>();
  #bytes = 0;
  #grownBytes = 0;
  #isShort = false;

  /** Without a heap, the budget is unlimited. */
  constructor(heap: Heap = { limit: Infinity, exceeds: () => false, allocated: () => 0 }) {
    this.#heap = heap;
    this.sliceSize = Math.ceil(this.#share('batch') / GROWTH_BYTES);
  }

  #share(name: keyof typeof SHARES): number {
    return SHARES[name] * this.#heap.limit;
  }

  get limit(): number {
    return this.#heap.limit;
  }

  get isQueueFull(): boolean {
    return this.queuedBytes >= this.#share('queued');
  }

  open(shrink?: Shrink): Account {
    let isOpen = true;
    const account = {
      bytes: 0,
      charge: (bytes: number): void => {
        if (!isOpen) return;
        account.bytes += bytes;
        this.#bytes += bytes;
        if (bytes > 0 && (this.#grownBytes += bytes) >= this.#share('review')) this.review();
      },
      close: (): void => {
        account.charge(-account.bytes);
        isOpen = false;
        this.#accounts.delete(account);
      },
    };
    this.#accounts.set(account, shrink);
    return account;
  }

  /** If the budget is exceeded, asks all parts to shrink by the same factor, so that a quiet one makes room. */
  review(): void {
    this.#grownBytes = 0;
    this.#isShort = this.#heap.exceeds(this.#share('short'));
    const idleMax = this.#share('idle');
    if (this.#bytes <= idleMax && !this.#isShort) return;

    const most = this.#isShort ? KEPT_SHARE_IF_SHORT : 1;
    const kept = Math.min(most, (KEPT_SHARE * idleMax) / this.#bytes);
    for (const [{ bytes }, shrink] of this.#accounts) if (bytes > 0) shrink?.(kept * bytes);
  }

  /** The size to which the awake actors of this account may grow. */
  roomFor({ bytes }: Account): number {
    // Otherwise actors that wait for memory would not notice that the collector has run.
    this.#isShort &&= this.#heap.exceeds(this.#share('short'));
    const free = this.#share(this.#isShort ? 'awakeIfShort' : 'awake') - this.#bytes;
    return Math.max(bytes + free, this.#share('reserved'));
  }

  /** Begins a batch. The result tells whether the batch may continue. */
  allowance(): () => boolean {
    const untilBytes = this.#heap.allocated() + this.#share('batch');
    return () => this.#heap.allocated() <= untilBytes;
  }
}
