/** `npm run sim -- --xstate`: checks a range of seeds, and prints what differs. */
import { checkSeed, findingText, type Finding } from './check.ts';
import { KINDS, type Outcome } from './difference.ts';
import { allFeatures } from './grammar/program.ts';
import { LOCAL_MODES, MODE_NAMES, type ModeName } from './modes.ts';
import { usePostgres } from './postgres-storage.ts';
import { reachedInSeed } from './reach.ts';

interface CommandOptions {
  readonly firstSeed: number;
  readonly seeds: number;
  readonly seconds: number;
  /** Prints the shrunk program of every difference, and not only of those with an unknown cause. */
  readonly isTraced: boolean;
  readonly modes: string | undefined;
  readonly withFeatures: string | undefined;
  readonly withoutFeatures: string | undefined;
}

const print = (text: string) => process.stdout.write(`${text}\n`);

export function namesIn<Name extends string>(list: string | undefined, valid: readonly Name[]) {
  const names = list?.split(',') as Name[] | undefined;
  const unknown = names?.find((name) => !valid.includes(name));
  if (unknown !== undefined) throw new Error(`"${unknown}" is not one of ${valid.join(', ')}.`);
  return names;
}

class Summary {
  readonly #byMode: Record<string, Record<string, number>> = {};
  readonly #byCause: Record<string, { programs: number; 'first seed': number }> = {};
  readonly #byFeature = new Map(allFeatures().map((feature) => [feature, 0]));

  addOutcome(mode: ModeName, outcome: Outcome): void {
    const columns = ['equal', ...KINDS, 'invalid'];
    this.#byMode[mode] ??= Object.fromEntries(columns.map((column) => [column, 0]));
    this.#byMode[mode][typeof outcome === 'string' ? outcome : outcome.kind]++;
  }

  addFindings(seed: number, findings: readonly Finding[]): void {
    for (const cause of new Set(findings.map((finding) => finding.cause ?? 'UNKNOWN'))) {
      this.#byCause[cause] ??= { programs: 0, 'first seed': seed };
      this.#byCause[cause].programs++;
    }
  }

  addFeatures(features: Iterable<string>): void {
    for (const feature of features) this.#byFeature.set(feature, this.#byFeature.get(feature) + 1);
  }

  print(): void {
    const counts = [...this.#byFeature].map(([feature, programs]) => `${feature} ${programs}`);
    print(`Programs that reach each feature: ${counts.join(', ')}`);
    console.table(this.#byCause);
    console.table(this.#byMode);
  }
}

/** Resolves with the exit code. */
export async function runXStateSeeds(options: CommandOptions): Promise<number> {
  const modes = namesIn(options.modes, MODE_NAMES) ?? LOCAL_MODES;
  const features = {
    with: namesIn(options.withFeatures, allFeatures()),
    without: namesIn(options.withoutFeatures, allFeatures()),
  };

  await using _ = modes.includes('postgres') ? await usePostgres() : undefined;

  const summary = new Summary();
  const failedSeeds = new Set<number>();
  const endMs = performance.now() + options.seconds * 1000;
  let runs = 0;

  for (; runs < options.seeds && performance.now() < endMs; runs++) {
    const seed = options.firstSeed + runs;
    const { outcomes, findings } = await checkSeed(seed, modes, features);

    for (const [mode, outcome] of outcomes) summary.addOutcome(mode, outcome);
    summary.addFindings(seed, findings);
    summary.addFeatures(await reachedInSeed(seed, modes, features));

    for (const finding of findings) {
      if (!finding.cause) failedSeeds.add(seed);
      if (!finding.cause || options.isTraced) print(`${findingText(finding)}\n`);
    }
  }

  summary.print();
  if (failedSeeds.size > 0) print(`Seeds with an unknown cause: ${[...failedSeeds].join(', ')}`);
  else print(`Every difference in ${runs} seeds has a known cause.`);
  return failedSeeds.size > 0 ? 1 : 0;
}
