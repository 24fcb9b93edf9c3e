/** `npm run sim -- --releases`: checks a range of seeds, and prints what breaks a rule. */
import { namesIn } from '../xstate/command.ts';
import { usePostgres } from '../xstate/postgres-storage.ts';
import { checkSeed, failureText, titleOf, type SeedResult } from './check.ts';
import { LOCAL_MODES, MODE_NAMES } from './deployment.ts';
import { ALL_CHANGES, changesIn } from './grammar/plan.ts';

interface CommandOptions {
  readonly firstSeed: number;
  readonly seeds: number;
  readonly seconds: number;
  /** Prints the shrunk program of every failure, and not only of the first with each symptom. */
  readonly isTraced: boolean;
  readonly modes: string | undefined;
  readonly hasSchemas: boolean;
}

const print = (text: string) => process.stdout.write(`${text}\n`);

/** Counts each seed once, however many of its modes and actors show the same thing. */
class SeedsByName extends Map<string, Set<number>> {
  add(name: string, seed: number): void {
    this.set(name, (this.get(name) ?? new Set<number>()).add(seed));
  }

  count(name: string): number {
    return this.get(name)?.size ?? 0;
  }

  text(names = [...this.keys()].sort()): string {
    return names.map((name) => `${name} ${this.count(name)}`).join(', ');
  }
}

class Summary {
  readonly symptoms = new SeedsByName();
  readonly #changes = new SeedsByName();
  readonly #reached = new SeedsByName();
  readonly #totals = new SeedsByName();

  get hasFailures(): boolean {
    return this.symptoms.size > 0;
  }

  add({ seed, plan, verdict }: SeedResult): void {
    for (const change of changesIn(plan)) this.#changes.add(change, seed);
    for (const situation of verdict.reached) this.#reached.add(situation, seed);
    for (const { rule, symptom } of verdict.violations)
      this.symptoms.add(`${rule}, ${symptom}`, seed);

    if (verdict.violations.length > 0) this.#totals.add('failed', seed);
    if (verdict.isHarmless) this.#totals.add('harmless', seed);
    if (verdict.falseAlarm) this.#totals.add('falseAlarm', seed);
  }

  print(runs: number): void {
    print(`\nSeeds with each change: ${this.#changes.text(ALL_CHANGES)}`);
    print(`\nSeeds that reach each situation: ${this.#reached.text()}\n`);
    for (const [symptom, seeds] of this.symptoms)
      print(`${symptom}: ${seeds.size} (seeds ${[...seeds].join(', ')})`);

    const [failed, harmless, alarms] = ['failed', 'harmless', 'falseAlarm'].map((name) =>
      this.#totals.count(name),
    );
    print(`${alarms} of ${harmless} harmless releases are refused.`);
    print(`${failed} of ${runs} seeds break a rule.`);
  }
}

/** Resolves with the exit code. */
export async function runReleaseSeeds(options: CommandOptions): Promise<number> {
  const modes = namesIn(options.modes, MODE_NAMES) ?? LOCAL_MODES;
  await using _ = modes.includes('postgres') ? await usePostgres() : undefined;

  const summary = new Summary();
  const endMs = performance.now() + options.seconds * 1000;
  let runs = 0;

  for (; runs < options.seeds && performance.now() < endMs; runs++)
    for (const result of await checkSeed(options.firstSeed + runs, modes, options.hasSchemas)) {
      const { violations, falseAlarm } = result.verdict;
      const [first] = violations;
      if (falseAlarm) print(`${titleOf(result)}. False alarm: ${falseAlarm}`);

      if (first) {
        const symptom = `${first.rule}, ${first.symptom}`;
        print(`${titleOf(result)}. ${symptom}. ${first.detail}`);
        if (options.isTraced || !summary.symptoms.has(symptom))
          print(`\n${await failureText(result, first)}\n`);
      }
      summary.add(result);
    }

  summary.print(runs);
  return summary.hasFailures ? 1 : 0;
}
