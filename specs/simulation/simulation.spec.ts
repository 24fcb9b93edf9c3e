import { describe, expect, it } from 'vitest';
import { runSeed } from './world.ts';

describe('a simulated mesh', () => {
  it('of four peers violates no rule and converges', { tags: ['slow'] }, async () => {
    const { violations, convergedAfterMs, checks } = await runSeed({ seed: 1, peers: 4 });
    expect(violations).toEqual([]);
    expect(convergedAfterMs).not.toBeNull();
    expect(checks).toBeGreaterThan(100);
  });

  it('is deterministic, down to the last line of its trace', { tags: ['slow'] }, async () => {
    const [first, second] = [await runSeed(REPEATED), await runSeed(REPEATED)];
    expect(second).toEqual(first);
    expect(first.trace.length).toBeGreaterThan(50);
  });
});

const REPEATED = { seed: 7, peers: 3 };
