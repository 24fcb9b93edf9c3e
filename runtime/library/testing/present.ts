/** Makes `Date`, `Temporal.Now` and `Intl.DateTimeFormat` read the present from a test's clock. Other code keeps its own time. */
import { AsyncLocalStorage } from 'node:async_hooks';

/** The clock of the running code, and of the asynchronous work that it starts. */
export const readers = new AsyncLocalStorage<() => number>();
/** The clock of a synchronous step, which takes precedence. It costs less than a context. */
let stepReader: (() => number) | undefined;
const reader = () => stepReader ?? readers.getStore();

const proxies = new WeakMap<DateConstructor, DateConstructor>();
const originals = new WeakMap<object, object>();
let users = 0;

function proxyOf<Target extends object>(target: Target, handler: ProxyHandler<Target>): Target {
  const proxy = new Proxy(target, handler);
  originals.set(proxy, target);
  return proxy;
}

function dateProxyOf(date: DateConstructor): DateConstructor {
  const now = (): number => reader()?.() ?? date.now();
  const proxy: DateConstructor = proxyOf(date, {
    construct: (_, args, target) =>
      Reflect.construct(
        date,
        args.length === 0 && reader() ? [now()] : args,
        target === proxy ? date : target,
      ),
    apply: () => (reader() ? new date(now()).toString() : date()),
    get: (_, key) => (key === 'now' && reader() ? now : Reflect.get(date, key)),
  });
  return proxy;
}

/** The wrappers of methods stay in place, because they change nothing outside a test's clock. */
function wrap(owner: object, key: string, apply: ProxyHandler<never>['apply'] & object): void {
  const field = Reflect.getOwnPropertyDescriptor(owner, key) ?? {};
  const slot = 'get' in field ? 'get' : 'value';
  if (field[slot] && !originals.has(field[slot]))
    Reflect.defineProperty(owner, key, { [slot]: proxyOf(field[slot] as never, { apply }) });
}

/** Each method of `Temporal.Now` that reads the clock, and the conversion that gives its result. */
const CONVERSIONS = {
  instant: 'toInstant',
  zonedDateTimeISO: undefined,
  plainDateTimeISO: 'toPlainDateTime',
  plainDateISO: 'toPlainDate',
  plainTimeISO: 'toPlainTime',
} as const;

function wrapMethods(): void {
  const { prototype } = Intl.DateTimeFormat;
  const dated = ([date = reader()?.()]: unknown[]) => [date];
  wrap(prototype, 'formatToParts', (real, self, args) => Reflect.apply(real, self, dated(args)));
  wrap(prototype, 'format', (getter, self) => {
    const format = Reflect.apply<unknown, [], () => string>(getter, self, []);
    return (...args: unknown[]): unknown => Reflect.apply(format, self, dated(args));
  });

  for (const [name, conversion] of Object.entries(CONVERSIONS))
    wrap(globalThis.Temporal?.Now ?? {}, name, (real, self, args) => {
      const nowMs = reader()?.();
      if (nowMs === undefined) return Reflect.apply(real, self, args);
      const [zone = Temporal.Now.timeZoneId()] = name === 'instant' ? [] : args;
      const zoned = Temporal.Instant.fromEpochMilliseconds(nowMs).toZonedDateTimeISO(zone);
      return conversion ? zoned[conversion]() : zoned;
    });
}

/** Libraries recognize a date by `value.constructor === Date`. */
function replaceDate(date: DateConstructor): void {
  const { prototype } = Date;
  if (Object.is(prototype.constructor, Date)) prototype.constructor = date;
  globalThis.Date = date;
}

/** Call this again before each step, because fake timers may replace the globals at any time. */
export function intercept(): void {
  if (users === 0 || originals.has(Date)) return;
  if (!proxies.has(Date)) {
    proxies.set(Date, dateProxyOf(Date));
    wrapMethods();
  }
  replaceDate(proxies.get(Date)!);
}

/** Replaces `Date` until `work` has settled. */
export async function interceptUntil<Result>(work: () => Promise<Result>): Promise<Result> {
  users++;
  // A test may have restored a mock, and so removed a wrapper.
  wrapMethods();
  intercept();
  return work().finally(release);
}

function release(): void {
  if (--users === 0 && originals.has(Date)) replaceDate(originals.get(Date) as DateConstructor);
}

/** Runs a synchronous step that reads the present from `read`. */
export function withPresent<Result>(read: () => number, step: () => Result): Result {
  users++;
  intercept();
  stepReader = read;
  try {
    return step();
  } finally {
    stepReader = undefined;
    release();
  }
}
