import { expect, it } from 'vitest';
import { runDurableSeed } from './durable.ts';

const SEEDS = [1, 2, 3, 4, 5, 6, 7, 8];

it.each(SEEDS)('durable actors lose nothing with seed %i', async (seed) => {
  const { events, violations } = await runDurableSeed(seed);
  expect(violations).toEqual([]);
  expect(events).toBeGreaterThan(10);
});

it.each([{ failuresMax: 3 }, { onMisfit: 'fresh' }])(
  'finds the resets that %o allows',
  async (options) => {
    let violations = [];
    for (const seed of SEEDS)
      if (violations.length === 0)
        ({ violations } = await runDurableSeed(seed, { from: 'snapshot', ...options }));
    expect(violations[0]).toContain('has vanished');
  },
);
