/** Programs in which child machines report to their parents, hold refs to them, and come and go within a step. */
import { checkSeed, findingText } from './check.ts';
import type { FeatureOptions } from './grammar/dice.ts';
import { allFeatures } from './grammar/program.ts';
import type { ModeName } from './modes.ts';

/** They use only built-in actions, and custom actions that leave a note. */
const FEATURES = [
  'after',
  'always',
  'broadcast',
  'burst',
  'count',
  'delayedRaise',
  'final',
  'invoke',
  'keepData',
  'lookalike',
  'machine',
  'onSnapshot',
  'parentInInput',
  'reenter',
  'respawn',
  'selfInContext',
  'selfInEvent',
  'sendParent',
  'sendToRef',
  'sendToSelf',
  'spawn',
  'spawnIntoList',
  'stopChild',
  'syncSnapshot',
  'transition',
];

const FAMILIES: FeatureOptions = {
  with: FEATURES,
  without: allFeatures().filter((feature) => ![...FEATURES, 'crash', 'kill'].includes(feature)),
};

/** Describes every difference of a seed's family. */
export async function familyDifferences(seed: number, modes: readonly ModeName[]) {
  const { findings } = await checkSeed(seed, modes, FAMILIES);
  return findings.map(findingText);
}
