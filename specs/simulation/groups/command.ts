/** `npm run sim -- --groups`: checks a range of seeds, and prints what breaks a rule. */
import { historyOf, NAMES, printed, type Release, type Step } from './history.ts';
import { Play } from './play.ts';
import { openReleases, type Releases } from './releases.ts';
import { World } from './world.ts';

const MODES = ['current', 'mixed'] as const;
type Mode = (typeof MODES)[number];

const print = (text: string) => process.stdout.write(`${text}\n`);

export interface History {
  readonly seed?: number;
  readonly steps: readonly Step[];
  readonly releases?: Record<string, Release>;
}

/** A peer without a release runs this checkout. */
export async function play(code: Releases, { seed = 1, steps, releases = {} }: History) {
  const installed = NAMES.map((name) => [name, releases[name] ?? 'current']);
  await using world = new World(seed, code, Object.fromEntries(installed));
  const game = new Play(world);
  await game.run(steps);
  return { faults: world.faults, done: game.done };
}

export const checkSeed = (code: Releases, seed: number, mode: Mode) =>
  play(code, { seed, ...historyOf(seed, mode === 'mixed') });

/** Removes steps for as long as the same rule breaks. */
async function shrink(code: Releases, seed: number, mode: Mode, found) {
  const { releases } = historyOf(seed, mode === 'mixed');
  let result = found;
  for (let at = result.done.length - 1; at >= 0; at = Math.min(at, result.done.length) - 1) {
    const next = await play(code, { seed, releases, steps: result.done.toSpliced(at, 1) });
    if (next.faults[0]?.[0] === found.faults[0][0]) result = next;
  }
  return result;
}

/** Resolves with the exit code. */
export async function runGroupSeeds({ firstSeed, seeds, seconds, modes: list, isTraced }) {
  const { namesIn } = await import('../xstate/command.ts');
  const modes = namesIn(list, MODES) ?? ['current'];
  using code = openReleases();
  const endMs = performance.now() + seconds * 1000;
  const reached: string[] = [];
  let [runs, broken] = [0, 0];

  for (; runs < seeds && performance.now() < endMs; runs++)
    for (const mode of modes) {
      const seed = firstSeed + runs;
      const result = await checkSeed(code, seed, mode);
      reached.push(...new Set(result.done.map(([verb]) => verb)));
      if (result.faults.length === 0) continue;

      broken++;
      const { faults, done } = isTraced ? await shrink(code, seed, mode, result) : result;
      const { releases } = historyOf(seed, mode === 'mixed');
      const who = mode === 'mixed' ? ` ${JSON.stringify(releases)}` : '';
      print(`Seed ${seed}, ${mode}${who}: ${faults[0].join(': ')}\n    ${printed(done)}`);
    }

  const counts = Array.from(
    Map.groupBy(reached.sort(), String),
    ([name, all]) => `${name} ${all.length}`,
  );
  print(`Histories that reach each step: ${counts.join(', ')}`);
  print(
    broken === 0
      ? `No rule was broken in ${runs} seeds.`
      : `${broken} histories in ${runs} seeds break a rule.`,
  );
  return broken === 0 ? 0 : 1;
}
