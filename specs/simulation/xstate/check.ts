/** Checks one seed: compares its program in each mode, and finds the cause of each difference. */
import { causeInProgram, type Layer } from './diagnosis.ts';
import { comparerOf, type Difference, type Outcome } from './difference.ts';
import type { FeatureOptions } from './grammar/dice.ts';
import { featuresOf, generate, textOf, type Program } from './grammar/program.ts';
import { UNSTORABLE_VALUES } from './grammar/values.ts';
import { MODES, isStored, type Mode, type ModeName } from './modes.ts';
import { shrink } from './shrink.ts';

export interface Finding {
  readonly seed: number;
  readonly mode: ModeName;
  /** Undefined if the cause is not in `known-causes.ts`. */
  readonly cause: string | undefined;
  readonly difference: Difference;
  /** The shrunk program. */
  readonly text: string;
  readonly features: readonly string[];
}

export interface SeedResult {
  readonly outcomes: ReadonlyMap<ModeName, Outcome>;
  readonly findings: readonly Finding[];
}

/** The manual says that a stored actor refuses what these features make. */
const UNSTORABLE_FEATURES = [
  ...UNSTORABLE_VALUES,
  'getter',
  'mutateField',
  'mutateInAction',
  'mutateRow',
  'refOn',
  'refSubscribe',
  'promiseOfInstance',
  'callbackOfInstance',
  'spawnInline',
];

const needsCause = (outcome: Outcome): outcome is Difference =>
  typeof outcome === 'object' && outcome.kind !== 'refused';

export function programFor(seed: number, name: ModeName, features: FeatureOptions = {}): Program {
  const { features: own = {} }: Mode = MODES[name];
  return generate(seed, {
    with: [...(features.with ?? []), ...(own.with ?? [])],
    without: [...(features.without ?? []), ...(own.without ?? [])],
  });
}

function comparerFor(program: Program) {
  const features = featuresOf(program);
  const mayBeRefused = UNSTORABLE_FEATURES.some((feature) => features.has(feature));
  return comparerOf(textOf(program), { mayBeRefused });
}

/** Groups the modes that have the same program for each seed. */
export const modesByProgram = (modes: readonly ModeName[]): ModeName[][] => [
  ...Map.groupBy(modes, (name) => (MODES[name] as Mode).features).values(),
];

async function compareSeed(
  seed: number,
  modes: readonly ModeName[],
  features: FeatureOptions = {},
) {
  const outcomes = new Map<ModeName, Outcome>();
  for (const sameModes of modesByProgram(modes)) {
    const program = programFor(seed, sameModes[0], features);
    const compareIn = comparerFor(program);
    for (const mode of sameModes) outcomes.set(mode, await compareIn(MODES[mode]));
  }
  return outcomes;
}

/** Tries the program in simpler versions of the mode. A difference that none of them shows needs a restore. */
async function layerOf(program: Program, mode: Mode): Promise<Layer> {
  const compareIn = comparerFor(program);
  const differsAs = async (kind: Mode['kind']) => {
    const resume = { durability: mode.resume?.durability };
    return needsCause(await compareIn({ kind, resume, awaitsReady: mode.awaitsReady }));
  };

  if (!isStored(mode) || (await differsAs('supervised'))) return 'supervised';
  if (await differsAs('durable')) return 'stored';
  return mode.kind === 'keyed' && (await differsAs('keyed')) ? 'keyed' : 'restored';
}

async function shrinkTo(program: Program, mode: ModeName, original: Difference) {
  let smallest = original;
  const { script } = program;
  script.items = script.items.slice(0, original.step);

  await shrink(program, async () => {
    const outcome = await comparerFor(program)(MODES[mode]);
    if (!needsCause(outcome)) return false;
    smallest = outcome;
    return true;
  });
  return smallest;
}

async function explain(program: Program, mode: ModeName, original: Difference) {
  const difference = await shrinkTo(program, mode, original);
  const text = textOf(program);
  const features = featuresOf(program);

  const cause = causeInProgram({
    ...difference,
    mode: MODES[mode],
    layer: await layerOf(program, MODES[mode]),
    uses: (...names) => names.some((name) => features.has(name)),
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
    findings.set(key, {
      seed,
      mode,
      ...(await explain(programFor(seed, mode, features), mode, outcome)),
    });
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
    `  features: ${features.join(', ')}`,
    text,
  ].join('\n');
}
