/** `npm run sim -- --inspector`: checks a range of seeds, and prints where the page is wrong. */
import { namesIn } from '../command.ts';
import { allFeatures } from '../grammar/program.ts';
import { checkPage } from './check.ts';
import { PAGE_MODE_NAMES } from './modes.ts';

const print = (text: string) => process.stdout.write(`${text}\n`);

/** Resolves with the exit code. */
export async function runInspectorSeeds(options): Promise<number> {
  const { firstSeed, seeds, seconds, isTraced } = options;
  const modes = namesIn(options.modes, PAGE_MODE_NAMES) ?? PAGE_MODE_NAMES;
  const features = {
    with: namesIn(options.withFeatures, allFeatures()),
    without: namesIn(options.withoutFeatures, allFeatures()),
  };
  const endMs = performance.now() + seconds * 1000;
  const totals = Object.fromEntries(
    modes.map((mode) => [mode, { seeds: 0, steps: 0, 'ended machines': 0, crashes: 0, wrong: 0 }]),
  );

  for (let seed = firstSeed; seed < firstSeed + seeds && performance.now() < endMs; seed++)
    for (const mode of modes) {
      const { facts, steps, report } = await checkPage(seed, mode, features, isTraced);
      const count = (pattern: RegExp) =>
        Object.values(facts).filter((text) => pattern.test(text)).length;
      const total = totals[mode];
      total.seeds++;
      total.steps += steps;
      total['ended machines'] += count(/^(done|stopped)$/);
      total.crashes += count(/^(crashed|failed)$/);
      if (!report) continue;
      total.wrong++;
      print(`${report}\n`);
    }

  console.table(totals);
  const isWrong = Object.values(totals).some(({ wrong }) => wrong > 0);
  print(
    isWrong
      ? 'The page is wrong. Add --trace for the shrunk programs.'
      : 'The page is right in every seed.',
  );
  return isWrong ? 1 : 0;
}
