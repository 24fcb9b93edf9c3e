import { mock } from 'node:test';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine, fromPromise } from 'xstate';
import { openJournal } from '../../../../runtime/library/storage/journal/journal.sqlite.ts';
import { exploreTree, startTestTree } from '../../../../runtime/library/testing/index.ts';
import { pinned } from '../../../../runtime/library/testing/pinned.ts';

const NOW = Date.UTC(2030, 5, 1);
const DAY = 86_400_000;
const note = assign({ seen: ({ context }) => [...context.seen, Date.now() - NOW] });
const read = fromPromise(async () => (await Promise.resolve(), new Date().getTime() - NOW));
const logic = createMachine({
  context: () => ({ seen: [Date.now() - NOW] }),
  initial: 'idle',
  states: {
    idle: { on: { go: { target: 'waiting', actions: note } } },
    waiting: { after: { 50: { target: 'reading', actions: note } } },
    reading: {
      invoke: { src: read, onDone: { actions: assign({ read: ({ event }) => event.output }) } },
    },
  },
});
const durable = { id: 'a', logic, resume: 'snapshot' };
const plain = { id: 'top', children: [{ id: 'a', logic }] };

const format = new Intl.DateTimeFormat('sv', { timeZone: 'UTC' });
const READERS = {
  date: () => Date.now(),
  text: () => Date.parse(Date()),
  isDate: () => new Date(0).constructor === Date,
  instant: () => String(Temporal.Now.instant()),
  zoned: () => String(Temporal.Now.zonedDateTimeISO('Asia/Tokyo')),
  local: () => Temporal.Now.zonedDateTimeISO().epochMilliseconds,
  dateTime: () => String(Temporal.Now.plainDateTimeISO('-01:00')),
  day: () => String(Temporal.Now.plainDateISO('-01:00')),
  time: () => String(Temporal.Now.plainTimeISO('-01:00')),
  formatted: () => format.format(),
  parts: () =>
    format
      .formatToParts()
      .map(({ value }) => value)
      .join(''),
};
const READINGS = {
  date: NOW,
  text: NOW,
  isDate: true,
  instant: '2030-06-01T00:00:00Z',
  zoned: '2030-06-01T09:00:00+09:00[Asia/Tokyo]',
  local: NOW,
  dateTime: '2030-05-31T23:00:00',
  day: '2030-05-31',
  time: '23:00:00',
  formatted: '2030-06-01',
  parts: '2030-06-01',
};
const readings = () =>
  Object.fromEntries(Object.entries(READERS).map(([name, get]) => [name, get()]));
const reading = {
  id: 'top',
  children: [{ id: 'a', logic: createMachine({ on: { read: { actions: assign(readings) } } }) }],
};

function endFakes() {
  vi.restoreAllMocks();
  vi.useRealTimers();
  mock.timers.reset();
}
afterEach(endFakes);

describe('the date in a test tree', () => {
  it.each([
    ['plain', plain, 0],
    ['durable', { id: 'top', children: [durable] }, 0],
    [
      'keyed',
      {
        id: 'top',
        type: 'supervisor',
        strategy: 'simple_one_for_one',
        keyed: {},
        children: [durable],
      },
      100,
    ],
  ])('follows the clock for a %s actor', async (_, spec, startMs) => {
    await using tree = await startTestTree(spec, { now: new Date(NOW) });
    await using other = await startTestTree(plain, { now: NOW + 7 });
    await tree.advance(100);
    tree.send('top/a', { type: 'go' });
    await tree.advance(80);

    expect(tree.snapshotOf('top/a').context).toEqual({ seen: [startMs, 100, 150], read: 150 });
    expect(other.snapshotOf('top/a').context).toEqual({ seen: [7] });
    expect(Date.now()).not.toBe(NOW + 180);
  });

  it('applies after a restart, and ends with the tree', async () => {
    const real = Date;
    const tree = await startTestTree(plain, { now: NOW });
    await tree.advance(100);
    await tree.crash('top/a');
    expect(tree.snapshotOf('top/a').context).toEqual({ seen: [100] });

    await tree.stop();
    await tree.settle();
    expect(Date).toBe(real);
  });

  it('starts at the present without `now`, and leaves the date of the logger alone', async () => {
    const before = Date.now();
    const logged = [];
    await using tree = await startTestTree(plain, { logger: () => void logged.push(Date.now()) });
    await tree.advance(30 * DAY);
    await tree.crash('top/a');

    const startMs = tree.snapshotOf('top/a').context.seen[0] + NOW - 30 * DAY;
    expect(logged).not.toEqual([]);
    for (const ms of [startMs, ...logged]) {
      expect(ms).toBeGreaterThanOrEqual(before);
      expect(ms).toBeLessThanOrEqual(Date.now());
    }
  });

  it('starts at the same time for two trees with one journal', async () => {
    const journal = openJournal({ path: ':memory:' });
    const starts = [];
    for (const now of [NOW, NOW + DAY]) {
      vi.setSystemTime(now);
      await using tree = await startTestTree(plain, { journal });
      starts.push(...tree.snapshotOf('top/a').context.seen);
    }
    journal.close();
    expect(starts).toEqual([0, 0]);
  });

  it.each([
    ['Vitest', () => vi.useFakeTimers({ now: 5, toFake: ['Date', 'Temporal'] })],
    ['Node', () => mock.timers.enable({ apis: ['Date'], now: 5 })],
  ])('leaves the test to the fake timers of %s, which begin while it runs', async (_, fake) => {
    const tree = await startTestTree(reading, { now: NOW });
    fake();
    tree.send('top/a', { type: 'read' });
    await tree.settle();
    expect(tree.snapshotOf('top/a').context).toMatchObject({
      date: NOW,
      instant: READINGS.instant,
    });
    expect(Date.now()).toBe(5);

    await tree.stop();
    await tree.settle();
    expect(Date.now()).toBe(5);
    endFakes();
    expect(Math.abs(Date.now() - performance.timeOrigin)).toBeLessThan(DAY);
    expect(new Date().constructor).toBe(Date);
  });

  it('lets the test spy on `Date.now`', async () => {
    await using tree = await startTestTree(reading, { now: NOW });
    const spy = vi.spyOn(Date, 'now').mockReturnValue(5);
    tree.send('top/a', { type: 'read' });
    await tree.settle();
    expect([Date.now, Date.now(), tree.snapshotOf('top/a').context.date]).toEqual([spy, 5, NOW]);
  });

  it('advances only by milliseconds', async () => {
    const now = NOW - DAY;
    await using tree = await startTestTree(reading, { now });
    await tree.advance(DAY);
    await expect(tree.advance(Temporal.Duration.from({ months: 1 }))).rejects.toThrow(
      /P1M.*milliseconds/,
    );
    tree.send('top/a', { type: 'read' });
    await tree.settle();
    expect(tree.snapshotOf('top/a').context.date).toBe(NOW);
  });

  it.each([new Date(NaN), '2030-01-01', null, new Temporal.PlainDate(2030, 1, 1)])(
    'cannot start at %j',
    async (now) => {
      await expect(startTestTree(plain, { now })).rejects.toThrow(TypeError);
    },
  );
});

describe('every way to read the present', () => {
  it('follows the clock of a test tree, and only there', async () => {
    await using tree = await startTestTree(reading, { now: NOW - DAY });
    await tree.advance(DAY);
    tree.send('top/a', { type: 'read' });
    await tree.settle();
    expect(tree.snapshotOf('top/a').context).toEqual(READINGS);

    for (const [name, value] of Object.entries(readings()))
      if (name !== 'isDate') expect(value, name).not.toBe(READINGS[name]);
  });

  it.each(Object.keys(READINGS).filter((name) => name !== 'isDate'))(
    'is pinned in a generated step, which then counts as timed: %s',
    (name) => {
      const moment = { nowMs: NOW, seed: 0 };
      expect(pinned(moment, READERS[name])).toBe(READINGS[name]);
      expect(moment.isRead).toBe(true);
    },
  );

  it('stands still in exploreTree, which reports that an actor depends on it', async () => {
    const stamping = createMachine({ on: { read: { actions: assign(readings) } } });
    const spec = { id: 'top', children: [{ ...durable, logic: stamping }] };
    const events = [1, 2].map(() => ({ to: 'top/a', event: { type: 'read' } }));
    const stamps = new Set();
    const stamp = ({ actors }) => (stamps.add(actors['top/a'].context?.instant), true);
    const { unmodelled } = await exploreTree(spec, { events, always: { stamp } });

    expect([...stamps]).toEqual([undefined, expect.any(String)]);
    expect(unmodelled).toEqual([expect.stringContaining('depends on the time')]);
  });
});
