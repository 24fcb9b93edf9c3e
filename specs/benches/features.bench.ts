/** An ordinary machine, and single statechart features, in a tree and in XState's `createActor`. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { BenchPlan } from './harness.ts';
import { FEATURES } from './runtime/features.ts';

const CONTENDER = join(import.meta.dirname, 'runtime', 'features.ts');

const measure = (who: string, name: string) => async (): Promise<number> => {
  const run = promisify(execFile)(process.execPath, [CONTENDER, who, name], { timeout: 120_000 });
  return Number((await run).stdout);
};

export const bench = (): BenchPlan => ({
  rows: Object.keys(FEATURES).map((metric) => ({
    metric,
    unit: 'events per CPU second',
    better: 'more',
    ours: measure('tree', metric),
    peers: { XState: measure('xstate', metric) },
  })),
});
