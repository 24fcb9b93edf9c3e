/** Runs a test tree in an asynchronous context whose date is its clock, so the test itself and other trees keep their own. */
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { AsyncAttribution, TreeOptions } from '../../../supervisor/index.ts';
import { intercept, readers } from './present.ts';
import type { VirtualClock } from './virtual-clock.ts';

/** Returns `within`, and the options with which a tree runs its actors and timers in it. */
export function dateScopeOf(virtual: VirtualClock, { logger }: Partial<TreeOptions>) {
  const now = (): number => virtual.now();
  const within = <Result>(run: () => Result): Result => {
    intercept();
    return readers.run(now, run);
  };
  const clock: Clock = {
    now,
    monotonicNow: () => virtual.monotonicNow(),
    setTimeout: (fire, ms) => virtual.setTimeout(() => within(fire), ms),
    clearTimeout: (id) => virtual.clearTimeout(id),
    whenSettled: (fire) => virtual.whenSettled(() => within(fire)),
  };
  const scope: AsyncAttribution['detached'] & object = {
    runInAsyncScope: (run, self, ...args) => within(() => run.apply(self as never, args)),
  };
  const attribute: AsyncAttribution = {
    scope: () => scope,
    detached: scope,
    bind: (run) => run,
    onError: () => () => {},
  };
  if (!logger) return { within, options: { clock, attribute } };

  // A logger's timestamps are not a machine's use of the date.
  const outside = new Proxy(logger, {
    apply: (log, self, args) => readers.exit(() => Reflect.apply(log, self, args)),
    get:
      (log, level) =>
      (...parts: unknown[]) =>
        readers.exit(() => Reflect.apply(Reflect.get(log, level), log, parts)),
  });
  return { within, options: { clock, attribute, logger: outside } };
}
