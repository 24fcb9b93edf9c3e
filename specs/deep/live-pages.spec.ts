/** Generated histories of live pages. `specs/simulation/README.md` has the rules. */
import { describe, expect, it } from 'vitest';
import { checkLiveSeeds } from '../simulation/live/command.ts';
import { startRooms } from '../support/keyed/rooms.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { partsOf } from '../support/seed-ranges.ts';

const SEEDS_PER_TEST = 25;

const RANGES = [
  { mode: 'current', first: 1, count: repetitions(10, 1_400) },
  { mode: 'current', first: 100_000, count: repetitions(10, 300) },
  { mode: 'mixed', first: 2_001, count: repetitions(10, 300) },
];

describe('live pages', needs('git', 'an earlier release'), () => {
  for (const { mode, first, count } of RANGES)
    for (const { firstSeed, seeds } of partsOf(first, count, SEEDS_PER_TEST))
      it(`break no rule in ${mode}: ${seeds} seeds from ${firstSeed}`, async () => {
        const { exitCode, all } = await checkLiveSeeds({ firstSeed, seeds, modes: [mode] });
        expect(exitCode, all).toBe(0);
      });

  it('stay open if their poll outlasts the deletion of the actor', async () => {
    function view() {
      for (const endMs = performance.now() + 6; performance.now() < endMs;);
    }
    await using rooms = await startRooms({ view });
    await rooms.post(1, { type: 'add', n: 1 });
    const headers = { accept: 'text/event-stream;poll=600;rev=0;seen=0' };
    const poll = async () => (await rooms.request('/1?user=ann', { headers })).text();
    await poll();

    const polls = Array.from({ length: 1000 }, poll);
    await rooms.tree.cluster.delete('room/1');
    const answers = (await Promise.all(polls)).join();
    expect(answers).toContain('MESH_ERR_LIVE_UNAVAILABLE');
    expect(answers).not.toContain('isLast');
  });
});
