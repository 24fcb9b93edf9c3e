/** @module-tag slow */
import { assign, createMachine, fromCallback, sendTo, spawnChild, stopChild } from 'xstate';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { startTestTree } from '../../../../../runtime/library/testing/index.ts';
import { Recorder } from '../../../../../runtime/library/inspector/recorder/recorder.ts';

const SKIPPED = '(steps skipped)';
const snap = (): never => {
  throw new Error('It snapped.');
};
const idle = fromCallback(() => {});
const latch = createMachine({
  id: 'latch',
  initial: 'up',
  states: { up: { on: { drop: 'down' } }, down: { on: { snap: { actions: snap } } } },
});
const door = createMachine({
  id: 'door',
  context: { knocks: 0 },
  initial: 'closed',
  on: {
    knock: { actions: assign({ knocks: ({ context }) => context.knocks + 1 }) },
    fit: { actions: spawnChild(latch, { id: 'latch' }) },
    pass: { actions: sendTo('latch', ({ event }) => event.on) },
    watch: { actions: spawnChild(idle, { id: 'watcher' }) },
    unwatch: { actions: stopChild('watcher') },
    'xstate.error.actor.latch': {},
  },
  states: {
    closed: { on: { open: 'open' } },
    open: { on: { close: 'closed', slam: { actions: snap }, remove: 'removed' } },
    removed: { type: 'final' },
  },
});

async function world() {
  const tree = await startTestTree({
    id: 'house',
    type: 'supervisor',
    children: [
      { id: 'door', logic: door },
      { id: 'gate', logic: door, restart: 'temporary' },
    ],
  });
  const viewer = { isLooking: false };
  const recorder = new Recorder(tree, undefined, () => !viewer.isLooking);
  const send = async (id, ...events) => {
    for (const one of events) tree.send(`house/${id}`, one.type ? one : { type: one });
    await tree.settle();
  };
  /** Spends the budget. The clock is stopped, so it does not refill. */
  const flood = async () => {
    for (let round = 0; round < 3; round++) await send('door', ...Array(500).fill('knock'));
  };
  const stepsOf = (id) => recorder.detailsOf(`house/${id}`).steps.map(({ event }) => event);
  await send('door');
  const dispose = { [Symbol.asyncDispose]: tree[Symbol.asyncDispose] };
  return { tree, viewer, recorder, send, flood, stepsOf, ...dispose };
}

const eventsIn = (recorder) => recorder.all().log.filter(({ kind }) => kind === 'event').length;

describe('budgetOf', () => {
  beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'performance'] }));
  afterEach(() => void vi.useRealTimers());

  it('records every step of a tree with 100 events per second', async () => {
    await using at = await world();
    for (let second = 0; second < 20; second++) {
      await at.send('door', ...Array(100).fill('knock'));
      vi.advanceTimersByTime(1_000);
    }
    expect(eventsIn(at.recorder)).toBe(2_000);
  });

  it('stops recording a busy tree, and shows a late viewer the current state', async () => {
    await using at = await world();
    await at.flood();
    await at.send('gate', 'open');
    expect(at.tree.actor('house/door').system._isInspected).toBe(false);
    const { actors, log } = at.recorder.all();
    expect(actors).toContainEqual(expect.objectContaining({ id: 'gate', state: 'open' }));
    expect(log).toHaveLength(1_001);
    expect(log.at(-1)).toMatchObject({ kind: 'lost', text: expect.stringContaining('skipped') });
    expect(at.recorder.detailsOf('house/door').context).toEqual({ knocks: 1_500 });
    expect(at.stepsOf('door').slice(-2)).toEqual(['knock', SKIPPED]);
  });

  it('resumes after the pause, and marks the gap only in actors that changed', async () => {
    await using at = await world();
    await at.send('gate', 'open');
    await at.flood();
    vi.advanceTimersByTime(250);
    await at.send('door', 'open');
    await at.send('gate', 'close');
    expect(at.stepsOf('door').slice(-3)).toEqual(['knock', SKIPPED, 'open']);
    expect(at.stepsOf('gate')).toEqual(['open', 'close']);
  });

  it('records a crash during a pause with its event and state', async () => {
    await using at = await world();
    await at.flood();
    await at.send('door', 'open', { type: 'slam', force: 9 });
    const { ended } = at.recorder.all();
    expect(ended).toMatchObject([{ endedFrom: 'house/door', status: 'crashed', state: 'open' }]);
    expect(at.recorder.detailsOf('house/door')).toMatchObject({
      active: ['closed'],
      crash: { event: 'slam', state: 'open', detail: expect.stringContaining('9') },
    });
  });

  it('keeps the last state of the machines that end during a pause', async () => {
    await using at = await world();
    await at.flood();
    await at.send('gate', 'knock', 'open', 'remove');
    const passed = ['drop', 'snap'].map((type) => ({ type: 'pass', on: { type } }));
    await at.send('door', 'fit', ...passed);
    expect(at.recorder.all().ended).toMatchObject([
      { endedFrom: 'house/gate', status: 'done', state: 'removed' },
      { endedFrom: 'house/door/latch', status: 'failed', state: 'down' },
    ]);
    expect(at.recorder.endedDetailsOf('house/gate').context).toEqual({ knocks: 1 });
    const { crash } = at.recorder.endedDetailsOf('house/door/latch');
    expect(crash).toMatchObject({ message: 'It snapped.', state: 'down' });
  });

  it('forgets a callback actor whose exit was skipped, even without a viewer', async () => {
    await using at = await world();
    await at.send('door', 'watch');
    await at.flood();
    await at.send('door', 'unwatch');
    vi.advanceTimersByTime(250);
    await at.send('door', 'knock');
    at.recorder.forget();
    expect([...at.recorder.actors()].map(({ path }) => path)).not.toContain('house/door/watcher');
  });

  it('skips nothing for a viewer, a recording or a listener', async () => {
    await using at = await world();
    const recording = new Recorder(at.tree, () => {});
    const types: string[] = [];
    at.tree.inspect(({ type }) => void types.push(type));
    await at.flood();
    await at.send('gate', 'open', 'remove');
    expect(eventsIn(recording)).toBe(1_502);
    expect(types.filter((type) => type === 'transition.taken')).toHaveLength(1_502);
    expect(types).not.toContain('entries.lost');
    at.viewer.isLooking = true;
    const before = eventsIn(at.recorder);
    await at.flood();
    expect([before, eventsIn(at.recorder)]).toEqual([1_000, 2_500]);
  });
});
