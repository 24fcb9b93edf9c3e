import { expect } from 'vitest';
import { checkSeeds } from '../../simulation/commands/command.ts';
import { partsOf } from '../../support/seed-ranges.ts';

const SEEDS_PER_TEST = 20;

/** Each mode needs its own range, because a seed has the same commands in all of them. */
export const range = (mode: string, first: number, count: number) =>
  partsOf(first, count, SEEDS_PER_TEST).map((part) => ({ ...part, mode }));

export async function expectNoBrokenRule({ mode, firstSeed, seeds }): Promise<void> {
  const { exitCode, all } = await checkSeeds({ firstSeed, seeds, modes: [mode] });
  expect(exitCode, all).toBe(0);
}
