/** Slows down password guessing. It counts by address, so a stranger cannot lock a user out. */
import type { MiddlewareHandler } from 'hono';

const ATTEMPTS_MAX = 10;
const PERIOD_MS = 60_000;

export function createThrottle(): MiddlewareHandler {
  const attempts = new Map<string | undefined, number>();
  setInterval(() => attempts.clear(), PERIOD_MS).unref();

  return async (c, next) => {
    // The server listens on loopback, so the last address was added by your own proxy.
    const address = c.req.header('x-forwarded-for')?.split(',').at(-1);
    const count = (attempts.get(address) ?? 0) + 1;
    attempts.set(address, count);

    return count > ATTEMPTS_MAX ? c.text('Too many attempts. Wait a minute.', 429) : next();
  };
}
