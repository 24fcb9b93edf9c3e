import { expect, it } from 'vitest';
import { CrashIsolation } from '../../../../supervisor/keyed/crash-isolation.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

it.each([
  [1, 29_999, 'waits'],
  [1, 30_000, 'runs'],
  [11, 0, 'runs'],
])('an actor in slot %i, %i ms after the owner of slot 1 died, %s', async (slot, ms, verdict) => {
  const clock = new VirtualClock();
  // `caughtUp` is never called, as in a process that always has a backlog.
  const isolation = new CrashIsolation({ clock }, undefined, 2);
  isolation.inherit([{ slot: 1, owner: 7 }], []);
  await clock.advance(ms);
  expect(isolation.classify({ path: 'shop/order/1', slot })).toBe(verdict);
});
