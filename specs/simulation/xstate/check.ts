/** Checks one seed: compares its program in each mode, and finds the cause of each difference. */
import { causeInMessages, causeInProgram, type Layer } from './diagnosis.ts';
import { compare, comparerOf, type Difference, type Outcome } from './difference.ts';
import type { FeatureOptions } from './grammar/dice.ts';
import { childFeaturesOf, featuresOf, generate, textOf, type Program } from './grammar/program.ts';
import { MODES, type ModeName } from './modes.ts';
import { shrink } from './shrink.ts';

export interface Finding {
  readonly seed: number;
  readonly mode: ModeName;
  /** Undefined if the cause is not in `KNOWN_CAUSES`. */
  readonly cause: string | undefined;
  readonly difference: Difference;
  /** The shrunk program. It is missing if a message of the tree has named the cause. */
  readonly text?: string;
  readonly features?: readonly string[];
}

export interface SeedResult {
  readonly outcomes: ReadonlyMap<ModeName, Outcome>;
  readonly findings: readonly Finding[];
}

/** The simplest mode of each layer. A difference that none of them shows needs a restore. */
const PROBES = { supervised: 'supervised', stored: 'durable', keyed: 'keyed' } as const;

const needsCause = (outcome: Outcome): outcome is Difference =>
  typeof outcome === 'object' && outcome.kind !== 'refused';

export async function compareSeed(
  seed: number,
  modes: readonly ModeName[],
  features: FeatureOptions = {},
): Promise<Map<ModeName, Outcome>> {
  const compareIn = comparerOf(textOf(generate(seed, features)));
  const outcomes = new Map<ModeName, Outcome>();
  for (const mode of modes) outcomes.set(mode, await compareIn(mode));
  return outcomes;
}

async function layerOf(text: string, mode: ModeName): Promise<Layer> {
  const compareIn = comparerOf(text);
  for (const [layer, probe] of Object.entries(PROBES)) {
    if (layer === 'keyed' && MODES[mode].kind !== 'keyed') continue;
    if (needsCause(await compareIn(probe))) return layer as Layer;
  }
  return 'restored';
}

/** Shrinks the program, without letting it drift to a difference that a message explains. */
async function shrinkTo(program: Program, mode: ModeName, original: Difference) {
  let smallest = original;
  const { script } = program;
  script.items = script.items.slice(0, original.step);

  await shrink(program, async () => {
    const outcome = await compare(textOf(program), mode);
    if (!needsCause(outcome) || causeInMessages(outcome, MODES[mode])) return false;
    smallest = outcome;
    return true;
  });
  return smallest;
}

async function explain(program: Program, mode: ModeName, original: Difference) {
  const named = causeInMessages(original, MODES[mode]);
  if (named) return { cause: named, difference: original };

  const difference = await shrinkTo(program, mode, original);
  const text = textOf(program);
  const features = featuresOf(program);
  const childFeatures = childFeaturesOf(program);

  const cause = causeInProgram({
    ...difference,
    mode: MODES[mode],
    layer: await layerOf(text, mode),
    uses: (...names) => names.some((name) => features.has(name)),
    childUses: (...names) => names.some((name) => childFeatures.has(name)),
  });
  return { cause, difference, text, features: [...features].sort() };
}

export async function checkSeed(
  seed: number,
  modes: readonly ModeName[],
  features: FeatureOptions = {},
): Promise<SeedResult> {
  const outcomes = await compareSeed(seed, modes, features);

  // The first mode that shows a difference stands for all that show the same one.
  const findings = new Map<string, Finding>();
  for (const [mode, outcome] of outcomes) {
    if (!needsCause(outcome)) continue;
    const key = `${outcome.step} ${outcome.fact} ${outcome.actual}`;
    if (findings.has(key)) continue;
    findings.set(key, { seed, mode, ...(await explain(generate(seed, features), mode, outcome)) });
  }

  return { outcomes, findings: [...findings.values()] };
}

export function findingText({ seed, mode, cause, difference, text, features }: Finding): string {
  const { kind, step, fact, expected, actual, warnings } = difference;
  return [
    `Seed ${seed}, mode ${mode}: ${cause ?? 'UNKNOWN CAUSE'} (${kind}), at step ${step}, in "${fact}"`,
    `  XState: ${expected}`,
    `  tree:   ${actual}`,
    ...warnings.map((warning) => `  logged: ${warning}`),
    ...(text ? [`  features: ${features.join(', ')}`, text] : []),
  ].join('\n');
}
