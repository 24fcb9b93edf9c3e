/** Seeds that break no rule, and defects of which each is found. `npm run sim` runs more of both. */
import { describe, expect, it } from 'vitest';
import { runOutages } from '../../simulation/outages.ts';
import { NO_BUG, PLANTED_BUGS } from '../../simulation/planted-bugs.ts';
import { runSeed } from '../../simulation/world.ts';
import { repetitions } from '../../support/repetitions.ts';

/** Seeds after which a planted defect counts as not found. */
const LOOKED_AT = 6;

describe('simulated peers that are offline for more than seven days', () => {
  // Seeds 1 and 10 block and restore peers. Seeds 3 and 36 use a group.
  it.each([1, 3, 10, 36])('violate no rule with seed %i', async (seed) => {
    const { violations, checks } = await runOutages(seed);
    expect(violations).toEqual([]);
    expect(checks).toBeGreaterThan(20);
  });
});

describe('a simulated mesh of five peers', () => {
  it('violates no rule and converges under random faults', async () => {
    const broken: string[] = [];
    let slowestMs = 0;
    // In the long ones a message is lost after it was signed again, a peer with a wrong clock dies at a commit, and a
    // question is played again after a clock was corrected.
    const ordinary = [101, 102, 103, 104, 105, 106].slice(0, repetitions(2, 6));
    for (const seed of [...ordinary, 812_000_152, 812_000_157, 920_001_410]) {
      const { violations, convergedAfterMs } = await runSeed({ seed, peers: 5 });
      broken.push(...violations.map((one) => `seed ${seed}: ${one}`));
      slowestMs = Math.max(slowestMs, convergedAfterMs ?? 0);
    }
    console.log(`slowest convergence: ${Math.round(slowestMs / 60_000)} virtual minutes`);
    expect(broken).toEqual([]);
  });

  it('keeps the query interval when a peer restarts after its clock was set back by 59 seconds', async () => {
    const { violations } = await runSeed({ seed: 662_801_266, peers: 5 });
    expect(violations).toEqual([]);
  });

  it('violates no rule with two relays that both crash at times', async () => {
    for (let seed = 201; seed <= repetitions(202, 204); seed++) {
      const { violations } = await runSeed({ seed, peers: 5, relays: 2 });
      expect(violations.map((one) => `seed ${seed}: ${one}`)).toEqual([]);
    }
  });

  it(
    'violates no rule in the planted-bug scenarios when the bugs are absent',
    { tags: ['nightly'] },
    async () => {
      for (let seed = 1; seed <= 4; seed++) {
        const { violations } = await runSeed({ seed, peers: 5, bug: NO_BUG });
        expect(violations).toEqual([]);
      }
    },
  );

  it.each(PLANTED_BUGS.map((bug) => [bug.name, bug] as const))(
    'detects a peer that %s',
    { tags: ['nightly'] },
    async (_, bug) => {
      let found: string | undefined;
      let seed = bug.seed;
      for (; found === undefined && seed < bug.seed + LOOKED_AT; seed++)
        [found] = (await runSeed({ seed, peers: 5, bug })).violations;
      console.log(`seed ${seed - 1}: ${found}`);
      expect(found).toBeDefined();
    },
  );
});
