import { join } from 'node:path';
import { inspect } from 'node:util';
import { describe, expect, it } from 'vitest';
import { createMachine, toPromise, waitFor } from 'xstate';
import { keyed, startTree } from '../../../runtime/actors.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';

const lamp = createMachine({
  context: { watts: 5 },
  initial: 'off',
  states: { off: { on: { toggle: 'on' } }, on: {} },
});
const logic = createMachine(
  {
    context: { row: 3 },
    invoke: { id: 'lamp', src: 'lamp' },
    initial: 'free',
    states: {
      free: { tags: 'open', on: { book: 'booked' } },
      booked: { on: { release: 'free', sell: 'sold' } },
      sold: { type: 'final' },
    },
    output: () => 'ticket',
  },
  { actors: { lamp } },
);
const NOT_READ = expect.objectContaining({
  code: 'MESH_ERR_CLUSTER_UNSUPPORTED',
  message: expect.stringContaining('tree.read'),
});

/** A tree after a restart. Seat 1 is booked and has its lamp on, seat 2 is sold, and seat 3 has no actor. */
async function restarted() {
  const folder = scratch();
  const start = () =>
    startTree(keyed({ id: 'seat', logic }), { journal: join(folder.path, 'seats.sqlite') });
  const first = await start();
  const events = ['1 book', '1//lamp toggle', '2 book', '2 sell'].map((text) => text.split(' '));
  for (const [key, type] of events)
    await first.sendDurably(`seat/${key}`, { type }, { until: 'applied' });
  await first.stop();

  const tree = await start();
  return { tree, [Symbol.asyncDispose]: () => tree.stop().then(() => folder[Symbol.dispose]()) };
}

describe('the ref of a keyed actor that has not been read', () => {
  it.each([
    ['seat/1', 'free', 'booked'],
    ['seat/1//lamp', 'off', 'on'],
  ])('shows no state of %s', async (path, initial, real) => {
    await using seats = await restarted();
    const ref = seats.tree.actor(path);
    const unread = ref.getSnapshot();
    const { matches, hasTag, can } = unread;

    expect([matches(initial), hasTag('open'), can({ type: 'book' })]).toEqual([
      false,
      false,
      false,
    ]);
    expect(() => unread.context).toThrow(NOT_READ);
    expect(() => [JSON.stringify(unread), inspect(unread), { ...unread }]).not.toThrow();
    expect(ref.getSnapshot()).toBe(unread);

    await seats.tree.read(path);
    expect(ref.getSnapshot().value).toBe(real);
  });

  it('has no snapshot to persist', async () => {
    await using seats = await restarted();
    expect(() => seats.tree.actor('seat/1').getPersistedSnapshot()).toThrow(NOT_READ);
  });

  it('lets `waitFor` and `toPromise` wait for the real state', async () => {
    await using seats = await restarted();
    const { tree } = seats;
    const seen = [];
    const free = waitFor(
      tree.actor('seat/1'),
      (one) => (seen.push(one.value), one.matches('free')),
    );
    await until(() => seen.includes('booked'));
    tree.send('seat/1', { type: 'release' });
    await free;

    expect(seen.at(0)).toBeUndefined();
    expect(await toPromise(tree.actor('seat/2'))).toBe('ticket');
  });

  it.each([
    ['seat/1', ({ context }) => context.row, 3],
    ['seat/1//lamp', ({ context }) => context.watts, 5],
    ['seat/3', ({ context }) => context.row, 3],
  ])('tells a subscriber of `select` the first value of %s', async (path, selector, value) => {
    await using seats = await restarted();
    const selected = seats.tree.actor(path).select(selector);
    expect(selected.get).toThrow(NOT_READ);
    expect(await new Promise((resolve) => selected.subscribe(resolve))).toBe(value);
    expect(selected.get()).toBe(value);
  });

  it('shows the initial state once a read or a subscription has found no actor', async () => {
    await using seats = await restarted();
    const { tree } = seats;
    const commits = [];
    tree.actor('seat/3').subscribe(({ value }) => commits.push(value));
    await waitFor(tree.actor('seat/3'), (one) => one.matches('free'));
    await waitFor(tree.actor('seat/4//lamp'), (one) => one.matches('off'));
    expect(commits).toEqual([]);

    expect(await tree.read('seat/5')).toBeUndefined();
    expect(tree.actor('seat/5').getSnapshot().context).toEqual({ row: 3 });
    await tree.sendDurably('seat/5', { type: 'book' }, { until: 'applied' });
    expect(tree.actor('seat/5').getSnapshot().value).toBe('booked');
  });
});
