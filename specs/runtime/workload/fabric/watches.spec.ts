import { expect, it } from 'vitest';
import { POLL_INTERVAL_MS } from '../../../../runtime/workload/fabric/limits.ts';
import { Watches } from '../../../../runtime/workload/fabric/watches.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

it('Watches calls a listener as soon as the store is readable, and reports the read error', async () => {
  const clock = new VirtualClock();
  const reported: unknown[] = [];
  const watches = new Watches({
    clock,
    foreignCommits: () => 0,
    onListenerError: (error) => void reported.push(error),
  });
  const failure = new Error('The disk does not answer.');
  const store = { isDown: true, state: 1 };
  const read = (): number => {
    if (store.isDown) throw failure;
    return store.state;
  };
  const seen: number[] = [];
  watches.add('plans', '', read, (state) => void seen.push(state));
  expect([seen, reported]).toEqual([[], [failure]]);
  store.isDown = false;
  await clock.advance(POLL_INTERVAL_MS);
  expect(seen).toEqual([1]);
  store.state = 2;
  store.isDown = true;
  // The write has been done: whoever did it is not told that it failed.
  watches.refresh(['plans']);
  store.isDown = false;
  await clock.advance(POLL_INTERVAL_MS);
  expect(seen).toEqual([1, 2]);
  watches.clear();
});

it('Watches rereads only changed apps, or all apps after a commit by another process', async () => {
  const clock = new VirtualClock();
  let commits = 0;
  const watches = new Watches({ clock, foreignCommits: () => commits, onListenerError: () => {} });
  const read: string[] = [];
  for (const app of ['blog', 'shop'])
    watches.add(
      'apps',
      app,
      () => read.push(app),
      () => {},
    );
  watches.refresh(['apps']);
  read.length = 0;
  watches.noteChanged('shop');
  // The note outlasts a write that shows in other topics only.
  watches.refresh(['endpoints']);
  watches.refresh(['apps']);
  watches.refresh(['apps']);
  expect(read).toEqual(['shop']);
  commits++;
  await clock.advance(POLL_INTERVAL_MS);
  expect(read).toEqual(['shop', 'blog', 'shop']);
  watches.clear();
});
