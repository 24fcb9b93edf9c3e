import { describe, expect, it } from 'vitest';
import {
  START_TURN_MS,
  createStartQueue,
} from '../../../../runtime/workload/process/start-queue.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

/** Five that want to start, and two places. */
function queued(isBusy: boolean, isBehind = false) {
  const clock = new VirtualClock();
  const queue = createStartQueue(clock, {
    places: 2,
    isBusy: () => isBusy,
    isBehind: () => isBehind,
  });
  const started: string[] = [];
  const ends = new Map('abcde'.split('').map((name) => [name, new AbortController()]));
  for (const [name, { signal }] of ends)
    queue.enter(name, signal).then(
      () => started.push(name),
      () => started.push(`not ${name}`),
    );
  return { clock, queue, started, ends };
}

describe('createStartQueue', () => {
  it('starts the next instance when one is up', async () => {
    const { clock, queue, started } = queued(true);
    await clock.advance(START_TURN_MS.busy / 2);
    expect(started).toEqual(['a', 'b']);
    queue.leave('b');
    await clock.advance(0);
    expect(started).toEqual(['a', 'b', 'c']);
  });

  it.each([
    ['soon if the CPUs are idle', false, START_TURN_MS.idle],
    ['eventually if the CPUs are busy', true, START_TURN_MS.busy],
  ])('stops waiting for slow starts %s', async (_, isBusy, ms) => {
    const { clock, started } = queued(isBusy);
    await clock.advance(ms);
    expect(started).toEqual(['a', 'b', 'c', 'd']);
  });

  it('delays further starts for a limited time while the mesh itself is overloaded', async () => {
    const { clock, started } = queued(false, true);
    await clock.advance(START_TURN_MS.behind / 2);
    expect(started).toEqual(['a', 'b']);
    await clock.advance(START_TURN_MS.behind / 2);
    expect(started).toEqual(['a', 'b', 'c', 'd']);
  });

  it('skips a start that was aborted', async () => {
    const { clock, queue, started, ends } = queued(true);
    ends.get('c').abort();
    queue.leave('a');
    await clock.advance(0);
    expect(started.toSorted()).toEqual(['a', 'b', 'd', 'not c']);
  });
});
