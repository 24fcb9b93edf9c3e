/**
 * Connects `Date` to the clock of a test tree. It applies only in the tree's asynchronous context, so the test itself and
 * other trees keep their own date.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { AsyncAttribution, Logger, TreeOptions } from '../../../supervisor/index.ts';
import { dateWith } from './pinned.ts';
import type { VirtualClock } from './virtual-clock.ts';

/** Returns the present for the code that is running, or undefined if that is the real date. */
const readers = new AsyncLocalStorage<
  ((date: DateConstructor) => number | undefined) | undefined
>();
const installed = new Set<object>();
/** What `Date` is outside of a tree. Fake timers may replace it at any time. */
let outer = Date;
const inner = new WeakMap<DateConstructor, DateConstructor>();

function currentDate(): DateConstructor {
  const date = outer;
  if (readers.getStore() === undefined) return date;
  const own = inner.get(date) ?? dateWith(date, () => readers.getStore()?.(date) ?? date.now());
  inner.set(date, own);
  return own;
}

/** Without `now`, `Date` is replaced only during a step, so that a test can still mock it in any way. */
function withWatchedDate<Result>(run: () => Result): Result {
  const date = readers.exit(() => Date);
  const { constructor } = date.prototype;
  const watched = dateWith(date, () => readers.getStore()?.(date) ?? date.now());
  // Libraries recognize a date by `value.constructor === Date`.
  globalThis.Date = date.prototype.constructor = watched;
  try {
    return run();
  } finally {
    globalThis.Date = date;
    date.prototype.constructor = constructor;
  }
}

const isIntercepted = (): boolean =>
  Reflect.getOwnPropertyDescriptor(globalThis, 'Date')?.get === currentDate;

export class TreeDate {
  readonly #id: string;
  readonly #clock: VirtualClock;
  readonly #isVirtual: boolean;
  /** Undefined once it has warned. */
  #logger: Logger | undefined;
  #startMs: number | undefined;

  constructor(id: string, clock: VirtualClock, isVirtual: boolean, logger: Logger) {
    this.#id = id;
    this.#clock = clock;
    this.#isVirtual = isVirtual;
    this.#logger = logger;
  }

  /** Returns a function that restores `Date`, unless another tree still needs it. */
  install(): () => void {
    if (!this.#isVirtual) return () => {};
    if (!isIntercepted()) {
      outer = readers.exit(() => Date);
      const set = (date: DateConstructor) => void (outer = date);
      Reflect.defineProperty(globalThis, 'Date', { get: currentDate, set, configurable: true });
    }
    installed.add(this);

    return () => {
      if (installed.delete(this) && installed.size === 0 && isIntercepted())
        Reflect.defineProperty(globalThis, 'Date', { value: outer, writable: true });
    };
  }

  within<Result>(run: () => Result): Result {
    const isWatched = !this.#isVirtual && this.#mayWarn();
    return readers.run(this.#read, () => (isWatched ? withWatchedDate(run) : run()));
  }

  advance(ms: number): Promise<void> {
    this.#startMs ??= this.#clock.now();
    return this.#clock.advance(ms);
  }

  /** The options with which a tree runs its actors and timers in this context, and its logger outside of it. */
  optionsFor({
    logger,
  }: Partial<TreeOptions>): Pick<TreeOptions, 'clock' | 'attribute' | 'logger'> {
    const clock: Clock = {
      now: () => this.#clock.now(),
      monotonicNow: () => this.#clock.monotonicNow(),
      setTimeout: (fire, ms) => this.#clock.setTimeout(() => this.within(fire), ms),
      clearTimeout: (id) => this.#clock.clearTimeout(id),
      whenSettled: (fire) => this.#clock.whenSettled(() => this.within(fire)),
    };
    const scope: AsyncAttribution['detached'] & object = {
      runInAsyncScope: (run, self, ...args) => this.within(() => run.apply(self as never, args)),
    };
    const attribute: AsyncAttribution = {
      scope: () => scope,
      detached: scope,
      bind: (run) => run,
      onError: () => () => {},
    };
    if (!logger) return { clock, attribute };

    // A logger's timestamps are not a machine's use of the date.
    const outside = new Proxy(logger, {
      apply: (log, self, args) => readers.exit(() => Reflect.apply(log, self, args)),
      get:
        (log, level) =>
        (...parts: unknown[]) =>
          readers.exit(() => Reflect.apply(Reflect.get(log, level), log, parts)),
    });
    return { clock, attribute, logger: outside };
  }

  #mayWarn(): boolean {
    return this.#logger !== undefined && this.#clock.now() > (this.#startMs ?? Infinity);
  }

  readonly #read = (date: DateConstructor): number | undefined => {
    if (this.#isVirtual) return this.#clock.now();

    const logger = this.#logger;
    // Fake timers mark their `Date`. A test that has them moves the date itself.
    if (!logger || !this.#mayWarn() || 'clock' in date || 'isMock' in date) return undefined;
    this.#logger = undefined;
    const message = `An actor of ${this.#id} reads the real time from \`Date\`, which \`advance\` does not move. To make \`Date\` follow the clock, pass the option \`now\` to \`startTestTree\`.`;
    readers.exit(() => logger({ level: 'warn', message }));
    return undefined;
  };
}
