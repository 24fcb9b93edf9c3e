import { describe, expect, it } from 'vitest';
import { openSqliteStore } from '../../../runtime/library/storage/sqlite/store.sqlite.ts';
import { Backlog } from '../../../supervisor/keyed/backlog.ts';
import { COUNTED_MAX } from '../../../supervisor/keyed/store.ts';
import { settle, VirtualClock } from '../../support/virtual-clock.ts';

const WAITING = 10 * COUNTED_MAX;

/** `WAITING` messages are queued for `slow`, and `fits` tells whether one more fits into a mailbox. */
async function queue() {
  const clock = new VirtualClock();
  const store = openSqliteStore(clock);
  await store.post(
    1,
    1,
    Array.from({ length: WAITING }, () => ({ slot: 0, path: 'slow', event: '{}' })),
  );
  const world = { store, statements: 0, [Symbol.asyncDispose]: () => store.close() };
  const retry = (_, call) => (world.statements++, call());
  const backlog = new Backlog({ store, clock, kinds: [{ capacity: WAITING }] }, { retry });
  world.fits = async (path, capacity) =>
    (await backlog.overflowOf([{ path, capacity }])).length === 0;
  await world.fits('healthy', 1);
  expect(world.statements).toBe(1);
  while (backlog.isBehind) await backlog.overflowOf([]);
  world.statements = 0;
  return world;
}

describe('Backlog', () => {
  it('reads two ranges at most to admit a message for another actor', async () => {
    await using world = await queue();
    for (let at = 0; at < 3; at++) expect(await world.fits('healthy', 1)).toBe(true);
    expect(world.statements).toBeLessThanOrEqual(3 * 2);
  });

  it('refuses messages only while the mailbox is full, without recounting the whole mailbox', async () => {
    await using world = await queue();
    expect(await world.fits('slow', WAITING)).toBe(false);
    expect(world.statements).toBe(3);
    const handled = 2 * COUNTED_MAX + 7;
    await world.store.remove(Array.from({ length: handled }, (_, at) => at + 1));
    expect(await world.fits('slow', WAITING - handled)).toBe(false);
    expect(await world.fits('slow', WAITING - handled + 1)).toBe(true);
  });

  it('remembers a message that it admits while the queue is being counted', async () => {
    const counted = Promise.withResolvers();
    const scope = {
      store: { backlog: () => counted.promise },
      clock: new VirtualClock(),
      kinds: [{ capacity: 1 }],
    };
    const backlog = new Backlog(scope, { retry: (_, call) => call() });
    const message = { path: 'order', capacity: 1 };
    expect(await backlog.admitWith(message, () => settle().then(() => 0))).toBe(true);
    counted.resolve([]);
    await settle();
    expect(await backlog.admitWith(message, async () => 1)).toBe(false);
  });
});
