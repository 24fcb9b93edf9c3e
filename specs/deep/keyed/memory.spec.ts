import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { repetitions } from '../../support/repetitions.ts';
import { scratch } from '../../support/scratch.ts';

const HOARD = new URL('../../support/keyed/hoard.ts', import.meta.url).pathname;
const HEAP_MB = 64;
const MORE_TIMERS = [
  ['fires timers right after a restart', 'restart', 1000],
  ['fires timers that make the states large', 'growingTimers', 400],
  ['fires timers that keep their actors busy', 'busy', 300],
];

describe('a process whose keyed actors together exceed its heap', () => {
  it.each([
    ['creates large states from small events', 'book', 400],
    ['has states that are twenty times their JSON', 'cells', 120],
    ['has states that hold far more than their JSON shows', 'excerpt', 200],
    ['starts actors with a large initial context', 'initial', 400],
    ['fills actors that are already awake', 'growth', 400],
    ['fires timers that are due together', 'timers', 1000],
    ...repetitions([], MORE_TIMERS),
    ['has several trees and supervisors', 'trees', 40],
    ['reads all actors at once', 'reads', 200],
    ['sends more large events than it can hold', 'largeEvents', 200],
  ])('survives if it %s', async (_, scenario, actors) => {
    using folder = scratch();
    const args = [`--max-old-space-size=${HEAP_MB}`, HOARD, `${folder.path}/journal`, scenario];
    const { stdout } = await execa(process.execPath, [...args, String(actors)]);
    expect(stdout).toBe(String(actors));
  });
});
